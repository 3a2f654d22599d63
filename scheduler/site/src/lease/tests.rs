//! Members that all want one lease, under the faults that the simulated sites lack: differing memberships, lost
//! checkpoints, and long delays.

use shoal_api::{Bugs, Generation, Prng};

use super::*;
use crate::plan;

const TICK: Duration = Duration::from_millis(100);

struct Node {
    leases: Leases,
    plan: Arc<Plan>,
    want: Option<Want>,
    disk: BTreeMap<String, Bytes>,
    /// Its side of the split.
    side: u64,
    /// When its keeper kills its process.
    runs_until: Instant,
}

struct Lan {
    now: Instant,
    rng: Prng,
    nodes: Vec<Node>,
    /// The chance, per mille, that a datagram arrives in a tick.
    speed: u16,
    datagrams: Vec<(usize, usize, Bytes)>,
}

fn plan_of(nodes: impl IntoIterator<Item = u128>) -> Arc<Plan> {
    let member = |id| plan::Member {
        node: NodeId(id).into(),
        ..Default::default()
    };
    let service = plan::Service {
        id: "/db".to_owned(),
        is_exclusive: true,
        ..Default::default()
    };
    Arc::new(Plan {
        members: nodes.into_iter().map(member).collect(),
        services: vec![service],
        ..Plan::default()
    })
}

fn want() -> Want {
    Want {
        service: "/db".to_owned(),
        task: "t".to_owned(),
        duration: limits::TAKEOVER_MIN,
        has_process: false,
        asks_hand_back: false,
    }
}

impl Lan {
    /// Seven nodes, of which the first three are members.
    fn new(seed: u64) -> Lan {
        let node = |id| {
            let config = Config {
                node: NodeId(id),
                generation: Generation(1),
                bugs: Bugs::NONE,
            };
            let plan = if id < 3 {
                plan_of(0..3)
            } else {
                Arc::default()
            };
            Node {
                leases: Leases::new(Instant::ZERO, config, None),
                plan,
                want: None,
                disk: BTreeMap::new(),
                side: 0,
                runs_until: Instant::ZERO,
            }
        };
        Lan {
            now: Instant::ZERO,
            rng: Prng::new(seed),
            nodes: (0..7).map(node).collect(),
            speed: 1_000,
            datagrams: Vec::new(),
        }
    }

    /// Node 0 holds the lease, and node 2 waits for it.
    fn contended() -> Lan {
        let mut lan = Lan::new(1);
        for at in [0, 2] {
            lan.nodes[at].want = Some(want());
            assert_eq!(lan.run(10), Some(0));
        }
        lan
    }

    fn restart(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let mut config = node.leases.member.config;
        config.generation = config.generation.next();
        node.leases = Leases::new(
            self.now,
            config,
            Some(&node.disk).filter(|it| !it.is_empty()),
        );
    }

    /// Checks that at most one process runs at any time, and returns the node of the last one.
    fn run(&mut self, seconds: u64) -> Option<usize> {
        let mut holder = None;
        for _ in 0..seconds * 10 {
            self.now = self.now + TICK;
            (0..self.nodes.len()).for_each(|at| self.tick(at));
            for (from, to, bytes) in std::mem::take(&mut self.datagrams) {
                if !self.rng.chance(self.speed) {
                    self.datagrams.push((from, to, bytes));
                } else if self.nodes[from].side == self.nodes[to].side {
                    let message = Message::parse(bytes).unwrap();
                    self.nodes[to]
                        .leases
                        .step(self.now, Input::Message(NodeId(from as u128), message));
                }
            }
            let mut running =
                (0..self.nodes.len()).filter(|at| self.now < self.nodes[*at].runs_until);
            holder = running.next();
            assert_eq!(
                running.next(),
                None,
                "runs beside {holder:?} at {}",
                self.now
            );
        }
        holder
    }

    fn tick(&mut self, at: usize) {
        let (now, node) = (self.now, &mut self.nodes[at]);
        node.runs_until = node.want.as_mut().map_or(Instant::ZERO, |want| {
            let until = node.runs_until.max(node.leases.deadline(want));
            want.has_process = now < until;
            until
        });
        node.leases.step(
            now,
            Input::Local(Arc::clone(&node.plan), Vec::from_iter(node.want.clone())),
        );
        while let Some(output) = node.leases.poll_output() {
            match output {
                Output::Send(to, bytes) => self.datagrams.push((at, to.0 as usize, bytes)),
                Output::Store(service, state) => {
                    node.disk.insert(service.clone(), state);
                    node.leases.step(now, Input::Stored(service));
                }
                Output::Contended { .. } => {}
            }
        }
    }

