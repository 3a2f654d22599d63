//! No code decides by the words of Shoal's own errors, warnings and status messages. It uses their codes.

use std::path::Path;

use super::{none, test_lines, texts};

/// The last word in the name of a variable or a field that holds a message.
const MESSAGES: &str = "cause detail error failure hint message reason refusal warning why";

/// The methods of Rust and JavaScript that look into a string.
const SEARCHES: &str = "contains ends_with find rsplit_once split split_once starts_with strip_prefix strip_suffix \
    endsWith includes match startsWith";

/// Calls that pass a message on unchanged.
const CONVERSIONS: [&str; 4] = [".to_string()", ".as_str()", ".as_ref()", "()"];

const FOREIGN: &str = "the text is that of another program, a library or the Mesos API";
const OLD: &str = "an earlier release wrote the text";
const FROZEN: &str = "a released report has no field for the cause, so both ends share a constant";
const DISPLAY: &str = "it shortens the text for display, and decides nothing";

/// The files that may read a message, each with the reason. A `compat` module may too.
const EXEMPT: &[(&str, &str)] = &[
    ("node/agent/chaos/src/delay.rs", FOREIGN),
    ("node/agent/edge/src/site/lease.rs", FROZEN),
    (
        "node/agent/keeper/src/init/program.rs",
        "the error is a number",
    ),
    ("node/agent/network/src/iptables.rs", FOREIGN),
    ("node/base/disk/src/directory.rs", OLD),
    ("node/commands/cli/src/foreign/old_master.rs", OLD),
    ("node/commands/setup/src/import_serf.rs", DISPLAY),
    ("node/controllers/src/certificates/record.rs", FOREIGN),
    ("node/formats/compose/src/load/lenient.rs", FOREIGN),
    ("node/formats/document/src/json.rs", FOREIGN),
    ("node/formats/document/src/toml.rs", FOREIGN),
    ("node/formats/mesos/src/call/accept.rs", DISPLAY),
    ("node/formats/mesos/src/codec.rs", FOREIGN),
    ("node/formats/mesos/src/operator/mod.rs", DISPLAY),
    ("node/net/client/src/context.rs", FOREIGN),
    ("node/net/client/src/transport.rs", FOREIGN),
    ("node/net/http/src/client/error.rs", FOREIGN),
    (
        "node/serve/mesos/src/libprocess/gateway/masters.rs",
        FOREIGN,
    ),
    (
        "node/serve/mesos/src/libprocess/scheduler/driver.rs",
        FOREIGN,
    ),
    ("node/serve/status/src/conditions/checks.rs", FROZEN),
    ("node/serve/status/src/conditions/jobs.rs", FROZEN),
    (
        "scheduler/builtin/src/services/instances/status.rs",
        DISPLAY,
    ),
];

/// Whether the code ends with the name of a message.
fn ends_with_message(code: &str) -> bool {
    let bare = CONVERSIONS.iter().fold(code.trim_end(), |rest, it| {
        rest.strip_suffix(it).unwrap_or(rest).trim_end()
    });
    let name = bare
        .trim_end_matches('?')
        .rsplit(|c: char| !c.is_alphanumeric())
        .next();
    MESSAGES.split(' ').any(|it| Some(it) == name)
}

/// Whether the code starts with a sentence: a string with a space, or the name of a constant.
fn starts_with_sentence(code: &str) -> bool {
    match code.strip_prefix('"') {
        Some(rest) => rest.split('"').next().is_some_and(|it| it.contains(' ')),
        None => {
            code.len() > 2
                && code
                    .bytes()
                    .take(3)
                    .all(|c| c.is_ascii_uppercase() || c == b'_')
        }
    }
}

/// The lines, from 1, that search a message or compare it with a sentence.
fn readings(code: &str) -> Vec<usize> {
    let calls = SEARCHES.split_whitespace().map(|it| format!(".{it}("));
    let mut found = Vec::new();
    for call in calls {
        found.extend(code.match_indices(&call).map(|it| it.0));
    }
    for operator in [" == ", " != ", " === ", " !== "] {
        let all = code.match_indices(operator).map(|it| it.0);
        found.extend(all.filter(|at| starts_with_sentence(&code[at + operator.len()..])));
    }
    found.retain(|at| ends_with_message(&code[..*at]));
    found
        .iter()
        .map(|at| code[..*at].matches('\n').count() + 1)
        .collect()
}

fn is_product(path: &Path) -> bool {
    let is_compat = path.with_extension("").iter().any(|it| it == "compat");
    let is_test = path
        .file_name()
        .is_some_and(|it| it == "fuzzing.rs" || it.to_string_lossy().ends_with("_tests.rs"));
    ["node", "scheduler", "membership"]
        .iter()
        .any(|it| path.starts_with(it))
        && !is_compat
        && !is_test
}

/// The text with empty lines in place of its tests and comments.
fn product_code(path: &Path, text: &str) -> String {
    let text = text
        .split("\n#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or_default();
    let lines = text.lines().zip(test_lines(path, text));
    let code = lines.map(
        |(line, is_test)| match is_test || line.trim_start().starts_with("//") {
            true => "",
            false => line,
        },
    );
    Vec::from_iter(code).join("\n")
}

#[test]
fn nothing_decides_by_a_message() {
    let mut wrong = Vec::new();
    for (path, text) in texts(&["rs", "js"])
        .into_iter()
        .filter(|it| is_product(&it.0))
    {
        let found = readings(&product_code(&path, &text));
        match EXEMPT.iter().any(|it| path == Path::new(it.0)) {
            true => wrong.extend(
                found
                    .is_empty()
                    .then(|| format!("{}: needs no exemption", path.display())),
            ),
            false => wrong.extend(
                found
                    .iter()
                    .map(|line| format!("{}:{line}", path.display())),
            ),
        }
    }
    none(
        "decide by a code or an enum, and match the messages of old releases in a `compat` module",
        wrong,
    );
}

#[test]
fn the_command_line_has_one_printer_of_warnings() {
    let mut wrong = Vec::new();
    for (path, text) in texts(&["rs"]).into_iter().filter(|it| is_product(&it.0)) {
        let code = product_code(&path, &text);
        let labelled = code
            .lines()
            .enumerate()
            .filter(|(_, line)| line.contains("\"warning: ") || line.contains("\"note: "));
        wrong.extend(labelled.map(|(index, _)| format!("{}:{}", path.display(), index + 1)));
    }
    none(
        "print warnings and notes with `output::report`, `warn` or `note`",
        wrong,
    );
}

#[test]
fn the_rule_finds_each_way_to_read_a_message() {
    for code in [
        r#"failure.error.contains("too old")"#,
        "last_error\n    .to_string()\n    .starts_with(LOCKED)",
        "warning.split(' ')",
        "why != NO_AGENT",
        r#"it.message() == "no route""#,
        r#"error.message.includes("locked")"#,
    ] {
        assert_eq!(readings(code).len(), 1, "{code}");
    }
    for code in [
        "failure.code == ErrorCode::Locked",
        "reason == Reason::Diverged",
        r#"run.cause == "hand""#,
        "errors.contains(&one)",
    ] {
        assert!(readings(code).is_empty(), "{code}");
    }
}
