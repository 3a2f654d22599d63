//! The commands that take a whole project, and the aliases that users know from other tools.

use std::fs;

use serde_json::{Value, json};

use super::{Cluster, text};

const SERVICES: &str = r#"
[service."shop/store"]
command = "exec sleep 1000"
memory = "16MiB"
volumes = [{ path = "own", source = "shop/own" }, { path = "kept", source = "kept", external = true }, { path = "shared", source = "shop/shared" },
    { path = "data", source = "dir-data", no_copy = true }]
update = { watch = "0s" }

[service."shop/migrate"]
command = "true"
memory = "16MiB"
oneshot = true
depends_on = ["shop/store"]

[service."shop/front"]
command = "exec sleep 1000"
memory = "16MiB"
instances = 2
env = { RELEASE = "first" }
depends_on = ["shop/migrate"]
update = { watch = "1s" }

[service."shop/idle"]
command = "exec sleep 1000"
instances = 0

[service.reader]
command = "exec sleep 1000"
instances = 0
volumes = [{ path = "shared", source = "shop/shared" }]
"#;

#[test]
fn a_project_is_changed_as_a_whole() {
    let dev = Cluster::with_flags(&[]);
    let run = |line: &str| dev.run(&Vec::from_iter(line.split(' ')));
    let path = dev.scratch("shop.toml");
    let file = path.to_str().unwrap();
    let apply = || dev.run(&["apply", "-f", file, "--wait", "--timeout", "1m"]);
    fs::write(file, SERVICES).unwrap();
    apply();
    for line in ["job list", "nodes", "secrets --help"] {
        run(line);
    }
    let tasks: Value = serde_json::from_str(&run("ps shop --state running --json")).unwrap();
    assert_eq!(tasks["total"], 3, "{tasks}");
    assert!(run("why shop").contains("/shop/front: 2 of 2"));

    let changes = |verb: &str, expected: &[&str]| {
        let printed = run(&format!("{verb} --wait --timeout 1m shop"));
        assert_eq!(Vec::from_iter(printed.lines()), expected);
    };
    changes(
        "restart",
        &["/shop/store is restarted", "/shop/front is restarted"],
    );
    changes(
        "suspend",
        &[
            "/shop/front is scaled to 0 instances",
            "/shop/store is scaled to 0 instances",
        ],
    );
    changes(
        "resume",
        &[
            "/shop/store is scaled to 1 instance",
            "/shop/front is scaled to 2 instances",
        ],
    );

    fs::write(file, SERVICES.replace("first", "second")).unwrap();
    let diff = dev.output(&["diff", "--exit-code", "--hide-values", file]);
    let shown = text(&diff.stdout);
    assert_eq!(diff.status.code(), Some(1));
    assert!(
        shown.contains("env.RELEASE") && !shown.contains("second"),
        "{shown}"
    );
    apply();
    run("scale --wait shop/front 1");
    changes("rollback", &["/shop/front is rolled back to version 4"]);
    assert!(run("why shop").contains("/shop/front: 1 of 1"));
    run("scale --wait shop/front 2");
    run("diff --exit-code shop/front 1");
    let histories = dev.json(&["history", "shop"]);
    assert_eq!(
        histories["services"]["/shop/migrate"]["history"][0]["number"],
        1
    );

    stop_with_volumes(&dev, file);
    dev.end();
}

fn stop_with_volumes(dev: &Cluster, file: &str) {
    let left = || {
        let volumes = dev.json(&["volumes", "list"]);
        let all = volumes["named_volumes"].as_array().unwrap().iter();
        Value::from_iter(all.map(|it| it["name"].clone()))
    };
    let said = text(&dev.output(&["stop", "-v", "shop"]).stderr);
    assert!(
        said.contains("`shoal volumes remove /shop/dir-data`"),
        "{said}"
    );
    assert_eq!(
        left(),
        json!(["/shop/dir-data", "/shop/kept", "/shop/shared"])
    );
    dev.run(&["apply", "-f", file, "--wait"]);
    dev.run(&["stop", "-v", "--directories", "shop"]);
    assert_eq!(left(), json!(["/shop/kept", "/shop/shared"]));
    dev.run(&["stop", "-v", "--wait", "reader"]);
    assert_eq!(left(), json!(["/shop/kept", "/shop/shared"]));
}

#[test]
fn a_service_that_adopts_kept_volumes_is_not_in_their_set() {
    let dev = Cluster::with_flags(&[]);
    let path = dev.scratch("set.toml");
    let apply = |name: &str, flags: &[&str]| {
        let keys = "command = 'exec sleep 1000'\nmemory = '16MiB'\nupdate.watch = '0s'\n\
                    volumes = [{ path = 'data', size = '16MiB' }]";
        fs::write(&path, format!("[service.{name}]\n{keys}")).unwrap();
        let own = ["apply", "--wait", "-f", path.to_str().unwrap()];
        let out = dev.output(&[&own[..], flags].concat());
        assert!(out.status.success(), "{}", text(&out.stderr));
        (text(&out.stdout), text(&out.stderr))
    };
    let prune = ["--set", "all", "--prune"];
    apply("db", &prune);
    dev.run(&["stop", "--wait", "db"]);
    apply("db", &[]);
    let (printed, _) = apply("other", &prune);
    assert!(!printed.contains("pruned"), "{printed}");

    apply("db", &["--set", "all"]);
    let (printed, said) = apply("other", &prune);
    assert!(printed.contains("/db is pruned"), "{printed}");
    let notes = said.matches("the sized volumes of /db stay");
    assert_eq!(notes.count(), 1, "{said}");
    dev.end();
}
