//! Random combinations of faults over many seeds, checked for safety and convergence.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::network::{Link, Network, RELIABLE, address, id};
use shoal_api::Generation;
use shoal_membership::{Input, MemberStatus, Output, Profile};

const NODES: u8 = 8;

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Up,
    Left,
    Crashed,
}

struct Chaos {
    network: Network,
    states: BTreeMap<u8, (State, u64)>,
    tag: u64,
}

impl Chaos {
    fn new(seed: u64) -> Chaos {
        let mut network = Network::new(seed, Profile::Local);
        network.start_all(NODES);
        let states = (1..=NODES).map(|number| (number, (State::Up, 1))).collect();
        Chaos {
            network,
            states,
            tag: 0,
        }
    }

    fn pick(&mut self) -> u8 {
        1 + self.network.rng.below(u64::from(NODES)) as u8
    }

    fn seeds(&self, not: u8) -> Vec<std::net::SocketAddr> {
        (1..=NODES).filter(|n| *n != not).map(address).collect()
    }

    fn act(&mut self) {
        let number = self.pick();
        let (state, generation) = self.states[&number];
        match (self.network.rng.below(12), state) {
            (0 | 1, State::Up) => {
                self.network.crash(number);
                self.states.insert(number, (State::Crashed, generation));
            }
            (2, State::Up) => {
                self.network.input(id(number), Input::Leave);
                self.states.insert(number, (State::Left, generation));
            }
            (0..=4, State::Crashed | State::Left) => {
                self.network.nodes.remove(&id(number));
                let config = self.network.config(number, generation + 1);
                let seeds = self.seeds(number);
                self.network.start(config, &seeds);
                self.states.insert(number, (State::Up, generation + 1));
            }
            (3, State::Up) => {
                self.tag += 1;
                let tags = crate::network::tags(&[("tag", &self.tag.to_string())]);
                self.network.input(id(number), Input::SetTags(tags));
            }
            (4, State::Up) => self.network.pause(number, Duration::from_millis(1_500)),
            (5, _) => {
                let side: Vec<_> = (1..=NODES)
                    .filter(|_| self.network.rng.chance(400))
                    .collect();
                self.network.partition(&side);
            }
            (6 | 7, _) => self.network.partition(&[]),
            (8, _) => {
                self.network.link = Link {
                    loss_per_mille: self.network.rng.below(300) as u16,
                    duplicate_per_mille: self.network.rng.below(200) as u16,
                    delay_max: Duration::from_millis(1 + self.network.rng.below(100)),
                };
            }
            (9, _) => self.network.link = RELIABLE,
            _ => {}
        }
        let pause = Duration::from_millis(self.network.rng.below(3_000));
        self.network.run(pause);
    }

    /// Whether every live node has the current generation, status and tags of every node.
    fn settled(&self) -> bool {
        let living = self.states.iter().filter(|(_, life)| life.0 == State::Up);
        let living: Vec<u8> = living.map(|(number, _)| *number).collect();
        living.iter().all(|at| {
            living.iter().all(|of| {
                let seen = self.network.machine(*at).member(id(*of));
                let own = self.network.machine(*of).me();
                seen.is_some_and(|seen| seen == own && seen.status == MemberStatus::Alive)
            }) && self.states.iter().all(|(of, (state, generation))| {
                let seen = self.network.machine(*at).member(id(*of));
                // A generation that stopped before it joined may be unknown.
                *state == State::Up
                    || seen.is_none_or(|seen| {
                        let last = seen.generation == Generation(*generation);
                        let gone = matches!(seen.status, MemberStatus::Failed | MemberStatus::Left);
                        gone && (!last
                            || *state == State::Left
                            || seen.status == MemberStatus::Failed)
                    })
            })
        })
    }
}

#[test]
fn the_cluster_converges_after_random_faults() {
    for seed in 0..shoal_testkit::scaled(10, 40) {
        let mut chaos = Chaos::new(seed);
        for _ in 0..40 {
            chaos.act();
        }
        chaos.network.partition(&[]);
        chaos.network.link = RELIABLE;
        let end = chaos.network.now + Duration::from_secs(60);
        while !chaos.settled() && chaos.network.now < end {
            chaos.network.run(Duration::from_millis(500));
        }
        let settled = chaos.settled();
        assert!(settled, "seed {seed} does not settle: {:?}", chaos.states);
        // The state is stable, and no node was superseded or lost its name.
        let start = chaos.network.now;
        chaos.network.run(Duration::from_secs(20));
        assert!(chaos.settled(), "seed {seed} does not stay settled");
        let alive = |of| {
            chaos
                .states
                .iter()
                .any(|(n, life)| id(*n) == of && life.0 == State::Up)
        };
        let failures = chaos.network.failures();
        let mut wrong = (failures.iter()).filter(|(at, _, of)| *at > start && alive(*of));
        assert_eq!(wrong.next(), None, "seed {seed}");
        for (node, process) in &chaos.network.nodes {
            let odd = process
                .outputs
                .iter()
                .find(|output| **output != Output::Left);
            assert_eq!(odd, None, "seed {seed}, {node}");
        }
    }
}
