//! Jepsen's Chronos test on a real cluster. Five machines in separate networks each add jobs, while
//! two are partitioned from the others. Every scheduled time of every acknowledged job must have a
//! run.
//!
//! In CI it takes two minutes. `SHOAL_JEPSEN=original` uses the original timing, which takes 15
//! minutes. The name of any of the simulator's terms that partition the machines in halves works
//! too. `SHOAL_JEPSEN_RUNS=5` tests five clusters concurrently, each in its own networks, and
//! starts them 30 seconds apart.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use shoal_api::{Prng, Timestamp};
use shoal_sim::jepsen::{Asked, CLIENTS, Nemesis, Ran, Terms, judge};

use crate::http;
use crate::islands::{self, Islands, address};
use crate::nodes::Nodes;
use crate::wait::{eventually, seconds, until_moment};

const MACHINES: usize = CLIENTS as usize;
/// The port of Chronos' packages, which the original calls.
const PORT: u16 = 4400;
/// The delay between the starts of two trials, so that their partitions happen in turn.
const APART: Duration = seconds(30);

fn start() -> Nodes {
    let mut nodes = Nodes::in_namespaces(Islands::new(MACHINES), PORT);
    let expect = format!("--bootstrap-expect={MACHINES}");
    let resources = "--resources=cpus:4;mem:4096;disk:8192";
    for number in 0..MACHINES {
        nodes.start(
            &format!("n{number}"),
            &["--roles=master,agent", &expect, resources],
        );
    }
    for name in nodes.running() {
        nodes.until_usable(&name, MACHINES as u8);
    }
    nodes
}

/// Reads the file that each run has left.
fn read_runs(directory: &Path) -> Vec<Ran> {
    let files = fs::read_dir(directory)
        .expect("the directory exists")
        .flatten();
    let texts = files.map(|file| fs::read_to_string(file.path()).unwrap_or_default());
    texts.filter_map(|text| Ran::parse(&text)).collect()
}

fn api(number: usize) -> String {
    format!("{}:{PORT}", address(number))
}

fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let nanos = since.expect("it is after 1970").as_nanos();
    Timestamp::from_nanos(i64::try_from(nanos).expect("it is before 2262"))
}

/// The command of the original, which leaves a file of when it began and ended.
fn command(asked: &Asked, folder: &Path) -> String {
    let (name, runs, lasts) = (asked.name, folder.display(), asked.duration.as_secs());
    format!(
        "MEW=$(mktemp -p {runs}); echo \"{name}\" >> $MEW; date -u -Ins >> $MEW; sleep {lasts}; \
         date -u -Ins >> $MEW;"
    )
}

/// Adds jobs at one machine, and returns those that were acknowledged.
fn add(
    number: usize,
    mut rng: Prng,
    (terms, begin): (Terms, Instant),
    drawn: &Mutex<Vec<Asked>>,
    runs: &Path,
) -> Vec<Asked> {
    let (mut next, mut accepted) = (begin + terms.wait(&mut rng), Vec::new());
    while next < begin + terms.adds {
        until_moment(next);
        next += terms.wait(&mut rng);
        let asked = {
            let mut drawn = drawn.lock().expect("no holder panics");
            let asked = terms.draw(&mut rng, drawn.len() as u64 + 1, now());
            drawn.push(asked.clone());
            asked
        };
        let body: Value = asked.posted(&command(&asked, runs));
        let (body, api) = (body.to_string(), api(number));
        let head = format!(
            "POST /scheduler/iso8601 HTTP/1.1\r\nHost: {api}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n",
            body.len()
        );
        let answer = http::request(&api, (head + &body).as_bytes());
        if answer.is_ok_and(|answer| (200..300).contains(&answer.status)) {
            accepted.push(asked);
        }
    }
    accepted
}

/// Whether a scheduled time of the job is at most 1.5 s away.
fn is_starting(job: &Asked) -> bool {
    const MARGIN_NANOS: i64 = 1_500_000_000;
    let since = now().as_nanos() + MARGIN_NANOS - job.start.as_nanos();
    (0..2 * MARGIN_NANOS).contains(&(since % job.interval.as_nanos() as i64))
}

