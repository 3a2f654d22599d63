//! Native code names neither the routes nor the terms of Marathon and Chronos in its strings.

use std::path::Path;

use super::{none, test_lines, texts};

/// The clients of the API.
const CLIENTS: &[&str] = &[
    "node/commands/cli/src",
    "node/commands/experiment/src",
    "node/commands/setup/src",
    "node/serve/console/web/console",
    "node/src/dev",
];

/// The other sources of native output.
const SERVERS: &[&str] = &[
    "node/controllers/src",
    "node/serve/chaos/src",
    "node/serve/core/src/changes.rs",
    "node/serve/consequences/src",
    "node/serve/edge/src",
    "node/serve/marathon/src/marathon/actions.rs",
    "node/serve/marathon/src/service.rs",
    "node/serve/native/src/v1",
    "scheduler/api/src",
    "scheduler/builtin/src",
    "scheduler/workload/src/compile",
];

/// The modules that may call the foreign routes.
const FOREIGN: &[&str] = &[
    "node/commands/cli/src/foreign",
    "node/commands/cli/src/setup/import",
];

/// The reader of files in every format.
const READER: &str = "node/commands/cli/src/definitions";

/// Parts of lines that are about a foreign file, or that no user reads.
const EXEMPT: &[&str] = &[
    "use a Marathon or Chronos definition",
    "does not compare jobs in Chronos' format",
    "class=\"app ",
    "function App()",
    r#"replace(" app ", " service ")"#,
];

/// The strings of a line of Rust, which may continue one from the line before. In JavaScript, any code can be markup.
fn strings(line: &str, is_rust: bool, continues: bool) -> String {
    if ["//", "/*", "* "]
        .iter()
        .any(|it| line.trim_start().starts_with(it))
    {
        return String::new();
    }
    let line = line.replace("\\\"", "").replace("'\"'", "");
    match is_rust {
        true => Vec::from_iter(line.split('"').skip(usize::from(!continues)).step_by(2)).join(" "),
        false => line,
    }
}

fn has_route(text: &str) -> bool {
    text.contains("/v2/") || text.contains("/scheduler/")
}

fn has_term(text: &str) -> bool {
    let terms = [
        "app",
        "apps",
        "applications",
        "deploymentplan",
        "marathon",
        "chronos",
    ];
    let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.any(|word| terms.iter().any(|it| word.eq_ignore_ascii_case(it)))
}

fn violations(within: &[&str], except: &[&str], breaks: fn(&str) -> bool) -> Vec<String> {
    let is_in = |path: &Path, all: &[&str]| all.iter().any(|it| path.starts_with(it));
    let (sources, mut found) = (texts(&["rs", "js"]), Vec::new());
    for place in within.iter().chain(except) {
        assert!(sources.iter().any(|it| it.0.starts_with(place)), "{place}");
    }
    for (path, text) in sources
        .iter()
        .filter(|it| is_in(&it.0, within) && !is_in(&it.0, except))
    {
        let (is_rust, mut continues) = (super::extension(path) == "rs", false);
        let is_test_module = path.to_string_lossy().ends_with("tests.rs");
        for (line, is_test) in text.lines().zip(test_lines(path, text)) {
            let is_exempt = is_test || is_test_module || EXEMPT.iter().any(|it| line.contains(it));
            if !is_exempt && breaks(&strings(line, is_rust, continues)) {
                found.push(format!("{}: {}", path.display(), line.trim()));
            }
            continues = line.ends_with('\\');
        }
    }
    found
}

#[test]
fn foreign_routes_are_called_from_one_module() {
    none(
        "use /shoal/v1, or move the call to `foreign`",
        violations(CLIENTS, FOREIGN, has_route),
    );
}

#[test]
fn native_output_has_no_foreign_terms() {
    let (within, except) = ([CLIENTS, SERVERS].concat(), [FOREIGN, &[READER]].concat());
    none(
        "say \"service\" or \"job\"",
        violations(&within, &except, has_term),
    );
}

#[test]
fn the_rules_read_strings_only() {
    assert!(has_route(&strings(r#"get("/v2/apps")"#, true, false)));
    assert!(has_term(&strings(r#"f("\"{0}\" is an App")"#, true, false)));
    assert!(has_term(&strings(r#"  of Marathon");"#, true, true)));
    assert!(has_term(&strings("<h1>Apps</h1>", false, false)));
    assert!(!has_term(&strings(r#"App::read("apply")"#, true, false)));
}
