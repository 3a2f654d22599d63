//! Measures the masters' CPU cost of one accept, without sockets and disks. Run it under a profiler.
//!
//! `cargo run --release -p shoal-master --example accept_cost [ACCEPTS [IN_FLIGHT]]`: three masters
//! are stepped in one thread as their nodes would, a client has IN_FLIGHT accepts of one task each
//! under way at the leader, and 100 agents have sessions. Under `valgrind --tool=callgrind
//! --toggle-collect='*accept_cost::round*'` only the rounds of accepts count; divide by ACCEPTS.

#![expect(clippy::print_stdout, reason = "a measurement prints")]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::{
    AgentId, Bugs, ClusterId, FrameworkId, Generation, HostPort, Instant, Name, NodeId, OfferId,
    Origin, RaftId, RequestId, StreamId,
};
use shoal_master::{
    Config, Conn, Forwarded, Input, LedgerCommand, LedgerMessage, Master, Outcome, Output,
    PeerMessage, Tuning,
};
use shoal_offers::{OffersCommand, sample};

const AGENTS: u64 = 100;
const OFFERS: usize = 4_096;
const STREAM: StreamId = StreamId(7);
const CLIENT: RaftId = RaftId(99);

/// The CPU time of this thread, which excludes other load on the machine.
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanos = text.split_whitespace().next().expect("a first field");
    Duration::from_nanos(nanos.parse().expect("nanoseconds"))
}

struct Cluster {
    now: Instant,
    masters: BTreeMap<RaftId, Master>,
    outcomes: Vec<(u64, Outcome)>,
    welcomed: BTreeSet<AgentId>,
    counter: u64,
    sent: u64,
}

fn config(id: u64) -> Config {
    Config {
        node: NodeId(id.into()),
        generation: Generation(1),
        raft: RaftId(id),
        name: Name::new(&format!("m{id}")).expect("a name"),
        cluster: ClusterId(1),
        http: HostPort::new("127.0.0.1", 5050),
        peer: HostPort::new("127.0.0.1", 7947),
        pid: 1,
        domain: None,
        seed: id,
        tuning: Tuning {
            snapshot_entries: u64::MAX / 2,
            snapshot_bytes: u64::MAX,
            ..Tuning::default()
        },
        bugs: Bugs::NONE,
    }
}

impl Cluster {
    fn new() -> Cluster {
        let ids = [1, 2, 3].map(RaftId);
        let now = Instant::from_nanos(1_000_000);
        let founded = |id: RaftId| {
            let master = Master::new(config(id.0), now, shoal_quorum::found(&ids));
            (id, master.expect("a fresh master"))
        };
        Cluster {
            now,
            masters: ids.into_iter().map(founded).collect(),
            outcomes: Vec::new(),
            welcomed: BTreeSet::new(),
            counter: 0,
            sent: 0,
        }
    }

    fn step(&mut self, on: RaftId, input: Input) {
        let master = self.masters.get_mut(&on).expect("one of three");
        master.step(self.now, input);
        self.settle();
    }

