//! What the member of a site reads: plans from masters, and notes from other members.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use shoal_api::{Bugs, Generation, Instant, NodeId, Timestamp};
use shoal_images::downloads::Answer;
use shoal_site::lease::{self, Leases, Want, message};
use shoal_site::note::{Datagram, Mark, Note, Port, Process, Wanted};
use shoal_site::plan::{Job, Member, Service};
use shoal_site::{Config, Input, Local, Output, Plan, Site, State, limits};

use crate::target::{Memory, Target, Verdict};

const OWN: NodeId = NodeId(1);
const NEIGHBOUR: NodeId = NodeId(2);
const STANDBY: &str = "till.standby-1-1";

/// Two bytes decode to an empty service or process, of which the machine and its views hold several copies.
const MEMORY: Memory = Memory {
    fixed: 1024 * 1024,
    per_byte: 1024,
};

pub const NOTE: Target = Target {
    name: "site-note",
    covers: "a note from another member of a site, as one datagram and as the content of several",
    run: note,
    seeds: || {
        let note = sample_note();
        vec![note.split(&header()).remove(0).into(), note.encode_to_vec()]
    },
    memory: MEMORY,
};

pub const LEASE: Target = Target {
    name: "site-lease",
    covers: "a request for the lease of an exclusive service, or a vote on it",
    run: lease,
    seeds: || {
        let request = message::Request {
            service: "/till".to_owned(),
            task: STANDBY.to_owned(),
            generation: 1,
            number: 1,
            sent: 0,
            duration_ms: 15_000,
            kind: message::Kind::Claim.into(),
        };
        let seeds = [None, Some(message::Vote::default())].map(|vote| message::Message {
            request: Some(request.clone()),
            vote,
            ..Default::default()
        });
        seeds.iter().map(Message::encode_to_vec).collect()
    },
    memory: MEMORY,
};

pub const PLAN: Target = Target {
    name: "site-plan",
    covers: "the plan of a site, from a master or from the agent's checkpoint",
    run: plan,
    seeds: || vec![sample_plan().encode_to_vec()],
    memory: MEMORY,
};

pub const DOWNLOAD: Target = Target {
    name: "site-download",
    covers: "a neighbour's answer about a download",
    run: download,
    seeds: || {
        let head = r#"{"holding":{"phase":"Complete","length":2},"uses_uplink":false}"#;
        vec![format!("{head}\nab").into()]
    },
    memory: MEMORY,
};

fn download(bytes: &[u8]) -> Verdict {
    let Some(answer) = Answer::decode(bytes) else {
        return Verdict::Refused;
    };
    assert_eq!(Answer::decode(&answer.encode()), Some(answer));
    Verdict::Accepted
}

fn note(bytes: &[u8]) -> Verdict {
    let mut datagrams = vec![Bytes::copy_from_slice(bytes)];
    let note = Note::decode(bytes).ok();
    datagrams.extend(note.iter().flat_map(|note| note.split(&header())));
    exercise(sample_plan(), datagrams);
    Verdict::when(note.is_some() || Datagram::decode(bytes).is_ok())
}

fn plan(bytes: &[u8]) -> Verdict {
    let Some(plan) = Plan::parse(bytes) else {
        return Verdict::Refused;
    };
    assert_eq!(Plan::parse(&plan.encode_to_vec()).as_ref(), Some(&plan));
    exercise(plan, sample_note().split(&header()));
    Verdict::Accepted
}

/// Runs a member with one idle standby until its neighbour is down. It may start that standby once, and nothing else.
fn exercise(plan: Plan, datagrams: Vec<Bytes>) {
    let config = Config {
        node: OWN,
        generation: Generation(1),
        bugs: Bugs::NONE,
    };
    let local = Local {
        processes: vec![process(STANDBY, State::Idle)],
        ..Local::default()
    };
    let from = NEIGHBOUR;
    let notes = datagrams.into_iter();
    let notes = notes.map(|bytes| Input::Note { from, bytes });
    let inputs = [Input::Plan(Arc::new(plan)), Input::Local(local)].into_iter();
    let inputs = inputs.chain(notes).chain(vec![Input::Wake; 4]);
    let (mut site, mut now) = (Site::new(config, BTreeMap::new()), Instant::ZERO);
    let mut may_start = Some(STANDBY);
    for input in inputs {
        if input == Input::Wake {
            now = now + limits::SILENCE - limits::NOTE_INTERVAL;
        }
        site.step(now, Timestamp::default(), input);
        while let Some(output) = site.poll_output() {
            match output {
                Output::Note { bytes, .. } => assert!(bytes.len() <= limits::DATAGRAM_BYTES),
                Output::TakeOver(task) => assert_eq!(may_start.take(), Some(&*task)),
                Output::StandDown(task) => panic!("{task} stands down, but has not started"),
                Output::Volumes(it) => panic!("{it:?} for an agent that has no volumes"),
                Output::JobTaken { taken, .. } => {
                    assert!(taken <= Timestamp::default() + limits::MARK_AHEAD);
                }
            }
        }
    }
}

