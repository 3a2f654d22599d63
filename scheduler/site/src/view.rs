//! What one member knows about its site, for status, routes and DNS.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Instant, NodeId, Timestamp};

use crate::coverage::{Gap, Placement, coverage};
use crate::fault::{Fault, Kind};
use crate::note::State;
use crate::plan::Plan;

/// A site as one member sees it. It contains no running time, so it changes only when the site does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The member's own plan, with the current `host` of each member.
    pub plan: Arc<Plan>,
    /// The member.
    pub node: NodeId,
    /// The members, in the order of the plan.
    pub members: Vec<MemberView>,
    /// The services, in the order of the plan.
    pub services: Vec<ServiceView>,
    /// The jobs, in the order of the plan.
    pub jobs: Vec<JobView>,
    /// The takeovers that the member has begun since its agent started.
    pub takeovers: u64,
    /// The volumes of the plan, with the newest generations that the member has stored.
    pub volumes: Vec<shoal_api::site_volumes::VolumeGroup>,
    /// The copies that the shell must fill from a snapshot: the one that their `loss` names, or else the newest. It answers
    /// once, with [`crate::volumes::Input::Restored`].
    pub restore: Option<shoal_api::site_volumes::VolumeGroup>,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// Its node.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// Its state, by the shortest `takeover_after` of the site.
    pub state: MemberState,
    /// When its last note arrived, or when the wait for the first one began. `None` while it is up, and in a site
    /// without work.
    pub silent_since: Option<Instant>,
    /// The boot id in its last note, or 0.
    pub boot: u64,
    /// What does not work on it, by its last note.
    pub faults: Vec<Fault>,
}

/// Whether a member is heard. In a site without work no notes are sent, and gossip decides between up and down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// Its notes arrive.
    Up,
    /// Its agent announced a restart. Its tasks are presumed to run.
    Restarting,
    /// Its notes have stopped, but not yet for `takeover_after`.
    Silent,
    /// Its processes count as lost.
    Down,
}

/// One service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceView {
    /// Its id.
    pub id: String,
    /// The wanted number of instances, by the newest plan that any member has.
    pub wanted: u32,
    /// Its `takeover_after`, by that plan.
    pub takeover_after: Duration,
    /// Its instances and standbys on the members that are not down.
    pub processes: Vec<ProcessView>,
    /// The suspension or the rollback that is in force.
    pub overridden: Option<shoal_api::overrides::Override>,
    /// The processes that have not followed the last local command yet.
    pub behind: u32,
}

/// An instance or a standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessView {
    /// Its member.
    pub node: NodeId,
    /// That member's address.
    pub host: String,
    /// Its task id.
    pub task: String,
    /// Whether it is a standby.
    pub is_standby: bool,
    /// Its state.
    pub state: State,
    /// Whether it has the service's current definition.
    pub is_current: bool,
    /// Whether published ports and DNS lead to it: it is healthy, and its member is not silent. If all healthy
    /// processes are on silent members, those are routed.
    pub is_routed: bool,
    /// Its ports on `host`, each with its name.
    pub ports: Vec<(String, u16)>,
    /// Its address and ports in private networks.
    pub private: Option<crate::note::Private>,
    /// Why it waits for the lease of its exclusive service. Empty if it does not.
    pub lease_wait: String,
}

/// One job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobView {
    /// Its name.
    pub name: String,
    /// The members that hold it. The first one usually runs it.
    pub holders: Vec<NodeId>,
    /// The newest scheduled time that any member is known to have taken.
    pub taken: Option<Timestamp>,
}

impl MemberState {
    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            MemberState::Up => "up",
            MemberState::Restarting => "restarting",
            MemberState::Silent => "silent",
            MemberState::Down => "down",
        }
    }
}

impl View {
    /// Which member's loss would leave which service uncovered.
    pub fn coverage(&self) -> Vec<Gap> {
        let up = self.members.iter();
        let up = up.filter(|member| member.state != MemberState::Down);
        let up: Vec<NodeId> = up.map(|member| member.node).collect();
        let services: Vec<Placement> = self.services.iter().map(|it| self.placement(it)).collect();
        coverage(self.members.len(), &up, &services)
    }

    /// Where the working processes and the idle standbys of a service are.
    fn placement(&self, service: &ServiceView) -> Placement {
        let is_failing = |task: &str| {
            let mut faults = self.members.iter().flat_map(|member| &member.faults);
            faults.any(|it| it.kind() == Kind::TaskFailing && it.subject == task)
        };
        let nodes = |is_meant: fn(State) -> bool| {
            let meant = service
                .processes
                .iter()
                .filter(|one| is_meant(one.state) && !is_failing(&one.task));
            meant.map(|one| one.node).collect()
        };
        Placement {
            service: service.id.clone(),
            wanted: service.wanted,
            is_exclusive: self.plan.is_exclusive(&service.id),
            running: nodes(|state| {
                matches!(state, State::Starting | State::Unhealthy | State::Healthy)
            }),
            idle: match self.plan.needs_restore(&service.id) {
                true => Vec::new(),
                false => nodes(|state| state == State::Idle),
            },
        }
    }
}
