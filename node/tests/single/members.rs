//! Plain members as real processes: tags, events, queries, Serf handler scripts, leaving, failing
//! and rejoining.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use crate::process::{PATIENCE, Place, run};

/// A Serf event handler. It writes all its inputs to one line of a file, including the variable of
/// the gossip key, which must be unset.
const SCRIPT: &str = r#"
line=$(tr '\n' '#')
echo "$SERF_EVENT $SERF_SELF_NAME $SERF_TAG_DB $SERF_USER_EVENT$SERF_QUERY_NAME $line$SHOAL_GOSSIP_KEY" >> "$1"
if [ "$SERF_EVENT" = query ]; then echo "load of $SERF_SELF_NAME"; fi
"#;

/// A plain member.
pub struct Member {
    pub place: Place,
}

impl Member {
    pub fn new(name: &str, more: &str) -> Member {
        Member {
            place: Place::new(name, &format!("cluster = \"members-test\"\n{more}")),
        }
    }

    pub fn gossip(&self) -> String {
        format!("{}:7946", self.place.ip)
    }

    pub fn ask(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        run(self
            .place
            .shoal(arguments)
            .env("SHOAL_ADDR", self.place.http()))
    }

    pub fn shoal(&self, arguments: &[&str]) -> String {
        let (code, out, err) = self.ask(arguments);
        assert_eq!(code, Some(0), "{arguments:?}: {out}{err}");
        out
    }

    pub fn refused(&self, arguments: &[&str], words: &str) {
        let (code, out, err) = self.ask(arguments);
        assert!(
            code != Some(0) && err.contains(words),
            "{arguments:?}: {out}{err}"
        );
    }

    /// Waits until this member sees another one with this status.
    pub fn sees(&self, name: &str, status: &str) -> Value {
        until(&format!("{name} is {status}"), || {
            let list = self.shoal(&["members", "--name", name, "-o", "json"]);
            let list: Value = serde_json::from_str(&list).expect("JSON");
            let member = list["members"].get(0)?.clone();
            (member["status"] == status).then_some(member)
        })
    }
}

pub fn until<T>(what: &str, mut holds: impl FnMut() -> Option<T>) -> T {
    shoal_fixture::wait::until(what, PATIENCE, || holds().ok_or_else(String::new))
}

#[test]
fn members_are_found_told_asked_and_come_back() {
    let one = Member::new("one", "");
    let script = one.place.file().with_file_name("handler.sh");
    let heard = one.place.file().with_file_name("heard");
    fs::write(&script, SCRIPT).expect("it is written");
    let two = Member::new(
        "two",
        &format!(
            "join = [\"{}\"]\ntags = [\"db=mongo\"]\n\
             event_handlers = [\"member-join,user:deploy,query:load=sh {} {}\"]\n",
            one.gossip(),
            script.display(),
            heard.display()
        ),
    );
    let _one = one.place.start().started();
    let mut process = two.place.start().started();
    one.sees("two", "alive");
    two.sees("one", "alive");
    let found = one.shoal(&[
        "members", "--tag", "db=mon.*", "--role", "member", "-o", "json",
    ]);
    let found: Value = serde_json::from_str(&found).expect("JSON");
    assert_eq!(
        found["members"].as_array().map(Vec::len),
        Some(1),
        "{found}"
    );
    assert_eq!(found["members"][0]["tags"]["db"], "mongo");

    one.shoal(&["event", "deploy", "1.4"]);
    one.shoal(&["event", "other", "unheard"]);
    let answer = one.shoal(&["query", "--tag", "db=mongo", "load", "now", "-o", "json"]);
    let answer: Value = serde_json::from_str(&answer).expect("JSON");
    assert_eq!(answer["answers"][0]["payload"], "load of two\n", "{answer}");
    assert_eq!(answer["acks"][0], "two");
    until("the script heard all", || {
        let heard = fs::read_to_string(&heard).unwrap_or_default();
        let mut lines = heard.lines();
        let joined =
            lines.any(|line| line.starts_with("member-join two mongo") && line.contains("one\t"));
        let told = heard.contains("user two mongo deploy 1.4#\n");
        let asked = heard.contains("query two mongo load now#\n");
        assert!(!heard.contains("unheard"));
        (joined && told && asked).then_some(())
    });
    one.shoal(&["reachability"]);
    until("a coordinate is learned", || {
        let (code, out, _) = one.ask(&["rtt", "two", "-o", "json"]);
        let trip: Value = serde_json::from_str(&out).ok()?;
        (code == Some(0) && trip["rtt_seconds"].as_f64()? < 1.0).then_some(())
    });

    two.shoal(&["tags", "--set", "rack=a", "--delete", "db"]);
    until("new tags are seen", || {
        let tags = one.sees("two", "alive")["tags"].clone();
        (tags["rack"] == "a" && tags["db"].is_null()).then_some(())
    });
    two.refused(&["tags", "--set", "roles=master"], "is reserved");
    two.refused(
        &["tags", "--set", &format!("a={}", "x".repeat(600))],
        "at most 512",
    );
    one.refused(&["event", "big", &"x".repeat(100_000)], "at most 1024");
    one.refused(&["event", "a\u{1b}[31m"], "control character");
    one.refused(&["query", "_shoal_keys"], "for internal use");
    one.refused(&["force-leave", "two"], "only a failed member");

    come_back(&one, &two, &mut process);
}

/// A member rejoins without a seed after a crash, but not after a leave. It is then removed from
/// the list.
fn come_back(one: &Member, two: &Member, process: &mut crate::process::Node) {
    until("it is remembered", || {
        let memory = fs::read_to_string(two.place.data().join("gossip.json")).ok()?;
        (memory.contains(&one.gossip()) && memory.contains("rack")).then_some(())
    });
    process.signal(Signal::KILL);
    process.ended();
    one.sees("two", "failed");
    let alone = two.place.standard("two") + "cluster = \"members-test\"\n";
    two.place.write(&alone);
    *process = two.place.start().started();
    let tags = |what: &str, db: Option<&str>| {
        until(what, || {
            let tags = one.sees("two", "alive")["tags"].clone();
            (tags["rack"] == "a" && tags["db"].as_str() == db).then_some(())
        });
    };
    tags("what was changed by a command holds", None);
    two.place.write(&format!("{alone}tags = [\"db=maria\"]\n"));
    process.signal(Signal::HUP);
    tags("the configuration is read again", Some("maria"));
    // A node that stops immediately still persists its last change.
    two.shoal(&["tags", "--set", "db=redis"]);
    process.end();
    *process = two.place.start().started();
    tags("the last change holds", Some("redis"));

    two.shoal(&["leave"]);
    assert!(process.ended().success());
    one.sees("two", "left");
    *process = two.place.start();
    process.until(&["left the cluster permanently; not rejoining"]);
    process.until(&["node started"]);
    two.refused(&["join", "127.0.0.1:1"], "no join address responded");
    let said = two.shoal(&["join", &one.gossip(), "127.0.0.1:1"]);
    assert!(said.contains("1 of 2 responded"), "{said}");
    one.sees("two", "alive");
    process.signal(Signal::KILL);
    process.ended();
    one.sees("two", "failed");
    one.shoal(&["force-leave", "two"]);
    one.sees("two", "left");
    one.shoal(&["force-leave", "--prune", "two"]);
    until("it is forgotten", || {
        let list = one.shoal(&["members", "--name", "two", "-o", "json"]);
        let list: Value = serde_json::from_str(&list).expect("JSON");
        list["members"].as_array()?.is_empty().then_some(())
    });
}
