//! Deploys with a token that has a prefix, revokes it, and replaces the admin token.

use std::fs;
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use super::{FIRST, SecureCluster};
use crate::cluster::{END, said};
use crate::wait::{check, until};

fn as_ci(cluster: &SecureCluster, arguments: &[&str]) -> Output {
    let mut command = cluster.command(arguments);
    command.env("SHOAL_CONTEXT", cluster.path("ci.toml"));
    command.output().unwrap()
}

/// Writes an app without instances, with further fields, and returns its file.
fn app(cluster: &SecureCluster, id: &str, mut fields: Value) -> String {
    (fields["id"], fields["cmd"], fields["instances"]) = (json!(id), json!("true"), json!(0));
    let file = cluster.path("app.json");
    fs::write(&file, fields.to_string()).unwrap();
    file.display().to_string()
}

#[test]
fn a_token_stays_within_its_prefix_until_it_is_revoked() {
    let cluster = SecureCluster::start(1, 0);
    let context = format!("--context-file={}", cluster.path("ci.toml").display());
    cluster.run(&[
        "token",
        "create",
        "ci",
        "--role=deployer",
        "--prefix=/shop",
        &context,
    ]);
    cluster.run(&["apply", &app(&cluster, "/shopping/db", json!({}))]);
    let applied = as_ci(&cluster, &["apply", &app(&cluster, "/shop/web", json!({}))]);
    assert!(applied.status.success(), "{}", said(&applied));

    let secret = json!({ "secrets": { "s": { "source": "shopping/key" } }, "env": { "S": { "secret": "s" } } });
    for (id, fields, reason) in [
        ("/shopping/db", json!({}), "may not change /shopping/db"),
        ("/shop/web", json!({ "user": "0" }), "with the user '0'"),
        (
            "/shop/web",
            json!({ "uris": ["file:///etc/hostname"] }),
            "file system",
        ),
        (
            "/shop/web",
            json!({ "dependencies": ["/shopping"] }),
            "may not depend on",
        ),
        ("/shop/web", secret, "may not mount the secret"),
    ] {
        let refused = as_ci(&cluster, &["apply", &app(&cluster, id, fields)]);
        let text = said(&refused);
        assert!(!refused.status.success() && text.contains(reason), "{text}");
    }
    for listing in ["services", "deployments --ended", "events"] {
        let arguments: Vec<&str> = listing.split(' ').chain(["-o", "json"]).collect();
        let text = said(&as_ci(&cluster, &arguments));
        assert!(
            text.contains("/shop/web") && !text.contains("shopping"),
            "{text}"
        );
    }

    let mut follow = cluster.command(&["events", "--follow", "--from=oldest"]);
    let events = cluster.path("events");
    follow.env("SHOAL_CONTEXT", cluster.path("ci.toml"));
    follow.stdout(fs::File::create(&events).unwrap());
    let mut follow = follow.stderr(Stdio::null()).spawn().unwrap();
    until("the stream is open", END, || {
        check(fs::metadata(&events).unwrap().len() > 0, || {
            "no event".to_owned()
        })
    });
    cluster.run(&["token", "revoke", "ci"]);
    until("the stream ends", END, || {
        check(follow.try_wait().unwrap().is_some(), || {
            "it is open".to_owned()
        })
    });
    assert!(said(&as_ci(&cluster, &["services"])).contains("revoked"));

    let last = said(&cluster.output(&["token", "revoke", "admin"]));
    assert!(last.contains("no valid admin token remains"), "{last}");
    assert!(!cluster.output(&["token", "list"]).status.success());
    let directory = format!("--dir={}", cluster.path(FIRST).display());
    cluster.run(&["cluster", "admin-token", &directory]);
    assert_eq!(cluster.json(&["token", "whoami"]).unwrap()["role"], "admin");
    cluster.end();
}
