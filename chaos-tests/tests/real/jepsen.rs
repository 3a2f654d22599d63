//! What Jepsen asked of Chronos, asked of a real cluster: five machines with networks of their own, jobs added at each
//! of them, and two cut off from the others meanwhile. Every time of every acknowledged job must have had its run.
//!
//! CI asks it in two minutes. `SHOAL_JEPSEN=original` asks it with the timing of the original, which takes a quarter of
//! an hour; any name of the simulator's terms that cut machines in halves will do. `SHOAL_JEPSEN_RUNS=5` asks five
//! clusters at the same time, each with networks of its own and half a minute after the one before.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::process::Signal;
use serde_json::Value;
use shoal_api::{Dice, Timestamp};
use shoal_sim::jepsen::{Asked, CLIENTS, Nemesis, Ran, Terms, judge};
use tempfile::TempDir;

use crate::islands::{self, Islands, address};
use crate::machine;
use crate::process::{self, ProcessId};
use crate::turn::Turn;
use crate::wait::{check, seconds, until};
use crate::{cluster::END, http};

const MACHINES: usize = CLIENTS as usize;
/// The port of Chronos' packages, which the original calls.
const PORT: u16 = 4400;
/// Between the beginnings of two trials, so that their networks break one after the other.
const APART: Duration = seconds(30);
const KEY: &str = "c2hvYWwga2V5IG9mIGEgdGVzdCwgMzIgYnl0ZXMgISE=\n";

/// The cluster.
struct Five {
    folder: TempDir,
    islands: Islands,
    nodes: Vec<Child>,
    ended: bool,
}

impl Five {
    fn start() -> Five {
        let folder = TempDir::with_prefix("shoal-test-").expect("a temporary folder can be made");
        fs::write(folder.path().join("key"), KEY).expect("a key can be written");
        fs::create_dir(folder.path().join("runs")).expect("a folder can be made");
        let mut five = Five {
            folder,
            islands: Islands::new(MACHINES),
            nodes: Vec::new(),
            ended: false,
        };
        for number in 0..MACHINES {
            let node = five.node(number);
            five.nodes.push(node);
        }
        for number in 0..MACHINES {
            until("all agents have sessions", seconds(90), || {
                let agents = http::json(&api(number), "/shoal/v1/agents")?;
                let agents = agents["agents"].as_array().cloned().unwrap_or_default();
                let there = agents.iter().filter(|agent| agent["status"] == "connected");
                let there = there.count();
                check(there == MACHINES, || format!("there are {there}"))
            });
        }
        five
    }

    fn node(&self, number: usize) -> Child {
        let (folder, address) = (self.folder.path(), address(number));
        let log = File::create(folder.join(format!("n{number}.log"))).expect("a log can be made");
        let mut command = self.islands.command(number, &machine::shoal());
        command
            .args(["node", "--config=", "--insecure", "--roles=master,agent"])
            .arg(format!("--name=n{number}"))
            .arg(format!(
                "--data={}",
                folder.join(format!("n{number}")).display()
            ))
            .arg(format!(
                "--gossip-key-file={}",
                folder.join("key").display()
            ))
            .arg(format!("--bootstrap-expect={MACHINES}"))
            .arg("--resources=cpus:4;mem:4096;disk:8192");
        for (flag, port) in [
            ("http", PORT),
            ("agent-http", 5051),
            ("gossip", 7946),
            ("peer", 7947),
        ] {
            command.arg(format!("--{flag}={address}:{port}"));
        }
        for other in (0..MACHINES).filter(|other| *other != number) {
            command.arg(format!("--join={}:7946", islands::address(other)));
        }
        command
            .env_remove("SHOAL_ADDR")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        command.spawn().expect("shoal can be run")
    }

    /// Everything that runs left a file.
    fn runs(&self) -> Vec<Ran> {
        let files = fs::read_dir(self.folder.path().join("runs")).expect("the folder is there");
        let texts = files
            .flatten()
            .map(|file| fs::read_to_string(file.path()).unwrap_or_default());
        texts.filter_map(|text| Ran::parse(&text)).collect()
    }

    fn clear(&mut self) {
        for node in &self.nodes {
            ProcessId(i32::try_from(node.id()).expect("a pid fits")).signal(Signal::TERM);
        }
        for node in &mut self.nodes {
            until("a node ends", END, || {
                let ended = node.try_wait().map_err(|why| why.to_string())?;
                check(ended.is_some(), || "it runs".to_owned())
            });
        }
        // Keepers and tasks outlive their nodes.
        process::stop_all_in(self.folder.path());
    }
}

impl Drop for Five {
    fn drop(&mut self) {
        if self.ended {
            return;
        }
        for node in &mut self.nodes {
            let (_, _) = (node.kill(), node.wait());
        }
        process::leave_behind(&mut self.folder);
    }
}

fn api(number: usize) -> String {
    format!("{}:{PORT}", address(number))
}

fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let nanos = since.expect("it is after 1970").as_nanos();
    Timestamp::from_nanos(i64::try_from(nanos).expect("it is before 2262"))
}

/// Waits until a moment of the trial has come.
fn until_moment(moment: Instant) {
    until("a moment comes", seconds(3600), || {
        check(Instant::now() >= moment, || "it is to come".to_owned())
    });
}

/// The command of the original, which leaves a file of when it began and ended.
fn command(asked: &Asked, folder: &Path) -> String {
    let (name, runs, lasts) = (asked.name, folder.display(), asked.duration.as_secs());
    format!(
        "MEW=$(mktemp -p {runs}); echo \"{name}\" >> $MEW; date -u -Ins >> $MEW; sleep {lasts}; \
         date -u -Ins >> $MEW;"
    )
}

/// One client adds jobs at its machine; gives those that were acknowledged.
fn add(
    number: usize,
    mut dice: Dice,
    (terms, begin): (Terms, Instant),
    last: &Mutex<u64>,
    runs: &Path,
) -> Vec<Asked> {
    let (mut next, mut accepted) = (begin + terms.wait(&mut dice), Vec::new());
    while next < begin + terms.adds {
        until_moment(next);
        next += terms.wait(&mut dice);
        let name = {
            let mut last = last.lock().expect("nobody panics with it");
            *last += 1;
            *last
        };
        let asked = terms.draw(&mut dice, name, now());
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

fn trial(terms: Terms, trial: u32) {
    until_moment(Instant::now() + APART * trial);
    let mut five = Five::start();
    let runs: PathBuf = five.folder.path().join("runs");
    let (begin, last) = (Instant::now(), Arc::new(Mutex::new(0)));
    let clients: Vec<_> = (0..MACHINES)
        .map(|number| {
            let (last, runs) = (Arc::clone(&last), runs.clone());
            let dice = Dice::new(number as u64 + 100 * u64::from(trial)).child("client");
            thread::spawn(move || add(number, dice, (terms, begin), &last, &runs))
        })
        .collect();
    let mut machines: Vec<usize> = (0..MACHINES).collect();
    Dice::new(u64::from(std::process::id() + trial)).shuffle(&mut machines);
    until_moment(begin + terms.strikes.0);
    five.islands.cut(&machines[..2], &machines[2..]);
    until_moment(begin + terms.strikes.1);
    five.islands.heal();
    let accepted = clients
        .into_iter()
        .flat_map(|client| client.join().expect("a client ends well"));
    let accepted: Vec<Asked> = accepted.collect();
    until_moment(begin + terms.adds + terms.rest);
    let (all, read) = (five.runs(), now());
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
    five.clear();
    five.ended = true;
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
    let _turn = Turn::exclusive();
    // Each thread goes into a network of its own, and must not come back.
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
