//! Receives the plan of the agent's site, whole or as differences, and decides which versions to store.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use shoal_api::session::AgentMessage;
use shoal_api::{Feature, Fence, TaskState};
use shoal_feed::{Table, Update, Version};
use shoal_site::Plan;

use crate::checkpoint::StoredState;
use crate::config::Config;
use crate::io::{ConnectionId, Io};

/// The agent's subscription to its site plan.
#[derive(Clone, Debug)]
pub(crate) struct PlanFeed {
    /// The base of the next difference: a plan with an index of 0.
    table: Table,
    /// The last plan that was stored in this session. The first one always is, so that its index outranks the plans
    /// that neighbours received while this agent was away.
    stored: Option<Arc<Plan>>,
}

impl PlanFeed {
    /// Whether the current session has brought a plan.
    pub fn is_fresh(&self) -> bool {
        self.stored.is_some()
    }

    pub fn recovered(state: &StoredState) -> PlanFeed {
        let plan = state.site_plan.as_deref().and_then(Plan::parse);
        PlanFeed {
            table: Table::of(&Plan {
                index: 0,
                ..plan.unwrap_or_default()
            }),
            stored: None,
        }
    }

    /// Whether a plan needs a record. If so, it counts as stored from here on.
    pub fn must_store(&mut self, plan: &Arc<Plan>) -> bool {
        let is_new = (self.stored.as_ref()).is_none_or(|it| !plan.only_restarts_tasks_of(it));
        if is_new {
            self.stored = Some(Arc::clone(plan));
        }
        is_new
    }

    /// Asks the master of a new session for the changes to the plan.
    pub fn subscribe(&mut self, config: &Config, io: &mut Io, connection: ConnectionId) {
        self.stored = None;
        let info = &config.info;
        if info.site().is_some() && info.supports(Feature::Feed) {
            ask_for_plan(io, connection, self.table.version());
        }
    }

    /// Applies a difference, and returns the encoded plan. After a gap, it asks for a full copy.
    pub fn apply(
        &mut self,
        io: &mut Io,
        to: ConnectionId,
        fence: Fence,
        update: Bytes,
    ) -> Option<Bytes> {
        if Update::decode(update).is_ok_and(|it| self.table.apply(&it).is_ok()) {
            return Some(Plan::with_index(self.table.bytes(), fence.index));
        }
        io.counters.ignored += 1;
        ask_for_plan(io, to, Version::default());
        None
    }
}

/// Decodes a plan, unless it is that of another site.
pub(crate) fn own_plan(config: &Config, bytes: &[u8]) -> Option<Arc<Plan>> {
    let plan = Plan::parse(bytes)?;
    (*config.info.site()? == *plan.site).then(|| Arc::new(plan))
}

/// The plan on disk. A task starts after the plan with its names, and a plan with new names is always stored. This one
/// therefore admits every task that has run, even if it lists a predecessor.
pub(crate) fn stored_plan(config: &Config, state: &StoredState) -> Option<Arc<Plan>> {
    let mut plan = own_plan(config, state.site_plan.as_deref()?)?;
    if let Some(table) = &mut Arc::make_mut(&mut plan).network {
        let started = state.tasks.iter().filter(|(key, task)| {
            let spec = task.spec();
            task.state() == TaskState::Running
                && !key.is_interim()
                && spec.site_task().is_some()
                && spec.private_networks().is_some()
        });
        table.launched = started
            .map(|(key, _)| key.launch.0)
            .fold(table.launched, u64::max);
    }
    Some(plan)
}

fn ask_for_plan(io: &mut Io, connection: ConnectionId, held: Version) {
    let message = AgentMessage::SitePlanHeld(held.encode_to_vec().into());
    io.send(connection, message);
}
