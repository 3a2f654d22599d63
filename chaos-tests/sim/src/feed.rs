//! The feed: agents follow a table and report, under loss, leader changes, restarts and restores.
//!
//! The ledger is modelled as the list of the tables that it has held. A restore appends an earlier one.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_api::{Generation, HostPort, Instant, NodeId, Prng};
use shoal_feed::client::{Client, Input, LinkId, Output};
use shoal_feed::{FeedRequest, Inbox, Publisher, Stamp, Subscription, Table};

use crate::bug::Bug;
use crate::invariants::CONVERGENCE;
use crate::queue::Queue;
use crate::report::{Report, Violation};
use crate::trace::Trace;

/// Each table of an agent was in the ledger, and no earlier than the agent's previous table.
pub const TABLES_MOVE_FORWARD: &str = "an agent's table never goes back";
/// A report that arrives late does not replace a newer one.
pub const REPORTS_MOVE_FORWARD: &str = "an old report never replaces a newer one";
/// Without faults, a change costs a few rows, and a changed report opens no connection.
pub const CHANGES_ARE_CHEAP: &str = "the feed sends only what changed";

const MASTERS: usize = 3;
const AGENTS: usize = 4;
/// The longest time until an end notices a broken connection, in milliseconds.
const KEEPALIVE_MS: u64 = 5_000;
/// The budget of one changed row. The table is about ten times as large.
const CHANGE_BYTES: u64 = 120;

/// The world.
#[derive(Debug)]
pub struct Feeds {
    rng: Prng,
    bug: Option<Bug>,
    queue: Queue<Event>,
    ledger: Vec<(Vec<u64>, Table)>,
    masters: [Master; MASTERS],
    agents: Vec<Agent>,
    connections: Vec<Connection>,
    /// Responses that vanish from an open connection, per mille.
    loss: u16,
    counts: BTreeMap<&'static str, u64>,
    trace: Trace,
    violation: Option<Violation>,
}

#[derive(Debug, Default)]
struct Master {
    applied: usize,
    publisher: Publisher,
    subscriptions: BTreeMap<usize, Subscription>,
    /// Each report with its true stamp.
    inbox: Inbox<(Stamp, Bytes)>,
    is_frozen: bool,
    leaderless_until: Instant,
}

#[derive(Debug)]
struct Agent {
    client: Client,
    generation: Generation,
    links: BTreeMap<LinkId, usize>,
    /// The earliest position in the ledger that explains its tables so far.
    position: usize,
    report: Bytes,
    wake_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Connection {
    agent: usize,
    generation: Generation,
    link: LinkId,
    master: usize,
    is_broken: bool,
    /// When its last message arrives. Later ones do not overtake it.
    busy_until: Instant,
}

#[derive(Debug)]
enum Event {
    /// A request on a connection, or its end.
    ToMaster(usize, Option<FeedRequest>),
    ToAgent(usize, Input),
    Apply(usize, usize),
    Wake(usize),
}

impl Feeds {
    /// One episode of faults for every five seconds of `faulty`, each followed by a calm period.
    pub fn run(seed: u64, faulty: Duration, bug: Option<Bug>) -> Report {
        let rng = Prng::new(seed).child("feed");
        let agent = |_| Agent {
            client: Client::new(Vec::new(), rng.clone()),
            generation: Generation(0),
            links: BTreeMap::new(),
            position: 0,
            report: Bytes::new(),
            wake_at: None,
        };
        let mut world = Feeds {
            agents: (0..AGENTS).map(agent).collect(),
            rng,
            bug,
            queue: Queue::default(),
            ledger: vec![Default::default()],
            masters: Default::default(),
            connections: Vec::new(),
            loss: 0,
            counts: BTreeMap::new(),
            trace: Trace::default(),
            violation: None,
        };
        world.commit((0..60).collect());
        (0..AGENTS).for_each(|agent| world.restart_agent(agent));
        for _ in 0..faulty.as_secs().div_ceil(5) {
            world.episode();
        }
        Report {
            seed,
            trace: world.trace,
            simulated: world.queue.now().since(Instant::ZERO),
            counts: world.counts.into_iter().collect(),
            coverage: crate::coverage::Coverage::default(),
            violation: world.violation,
        }
    }

