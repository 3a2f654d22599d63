//! Rewrites the errors of Marathon's and Chronos' parsers in the terms of the native format.

use shoal_marathon::Problem;

use super::KeyError;
use super::output::Output;

/// Whole messages, by a phrase that they contain.
const MESSAGES: &[(&str, &str)] = &[
    (
        "must fully match regular expression '^(([a-z0-9]",
        "invalid name: use lower-case letters, digits, hyphens and dots, and slashes between groups",
    ),
    (
        "must fully match regular expression",
        "invalid name: in a pod, a name has at most 63 lower-case letters, digits and hyphens",
    ),
    (
        "reserved keywords",
        "invalid name: it cannot end with `restart`, `tasks` or `versions`",
    ),
    (
        "must be a number of seconds, 0 or more",
        "is too long; the limit is 100 years",
    ),
    (
        "must be a number of seconds, more",
        "must be between 1ms and 365d",
    ),
    (
        "must be a number of seconds",
        "is too long; the limit is 365d",
    ),
    ("Ports must be unique", "two ports have the same number"),
    (
        "at most 20 nonzero steps",
        "must have at most 20 steps, and none of them can be 0",
    ),
    ("or a percentage such as 25%", "must be more than 0"),
    ("must be a number of failures", "must be at least 1"),
    (
        "cannot be 'done'",
        "cannot be false with `autoscale` or `instances = \"all\"`",
    ),
    (
        "unreachableStrategy must be disabled",
        "an instance with a persistent volume cannot be replaced; remove this key",
    ),
    ("Duplicate networks", "a network is listed twice"),
    (
        "have a unique containerPath",
        "two volumes have the same `path` or `name`",
    ),
];

/// Single terms. A term comes before any term that it contains.
const TERMS: &[(&str, &str)] = &[
    ("container.networkInfos", "`network`"),
    ("container.volumes", "volumes"),
    ("containerPath", "path"),
    ("hostPath", "host"),
    ("hostPort", "`host`"),
    ("maxSize", "`max_size`"),
    ("endpoint", "port"),
    (", and concurrent to false", ""),
    ("be async", "have `async_completion`"),
    ("set type to", "set `disk_type` to"),
    (r#"["path", "LIKE", PATTERN]"#, "`path =~ REGEX`"),
    (r#"["path", "UNLIKE", PATTERN]"#, "`path !~ REGEX`"),
];

/// The key of one of Chronos' errors, by a phrase that it contains. Its errors have no path.
const JOB_KEYS: &[(&str, &str)] = &[
    ("environment variable", "env"),
    ("Cannot parse schedule", "schedule"),
    ("the start of '", "schedule"),
    ("delivery is", "delivery"),
    ("the command", "command"),
    ("cpus is", "cpus"),
    ("mem is", "memory"),
    ("disk is", "disk"),
    ("container.network", "network"),
    ("container.volumes", "volumes"),
    ("containerPath", "volumes"),
    ("secrets as files", "volumes"),
    ("epsilon", "start_deadline"),
    ("retryWait", "backoff"),
];

fn native(message: &str) -> String {
    if let Some((_, own)) = MESSAGES.iter().find(|(part, _)| message.contains(part)) {
        return (*own).to_owned();
    }
    let message = message.to_owned();
    let terms = TERMS.iter();
    terms.fold(message, |message, (old, new)| message.replace(old, new))
}

pub(super) fn of_marathon(output: &Output, problem: Problem) -> Vec<KeyError> {
    let (Problem::Types(details) | Problem::Rules(details)) = problem else {
        let message = problem.to_json()["message"].as_str().map(native);
        let (path, message) = (Vec::new(), message.unwrap_or_default());
        return vec![KeyError { path, message }];
    };
    let errors = details.iter().map(|detail| KeyError {
        // Marathon writes an index as `(0)`.
        path: output.key_of(&detail.path.replace('(', "/").replace(')', "")),
        message: native(&detail.error),
    });
    errors.collect()
}

pub(super) fn of_chronos(output: &Output, message: &str) -> KeyError {
    // An error in the native-only fields starts with its key.
    if let Some((field, rest)) = message.split_once(": ")
        && let path = output.key_of(&format!("/shoal/{field}"))
        && !path.is_empty()
    {
        let message = rest.to_owned();
        return KeyError { path, message };
    }
    let key = JOB_KEYS.iter().find(|(part, _)| message.contains(part));
    let message = match key {
        Some((_, "cpus" | "memory" | "disk")) => "is too large".to_owned(),
        Some((_, "start_deadline" | "backoff")) => "is too long".to_owned(),
        Some((_, "schedule")) => message.replace("Cannot parse", "invalid"),
        _ => native(message),
    };
    let path = Vec::from_iter(key.map(|(_, key)| (*key).to_owned()));
    KeyError { path, message }
}
