//! Upgrades of the binary: the operator, and a model of each node around its real durable state.
//!
//! The trial run of a new binary is modelled as a delay, which a crash of its host interrupts.

use std::collections::BTreeMap;

use shoal_api::{AgentInfo, Instant, NodeId, Prng, Timestamp};
use shoal_controllers::upgrades::Upgrades;
use shoal_controllers::upgrades::fleet::{Node, Role};
use shoal_controllers::upgrades::local::{Local, Verdict};
use shoal_controllers::upgrades::record::{Binary, NodeRecord, Order, Release, Upgrade};
use shoal_ledger::records::Transaction;
use shoal_master::{Request, State, View};

use super::SECOND;
use crate::bug::Bug;
use crate::cluster::operator::{self, DESK};
use crate::cluster::services::Phase;
use crate::cluster::whole::Feature;
use crate::cluster::{Cluster, MASTERS, Packet};
use crate::network::{Host, between};

/// The digest of a binary that fails on agents.
const BROKEN: &str = "broken";

/// The groups of agents in an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Groups {
    /// Sites, and single agents outside sites.
    Sites,
    /// Pairs of sites, in the world whose sites have one agent each.
    Pairs,
}

impl Groups {
    /// The group of an agent.
    pub(crate) fn of(self, agent: &AgentInfo) -> String {
        match (agent.site(), self) {
            (Some(site), Groups::Pairs) => pair_of(&site),
            (Some(site), Groups::Sites) => site.to_string(),
            (None, _) => agent.name.to_string(),
        }
    }
}

/// The nodes that take part.
pub(super) type Models = BTreeMap<NodeId, Model>;

#[derive(Debug, Default)]
pub(super) struct Model {
    local: Local,
    /// The generation of the host when the trial began, and the trial's end.
    trial: Option<(u64, Instant)>,
}

fn pair_of(site: &str) -> String {
    let number: u32 = site
        .trim_start_matches("shop-")
        .parse()
        .expect("a site of this world");
    format!("pair-{}", number / 2)
}

fn paired(view: &View, calendar: Timestamp) -> Vec<Node> {
    let pair = |it: Node| Node {
        site: it.site.as_deref().map(pair_of),
        ..it
    };
    Node::all(view, calendar).into_iter().map(pair).collect()
}

pub(super) fn controller(bug: Option<Bug>, groups: Groups) -> Upgrades {
    if bug == Some(Bug::UpgradeIgnoresSites) {
        Upgrades(|view, calendar| {
            let all = Node::all(view, calendar).into_iter();
            all.map(|it| Node { site: None, ..it }).collect()
        })
    } else if groups == Groups::Sites {
        Upgrades(Node::all)
    } else if bug == Some(Bug::UpgradeIgnoresMasters) {
        Upgrades(|view, calendar| {
            paired(view, calendar)
                .into_iter()
                .map(|it| Node {
                    role: Role::Agent,
                    ..it
                })
                .collect()
        })
    } else {
        Upgrades(paired)
    }
}

/// The operator's next change.
fn steer(rng: &mut Prng, state: &State, phase: Phase, canary: String) -> Option<Upgrade> {
    let is_operating = phase == Phase::Operating;
    if let Some(active) = Upgrade::of(state).filter(Upgrade::is_active) {
        let cancelled = Some("cancelled".to_owned());
        return (is_operating && rng.chance(20)).then_some(Upgrade {
            cancelled,
            ..active
        });
    }
    let id = (state.incarnation().0 << 32) + state.records.revision();
    let digest = if is_operating && rng.chance(300) {
        BROKEN.to_owned()
    } else {
        id.to_string()
    };
    Some(Upgrade {
        release: Release {
            id,
            binaries: vec![Binary {
                digest,
                ..Binary::default()
            }],
            ..Release::default()
        },
        incarnation: state.incarnation().0,
        canaries: Vec::from_iter(rng.chance(500).then_some(canary)),
        wave_size: 1 + rng.below(3) as u32,
        ..Upgrade::default()
    })
}