fn trial(terms: Terms, trial: u32) {
    until_moment(Instant::now() + APART * trial);
    let nodes = start();
    let runs = nodes.path("runs");
    fs::create_dir(&runs).expect("a directory can be created");
    let (begin, drawn) = (Instant::now(), Arc::new(Mutex::new(Vec::<Asked>::new())));
    let clients: Vec<_> = (0..MACHINES)
        .map(|number| {
            let (drawn, runs) = (Arc::clone(&drawn), runs.clone());
            let rng = Prng::new(number as u64 + 100 * u64::from(trial)).child("client");
            thread::spawn(move || add(number, rng, (terms, begin), &drawn, &runs))
        })
        .collect();
    let mut machines: Vec<usize> = (0..MACHINES).collect();
    Prng::new(u64::from(std::process::id() + trial)).shuffle(&mut machines);
    until_moment(begin + terms.strikes.0);
    // A run whose start is not reported before the cut starts again elsewhere, as `delivery = "once"` allows.
    // Other tests delay that report. A run with named terms is alone, and keeps their timing.
    if std::env::var_os("SHOAL_JEPSEN").is_none() {
        eventually(|| !drawn.lock().unwrap().iter().any(is_starting));
    }
    nodes.islands().cut(&machines[..2], &machines[2..]);
    until_moment(begin + terms.strikes.1);
    nodes.islands().heal();
    let accepted = clients
        .into_iter()
        .flat_map(|client| client.join().expect("a client ends well"));
    let accepted: Vec<Asked> = accepted.collect();
    until_moment(begin + terms.adds + terms.rest);
    let (all, read) = (read_runs(&runs), now());
    let (mut kept, mut broken) = (0, Vec::new());
    for asked in &accepted {
        let judged = judge(asked, &all, terms.forgiveness, read);
        kept += judged.kept.len();
        if !judged.is_valid() || !judged.extra.is_empty() {
            broken.push(format!(
                "{asked:?}: missed {:?}, extra {:?}",
                judged.missed, judged.extra
            ));
        }
    }
    assert!(
        !accepted.is_empty() && kept > 10,
        "{kept} times of {accepted:?} were kept"
    );
    let cut = &machines[..2];
    assert!(
        broken.is_empty(),
        "{cut:?} were cut off: {}",
        broken.join("\n")
    );
    eprintln!(
        "{} jobs kept {kept} times while {cut:?} were cut off",
        accepted.len()
    );
    nodes.end();
}

#[test]
fn each_time_has_its_run_though_the_network_breaks() {
    if !rustix::process::geteuid().is_root() {
        return shoal_testkit::skip("needs root to create network namespaces");
    }
    if let Err(why) = islands::possible() {
        return shoal_testkit::skip_missing_tool(&why);
    }
    let name = std::env::var("SHOAL_JEPSEN").unwrap_or_else(|_| "short".to_owned());
    let terms = Terms::named(&name).filter(|terms| terms.nemesis == Nemesis::Halves);
    let terms = terms.unwrap_or_else(|| panic!("SHOAL_JEPSEN={name} are no terms with halves"));
    let trials = std::env::var("SHOAL_JEPSEN_RUNS").unwrap_or_else(|_| "1".to_owned());
    let trials: u32 = trials.parse().expect("SHOAL_JEPSEN_RUNS is a number");
    // Each trial needs its own thread, which enters a network namespace permanently.
    let trials = (0..trials).map(|number| thread::spawn(move || trial(terms, number)));
    let trials: Vec<_> = trials.collect();
    let ended: Vec<_> = trials.into_iter().map(thread::JoinHandle::join).collect();
    let broken = ended.iter().filter(|ended| ended.is_err()).count();
    assert!(
        broken == 0,
        "{broken} of {} trials are broken, as told above",
        ended.len()
    );
}
