//! The dry run of each command prints its consequences as one JSON document, and changes nothing.

use std::fs;

use serde_json::Value;

use crate::cluster::Cluster;

const SHOP: &str = r#"
[service."shop/db"]
command = "exec sleep 1000"
memory = "16MiB"
constraints = ["hostname == agent1"]
volumes = [{ path = "data", source = "data" }]
update.watch = "0s"

[service."shop/web"]
command = "exec sleep 1000"
memory = "16MiB"
constraints = ["hostname == agent2"]
depends_on = ["shop/db"]
env = { KEY.secret = "shop/key", RELEASE = "first" }
update.watch = "0s"

[service.old]
command = "exec sleep 1000"
memory = "16MiB"
volumes = [{ path = "data", source = "left" }]
update.watch = "0s"
"#;

/// Commands, each with the code of its worst consequence.
const COMMANDS: [(&str, Option<&str>); 15] = [
    ("scale shop/db 2", Some("second_writer")),
    ("scale shop/db 0", Some("connection_broken")),
    ("restart shop/web", None),
    ("restart shop", None),
    ("suspend shop", None),
    ("rollback shop/web", None),
    ("rollback shop", None),
    ("stop shop/db", Some("connection_broken")),
    ("stop -v shop", Some("volumes_lost")),
    ("drain agent1", Some("connection_broken")),
    (
        "gone --accept volumes_lost:agent1 agent1",
        Some("volumes_lost"),
    ),
    (
        "cluster evict --accept volumes_lost:agent1 agent1",
        Some("volumes_lost"),
    ),
    ("volumes remove left", Some("volumes_lost")),
    ("secret delete --force shop/key", Some("secret_missing")),
    ("ingress enable", None),
];

fn shop() -> Cluster {
    let cluster = Cluster::start_by(1, 2, &["--tls"], &[]);
    let path = cluster.scratch("shop.toml");
    let file = path.to_str().unwrap();
    fs::write(file, "value").unwrap();
    cluster.run(&["secret", "set", "shop/key", "--file", file]);
    for text in [SHOP.to_owned(), SHOP.replace("first", "second")] {
        fs::write(file, text).unwrap();
        cluster.run(&["apply", "--wait", file]);
    }
    cluster.run(&["stop", "--wait", "old"]);
    cluster
}

/// What the commands could change.
fn state(cluster: &Cluster) -> Vec<String> {
    let listings = [
        "get",
        "ps --all",
        "agents",
        "secret list",
        "trash",
        "ingress status",
    ];
    Vec::from_iter(listings.map(|it| cluster.run(&Vec::from_iter(it.split(' ')))))
}

fn findings(cluster: &Cluster, line: &str) -> Value {
    cluster.json(&Vec::from_iter(line.split(' ')))["findings"].take()
}

#[test]
fn a_dry_run_changes_nothing() {
    let cluster = shop();
    let before = state(&cluster);
    for (line, worst) in COMMANDS {
        let found = findings(&cluster, &format!("{line} --dry-run"));
        if let Some(worst) = worst {
            assert_eq!(found[0]["code"], worst, "{line}: {found}");
        }
        assert_eq!(state(&cluster), before, "{line}");
    }
    let refused = cluster.output(&["volumes", "remove", "shop/data", "--dry-run", "-o=json"]);
    let refused: Value = serde_json::from_slice(&refused.stdout).unwrap();
    assert_eq!(refused["refusal"]["code"], "invalid");
    let failed = cluster.output(&["stop", "--fail-on=connections", "shop/db"]);
    assert_eq!(failed.status.code(), Some(1), "{failed:?}");
    assert_eq!(state(&cluster), before);
    cluster.end();
}
