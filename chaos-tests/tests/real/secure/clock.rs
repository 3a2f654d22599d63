//! The only node of a cluster starts with a clock that is ahead, and then with the right one.

use std::fs;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use rustix::process::Signal;

use super::{FIRST, SecureCluster};
use crate::machine;
use crate::nodes::SOON;
use crate::wait::{check, until};

/// Each job's name and its `delivery`.
const JOBS: [(&str, &str); 2] = [("central", "once"), ("local", "local")];
const DAY: u64 = 86_400;

fn faketime() -> PathBuf {
    machine::target().join("tools/libfaketime.so.1")
}

/// Creates the jobs, a trash entry, a token that expires in 90 days, and an admin context that never expires.
fn populate(cluster: &SecureCluster) {
    let mut spec = r#"
        [service.db]
        command = "echo rows > data/rows; exec sleep 600"
        volumes = [{ path = "data", size = "1MiB" }]
        update = { watch = "0s" }
    "#
    .to_owned();
    for (job, delivery) in JOBS {
        spec += &format!(
            "[job.{job}]\nschedule = 'R//PT2S'\ndelivery = '{delivery}'\ncommand = 'true'\n"
        );
    }
    let file = cluster.path("all.toml");
    fs::write(&file, spec).unwrap();
    cluster.run(&["apply", "--wait", file.to_str().unwrap()]);
    cluster.run(&["stop", "-v", "--wait", "/db"]);
    cluster.run(&["token", "create", "ci", "--role=viewer"]);
    let context = cluster.path("root.toml");
    let flag = format!("--context-file={}", context.display());
    cluster.run(&[
        "token",
        "create",
        "root",
        "--role=admin",
        "--no-expiry",
        &flag,
    ]);
    fs::rename(context, cluster.path(FIRST).join("admin.toml")).unwrap();
}

fn restart_ahead(cluster: &mut SecureCluster, days: u64) {
    cluster.stop(FIRST, Signal::TERM);
    let (library, offset) = (faketime(), format!("+{days}d"));
    let variables = [
        ("LD_PRELOAD", library.to_str().unwrap()),
        ("DONT_FAKE_MONOTONIC", "1"),
        ("FAKETIME", &offset),
    ];
    cluster.restart_with(FIRST, &variables);
}

/// Waits until each job has a new run that was due this many days from now.
fn until_jobs_run(cluster: &SecureCluster, days: u64) {
    let start = UNIX_EPOCH.elapsed().unwrap().as_secs() + days * DAY;
    for (job, _) in JOBS {
        until(&format!("{job} runs {days} days ahead"), 2 * SOON, || {
            let history = cluster.json(&["job", "history", job])?;
            let runs = history["runs"].as_array().into_iter().flatten();
            let succeeded = runs.filter(|run| run["exit_code"] == 0);
            let mut due = succeeded.filter_map(|run| run["due"].as_f64());
            let has_run = due.any(|due| (start..start + DAY).contains(&(due as u64)));
            check(has_run, || history.to_string())
        });
    }
}

fn until_conditions(cluster: &SecureCluster, expected: &[&str]) {
    crate::status::until_reported(|| cluster.json(&["status"]), expected);
}

/// The ids of the API tokens, join tokens and trash entries, and the paths of the scheduled backups.
fn inventory(cluster: &SecureCluster) -> Vec<String> {
    let lists: [(&[&str], &str, &str); 4] = [
        (&["token", "list"], "tokens", "id"),
        (&["cluster", "token", "list"], "tokens", "id"),
        (&["trash", "list"], "entries", "id"),
        (&["cluster", "backups"], "backups", "file"),
    ];
    let all = lists.map(|(command, list, key)| {
        until(&format!("{command:?} lists something"), SOON, || {
            let document = cluster.json(command)?;
            let rows = document[list].as_array().into_iter().flatten();
            let ids: Vec<_> = rows
                .filter_map(|row| Some(row[key].as_str()?.to_owned()))
                .collect();
            check(!ids.is_empty(), || document.to_string())?;
            Ok(ids)
        })
    });
    all.concat()
}

#[test]
fn a_clock_that_was_ahead_deletes_nothing_and_stops_no_job() {
    if !faketime().exists() {
        return shoal_testkit::skip_missing_tool("libfaketime is missing, which .ci/test fetches");
    }
    let mut cluster = SecureCluster::start(1, 0);
    populate(&cluster);
    until_jobs_run(&cluster, 0);
    let before = inventory(&cluster);

    restart_ahead(&mut cluster, 80);
    until_conditions(&cluster, &["token_expiring"]);

    restart_ahead(&mut cluster, 3_600);
    until_conditions(&cluster, &["ca_expiring"]);
    until_jobs_run(&cluster, 3_600);
    cluster.run(&["token", "create", "later", "--role=viewer"]);
    cluster.run(&["cluster", "token", "create"]);

    restart_ahead(&mut cluster, 0);
    until_jobs_run(&cluster, 0);
    until_conditions(&cluster, &[]);
    let after = inventory(&cluster);
    assert!(
        before.iter().all(|it| after.contains(it)),
        "{before:?} became {after:?}"
    );
    cluster.end();
}
