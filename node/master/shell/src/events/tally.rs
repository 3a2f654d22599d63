//! Counts cluster events under the names of Mesos' metrics.
//!
//! The counts come from the ledger events that this master has applied since its process started,
//! so every master reports the whole cluster. Activity without an event is counted only by the
//! master that handles it. Values that can be derived from the current ledger are not kept here.

use std::collections::BTreeMap;

use shoal_api::operation::OperationKind;
use shoal_api::{FrameworkId, Source};
use shoal_master::{Event, EventKind, KilledBy};
use shoal_offers::RemovalCause;

use super::frameworks::{Activity, Frameworks};

/// The state, source and reason of a terminal task status.
type End = (&'static str, &'static str, &'static str);

/// The event counts of one master.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    agents: Agents,
    calls: Calls,
    updates: u64,
    ends: BTreeMap<End, u64>,
    allocations: u64,
    operations: Operations,
    frameworks: Frameworks,
}

/// The numbers of applied and of refused operations, per kind.
type Operations = BTreeMap<OperationKind, [u64; 2]>;

#[derive(Clone, Copy, Debug, Default)]
struct Agents {
    registered: u64,
    reregistered: u64,
    unreachable: u64,
    replaced: u64,
    down: u64,
    gone: u64,
}

/// The framework calls that the ledger has applied.
#[derive(Clone, Copy, Debug, Default)]
struct Calls {
    registered: u64,
    reregistered: u64,
    removed: u64,
    accepted: u64,
    declined: u64,
    killed: u64,
    revived: u64,
    suppressed: u64,
    acknowledged: u64,
}

impl Tally {
    /// Counts the events of one entry.
    pub fn take(&mut self, events: &[Event]) {
        let offers = |event: &Event| matches!(event.what, EventKind::OfferMade(_));
        self.allocations += u64::from(events.iter().any(offers));
        for event in events {
            if let Some(count) = self.count_of(&event.what) {
                *count += 1;
            }
        }
        self.frameworks.take(events);
    }

    /// Counts a framework's activity that has no ledger event.
    pub fn note(&mut self, id: &FrameworkId, activity: Activity) {
        self.frameworks.note(id, activity);
    }

    /// Resets the per-framework counts after entries were skipped.
    pub fn forget_frameworks(&mut self) {
        self.frameworks.forget();
    }

    fn count_of(&mut self, what: &EventKind) -> Option<&mut u64> {
        let (agents, calls) = (&mut self.agents, &mut self.calls);
        Some(match what {
            EventKind::AgentConnected { again: false, .. } => &mut agents.registered,
            EventKind::AgentConnected { again: true, .. } => &mut agents.reregistered,
            EventKind::AgentUnreachable { .. } => &mut agents.unreachable,
            EventKind::AgentRemoved { by: Some(_), .. } => &mut agents.replaced,
            EventKind::AgentRemoved { by: None, .. } => &mut agents.down,
            EventKind::AgentGone { .. } => &mut agents.gone,
            EventKind::FrameworkSubscribed { again: false, .. } => &mut calls.registered,
            EventKind::FrameworkSubscribed { again: true, .. } => &mut calls.reregistered,
            EventKind::FrameworkRemoved {
                cause: RemovalCause::Teardown { .. },
                ..
            } => &mut calls.removed,
            EventKind::OffersAccepted { .. } => &mut calls.accepted,
            EventKind::OffersDeclined { .. } => &mut calls.declined,
            EventKind::TaskKillOrdered {
                by: KilledBy::Framework,
                ..
            } => &mut calls.killed,
            EventKind::FrameworkRevived { .. } => &mut calls.revived,
            EventKind::FrameworkSuppressed { .. } => &mut calls.suppressed,
            EventKind::TaskAcknowledged { .. } => &mut calls.acknowledged,
            EventKind::TaskStatus {
                state,
                report: Some(report),
                ..
            } => {
                self.updates += 1;
                let reason = report.reason.filter(|_| state.is_terminal())?;
                let end = (state.as_str(), report.source.as_str(), reason.as_str());
                self.ends.entry(end).or_default()
            }
            EventKind::TaskRefused {
                state,
                reason: Some(reason),
                ..
            } => {
                let end = (state.as_str(), Source::Master.as_str(), reason.as_str());
                self.ends.entry(end).or_default()
            }
            EventKind::Operation(operated) => {
                let counts = self.operations.entry(operated.kind).or_default();
                &mut counts[usize::from(operated.refused.is_some())]
            }
            EventKind::LeaderElected { .. }
            | EventKind::QuorumChanged { .. }
            | EventKind::ClusterFounded
            | EventKind::MastersChanged
            | EventKind::MasterRestarted { .. }
            | EventKind::AgentDisconnected { .. }
            | EventKind::AgentRoom { .. }
            | EventKind::AgentOrdered { .. }
            | EventKind::FrameworkDisconnected { .. }
            | EventKind::FrameworkRemoved { .. }
            | EventKind::FrameworkUpdated { .. }
            | EventKind::OfferMade(_)
            | EventKind::OfferRescinded { .. }
            | EventKind::TaskLaunched { .. }
            | EventKind::TaskRefused { reason: None, .. }
            | EventKind::TaskStatus { report: None, .. }
            | EventKind::TaskKillOrdered { .. }
            | EventKind::RunCreated { .. }
            | EventKind::RunKillOrdered { .. }
            | EventKind::Deployment(_)
            | EventKind::Instance(_) => return None,
        })
    }

