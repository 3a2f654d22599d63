//! A file is applied completely or not at all, `shoal plan` predicts which, and its services roll back alone.

use std::fs;

use crate::cluster::Cluster;

fn file(web: &str, volume: &str, rest: &str) -> String {
    format!(
        "service.api.command = 'exec sleep 1000 # {web}'\n\
         service.web.command = '{web}'\n\
         service.zdb = {{ command = 'exec sleep 1000', volumes = [{{ path = 'data', size = '{volume}' }}] }}\n\
         {rest}"
    )
}

#[test]
fn a_file_is_saved_completely_or_not_at_all() {
    let cluster = Cluster::start(1, 1);
    let path = cluster.scratch("shop.toml");
    let name = path.to_str().unwrap();
    let fails = |arguments: &[&str], reason: &str| {
        let output = cluster.output(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {error}");
        assert!(error.contains(reason), "{arguments:?}: {error}");
    };
    fs::write(&path, file("exec sleep 1000", "16MiB", "")).unwrap();
    cluster.run(&["apply", "--wait", name]);
    let before = cluster.run(&["get"]);

    // Chronos' format has no `kill_timeout`.
    let rest = "job.report = { command = 'true', kill_timeout = '7s' }\nlane.quick.slots = 1";
    fs::write(&path, file("exit 1", "500000GiB", rest)).unwrap();
    for command in ["plan", "apply"] {
        fails(&[command, name], "'/zdb' has persistent volumes");
    }
    let refused = cluster.output(&["plan", "-o=json", name]);
    assert_eq!(refused.status.code(), Some(1));
    let plan: serde_json::Value = serde_json::from_slice(&refused.stdout).unwrap();
    let error = plan["refusal"]["error"].as_str().unwrap();
    assert!(error.contains("'/zdb' has persistent volumes"), "{plan}");
    assert_eq!(plan["plan"].as_array().unwrap().len(), 3, "{plan}");
    assert_eq!(plan["lanes"][0]["changes"], "new", "{plan}");
    assert_eq!(cluster.run(&["get"]), before);

    fs::write(&path, file("exit 1", "16MiB", rest)).unwrap();
    fails(&["apply", "--wait", name], "was rolled back");
    let plan = cluster.run(&["plan", name]);
    let plan = Vec::from_iter(plan.split_whitespace()).join(" ");
    for expected in [
        "job report is unchanged",
        "lane quick is unchanged",
        "/api none - /web command 1 replaced /zdb none",
    ] {
        assert!(plan.contains(expected), "{plan}");
    }
    cluster.end();
}

#[test]
fn a_viewer_plans_within_its_prefix_and_cannot_apply() {
    let cluster = Cluster::start_by(1, 1, &["--tls"], &[]);
    let (path, token) = (cluster.scratch("shop.toml"), cluster.scratch("token"));
    let name = path.to_str().unwrap();
    let created = cluster.run(&[
        "token",
        "create",
        "review",
        "--role=viewer",
        "--prefix=/shop",
        "-o=json",
    ]);
    let created: serde_json::Value = serde_json::from_str(&created).unwrap();
    fs::write(&token, created["token"].as_str().unwrap()).unwrap();
    let viewer =
        |command| cluster.output(&[command, name, "--token-file", token.to_str().unwrap()]);
    fs::write(&path, "service.'shop/web'.command = 'exec sleep 1000'").unwrap();
    cluster.run(&["apply", "--wait", name]);

    fs::write(&path, "service.'shop/web'.command = 'exec sleep 2000'").unwrap();
    let plan = viewer("plan");
    assert!(
        String::from_utf8_lossy(&plan.stdout).contains("1 replaced"),
        "{plan:?}"
    );
    assert!(!viewer("apply").status.success());
    fs::write(&path, "service.other.command = 'true'").unwrap();
    assert!(!viewer("plan").status.success());
    cluster.end();
}

#[test]
fn an_update_that_cannot_start_keeps_the_old_instance() {
    let cluster = Cluster::start(1, 1);
    let path = cluster.scratch("db.toml");
    let apply = |mounts: &str, keys: &str| {
        let file = format!(
            "[service.db]\ncommand = 'exec sleep 1000'\nupdate.watch = '0s'\n\
             volumes = [{mounts}]\n{keys}"
        );
        fs::write(&path, file).unwrap();
        cluster.output(&["apply", "--wait", path.to_str().unwrap()])
    };
    let data = "{ path = 'data', source = 'data' }";
    let host = format!("{data}, {{ path = 'h', host = '/none' }}");
    assert!(apply(data, "").status.success());
    for (mounts, keys, cause) in [
        ("", "cpus = 9000", "an instance needs 9000"),
        (data, "env.A.secret = 'none'", "cannot load secret 'none'"),
        (&host, "", "cannot mount"),
    ] {
        let output = apply(mounts, keys);
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{text}");
        let (_, why) = text.split_once("/db was not deployed").expect(&text);
        assert!(why.contains(cause), "{text}");
        assert_eq!(cluster.json(&["ps", "--all"])["total"], 1);
    }
    cluster.end();
}

#[test]
fn a_rollout_waits_for_its_job_and_its_downloads() {
    let cluster = Cluster::start(1, 1);
    let path = cluster.scratch("shop.toml");
    let apply = |exit: u8, keys: &str, error: &str| {
        let file = format!(
            "job.migrate.command = 'exit {exit}'\n\
             [service.web]\ncommand = 'exec sleep 1000'\nupdate.min_healthy = '0%'\n{keys}"
        );
        fs::write(&path, file).unwrap();
        let output = cluster.output(&["apply", "--strict", "--wait", path.to_str().unwrap()]);
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), error.is_empty(), "{text}");
        assert!(text.contains(error), "{text}");
    };
    apply(0, "depends_on = ['migrat']", "`migrat` is not a service");
    apply(1, "depends_on = ['migrate']", "the job migrate failed");
    apply(0, "depends_on = ['migrate']", "");
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let fetch = format!("fetch = ['http://{}/app']", server.local_addr().unwrap());
    std::thread::spawn(move || server.incoming().for_each(drop));
    apply(0, &fetch, "/web was not deployed: agent");
    cluster.end();
}

#[test]
fn a_repeated_suspension_waits_for_the_first() {
    let cluster = Cluster::start(1, 1);
    let file = cluster.scratch("shop.toml").display().to_string();
    let text = r#"[service."shop/db"]
        command = "trap '' TERM; exec sleep 1000"
        kill_timeout = "3s"
        update.watch = "0s"
    "#;
    fs::write(&file, text).unwrap();
    cluster.run(&["apply", "--wait", &file]);
    cluster.run(&["suspend", "shop"]);
    cluster.run(&["suspend", "--wait", "shop"]);
    // The lock of the first suspension would refuse it.
    cluster.run(&["resume", "--wait", "shop"]);
    cluster.end();
}
