//! Discovery of nodes without seed addresses, name conflicts, and `shoal monitor`.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use serde_json::Value;

use crate::members::{Member, until};
use crate::process::{PATIENCE, Place, metric};

fn gossip(place: &Place) -> String {
    format!("{}:7946", place.ip)
}

#[test]
fn a_file_of_seeds_is_read_again_when_it_changes() {
    let one = Member::new("one", "");
    let seeds = one.place.file().with_file_name("seeds");
    let two = Member::new("two", &format!("join_file = \"{}\"\n", seeds.display()));
    let _one = one.place.start().started();
    let mut process = two.place.start();
    process.until(&["cannot read the seeds yet"]);
    fs::write(&seeds, "# nobody so far\nno address\n").expect("it is written");
    process.until(&["some lines are not valid seeds", "line 2"]);
    let text = format!("{}  # the first\n::\n", gossip(&one.place));
    fs::write(&seeds, text).expect("it is written");
    one.sees("two", "alive");
    two.sees("one", "alive");
}

#[test]
fn nodes_of_one_network_find_those_of_their_cluster() {
    let label = |which: &str| format!("mdns-{which}-{}", std::process::id());
    let node = |name: &str, which: &str| {
        let place = Place::new(name, "");
        let more = format!("cluster = \"{}\"\nmdns = [\"lo\"]\n", label(which));
        place.write(&(place.standard(name) + &more));
        Member { place }
    };
    let nodes = [node("one", "a"), node("two", "a"), node("three", "b")];
    let _running = nodes.each_ref().map(|node| node.place.start().started());
    nodes[0].sees("two", "alive");
    nodes[1].sees("one", "alive");
    let list: Value =
        serde_json::from_str(&nodes[2].shoal(&["members", "-o", "json"])).expect("JSON");
    assert_eq!(list["members"].as_array().map(Vec::len), Some(1), "{list}");
}

#[test]
fn a_second_node_of_a_name_is_refused() {
    let one = Member::new("one", "");
    let mut holder = one.place.start().started();
    let twin = Member::new("one", &format!("join = [\"{}\"]\n", one.gossip()));
    let mut process = twin.place.start();
    process.until(&["another live node has this name"]);
    let info = twin.shoal(&["info"]);
    assert!(info.contains("name conflict"), "{info}");
    assert!(!one.shoal(&["info"]).contains("name conflict"));
    until("the alert has what it watches", || {
        let counted = metric(&one.place.http(), "shoal_gossip_name_conflicts_total ");
        (counted != "0").then_some(())
    });
    assert_eq!(process.ended().code(), Some(1));
    let answered = |line: &String| !line.contains("no join address answers");
    assert!(process.seen.iter().all(answered), "{:#?}", process.seen);
    for words in ["has the name one", "choose a different --name"] {
        let told = process.seen.iter().any(|line| line.contains(words));
        assert!(told, "{words}: {:#?}", process.seen);
    }
    let list = one.shoal(&["members", "-o", "json"]);
    let list: Value = serde_json::from_str(&list).expect("JSON");
    assert_eq!(list["members"].as_array().map(Vec::len), Some(1), "{list}");
    one.sees("one", "alive");
    holder.end();
}

/// A `shoal monitor`, whose lines are read as they come.
struct Monitor {
    process: Child,
    lines: Receiver<Value>,
}

impl Monitor {
    fn start(member: &Member, level: &str) -> Monitor {
        let mut process = member
            .place
            .shoal(&["monitor", "--log-level", level, "-o", "json"])
            .env("SHOAL_ADDR", member.place.http())
            .stdout(Stdio::piped())
            .spawn()
            .expect("shoal can be run");
        let out = BufReader::new(process.stdout.take().expect("it is piped"));
        let (say, lines) = channel();
        std::thread::spawn(move || {
            for line in out.lines().map_while(Result::ok) {
                let line = serde_json::from_str(&line).expect("each line is JSON");
                drop(say.send(line));
            }
        });
        Monitor { process, lines }
    }

    /// Whether a matching line has arrived.
    fn has(&self, wanted: impl Fn(&Value) -> bool) -> Option<()> {
        self.lines
            .try_iter()
            .any(|line| wanted(&line))
            .then_some(())
    }

    /// Waits for a matching line.
    fn until(&self, mut wanted: impl FnMut(&Value) -> bool) -> Value {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let line = self.lines.recv_timeout(left).expect("such a line comes");
            if wanted(&line) {
                return line;
            }
        }
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

#[test]
fn events_and_the_log_are_followed_at_the_level_that_is_wanted() {
    // The node's own log level is `error`. Each monitor chooses its own level.
    let one = Member::new("one", "log_level = \"error\"\n");
    let process = one.place.start();
    until("the node answers", || {
        (one.ask(&["info"]).0 == Some(0)).then_some(())
    });
    let all = Monitor::start(&one, "debug");
    let few = Monitor::start(&one, "off");
    // A monitor receives only the events after its request, so the event is repeated until each has
    // one.
    let told = |line: &Value| line["type"] == "user" && line["name"] == "hello";
    for monitor in [&all, &few] {
        until("the monitor follows", || {
            one.shoal(&["event", "hello", "there"]);
            monitor.has(told)
        });
    }
    let two = Member::new("two", &format!("join = [\"{}\"]\n", one.gossip()));
    let _two = two.place.start().started();
    let line = all.until(|line| line["type"] == "log" && line["message"] == "member joined");
    assert_eq!(line["level"], "info");
    assert_eq!(line["target"], "shoal_gossip_shell::gossip::drive");
    assert!(
        line["fields"]["addr"]
            .as_str()
            .is_some_and(|addr| addr.ends_with(":7946"))
    );
    let mut types = Vec::new();
    let joined = few.until(|line| {
        types.push(line["type"].clone());
        line["type"] == "member-join"
    });
    assert_eq!(joined["member"]["name"], "two", "{joined}");
    assert_eq!(joined["member"]["tags"]["roles"], "member", "{joined}");
    assert!(types.iter().all(|kind| kind != "log"), "{types:?}");
    one.refused(&["monitor", "--log-level", "loud"], "'loud' is no level");
    drop(process);
}
