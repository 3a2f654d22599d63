//! The unmodified Chaos Toolkit runs `docs/examples/chaos-toolkit.json`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use shoal_security::offline::OfflineCa;

use crate::cluster::{Cluster, said};
use crate::nodes::SOON;
use crate::wait::{check, until};
use crate::{http, machine};

const SERVICES: &str = r#"
[service.spread]
command = "sleep 1000"
instances = 3
constraints = ["unique hostname"]

[service.single]
command = "sleep 1000"
"#;

fn get(cluster: &Cluster, route: &str) -> Result<Value, String> {
    http::json(cluster.api(), &format!("/shoal/v1/chaos/{route}"))
}

/// What is still down after an earlier fault would count for the blast-radius limit.
fn until_steady(cluster: &Cluster) {
    until("all nodes and instances are healthy", SOON, || {
        let invariants = get(cluster, "invariants")?;
        check(invariants["down"] == json!([]), || invariants.to_string())?;
        ["spread", "single"].iter().try_for_each(|service| {
            let health = get(cluster, &format!("health/{service}"))?;
            check(health["steady"] == true, || format!("{service}: {health}"))
        })
    });
}

#[test]
fn a_spread_service_passes_the_example_and_a_single_instance_fails_it() {
    let tools = machine::target().join("tools");
    if !tools.join("chaos.stamp").exists() {
        let why = "Chaos Toolkit is not installed: run `.ci/tools chaos`";
        return shoal_testkit::skip_missing_tool(why);
    }
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/examples/chaos-toolkit.json");
    let cluster = Cluster::start_by(1, 3, &["--tls"], &[]);
    let services = cluster.scratch("services.toml");
    fs::write(&services, SERVICES).unwrap();
    cluster.run(&["apply", "--wait", &services.to_string_lossy()]);
    let ca = OfflineCa::open(&cluster.data()).unwrap();
    fs::write(cluster.scratch("ca.pem"), ca.authority().trusted_pem()).unwrap();
    let create = "token create toolkit --role=viewer --allow-chaos -o json";
    let created = cluster.run(&Vec::from_iter(create.split(' ')));
    let created: Value = serde_json::from_str(&created).unwrap();

    // The probes are "the fault is active" and "an instance is healthy". The first that fails is the last.
    for (service, code, probes) in [
        ("spread", 0, json!([true, true])),
        ("single", 1, json!([true, false])),
        ("missing", 1, json!([false])),
    ] {
        until_steady(&cluster);
        let journal = cluster.scratch(&format!("{service}.json"));
        // By default it asks the internet for a newer release, and reads notification URLs from the home directory.
        let output = Command::new(tools.join("chaos/bin/chaos"))
            .args(["--no-version-check", "--settings", "absent.yaml"])
            .args(["run", "--journal-path"])
            .args([&journal, &example])
            .env("SHOAL_URL", format!("https://{}", cluster.api()))
            .env("SHOAL_SERVICE", service)
            .env("SHOAL_TOKEN", created["token"].as_str().unwrap())
            .env("REQUESTS_CA_BUNDLE", cluster.scratch("ca.pem"))
            .env("no_proxy", "*")
            .current_dir(cluster.scratch(""))
            .stdin(Stdio::null())
            .output()
            .expect("Chaos Toolkit can be run");
        let log = said(&output);
        assert_eq!(output.status.code(), Some(code), "{service}: {log}");
        let journal = fs::read(journal).unwrap_or_else(|_| panic!("no journal: {log}"));
        let journal: Value = serde_json::from_slice(&journal).unwrap();
        let results = journal["steady_states"]["after"]["probes"].as_array();
        let results = results.into_iter().flatten();
        let met = Value::from_iter(results.map(|probe| probe["tolerance_met"].clone()));
        assert_eq!(met, probes, "{service}: {log}");
        // The fault's own time limit is a minute, so only the rollback can have ended it.
        assert_eq!(get(&cluster, "faults").unwrap()["faults"], json!([]));
    }
    until_steady(&cluster);
    cluster.end();
}