    fn episode(&mut self) {
        self.loss = self.pick(2) as u16 * 100;
        for _ in 0..50 {
            let name = self.disturb();
            self.count(name, 1);
            let end = self.within(200);
            self.run_until(end);
        }
        // An agent detects a lost update only when the next one arrives.
        if std::mem::take(&mut self.loss) > 0 {
            self.edit();
        }
        self.settle();
        let (bytes, dials) = (self.count("bytes", 0), self.connections.len());
        self.edit();
        for agent in 0..AGENTS {
            if !self.agents[agent].report.is_empty() {
                self.report(agent, "calm".into());
            }
        }
        self.settle();
        let (bytes, dials) = (
            self.count("bytes", 0) - bytes,
            self.connections.len() - dials,
        );
        if bytes > CHANGE_BYTES * AGENTS as u64 || dials > 0 {
            self.violate(
                CHANGES_ARE_CHEAP,
                format!("{bytes} bytes and {dials} dials"),
            );
        }
    }

    fn disturb(&mut self) -> &'static str {
        let (agent, master) = (self.pick(AGENTS), self.pick(MASTERS));
        match self.pick(50) {
            0 => {
                let backup = 1 + self.pick(self.ledger.len() - 1);
                self.commit(self.ledger[backup].0.clone());
                (0..MASTERS).for_each(|it| self.restart_master(it));
                "restores"
            }
            1 => {
                self.restart_master(master);
                for other in 0..MASTERS {
                    self.masters[other].leaderless_until = self.within(2_000);
                }
                "leader changes"
            }
            2 if self.masters.iter().all(|it| !it.is_frozen) => {
                self.masters[master].is_frozen = true;
                (0..AGENTS).for_each(|it| self.gossip(it));
                "frozen masters"
            }
            3 => {
                self.restart_agent(agent);
                "agent restarts"
            }
            4..=6 => {
                self.cut(|it| it.agent == agent && it.master == master);
                "cuts"
            }
            7..=9 => {
                self.step(agent, Input::Reconnect);
                "reconnects"
            }
            10..=24 => {
                let report = ["", "a", "b", "c"][self.pick(4)];
                self.report(agent, report.into());
                "reports"
            }
            _ => {
                self.edit();
                "changes"
            }
        }
    }

    fn settle(&mut self) {
        self.run_until(self.queue.now() + Duration::from_secs(30));
        for number in 0..AGENTS {
            let agent = &self.agents[number];
            let has_table = self.ledger.last() == Some(&self.ledger[agent.position]);
            let is_heard = self
                .masters
                .iter()
                .filter(|it| !it.is_frozen)
                .all(|master| {
                    let held = master.inbox.get(NodeId(number as u128));
                    held.map(|it| it.1.clone()).unwrap_or_default() == agent.report
                });
            if !has_table || !is_heard {
                let detail =
                    format!("agent {number}: table current {has_table}, report current {is_heard}");
                self.violate(CONVERGENCE, detail);
            }
        }
    }

    /// Removes one row, and inserts a new one elsewhere.
    fn edit(&mut self) {
        let mut rows = self.ledger[self.ledger.len() - 1].0.clone();
        rows.remove(self.pick(rows.len()));
        rows.insert(self.pick(rows.len()), self.rng.next_u64());
        self.commit(rows);
    }

    fn commit(&mut self, rows: Vec<u64>) {
        let encoded = rows
            .iter()
            .flat_map(|it| format!("{it:020}").encode_to_vec());
        let table = Table::new(encoded.collect());
        for master in 0..MASTERS {
            let at = self.within(1 + 1_000 * master as u64);
            self.queue.push(at, Event::Apply(master, self.ledger.len()));
        }
        self.ledger.push((rows, table));
    }

