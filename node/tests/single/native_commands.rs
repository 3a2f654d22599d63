//! Native commands use only native routes, and print none of Marathon's or Chronos' terms.

use std::fs;

use serde_json::json;

use super::acls::{CREDENTIALS, OPS, answer, started};
use super::process::run;

/// No agent has room for `big`, so its deployment stays in progress.
const FILES: [(&str, &str); 5] = [
    ("ops", r#"{"principal": "ops", "secret": "hush"}"#),
    ("nobody", r#"{"principal": "nobody", "secret": "hush"}"#),
    (
        "all.toml",
        "service.big = { command = 'true', cpus = 1000 }\n\
         service.'shop/web' = { command = 'a', instances = 0, sidecars.log.command = 'b' }\n\
         job.shop_a = { command = 'true', schedule = '0 3 29 2 *', owner = 'ops@example.com' }\n\
         job.b = { command = 'true', depends_on = ['shop_a'] }",
    ),
    (
        "edit.toml",
        "service.big = { command = 'false', cpus = 1000, depends_on = ['shop'] }",
    ),
    ("clash.toml", "service.shop.command = 'true'"),
];

/// The principal, the command, its exit code and a part of its output. `nobody` may change services, but not view them.
const STEPS: &[(&str, &str, i32, &str)] = &[
    ("ops", "plan all.toml", 0, "/big new 1 started"),
    ("ops", "apply all.toml", 0, "job b is saved"),
    ("ops", "services", 0, "/big 0/1 - - yes - /shop/web 0/0"),
    ("ops", "deployments", 0, "/big: 0 of 1 ready"),
    ("ops", "scale big 2", 1, "/big is locked by deployment"),
    ("ops", "apply clash.toml", 1, "both a service and a group"),
    ("ops", "diff edit.toml", 0, "command (hidden) (hidden)"),
    ("ops", "apply --strict edit.toml", 0, "deployment started"),
    ("ops", "diff --show-values big", 0, "command true false"),
    ("ops", "history big", 0, "current"),
    ("ops", "rollback big 1", 0, "rollback to version 1"),
    ("ops", "restart --force shop/web", 0, "restart started"),
    ("ops", "frameworks", 0, "shoal-services"),
    ("nobody", "scale --force big 2", 0, "to 2 instances"),
    ("ops", "diff big", 0, "instances 1 2"),
    ("ops", "diff --hide-values big", 0, "instances (hidden)"),
    ("nobody", "history big", 4, "service big does not exist"),
    ("nobody", "stop --force big", 0, "removal started"),
    ("ops", "jobs", 0, "b after shop_a yes 0 0 shop_a 0 3 29 2 *"),
    ("ops", "job show shop_a", 0, "true owner ops@example.com"),
    ("ops", "job graph", 0, "shop_a,fresh,idle link,shop_a,b"),
    ("ops", "job graph --form dot", 0, r#""shop_a" -> "b";"#),
    ("ops", "job kill b", 0, "killing"),
    ("ops", "job remove b", 0, "removed"),
    ("ops", "job remove b", 4, "does not exist"),
    ("ops", "stop shop", 0, "shop_a is removed /shop/web:"),
    ("ops", "scale x 1", 4, "service /x does not exist"),
    ("ops", "restart x", 4, "service /x does not exist"),
    ("ops", "stop x", 4, "service /x does not exist"),
    ("ops", "rollback x", 4, "service /x does not exist"),
    ("ops", "diff x", 4, "service x does not exist"),
];

#[test]
fn native_commands_use_native_routes_and_terms() {
    let hidden = json!({ "principals": { "values": ["nobody"] }, "users": { "type": "NONE" } });
    let acls = json!({ "view_tasks": [hidden] }).to_string();
    let (place, mut node) = started(&[("credentials", CREDENTIALS), ("acls", &acls)]);
    let (http, directory) = (place.http(), place.file().with_file_name(""));
    for (name, text) in FILES {
        fs::write(directory.join(name), text).unwrap();
    }
    let shoal = |principal: &str, line: &str| {
        let mut command = place.shoal(&["--addr", &http, "--credential", principal]);
        run(command.args(line.split(' ')).current_dir(&directory))
    };
    for &(principal, line, exit, expected) in STEPS {
        let (code, out, err) = shoal(principal, line);
        let text = Vec::from_iter(out.split_whitespace().chain(err.split_whitespace())).join(" ");
        assert!(
            code == Some(exit) && text.contains(expected),
            "{line}: {code:?}: {text}"
        );
        for word in text.to_lowercase().split(|c: char| !c.is_alphabetic()) {
            let foreign = ["app", "apps", "applications", "marathon", "chronos"];
            assert!(!foreign.contains(&word), "{line}: {text}");
        }
    }
    let was_called = |endpoint: &str| {
        let series = format!("shoal_http_request_duration_seconds_count{{endpoint=\"{endpoint}\"");
        let headers = format!("{OPS}Accept: text/plain\r\n");
        let (_, metrics) = answer(&http, "GET /metrics", &headers, "");
        metrics
            .lines()
            .any(|it| it.starts_with(&series) && !it.ends_with(" 0"))
    };
    for (endpoint, released) in [("marathon", "services -ojson"), ("chronos", "jobs -ojson")] {
        assert!(!was_called(endpoint), "{endpoint}");
        assert_eq!(shoal("ops", released).0, Some(0));
        assert!(was_called(endpoint), "{endpoint}");
    }
    let cycle = r#"{"id": "/x", "cmd": "true", "dependencies": ["/x"]}"#;
    for (request, body, expected) in [
        ("DELETE /v2/apps/x", "", "App '/x' does not exist"),
        ("POST /v2/apps", cycle, "Dependency graph has cyclic"),
        ("DELETE /v1/scheduler/job/x", "", "Job 'x' not found"),
    ] {
        let (_, text) = answer(&http, request, OPS, body);
        assert!(text.contains(expected), "{request}: {text}");
    }
    node.end();
}