/// One neighbour of four cannot grant a lease, whatever it sends.
fn lease(bytes: &[u8]) -> Verdict {
    let Some(message) = message::Message::parse(Bytes::copy_from_slice(bytes)) else {
        return Verdict::Refused;
    };
    let config = Config {
        node: OWN,
        generation: Generation(1),
        bugs: Bugs::NONE,
    };
    let members = (1..=5).map(|id| Member {
        node: NodeId(id).into(),
        ..Member::default()
    });
    let plan = Arc::new(Plan {
        members: members.collect(),
        ..sample_plan()
    });
    let want = Want {
        service: "/till".to_owned(),
        task: STANDBY.to_owned(),
        duration: limits::TAKEOVER_MIN,
        has_process: true,
        asks_hand_back: false,
    };
    let mut leases = Leases::new(Instant::ZERO, config, None);
    leases.step(Instant::ZERO, lease::Input::Local(plan, vec![want.clone()]));
    leases.step(Instant::ZERO, lease::Input::Message(NEIGHBOUR, message));
    while let Some(output) = leases.poll_output() {
        match output {
            lease::Output::Send(_, bytes) => assert!(bytes.len() <= limits::DATAGRAM_BYTES),
            lease::Output::Store(service, _) => {
                leases.step(Instant::ZERO, lease::Input::Stored(service))
            }
            lease::Output::Contended { task, .. } => assert_eq!(task, STANDBY),
        }
    }
    assert_eq!(leases.deadline(&want), Instant::ZERO);
    Verdict::Accepted
}

fn header() -> Datagram {
    Datagram {
        generation: 1,
        counter: 1,
        revision: 1,
        ..Datagram::default()
    }
}

fn process(task: &str, state: State) -> Process {
    Process {
        service: "/till".to_owned(),
        task: task.to_owned(),
        configured: 1,
        is_standby: task == STANDBY,
        state: state.into(),
        is_ready: false,
        is_failing: false,
        followed: Some(Default::default()),
        lease_wait: String::new(),
        ports: vec![Port {
            name: "http".to_owned(),
            number: 31_000,
        }],
        private: None,
    }
}

fn sample_note() -> Note {
    Note {
        faults: vec![Default::default()],
        incarnation: 1,
        index: 8,
        overrides: vec![shoal_api::overrides::Override {
            service: "/till".to_owned(),
            restart: 1,
            ..Default::default()
        }],
        host: "10.0.0.9".to_owned(),
        services: vec![Wanted {
            id: "/till".to_owned(),
            instances: 1,
            configured: 1,
            takeover_after_ms: 15_000,
        }],
        processes: vec![process("till.1", State::Healthy)],
        marks: vec![Mark {
            job: "report".to_owned(),
            taken: 1,
        }],
        boot: 0,
        volumes: Some(Default::default()),
    }
}

fn sample_plan() -> Plan {
    let member = |node: NodeId| Member {
        node: node.into(),
        name: node.to_string(),
        host: "10.0.0.1".to_owned(),
        ..Member::default()
    };
    Plan {
        site: "shop".to_owned(),
        incarnation: 1,
        index: 7,
        members: vec![member(OWN), member(NEIGHBOUR)],
        services: vec![Service {
            id: "/till".to_owned(),
            instances: 1,
            takeover_after_ms: 15_000,
            ..Service::default()
        }],
        jobs: vec![Job {
            name: "report".to_owned(),
            holders: vec![NEIGHBOUR.into(), OWN.into()],
        }],
        ..Plan::default()
    }
}
