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
    refuses_the_volume_and_network_of_another_prefix(&cluster);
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

#[test]
fn a_team_keeps_to_its_roles_its_priority_and_its_share_of_the_store() {
    let cluster = SecureCluster::start(1, 0);
    let words = |line: &'static str| Vec::from_iter(line.split(' '));
    let context = format!("--context-file={}", cluster.path("ci.toml").display());
    cluster.run(&[
        "token",
        "create",
        "ci",
        "--role=deployer",
        "--prefix=/shop",
        &context,
    ]);
    let expect = |arguments: &[&str], refusal: &str| {
        let output = as_ci(&cluster, arguments);
        let text = said(&output);
        assert!(
            output.status.success() == refusal.is_empty() && text.contains(refusal),
            "{arguments:?}: {text}"
        );
    };
    let apply = |table: &str, key: &str, refusal: &str| {
        let file = cluster.path("team.toml");
        fs::write(&file, format!("[{table}]\ncommand = 'sleep 1000'\n{key}")).unwrap();
        expect(&["apply", file.to_str().unwrap()], refusal);
    };
    let (web, role) = ("service.'shop/web'", "may not use the role");
    apply("service.'shop/old'", "role = 'bank'\ninstances = 0", "");

    cluster.run(&words("team set /bank --roles=bank"));
    for table in [web, "job.shop_report", "lane.shop_lane"] {
        apply(table, "role = 'bank/eu'", role);
    }
    expect(&words("run --role=bank -- true"), role);
    expect(&words("scale /shop/old 1"), role);
    expect(
        &[
            "apply",
            &app(&cluster, "/shop/app", json!({ "role": "bank" })),
        ],
        role,
    );
    apply("job.shop_report", "role = 'banking'", "");
    expect(&words("team set /shop --roles=bank"), "may not");

    cluster.run(&words("team set /shop --roles=shop --max-priority=10"));
    cluster.run(&words("team set /shop --kv-quota=1KiB"));
    apply(web, "role = 'banking'", "use one of its roles (shop)");
    apply(web, "priority.level = 11", "above 10");
    apply(web, "role = 'shop'\npriority.level = 10\ninstances = 0", "");
    expect(&words("stop /shop/old"), "");
    let listed = said(&as_ci(&cluster, &words("team list")));
    assert!(
        listed.contains("/shop") && !listed.contains("bank"),
        "{listed}"
    );

    let large = ["kv", "put", "/shop/key", &"x".repeat(1024)];
    expect(&words("kv put /shop/key small"), "");
    expect(&large, "its share of the store");
    cluster.run(&words("team remove /shop"));
    expect(&large, "");
}

fn refuses_the_volume_and_network_of_another_prefix(cluster: &SecureCluster) {
    let file = cluster.path("volume.toml");
    let text =
        "job.shop_a = { command = 'true', volumes = [{ path = 'a', source = 'shopping/db' }] }";
    fs::write(&file, text).unwrap();
    let network = cluster.path("network.toml");
    fs::write(
        &network,
        "job.shop_a = { command = 'true', private_network = 'shopping/back' }",
    )
    .unwrap();
    for arguments in [
        &["apply", file.to_str().unwrap()][..],
        &["apply", network.to_str().unwrap()],
        &["volumes", "remove", "shopping/db"],
    ] {
        let text = said(&as_ci(cluster, arguments));
        assert!(text.contains("is limited to /shop"), "{text}");
    }
    assert!(as_ci(cluster, &["volumes"]).status.success());
}

#[test]
fn an_operator_restarts_scales_and_rolls_back_within_its_prefix() {
    let cluster = SecureCluster::start(1, 0);
    let words = |line: &'static str| Vec::from_iter(line.split(' '));
    let context = format!("--context-file={}", cluster.path("ci.toml").display());
    let mut create = words("token create ci --role=operator --prefix=/shop");
    create.push(&context);
    cluster.run(&create);
    let file = cluster.path("shop.toml");
    let path = file.to_str().unwrap();
    for password in ["swordfish-1", "swordfish-2"] {
        let keys = format!("command = 'sleep 1000'\ninstances = 0\nenv.PASSWORD = '{password}'");
        let text = format!("[service.'shop/web']\n{keys}\n[service.'bank/web']\n{keys}");
        fs::write(&file, text).unwrap();
        cluster.run(&["apply", "--wait", path]);
    }
    for (arguments, refusal) in [
        (words("rollback --force /shop/web 1 -o json"), ""),
        (words("scale --force /shop/web 1 -o json"), ""),
        (words("restart --force /shop/web -o json"), ""),
        (words("restart --force /shop -o json"), ""),
        (words("scale /bank/web 1"), "is limited to /shop"),
        (words("stop --force /shop/web"), "has the role operator"),
        (words("secret get /shop/db"), "has the role operator"),
        (vec!["apply", path], "has the role operator"),
    ] {
        let output = as_ci(&cluster, &arguments);
        let text = said(&output);
        let is_expected = output.status.success() == refusal.is_empty() && text.contains(refusal);
        assert!(is_expected, "{arguments:?}: {text}");
        assert!(!text.contains("swordfish"), "{arguments:?}: {text}");
    }
    cluster.end();
}