    fn report(&mut self, agent: usize, report: Bytes) {
        self.agents[agent].report = report.clone();
        self.step(agent, Input::Report(report));
    }

    /// Restarts an agent. Its disk may lack the newest tables.
    fn restart_agent(&mut self, number: usize) {
        self.cut(|it| it.agent == number);
        let (unsaved, rng) = (self.pick(5), Prng::new(self.rng.next_u64()));
        let agent = &mut self.agents[number];
        agent.position = agent.position.saturating_sub(unsaved);
        agent.client = Client::new(vec![self.ledger[agent.position].1.clone()], rng);
        agent.generation.0 += 1;
        agent.links.clear();
        agent.report.clear();
        self.gossip(number);
    }

    fn restart_master(&mut self, master: usize) {
        self.cut(|it| it.master == master);
        self.masters[master] = Master::default();
        (0..AGENTS).for_each(|it| self.gossip(it));
    }

    fn gossip(&mut self, agent: usize) {
        let keeps_frozen = self.bug == Some(Bug::FeedKeepsFrozenMaster);
        let all = (0..MASTERS).map(|it| (it + agent) % MASTERS);
        let live = all.filter(|it| keeps_frozen || !self.masters[*it].is_frozen);
        let addresses = live.map(|it| HostPort::new("master", it as u16)).collect();
        self.step(agent, Input::Masters(addresses));
    }

    /// Breaks connections. Each end notices at its own time.
    fn cut(&mut self, is_affected: impl Fn(&Connection) -> bool) {
        for id in 0..self.connections.len() {
            let connection = self.connections[id];
            if !connection.is_broken && is_affected(&connection) {
                self.connections[id].is_broken = true;
                for event in [
                    Event::ToMaster(id, None),
                    Event::ToAgent(id, Input::Closed(connection.link)),
                ] {
                    let at = self.within(KEEPALIVE_MS);
                    self.queue.push(at, event);
                }
            }
        }
    }

    fn run_until(&mut self, end: Instant) {
        while let Some(event) = self.queue.pop(end) {
            self.trace.event(&[self.queue.now().as_nanos()]);
            match event {
                Event::Wake(agent) => self.step(agent, Input::Wake),
                Event::Apply(master, position) => self.apply(master, position),
                Event::ToMaster(id, Some(request)) => self.serve(id, request),
                Event::ToMaster(id, None) => {
                    let Connection { agent, master, .. } = self.connections[id];
                    self.connections[id].is_broken = true;
                    self.masters[master].subscriptions.remove(&id);
                    self.masters[master]
                        .inbox
                        .close(NodeId(agent as u128), LinkId(id as u64));
                }
                Event::ToAgent(id, input) => {
                    let Connection {
                        agent, generation, ..
                    } = self.connections[id];
                    if self.agents[agent].generation == generation {
                        self.step(agent, input);
                    }
                }
            }
        }
    }

    fn serve(&mut self, id: usize, request: FeedRequest) {
        let connection = self.connections[id];
        let master = &mut self.masters[connection.master];
        let is_new = !master.subscriptions.contains_key(&id);
        if connection.is_broken || master.is_frozen {
            return;
        }
        if is_new && self.queue.now() < master.leaderless_until {
            self.transmit(id, Event::ToAgent(id, Input::Closed(connection.link)));
            self.connections[id].is_broken = true;
            return;
        }
        let node = NodeId(connection.agent as u128);
        let stamp = Stamp {
            generation: connection.generation,
            number: request.number,
            link: LinkId(id as u64),
        };
        let number = match self.bug == Some(Bug::FeedNumbersByArrival) {
            true => self.trace.events(),
            false => stamp.number,
        };
        let before = master
            .inbox
            .get(node)
            .map(|it| (it.0.generation, it.0.number));
        master
            .inbox
            .insert(node, Stamp { number, ..stamp }, (stamp, request.report));
        let after = master
            .inbox
            .get(node)
            .map(|it| (it.0.generation, it.0.number));
        if is_new {
            master
                .subscriptions
                .insert(id, Subscription::new(&request.versions));
            let reads = self.bug != Some(Bug::FeedSkipsRead);
            self.apply(
                connection.master,
                if reads { self.ledger.len() - 1 } else { 0 },
            );
        }
        if after < before {
            self.violate(
                REPORTS_MOVE_FORWARD,
                format!("{after:?} replaced {before:?}"),
            );
        }
    }