    fn wait(&self, at: usize) -> Wait {
        self.nodes[at].leases.wait(&want())
    }
}

#[test]
fn a_released_lease_moves_at_once() {
    let mut lan = Lan::contended();
    assert_eq!(lan.wait(2), Wait::Held(NodeId(0)));
    lan.nodes[0].want = None;
    assert_eq!(lan.run(1), Some(2));
}

#[test]
fn a_voter_keeps_its_promise_across_a_restart_and_a_lost_checkpoint() {
    for is_lost in [false, true] {
        let mut lan = Lan::contended();
        lan.nodes[0].side = 1;
        for at in [1, 2] {
            lan.nodes[at].disk.retain(|_, _| !is_lost || at == 2);
            lan.restart(at);
        }
        assert_eq!(lan.run(10), Some(0));
        assert_eq!(lan.run(8), Some(2));
        assert_eq!(lan.wait(0), Wait::NoMajority(vec![NodeId(1), NodeId(2)]));
    }
}

#[test]
fn the_first_lease_needs_three_members_and_all_of_them() {
    let mut lan = Lan::new(1);
    (lan.nodes[0].want, lan.nodes[0].plan) = (Some(want()), plan_of(0..2));
    assert_eq!((lan.run(20), lan.wait(0)), (None, Wait::TooFewMembers));
    (lan.nodes[0].plan, lan.nodes[2].side) = (plan_of(0..3), 1);
    assert_eq!(
        (lan.run(20), lan.wait(0)),
        (None, Wait::Unconfirmed(vec![NodeId(2)]))
    );
    lan.nodes[2].side = 0;
    assert_eq!(lan.run(3), Some(0));
}

#[test]
fn new_members_cannot_outvote_those_with_an_old_plan() {
    let mut lan = Lan::contended();
    for node in &mut lan.nodes[2..] {
        (node.plan, node.side, node.want) = (plan_of(0..7), 1, Some(want()));
    }
    assert_eq!(lan.run(60), Some(0));
}

#[test]
fn replacing_a_dead_majority_restores_the_lease() {
    let mut lan = Lan::contended();
    (lan.nodes[0].side, lan.nodes[1].side) = (1, 2);
    for node in &mut lan.nodes[2..5] {
        node.plan = plan_of(2..5);
    }
    assert_eq!(lan.run(20), Some(2));
}

#[test]
fn an_unused_lease_is_deleted() {
    let mut lan = Lan::contended();
    for node in &mut lan.nodes {
        node.want = None;
        Arc::make_mut(&mut node.plan).services.clear();
    }
    lan.run(20);
    for node in &lan.nodes {
        assert!(node.disk.values().all(Bytes::is_empty));
        assert_eq!(node.leases.next_deadline(), None);
    }
}

#[test]
fn random_faults_and_membership_changes_leave_one_holder() {
    let plans = [0..3, 0..4, 1..4, 1..7].map(plan_of);
    for seed in 0..4 {
        let mut lan = Lan::contended();
        lan.rng = Prng::new(seed);
        for step in 0..80 {
            let at = lan.rng.below(7) as usize;
            match lan.rng.below(6) {
                0 => lan
                    .nodes
                    .iter_mut()
                    .for_each(|it| it.side = lan.rng.below(2)),
                1 => lan.nodes.iter_mut().for_each(|it| it.side = 0),
                2 => lan.restart(at),
                3 => lan.speed = [100, 700, 1_000][at % 3],
                4 => lan.nodes[at].want = None,
                5.. => {
                    for node in lan.nodes.iter_mut().filter(|_| lan.rng.chance(700)) {
                        node.plan = Arc::clone(&plans[step / 20]);
                        node.want.get_or_insert_with(want);
                    }
                }
            }
            lan.run(1 + at as u64);
        }
        lan.speed = 1_000;
        for node in &mut lan.nodes {
            (node.plan, node.side) = (Arc::clone(&plans[3]), 0);
            node.want.get_or_insert_with(want);
        }
        assert!(lan.run(45).is_some(), "seed {seed}");
    }
}
