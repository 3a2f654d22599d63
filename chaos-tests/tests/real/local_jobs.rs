//! All masters are killed, and then the agent. A local job keeps running, and once the masters
//! return, its history has each scheduled time once.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::nodes::{Nodes, SOON};
use crate::wait::{check, until};
use crate::{http, machine};

const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
/// Seconds between two times of the job.
const PERIOD: f64 = 2.0;

/// The due times of the runs that left a mark, in milliseconds.
fn marks(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines().map(str::to_string).collect()
}

/// Waits for `runs` more runs.
fn until_more(what: &str, path: &Path, runs: usize) {
    let before = marks(path).len();
    until(what, SOON, || {
        let now = marks(path).len();
        check(now >= before + runs, || {
            format!("{before} runs, then {now}")
        })
    });
}

/// Deploys a local job with this policy for an untrusted clock. Returns the path of its marks.
fn begin(nodes: &Nodes, name: &str, untrusted: &str) -> PathBuf {
    let (path, definition) = (nodes.path(name), nodes.path("job.json"));
    let job = json!({
        "name": name,
        "command": format!("echo $CHRONOS_JOB_RUN_TIME >> {}", path.display()),
        "schedule": format!("R//PT{PERIOD}S"),
        "delivery": "local",
        "untrustedClock": untrusted,
    });
    fs::write(&definition, job.to_string()).expect("a file can be written");
    nodes.run("m1", &["apply", &definition.to_string_lossy()]);
    until_more("the agent runs the job", &path, 1);
    path
}

fn until_untrusted(nodes: &Nodes, value: u8) {
    let line = format!("\nshoal_agent_clock_untrusted {value}\n");
    until(&line, SOON, || {
        let text = http::get(&nodes.http("a1"), "/metrics", "text/plain")?.text();
        check(text.contains(&line), || "it says otherwise".to_owned())
    });
}

#[test]
fn a_wrong_clock_holds_a_job_or_does_not_count() {
    let library = machine::target().join("tools/libfaketime.so.1");
    if !library.exists() {
        let why = "libfaketime is missing, which .ci/test fetches";
        return shoal_testkit::skip_missing_tool(why);
    }
    let preload = format!("LD_PRELOAD={}", library.display());
    let mut nodes = Nodes::cluster(1, 1, &[]);
    let (runs, held) = (begin(&nodes, "runs", "run"), begin(&nodes, "held", "hold"));
    // Ten years ahead with a master, and then ten years behind without one.
    for set in ["FAKETIME=+3650d", "FAKETIME=-3650d"] {
        nodes.stop("a1", Signal::TERM);
        nodes.again_behind("a1", &[&preload, "DONT_FAKE_MONOTONIC=1", set]);
        until_untrusted(&nodes, 1);
        until_more("one goes on", &runs, 1);
        let before = marks(&held);
        until_more("one goes on", &runs, 2);
        assert_eq!(marks(&held), before, "{set}");
        if set.contains('+') {
            nodes.stop("m1", Signal::KILL);
        }
    }
    nodes.stop("a1", Signal::TERM);
    nodes.again_behind("a1", &[]);
    until_more("the other goes on, too", &held, 1);
    until_untrusted(&nodes, 0);
    let millis = |mark: &String| mark.parse::<u64>().expect("it is a time");
    let all: Vec<u64> = marks(&runs).iter().map(millis).collect();
    let is_next = |pair: &[u64]| pair[0] < pair[1] && pair[1] - pair[0] < 600_000;
    assert!(all.windows(2).all(is_next), "{all:?}");
    nodes.again("m1");
    nodes.end();
}

#[test]
fn a_job_goes_on_without_any_master() {
    let mut nodes = Nodes::cluster(3, 1, &[]);
    let path = begin(&nodes, "tidy", "run");

    for master in MASTERS {
        nodes.stop(master, Signal::KILL);
    }
    until_more("it goes on", &path, 2);
    nodes.stop("a1", Signal::KILL);
    nodes.again("a1");
    until_more("it goes on after a restart of the agent", &path, 2);

    for master in MASTERS {
        nodes.again(master);
    }
    nodes.until_usable("m1", 1);
    nodes.run("m1", &["job", "disable", "tidy"]);
    let history = until("the agent has given the job up", SOON, || {
        let history = nodes.json("m1", &["job", "history", "tidy"])?;
        let state = &history["agents"][0]["state"];
        check(state == "does not have it", || format!("{history}"))?;
        Ok(history)
    });
    assert_complete(&history, &marks(&path));
    nodes.end();
}

/// Asserts that the history has each scheduled time, and that each run in it left one mark.
fn assert_complete(history: &Value, marks: &[String]) {
    let time = |run: &Value, key: &str| run[key].as_f64().expect("it is a time");
    let mut runs = history["runs"].as_array().cloned().expect("there are runs");
    runs.sort_by(|a, b| time(a, "due").total_cmp(&time(b, "due")));
    for pair in runs.windows(2) {
        let between = time(&pair[1], "due") - time(&pair[0], "until");
        assert!((between - PERIOD).abs() < 0.01, "{between} s: {pair:?}");
    }
    let ran = runs.iter().filter_map(|run| run["task"].as_str());
    // A task's id begins with `ct:` and its due time.
    let ran: Vec<&str> = ran.filter_map(|task| task.split(':').nth(1)).collect();
    let once: BTreeSet<&String> = marks.iter().collect();
    assert_eq!(once.len(), marks.len(), "no time had two runs: {marks:?}");
    // The oldest may be forgotten by now.
    let oldest = ran.first().expect("there were runs").to_string();
    let remembered: Vec<&String> = once.into_iter().filter(|mark| **mark >= oldest).collect();
    assert_eq!(remembered, ran);
}