    /// The number of entries that made offers.
    pub fn allocations(&self) -> u64 {
        self.allocations
    }

    /// A framework's calls and events, under their Mesos names.
    pub fn framework(&self, id: &FrameworkId) -> Vec<(String, u64)> {
        self.frameworks.named(id)
    }

    /// Operations by kind and state. None is ever pending, because each is applied or refused
    /// together with its accept.
    fn operations(&self) -> Vec<(String, u64)> {
        let none = [
            "pending",
            "recovering",
            "unreachable",
            "failed",
            "dropped",
            "gone_by_operator",
        ];
        let mut sum = [0, 0];
        let mut found = Vec::new();
        let mut put = |prefix: &str, [done, refused]: [u64; 2]| {
            let states = [
                ("total", done + refused),
                ("finished", done),
                ("error", refused),
            ];
            let states = states.into_iter().chain(none.map(|state| (state, 0)));
            found.extend(
                states.map(|(state, count)| (format!("operations/{prefix}{state}"), count)),
            );
        };
        for kind in OperationKind::ALL {
            let counts = self.operations.get(&kind).copied().unwrap_or_default();
            sum = [sum[0] + counts[0], sum[1] + counts[1]];
            put(&format!("{}/", kind.as_str().to_lowercase()), counts);
        }
        put("", sum);
        found
    }

