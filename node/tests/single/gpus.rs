//! The built-in schedulers and an agent that has GPUs, which only frameworks that ask for them are offered.

use std::fs;

use crate::members::until;
use crate::process::{Place, run};

#[test]
fn an_agent_with_gpus_runs_services_and_runs() {
    let roles = "roles = [\"master\", \"agent\"]\nbootstrap_expect = 1\n";
    let place = Place::new(
        "n",
        &format!("{roles}resources = \"cpus:1;mem:128;gpus:1\"\n"),
    );
    let mut node = place.start();
    node.until(&["the session with a master is open"]);
    let shoal = |arguments: &[&str]| {
        let (code, out, err) = run(place.shoal(arguments).env("SHOAL_ADDR", place.http()));
        assert_eq!(code, Some(0), "{err}");
        out
    };
    let file = place.file().with_file_name("app.json");
    let app = r#"{"id": "/model", "cmd": "true", "cpus": 0.1, "mem": 32, "gpus": 1, "portDefinitions": []}"#;
    fs::write(&file, app).expect("it is written");
    shoal(&["apply", &file.display().to_string()]);
    shoal(&["run", "--detach", "--", "true"]);
    until("both have run", || {
        let tasks = shoal(&["ps", "--all"]);
        let has_run = |by| {
            tasks
                .lines()
                .any(|line| line.contains(by) && line.contains("FINISHED"))
        };
        (has_run("gpus:1") && has_run("true.1.0")).then_some(())
    });
    node.end();
}