impl Cluster {
    pub(super) fn upgrade_groups(&self) -> Groups {
        match self.whole {
            Some(_) => Groups::Sites,
            None => Groups::Pairs,
        }
    }

    fn upgrades_binaries(&self) -> bool {
        let mut own = self.controllers.iter();
        self.newest
            .1
            .level()
            .supports(shoal_api::Feature::BinaryUpgrades)
            && own.any(|it| it.operator.features.has(Feature::Binaries))
    }

    /// The nodes in the ledger, with the host of each agent.
    fn upgraded_nodes(&self) -> Vec<(NodeId, Option<Host>)> {
        let state = &self.newest.1;
        let agents = self
            .agents
            .iter()
            .enumerate()
            .map(|(number, it)| (it.info.node, Some(Host(MASTERS + number))));
        let agents = agents.filter(|it| state.offers.agent_of(it.0).is_some());
        state
            .charter
            .masters()
            .filter(|it| self.masters.iter().any(|own| own.raft == it.raft))
            .map(|it| (it.node, None))
            .chain(agents)
            .collect()
    }

    pub(super) fn run_upgrades(&mut self) {
        if !self.upgrades_binaries() || !self.controllers().rng.chance(200) {
            return;
        }
        let canary = self.upgrade_groups().of(&self.agents[2].info);
        let (now, nodes, state) = (self.queue.now(), self.upgraded_nodes(), &self.newest.1);
        let own = self.controllers.as_mut().expect("this world has them");
        let (rng, phase, mut writes) = (
            &mut own.rng,
            own.operator.phase,
            Transaction::new(&state.records),
        );
        for (node, host) in nodes {
            let Model { local, trial } = own.upgrades.entry(node).or_default();
            let life = host.map_or(0, |it| self.hosts.get(it).life);
            let is_connected = state
                .offers
                .agent_of(node)
                .is_none_or(|it| state.has_session(it));
            if let Some((began, _)) = trial.take_if(|it| it.1 <= now) {
                if began != life || !is_connected || (phase == Phase::Operating && rng.chance(100))
                {
                    local.recover();
                } else if host.is_some()
                    && local
                        .trial
                        .as_ref()
                        .is_some_and(|it| it.binary.digest == BROKEN)
                {
                    local.conclude(Verdict::Broken(BROKEN.to_owned()));
                } else {
                    local.conclude(Verdict::Confirmed);
                }
            }
            if trial.is_none() && is_connected {
                let order = Order::of(state, node, Timestamp::from_nanos(0));
                local.obey(&order);
                local.report.is_ready |= order.may_download && rng.chance(500);
                *trial = local
                    .trial
                    .as_ref()
                    .map(|_| (life, now + between(rng, SECOND / 2, 2 * SECOND)));
                NodeRecord::store(&state.records, &mut writes, node, &local.report);
            }
        }
        if rng.chance(250)
            && let Some(upgrade) = steer(rng, state, phase, canary)
        {
            writes.put(Upgrade::NAME, &upgrade);
        }
        if !writes.is_empty() {
            let (to, request) = (
                Host(rng.below(MASTERS as u64) as usize),
                Box::new(Request::ChangeRecords(writes)),
            );
            self.send_datagram(DESK, to, Packet::Order(operator::Order::Drains(request)));
        }
    }

    /// A node that does not run the latest binary.
    pub(super) fn unfinished_upgrade(&self) -> Option<String> {
        let (state, models) = (&self.newest.1, &self.controllers.as_ref()?.upgrades);
        let upgrade = Upgrade::of(state).unwrap_or_default();
        let runs_it = |it: &Model| upgrade.release.binaries.contains(&it.local.report.running);
        let (node, _) = self
            .upgraded_nodes()
            .into_iter()
            .find(|it| self.upgrades_binaries() && !models.get(&it.0).is_some_and(runs_it))?;
        Some(format!(
            "node {node} is not upgraded: {:?} {upgrade:?}",
            models.get(&node)
        ))
    }
}
