//! Receives the plan of the agent's site, whole or as differences, and decides which versions to store.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use shoal_api::session::AgentMessage;
use shoal_api::{Fence, FormatLevel, TaskState};
use shoal_feed::{Table, Update, Version};
use shoal_site::Plan;
use shoal_site::plan::FEED_LEVEL;

use crate::agent::Agent;
use crate::checkpoint::{Book, Record};
use crate::config::Config;
use crate::io::ConnectionId;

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

    pub fn recovered(book: &Book) -> PlanFeed {
        let plan = book.site_plan.as_deref().and_then(Plan::parse);
        PlanFeed {
            table: Table::of(&Plan {
                index: 0,
                ..plan.unwrap_or_default()
            }),
            stored: None,
        }
    }
}

/// Decodes a plan, unless it is that of another site.
fn own_plan(config: &Config, bytes: &[u8]) -> Option<Arc<Plan>> {
    let plan = Plan::parse(bytes)?;
    (*config.info.site()? == *plan.site).then(|| Arc::new(plan))
}

/// The plan on disk. A task starts after the plan with its names, and a plan with new names is always stored. This one
/// therefore admits every task that has run, even if it lists a predecessor.
pub(crate) fn stored_plan(config: &Config, book: &Book) -> Option<Arc<Plan>> {
    let mut plan = own_plan(config, book.site_plan.as_deref()?)?;
    if let Some(table) = &mut Arc::make_mut(&mut plan).network {
        let started = book.tasks.iter().filter(|(key, task)| {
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

impl Agent {
    /// Asks the master of a new session for the changes to the plan.
    pub(crate) fn subscribe_to_plan(&mut self, connection: ConnectionId) {
        self.plan_feed.stored = None;
        let info = &self.config.info;
        if info.site().is_some() && FormatLevel::of_agent(&info.version) >= FEED_LEVEL {
            self.ask_for_plan(connection, self.plan_feed.table.version());
        }
    }

    fn ask_for_plan(&mut self, connection: ConnectionId, held: Version) {
        let message = AgentMessage::SitePlanHeld(held.encode_to_vec().into());
        self.io.send(connection, message);
    }

    /// Applies a difference, or asks for a full copy after a gap. Its fence has been checked.
    pub(crate) fn update_site_plan(
        &mut self,
        connection: ConnectionId,
        fence: Fence,
        update: Bytes,
    ) {
        let table = &mut self.plan_feed.table;
        if !Update::decode(update).is_ok_and(|it| table.apply(&it).is_ok()) {
            self.io.counters.ignored += 1;
            return self.ask_for_plan(connection, Version::default());
        }
        let bytes = Plan::with_index(table.bytes(), fence.index);
        self.take_site_plan(fence, bytes);
    }

    /// Takes a plan from a master, unless the current one is newer. Its fence has been checked.
    pub(crate) fn take_site_plan(&mut self, fence: Fence, bytes: Bytes) {
        let known = self.site.plan().map(|plan| plan.version());
        let plan = own_plan(&self.config, &bytes);
        let Some(plan) = plan.filter(|plan| Some(plan.version()) >= known) else {
            self.io.counters.ignored += 1;
            return;
        };
        let stored = self.plan_feed.stored.as_ref();
        if stored.is_some_and(|it| plan.only_restarts_tasks_of(it)) {
            // The session's epoch is on disk. The index only orders commands within this session, which a crash ends.
            self.store.raise_fence(fence);
        } else {
            self.record(Record::SitePlan { fence, plan: bytes });
            self.plan_feed.stored = Some(Arc::clone(&plan));
        }
        self.step_site(shoal_site::Input::Plan(plan));
        self.report_overrides();
        self.volumes.report_again();
        self.look_at_jobs();
    }
}