    /// Delivers messages until no master has an output.
    fn settle(&mut self) {
        loop {
            let mut inputs: Vec<(RaftId, Input)> = Vec::new();
            let Cluster {
                masters,
                outcomes,
                welcomed,
                sent,
                ..
            } = self;
            for (id, master) in masters {
                while let Some(output) = master.poll_output() {
                    match output {
                        Output::Send {
                            to: CLIENT,
                            message,
                        } => collect(message, outcomes),
                        Output::Send { to, message } => {
                            let node = NodeId(id.0.into());
                            let from = *id;
                            let input = Input::Peer {
                                from,
                                node,
                                message,
                            };
                            inputs.push((to, input));
                        }
                        Output::Persist { ticket, .. } => {
                            inputs.push((*id, Input::Persisted(ticket)));
                        }
                        Output::ToAgent { message, .. } => {
                            *sent += 1;
                            if let MasterMessage::Welcome { agent, .. } = message {
                                welcomed.insert(agent);
                            }
                        }
                        Output::Halt { why } | Output::TooOld { why } => {
                            panic!("master {id} halts: {why}")
                        }
                        Output::SaveSnapshot(_)
                        | Output::Compact(_)
                        | Output::TakeSnapshot { .. }
                        | Output::CloseSession(_)
                        | Output::StreamOpened { .. }
                        | Output::StreamRefused { .. }
                        | Output::ToStream { .. }
                        | Output::CloseStream(_)
                        | Output::Answer { .. }
                        | Output::Status(_)
                        | Output::MasterAddresses(_)
                        | Output::Events(_)
                        | Output::EventsSkipped(_)
                        | Output::KvAnswer { .. }
                        | Output::KvApplied(_)
                        | Output::LevelRaised(_)
                        | Output::CommandSkipped { .. }
                        | Output::Stopped => {}
                    }
                }
            }
            if inputs.is_empty() {
                return;
            }
            for (to, input) in inputs {
                let master = self.masters.get_mut(&to).expect("one of three");
                master.step(self.now, input);
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.now + Duration::from_millis(10);
            for id in [1, 2, 3] {
                self.step(RaftId(id), Input::Wake);
            }
        }
    }

    fn leader(&self) -> RaftId {
        let leading = |master: &Master| master.leadership().leading;
        let mut leaders = self.masters.iter().filter(|(_, master)| leading(master));
        *leaders.next().expect("a leader").0
    }

    fn command(&mut self, command: OffersCommand) -> Forwarded {
        self.counter += 1;
        let (module, body) = LedgerCommand::Offers(command).encode();
        Forwarded {
            request: RequestId {
                node: NodeId(99),
                generation: Generation(1),
                counter: self.counter,
            },
            principal: None,
            module,
            body,
        }
    }

    /// Forwards commands, through their encoding as over a connection; the outcomes come back.
    fn forward(&mut self, leader: RaftId, commands: Vec<Forwarded>) -> Vec<Outcome> {
        let lowest = commands[0].request.counter;
        let sent = commands.len();
        let message = LedgerMessage::Forward { lowest, commands };
        let bytes = postcard::to_vec(&message).expect("a message");
        round(self, leader, &bytes);
        let outcomes = std::mem::take(&mut self.outcomes);
        assert_eq!(outcomes.len(), sent, "all are answered");
        outcomes.into_iter().map(|(_, outcome)| outcome).collect()
    }
}

/// The measured section: the leader receives forwarded commands, and all masters apply them.
#[inline(never)]
fn round(cluster: &mut Cluster, leader: RaftId, bytes: &[u8]) {
    let message = postcard::from_bytes(bytes).expect("it was encoded");
    let input = Input::Peer {
        from: CLIENT,
        node: NodeId(99),
        message: PeerMessage::Ledger(message),
    };
    cluster.step(leader, input);
}

fn collect(message: PeerMessage, all: &mut Vec<(u64, Outcome)>) {
    let PeerMessage::Ledger(LedgerMessage::Applied { outcomes }) = message else {
        return;
    };
    all.extend(outcomes.into_iter().map(|(request, outcome)| {
        let outcome = postcard::from_bytes(&outcome).expect("an outcome");
        (request.counter, outcome)
    }));
}

/// Makes offers, and appends their ids to `store`.
fn offer(
    cluster: &mut Cluster,
    leader: RaftId,
    framework: &FrameworkId,
    store: &mut VecDeque<(OfferId, AgentId)>,
    made: &mut u64,
) {
    let agents: Vec<AgentId> = cluster.welcomed.iter().copied().collect();
    let origin: Origin = agents[0].origin;
    let command = sample::offers(framework, &agents, OFFERS, &sample::share());
    let command = cluster.command(command);
    let lowest = command.request.counter;
    let commands = vec![command];
    let message = PeerMessage::Ledger(LedgerMessage::Forward { lowest, commands });
    let input = Input::Peer {
        from: CLIENT,
        node: NodeId(99),
        message,
    };
    cluster.step(leader, input);
    cluster.outcomes.clear();
    for at in 0..OFFERS {
        let number = *made + at as u64;
        store.push_back((OfferId { origin, number }, agents[at % agents.len()]));
    }
    *made += OFFERS as u64;
}

fn main() {
    let mut arguments = std::env::args().skip(1).map(|text| text.parse::<usize>());
    let mut number = |or: usize| arguments.next().map_or(or, |n| n.expect("a number"));
    let (accepts, in_flight) = (number(100_000), number(256));
    let mut cluster = Cluster::new();
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    for node in 1..=AGENTS {
        let on = RaftId(1 + node % 3);
        let conn = Conn(node);
        let name = Name::new(&format!("agent-{node}")).expect("a name");
        let hello = sample::hello(NodeId(1_000 + u128::from(node)), &name);
        let message = AgentMessage::Hello(Box::new(hello));
        cluster.step(on, Input::Session { conn, message });
    }
    assert_eq!(cluster.welcomed.len() as u64, AGENTS, "all have sessions");
    let subscribe = cluster.command(sample::subscribe(NodeId(99), STREAM));
    let outcome = cluster.forward(leader, vec![subscribe]).remove(0);
    let Outcome::Offers(Ok(shoal_offers::Outcome::Subscribed { framework })) = outcome else {
        panic!("the framework is not subscribed: {outcome:?}");
    };
    let (mut store, mut made) = (VecDeque::new(), 0);
    let (mut done, mut took) = (0, Duration::ZERO);
    while done < accepts {
        if store.len() < in_flight {
            offer(&mut cluster, leader, &framework, &mut store, &mut made);
        }
        let batch: Vec<_> = store.drain(..in_flight).collect();
        let commands = batch.into_iter().map(|(offer, agent)| {
            let task = sample::task(&format!("t{}", offer.number), sample::share());
            let command = sample::accept(&framework, STREAM, offer, agent, task);
            cluster.command(command)
        });
        let commands = commands.collect();
        let started = cpu_time();
        let outcomes = cluster.forward(leader, commands);
        took += cpu_time() - started;
        let launched = |outcome: &Outcome| matches!(outcome, Outcome::Offers(Ok(shoal_offers::Outcome::Accepted { launched, refused: 0 })) if launched.len() == 1);
        assert!(outcomes.iter().all(launched), "every accept launches");
        done += in_flight;
        cluster.now = cluster.now + Duration::from_millis(1);
    }
    let each = took.as_secs_f64() * 1e6 / done as f64;
    println!(
        "{done} accepts, {in_flight} in flight: {each:.2} us of one core each, three masters; \
         {} messages to agents",
        cluster.sent
    );
}
