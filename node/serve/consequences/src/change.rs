//! What a request would change in the ledger.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::job::{JobName, JobSpec};
use shoal_api::task::Demand;
use shoal_api::{AgentId, NodeId, ServiceId, ServiceSpec};
use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_master::State;
use shoal_master::batch::Step;
use shoal_proxy::setup::Settings;
use shoal_spec::origin::Origin;

use crate::consents::Consents;

/// The difference between the ledger and its state after a request.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// The new definition of each service, or `None` for a removal.
    pub services: BTreeMap<ServiceId, Option<Arc<ServiceSpec>>>,
    /// The services whose instances are replaced, although their definitions stay.
    pub restarts: BTreeSet<ServiceId>,
    /// The services whose instances stop, and start on another agent with their volumes.
    pub moves: BTreeSet<ServiceId>,
    /// The new definition of each job, or `None` for a removal.
    pub jobs: BTreeMap<JobName, Option<(JobSpec, Vec<Demand>)>>,
    /// The demands of each lane that is written.
    pub lanes: BTreeMap<String, Vec<Demand>>,
    /// The services that an earlier step removes. They are absent before and after, and have no consequences here.
    pub already_removed: BTreeSet<ServiceId>,
    /// The named volumes that move to the trash.
    pub removed_volumes: BTreeSet<String>,
    /// The services, removed or stopped earlier, whose sized volumes move to the trash.
    pub discarded: BTreeSet<ServiceId>,
    /// The secrets that are set (true) or deleted (false), by their full names.
    pub secrets: BTreeMap<String, bool>,
    /// The new settings of the ingress.
    pub ingress: Option<Settings>,
    /// The agents that leave.
    pub departure: Option<Departure>,
    /// The agents that would refuse to start a service, each with its reason. They answer [`crate::questions`].
    pub refusals: BTreeMap<ServiceId, Vec<(AgentId, String)>>,
    /// Whether the caller has confirmed that a volume may get a second writer.
    pub allows_second_writer: bool,
    /// The harms that the caller has accepted.
    pub consents: Consents,
    /// Where the files of a Compose project come from.
    pub origin: Option<Origin>,
    /// Whether the services belong to one definition with `sites`, so that equal consequences share a line.
    pub is_for_sites: bool,
}

/// Machines that stop running tasks.
#[derive(Clone, Debug)]
pub struct Departure {
    /// Their agents.
    pub agents: BTreeSet<AgentId>,
    /// Their nodes, if the masters on them stop too.
    pub nodes: BTreeSet<NodeId>,
    /// How they leave.
    pub exit: Exit,
}

/// The way in which an agent leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Its instances are stopped in order.
    Drain {
        /// Whether replacements start first.
        migrates: bool,
        /// Whether its volumes move too.
        moves_volumes: bool,
        /// Whether it is marked gone once it is empty.
        is_permanent: bool,
    },
    /// It is marked gone or evicted.
    Gone,
    /// It loses its power.
    Outage,
    /// It is drained, its volumes with failover move, and its machine reboots.
    Reboot,
}

impl Exit {
    /// Whether the agent never returns.
    pub(crate) fn is_permanent(self) -> bool {
        match self {
            Exit::Drain { is_permanent, .. } => is_permanent,
            Exit::Gone => true,
            Exit::Outage | Exit::Reboot => false,
        }
    }

    /// Whether the agent also stops routing traffic, voting and storing copies.
    pub(crate) fn ends_agent(self) -> bool {
        self.is_permanent() || matches!(self, Exit::Outage | Exit::Reboot)
    }

    pub(crate) fn moves_volumes(self) -> bool {
        matches!(
            self,
            Exit::Drain {
                moves_volumes: true,
                ..
            }
        )
    }
}

impl Change {
    /// The change that these commands make.
    pub fn of_services<'a>(all: impl IntoIterator<Item = &'a ServiceChange>) -> Change {
        let mut change = Change::default();
        all.into_iter().for_each(|it| change.add(it));
        change
    }

    /// The change in which one agent leaves.
    pub fn of_agent(agent: AgentId, exit: Exit) -> Change {
        let (agents, nodes) = (BTreeSet::from([agent]), BTreeSet::new());
        Change {
            departure: Some(Departure {
                agents,
                nodes,
                exit,
            }),
            ..Change::default()
        }
    }

    /// The change as apply makes it: a definition mounts each volume that it seeds, if that exists.
    pub(crate) fn as_applied(&self, state: &State) -> Cow<'_, Change> {
        let exists = |name: &str| state.services.volumes.named.get(name).is_some();
        let has_volume = |spec: &ServiceSpec| spec.seeds().any(|it| exists(&it.mount.name));
        let mut change = Cow::Borrowed(self);
        if self.services.values().flatten().any(|it| has_volume(it)) {
            let all = change.to_mut().services.values_mut().flatten();
            for spec in all.filter(|it| has_volume(it)) {
                Arc::make_mut(spec).mount_seeds(exists);
            }
        }
        change
    }

    /// Adds a command for one service.
    pub fn add(&mut self, change: &ServiceChange) {
        let id = change.service.clone();
        match &change.wanted {
            Wanted::Spec(spec) | Wanted::Kept(spec) => {
                self.services
                    .insert(id, Some(Arc::new(ServiceSpec::clone(spec))));
            }
            Wanted::Restart => _ = self.restarts.insert(id),
            Wanted::Stopped => _ = self.services.insert(id, None),
            Wanted::Nothing => {
                self.discarded.insert(id.clone());
                self.services.insert(id, None);
            }
        }
    }

    /// Adds the services that a step of a batch writes, and the job that it removes.
    pub fn add_step(&mut self, step: &Step) {
        if let Step::Services(ServicesCommand::Change { changes, .. }) = step {
            changes.iter().for_each(|it| self.add(it));
        } else if let Step::Jobs(JobsCommand::Remove(name)) = step {
            self.jobs.insert(name.clone(), None);
        }
    }

    /// Adds removals of services that keep their volumes.
    pub fn remove(&mut self, ids: impl IntoIterator<Item = ServiceId>) {
        self.services.extend(ids.into_iter().map(|it| (it, None)));
    }
}
