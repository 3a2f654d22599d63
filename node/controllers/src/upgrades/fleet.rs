//! The nodes of a cluster, and the progress of each in an upgrade.

use std::collections::BTreeMap;

use shoal_api::{NodeId, Timestamp};
use shoal_master::{View, site_settings};

use super::record::{NodeRecord, Upgrade};
use crate::limits::UPGRADE_MASTER_LAG;

/// A node's role, in the order of upgrading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A master without a vote.
    Learner,
    /// A voter that does not lead.
    Follower,
    /// The leader.
    Leader,
    /// A node without a master.
    Agent,
}

/// A master, an agent, or both.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its id.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// Its role.
    pub role: Role,
    /// Its site.
    pub site: Option<String>,
    /// Whether the master has caught up, or the agent has a session.
    pub is_up: bool,
    /// Whether its site's update window is open.
    pub is_in_window: bool,
    /// Whether its open turn should have ended.
    pub is_overdue: bool,
    /// Absent if it has never reported.
    pub record: Option<NodeRecord>,
}

/// The progress of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The upgrade does not apply to it.
    Skipped(String),
    /// It does not accept the binary.
    Refused(String),
    /// It must not restart now, and catches up later.
    Deferred(&'static str),
    /// It does not have the binary yet.
    Downloading,
    /// It waits for its turn.
    Ready,
    /// It has a turn.
    Upgrading,
    /// It has not answered its turn in time.
    Overdue,
    /// It has confirmed the binary.
    Upgraded,
    /// The binary has failed on it, during or after the trial.
    Failed(String),
}

impl Node {
    /// All nodes, by role and name.
    pub fn all(view: &View, calendar: Timestamp) -> Vec<Node> {
        let (state, mut nodes) = (&view.state, BTreeMap::new());
        let node = |id: NodeId, name: String, site: Option<String>, is_up| {
            let record = state.records.get::<NodeRecord>(&id.to_string());
            let turn = record.as_ref().and_then(NodeRecord::open_turn);
            Node {
                is_in_window: site
                    .as_ref()
                    .is_none_or(|it| site_settings::may_update(&state.records, it, calendar)),
                is_overdue: turn.is_some_and(|it| it.due_nanos < view.time.as_nanos()),
                role: Role::Agent,
                id,
                name,
                site,
                is_up,
                record,
            }
        };
        for (_, row) in state.offers.agents() {
            let (info, site) = (&row.info, row.info.site().map(|it| it.to_string()));
            nodes.insert(
                info.node,
                node(info.node, info.name.to_string(), site, row.is_connected()),
            );
        }
        for row in state
            .charter
            .masters()
            .filter(|it| view.membership.contains(it.raft))
        {
            let own = nodes
                .entry(row.node)
                .or_insert_with(|| node(row.node, row.name.to_string(), None, false));
            own.role = match (
                view.leader == Some(row.raft),
                view.membership.votes(row.raft),
            ) {
                (true, _) => Role::Leader,
                (false, true) => Role::Follower,
                (false, false) => Role::Learner,
            };
            // Only the leader knows the progress.
            let mut progress = view.progress.iter().filter(|it| it.id == row.raft);
            let has_caught_up =
                progress.all(|it| it.active && it.matched.0 + UPGRADE_MASTER_LAG >= view.index.0);
            own.is_up = own.role == Role::Leader
                || (has_caught_up && view.missing.iter().all(|it| it.0 != row.raft));
        }
        let mut nodes = Vec::from_iter(nodes.into_values());
        nodes.sort_by(|a, b| (a.role, &a.name).cmp(&(b.role, &b.name)));
        nodes
    }

    /// The unit of a wave: its site, or else the node itself.
    pub fn group(&self) -> &str {
        self.site.as_ref().unwrap_or(&self.name)
    }

    /// Whether it is a voter.
    pub fn votes(&self) -> bool {
        matches!(self.role, Role::Follower | Role::Leader)
    }

    fn phase(&self, upgrade: &Upgrade, obstacle: Option<&'static str>) -> Phase {
        let Some(record) = &self.record else {
            return Phase::Skipped("it has not reported that upgrade_keys is set".to_owned());
        };
        if record.open_turn().is_some() {
            return if self.is_overdue {
                Phase::Overdue
            } else {
                Phase::Upgrading
            };
        }
        if record.reached == upgrade.release.id {
            return Phase::Upgraded;
        }
        if upgrade.skips_masters && self.role != Role::Agent {
            return Phase::Skipped("the upgrade is for agents only".to_owned());
        }
        if let Err(why) = upgrade.release.binary_for(&record.report.running) {
            return Phase::Skipped(why);
        }
        let report = Some(&record.report).filter(|it| it.release == upgrade.release.id);
        if let Some(why) = report.and_then(|it| it.failure.clone()) {
            Phase::Failed(why)
        } else if let Some(why) = report.and_then(|it| it.refusal.clone()) {
            Phase::Refused(why)
        } else if let Some(why) = obstacle {
            Phase::Deferred(why)
        } else if report.is_some_and(|it| it.is_ready) {
            Phase::Ready
        } else {
            Phase::Downloading
        }
    }
}

/// Each node with its phase.
pub fn phases<'a>(upgrade: &Upgrade, nodes: &'a [Node]) -> Vec<(&'a Node, Phase)> {
    let mut groups = BTreeMap::<&str, (usize, usize)>::new();
    for node in nodes {
        let (up, all) = groups.entry(node.group()).or_default();
        (*up, *all) = (*up + usize::from(node.is_up), *all + 1);
    }
    let is_quorum_healthy = nodes.iter().all(|it| it.is_up || !it.votes());
    let obstacle = |node: &Node| {
        let (up, all) = groups[node.group()];
        if !node.is_up {
            Some("it is not connected")
        } else if node.role != Role::Agent && !is_quorum_healthy {
            Some("a voter is down or has not caught up")
        } else if up < all && (up - 1) * 2 <= all {
            Some("its site has no majority without it")
        } else {
            (!node.is_in_window).then_some("its site's update window is closed")
        }
    };
    nodes
        .iter()
        .map(|it| (it, it.phase(upgrade, obstacle(it))))
        .collect()
}