    /// Each count by Mesos' name, without `master/`.
    pub fn named(&self) -> Vec<(String, u64)> {
        let (agents, calls) = (&self.agents, &self.calls);
        let noted = |activity| self.frameworks.noted(activity);
        let counts = [
            ("messages_reconcile_tasks", noted(Activity::Reconcile)),
            (
                "messages_reconcile_operations",
                noted(Activity::ReconcileOperations),
            ),
            ("messages_resource_request", noted(Activity::Request)),
            ("messages_framework_to_executor", noted(Activity::Message)),
            (
                "valid_framework_to_executor_messages",
                noted(Activity::Message),
            ),
            (
                "messages_executor_to_framework",
                noted(Activity::MessageEvent),
            ),
            (
                "valid_executor_to_framework_messages",
                noted(Activity::MessageEvent),
            ),
            ("messages_exited_executor", noted(Activity::Failure)),
            (
                "messages_operation_status_update_acknowledgement",
                noted(Activity::AcknowledgeOperationStatus),
            ),
            (
                "valid_operation_status_update_acknowledgements",
                noted(Activity::AcknowledgeOperationStatus),
            ),
            ("slave_registrations", agents.registered),
            ("slave_reregistrations", agents.reregistered),
            ("slave_unreachable_completed", agents.unreachable),
            (
                "slave_removals",
                agents.unreachable + agents.replaced + agents.down + agents.gone,
            ),
            ("slave_removals/reason_unhealthy", agents.unreachable),
            ("slave_removals/reason_registered", agents.replaced),
            ("messages_register_slave", agents.registered),
            ("messages_reregister_slave", agents.reregistered),
            ("messages_register_framework", calls.registered),
            ("messages_reregister_framework", calls.reregistered),
            ("messages_unregister_framework", calls.removed),
            ("messages_launch_tasks", calls.accepted),
            ("messages_decline_offers", calls.declined),
            ("messages_kill_task", calls.killed),
            ("messages_revive_offers", calls.revived),
            ("messages_suppress_offers", calls.suppressed),
            ("messages_status_update", self.updates),
            ("valid_status_updates", self.updates),
            ("messages_status_update_acknowledgement", calls.acknowledged),
            ("valid_status_update_acknowledgements", calls.acknowledged),
        ];
        let counts = counts.map(|(name, count)| (name.to_owned(), count));
        let ends = self.ends.iter().map(|((state, source, reason), count)| {
            // The metrics keep the names of version 0.
            let name = format!("{state}/{source}/{reason}").to_lowercase();
            (name.replace("agent", "slave"), *count)
        });
        counts
            .into_iter()
            .chain(ends)
            .chain(self.operations())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::offer::Offer;
    use shoal_api::{AgentId, FrameworkId, NodeId, Reason, Resources, Role, TaskState};

    use super::*;

    #[test]
    fn what_happened_is_counted_by_the_names_of_mesos() {
        let agent: AgentId = "d57482ac-1e1d-44cb-912a-2e916fc1add9-S0".parse().unwrap();
        let framework = FrameworkId::new("f").unwrap();
        let connected = |again| EventKind::AgentConnected {
            agent,
            master: NodeId(1),
            again,
        };
        let refused = EventKind::TaskRefused {
            framework: framework.clone(),
            task: Arc::from("t"),
            state: TaskState::Error,
            reason: Some(Reason::TaskInvalid),
            message: Arc::from(""),
        };
        let happened = [
            connected(false),
            connected(true),
            connected(true),
            EventKind::AgentUnreachable { agent },
            EventKind::AgentRemoved { agent, by: None },
            EventKind::AgentRemoved {
                agent,
                by: Some(agent),
            },
            EventKind::FrameworkRemoved {
                framework,
                cause: RemovalCause::Operator,
            },
            refused,
        ];
        let offer = |number: u32| {
            let offer = Offer {
                id: format!("d57482ac-1e1d-44cb-912a-2e916fc1add9-O{number}")
                    .parse()
                    .unwrap(),
                framework: FrameworkId::new("f").unwrap(),
                agent,
                role: Role::any(),
                resources: Resources::new(),
            };
            let what = EventKind::OfferMade(Arc::new(offer));
            Event { wall: None, what }
        };
        let mut tally = Tally::default();
        tally.take(&[offer(1), offer(2)]);
        assert_eq!(tally.allocations(), 1);
        tally.take(&happened.map(|what| Event { wall: None, what }));
        let named = tally.named();
        for (name, count) in [
            ("slave_registrations", 1),
            ("slave_reregistrations", 2),
            ("slave_removals", 3),
            ("slave_removals/reason_registered", 1),
            ("slave_removals/reason_unhealthy", 1),
            ("messages_unregister_framework", 0),
            ("task_error/source_master/reason_task_invalid", 1),
        ] {
            assert!(
                named.contains(&(name.to_owned(), count)),
                "{name}: {named:?}"
            );
        }
    }
}