    fn apply(&mut self, master: usize, position: usize) {
        let master = &mut self.masters[master];
        if master.is_frozen {
            return;
        }
        if self.bug == Some(Bug::FeedForgetsHistory) {
            master.publisher = Publisher::default();
        }
        master.applied = master.applied.max(position);
        master
            .publisher
            .publish(self.ledger[master.applied].1.clone());
        let due = master
            .subscriptions
            .iter_mut()
            .filter_map(|(id, it)| Some((*id, it.poll(0, &master.publisher)?)));
        for (id, response) in Vec::from_iter(due) {
            self.count("bytes", response.encoded_len() as u64);
            self.count(
                response
                    .update
                    .base
                    .map_or("full copies", |_| "differences"),
                1,
            );
            if !self.rng.chance(self.loss) {
                let input = Input::Received(self.connections[id].link, response);
                self.transmit(id, Event::ToAgent(id, input));
            }
        }
    }

    fn step(&mut self, number: usize, input: Input) {
        self.agents[number].client.step(self.queue.now(), input);
        while let Some(output) = self.agents[number].client.poll_output() {
            let agent = &mut self.agents[number];
            let (id, request) = match output {
                Output::Dial(link, address, request) => {
                    agent.links.insert(link, self.connections.len());
                    self.connections.push(Connection {
                        agent: number,
                        generation: agent.generation,
                        link,
                        master: address.port.into(),
                        is_broken: false,
                        busy_until: Instant::ZERO,
                    });
                    (agent.links[&link], Some(request))
                }
                Output::Send(link, request) => (agent.links[&link], Some(request)),
                Output::Close(link) => {
                    (agent.links.remove(&link).expect("a link closes once"), None)
                }
                Output::Changed(_, table) => {
                    match self.ledger[agent.position..]
                        .iter()
                        .position(|it| it.1 == table)
                    {
                        Some(ahead) => agent.position += ahead,
                        None => self.violate(
                            TABLES_MOVE_FORWARD,
                            format!("agent {number} took {table:?}"),
                        ),
                    }
                    continue;
                }
            };
            self.transmit(id, Event::ToMaster(id, request));
        }
        let agent = &mut self.agents[number];
        let scheduled = std::mem::replace(&mut agent.wake_at, agent.client.next_deadline());
        if let Some(at) = agent.wake_at.filter(|it| Some(*it) != scheduled) {
            self.queue.push(at, Event::Wake(number));
        }
    }

    fn transmit(&mut self, id: usize, event: Event) {
        let longest = if self.rng.chance(100) { 1_500 } else { 30 };
        let (at, connection) = (self.within(longest), &mut self.connections[id]);
        if !connection.is_broken {
            connection.busy_until = connection.busy_until.max(at);
            self.queue.push(connection.busy_until, event);
        }
    }

    fn pick(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }

    fn within(&mut self, milliseconds: u64) -> Instant {
        self.queue.now() + Duration::from_millis(self.rng.below(milliseconds))
    }

    /// Returns the new total.
    fn count(&mut self, name: &'static str, amount: u64) -> u64 {
        let total = self.counts.entry(name).or_default();
        *total += amount;
        *total
    }

    fn violate(&mut self, invariant: &'static str, detail: String) {
        let at = self.queue.now();
        self.violation.get_or_insert(Violation {
            at,
            invariant,
            detail,
        });
    }
}
