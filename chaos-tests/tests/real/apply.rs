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
    fs::write(&path, file("exit 1", "32MiB", rest)).unwrap();
    for command in ["plan", "apply"] {
        fails(&[command, name], "'/zdb' has persistent volumes");
    }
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
