//! Counts each framework's calls and events, under the names of Mesos' metrics.
//!
//! Most counts come from ledger events, so they cover the whole cluster. Activity without a ledger
//! event is counted only by the master that receives the call or holds the stream. Resent updates
//! are not counted.

use std::collections::{BTreeMap, VecDeque};

use shoal_api::notice::Notice;
use shoal_api::operation::{OperationKind, OperationState};
use shoal_api::{FrameworkId, Reason};
use shoal_master::{Event, EventKind, KilledBy};
use shoal_mesos::proto::v1::scheduler::call::Type;
use shoal_offers::limits::COMPLETED_FRAMEWORKS;
use shoal_offers::{Operated, RemovalCause};

/// A counted call, event or operation. `NAMES` lists their metric names in the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// SUBSCRIBE; the other calls follow.
    Subscribe,
    Accept,
    Decline,
    Revive,
    Suppress,
    Kill,
    Acknowledge,
    UpdateFramework,
    AcceptInverseOffers,
    DeclineInverseOffers,
    AcknowledgeOperationStatus,
    Message,
    Reconcile,
    ReconcileOperations,
    Request,
    Shutdown,
    Teardown,
    /// SUBSCRIBED; the other events follow.
    Subscribed,
    Offers,
    Rescind,
    Update,
    UpdateOperationStatus,
    Failure,
    Heartbeat,
    InverseOffers,
    RescindInverseOffer,
    MessageEvent,
    Error,
    /// One offer in an OFFERS event; the outcomes of offers follow.
    OffersSent,
    OffersAccepted,
    OffersDeclined,
    OffersRescinded,
    /// A task started by LAUNCH.
    Launch,
    /// LAUNCH_GROUP.
    LaunchGroup,
}

const NAMES: [&str; 34] = [
    "calls/subscribe",
    "calls/accept",
    "calls/decline",
    "calls/revive",
    "calls/suppress",
    "calls/kill",
    "calls/acknowledge",
    "calls/update_framework",
    "calls/accept_inverse_offers",
    "calls/decline_inverse_offers",
    "calls/acknowledge_operation_status",
    "calls/message",
    "calls/reconcile",
    "calls/reconcile_operations",
    "calls/request",
    "calls/shutdown",
    "calls/teardown",
    "events/subscribed",
    "events/offers",
    "events/rescind",
    "events/update",
    "events/update_operation_status",
    "events/failure",
    "events/heartbeat",
    "events/inverse_offers",
    "events/rescind_inverse_offer",
    "events/message",
    "events/error",
    "offers/sent",
    "offers/accepted",
    "offers/declined",
    "offers/rescinded",
    "operations/launch",
    "operations/launch_group",
];

impl Activity {
    /// The activity for a call that produces no ledger event.
    pub fn of_call(kind: Type) -> Option<Activity> {
        match kind {
            Type::AcceptInverseOffers => Some(Activity::AcceptInverseOffers),
            Type::DeclineInverseOffers => Some(Activity::DeclineInverseOffers),
            Type::AcknowledgeOperationStatus => Some(Activity::AcknowledgeOperationStatus),
            Type::Message => Some(Activity::Message),
            Type::Reconcile => Some(Activity::Reconcile),
            Type::ReconcileOperations => Some(Activity::ReconcileOperations),
            Type::Request => Some(Activity::Request),
            Type::Shutdown => Some(Activity::Shutdown),
            Type::Unknown
            | Type::Subscribe
            | Type::Teardown
            | Type::Accept
            | Type::Decline
            | Type::Revive
            | Type::Kill
            | Type::Acknowledge
            | Type::Suppress
            | Type::UpdateFramework => None,
        }
    }

    /// The activity for a notice that has no ledger event.
    pub fn of_notice(notice: &Notice) -> Option<Activity> {
        match notice {
            Notice::Heartbeat => Some(Activity::Heartbeat),
            Notice::InverseOffers(_) => Some(Activity::InverseOffers),
            Notice::RescindInverse(_) => Some(Activity::RescindInverseOffer),
            Notice::Words { .. } => Some(Activity::MessageEvent),
            Notice::Error(_) => Some(Activity::Error),
            Notice::ExecutorEnded { .. } => Some(Activity::Failure),
            // An update that needs an acknowledgement is counted from its ledger event.
            Notice::Update(status) => {
                let answers = status.reason == Some(Reason::Reconciliation);
                (answers && status.update.is_none()).then_some(Activity::Update)
            }
            // Without an update id, it answers a reconciliation or rejects an operation.
            Notice::Operation(status) => {
                let answers = status.update.is_none() && status.state != OperationState::Error;
                answers.then_some(Activity::UpdateOperationStatus)
            }
            Notice::Subscribed { .. }
            | Notice::Offers(_)
            | Notice::Rescind(_)
            | Notice::Failure { .. }
            | Notice::Changed(_) => None,
        }
    }
}

/// The counts of all frameworks.
#[derive(Clone, Debug, Default)]
pub struct Frameworks {
    /// The number of lost agents. Every subscribed framework is notified of each.
    lost: u64,
    by_id: BTreeMap<FrameworkId, FrameworkCounts>,
    /// The final counts of as many removed frameworks as the ledger remembers, oldest first.
    completed: VecDeque<(FrameworkId, FrameworkCounts)>,
    /// The activity that this master recorded locally, summed over all frameworks, even removed
    /// ones.
    noted: FrameworkCounts,
}

/// The counts of one framework.
#[derive(Clone, Copy, Debug)]
struct FrameworkCounts {
    activities: [u64; NAMES.len()],
    /// In the order of [`OperationKind::ALL`].
    operations: [u64; OperationKind::ALL.len()],
    /// The agents lost during its past subscriptions.
    failures: u64,
    /// The value of `Frameworks::lost` when its current subscription began.
    since: Option<u64>,
}

impl Default for FrameworkCounts {
    fn default() -> FrameworkCounts {
        FrameworkCounts {
            activities: [0; NAMES.len()],
            operations: [0; OperationKind::ALL.len()],
            failures: 0,
            since: None,
        }
    }
}

impl Frameworks {
    /// Counts the events of one entry.
    pub fn take(&mut self, events: &[Event]) {
        let same = |one: &Event, next: &Event| one.what.framework() == next.what.framework();
        for run in events.chunk_by(same) {
            let Some(id) = run[0].what.framework() else {
                let lost = run.iter().filter(|event| is_agent_loss(&event.what));
                self.lost += lost.count() as u64;
                continue;
            };
            if !self.by_id.contains_key(id) {
                // Ignore late events about the tasks of a removed framework.
                if !run.iter().any(|event| implies_registered(&event.what)) {
                    continue;
                }
                self.by_id.insert(id.clone(), FrameworkCounts::default());
            }
            let own = self.by_id.get_mut(id).expect("it was just put there");
            let offered = run
                .iter()
                .any(|e| matches!(e.what, EventKind::OfferMade(_)));
            own.count(Activity::Offers, u64::from(offered));
            for event in run {
                own.take(&event.what, self.lost);
            }
            // The kills of its tasks follow the removal, so check the whole run.
            if run
                .iter()
                .any(|event| matches!(event.what, EventKind::FrameworkRemoved { .. }))
            {
                if self.completed.len() == COMPLETED_FRAMEWORKS {
                    self.completed.pop_front();
                }
                self.completed.extend(self.by_id.remove_entry(id));
            }
        }
    }

    /// Counts an activity that has no ledger event. For an unknown framework, only the total
    /// changes.
    pub fn note(&mut self, id: &FrameworkId, activity: Activity) {
        self.noted.count(activity, 1);
        if let Some(own) = self.by_id.get_mut(id) {
            own.count(activity, 1);
        }
    }

    /// How often this master has recorded an activity, for all frameworks together.
    pub fn noted(&self, activity: Activity) -> u64 {
        self.noted.activities[activity as usize]
    }

    /// Resets the counts of active frameworks, because skipped entries may have removed some.
    pub fn forget(&mut self) {
        self.by_id.clear();
    }

    /// Each count of a framework by Mesos' name, with the sums of calls, events and operations.
    pub fn named(&self, id: &FrameworkId) -> Vec<(String, u64)> {
        let completed = || self.completed.iter().find(|(own, _)| own == id);
        let own = self.by_id.get(id).or_else(|| Some(&completed()?.1));
        let mut own = own.copied().unwrap_or_default();
        let failures = own.failures + own.since.map_or(0, |since| self.lost - since);
        own.count(Activity::Failure, failures);
        let all = NAMES.into_iter().zip(own.activities);
        let mut found: Vec<(String, u64)> = all.map(|(name, n)| (name.to_owned(), n)).collect();
        for (kind, count) in OperationKind::ALL.into_iter().zip(own.operations) {
            let name = format!("operations/{}", kind.as_str().to_lowercase());
            found.push((name, count));
        }
        for sum in ["calls", "events", "operations"] {
            let of_sum = |(name, _): &&(String, u64)| {
                let rest = name.strip_prefix(sum);
                rest.is_some_and(|rest| rest.starts_with('/'))
            };
            let count: u64 = found.iter().filter(of_sum).map(|(_, count)| count).sum();
            found.push((sum.to_owned(), count));
        }
        found
    }
}

/// Whether the event reports a lost agent to every framework.
fn is_agent_loss(what: &EventKind) -> bool {
    matches!(
        what,
        EventKind::AgentUnreachable { .. }
            | EventKind::AgentRemoved { .. }
            | EventKind::AgentGone { .. }
    )
}

/// Whether the event occurs only for a registered framework.
fn implies_registered(what: &EventKind) -> bool {
    matches!(
        what,
        EventKind::FrameworkSubscribed { .. }
            | EventKind::FrameworkUpdated { .. }
            | EventKind::FrameworkRevived { .. }
            | EventKind::FrameworkSuppressed { .. }
            | EventKind::OfferMade(_)
            | EventKind::OffersAccepted { .. }
            | EventKind::OffersDeclined { .. }
    )
}

impl FrameworkCounts {
    fn count(&mut self, activity: Activity, by: u64) {
        self.activities[activity as usize] += by;
    }

    fn take(&mut self, what: &EventKind, lost: u64) {
        match what {
            EventKind::FrameworkSubscribed { .. } => {
                self.since.get_or_insert(lost);
                self.count(Activity::Subscribe, 1);
                self.count(Activity::Subscribed, 1);
            }
            EventKind::FrameworkDisconnected { .. } => {
                self.failures += self.since.take().map_or(0, |since| lost - since);
            }
            EventKind::FrameworkRemoved { cause, .. } => {
                self.failures += self.since.take().map_or(0, |since| lost - since);
                let is_own_call = matches!(cause, RemovalCause::Teardown { .. });
                self.count(Activity::Teardown, u64::from(is_own_call));
            }
            EventKind::OfferMade(_) => self.count(Activity::OffersSent, 1),
            EventKind::OffersAccepted {
                offers,
                launched,
                groups,
                grouped,
                ..
            } => {
                self.count(Activity::Accept, 1);
                self.count(Activity::OffersAccepted, offers.len() as u64);
                self.count(Activity::Launch, u64::from(launched - grouped));
                self.count(Activity::LaunchGroup, u64::from(*groups));
            }
            EventKind::OffersDeclined { offers, .. } => {
                self.count(Activity::Decline, 1);
                self.count(Activity::OffersDeclined, offers.len() as u64);
            }
            EventKind::OfferRescinded { .. } => {
                self.count(Activity::Rescind, 1);
                self.count(Activity::OffersRescinded, 1);
            }
            EventKind::FrameworkRevived { .. } => self.count(Activity::Revive, 1),
            EventKind::FrameworkSuppressed { .. } => self.count(Activity::Suppress, 1),
            EventKind::FrameworkUpdated { .. } => self.count(Activity::UpdateFramework, 1),
            EventKind::TaskKillOrdered { by, .. } => {
                self.count(Activity::Kill, u64::from(*by == KilledBy::Framework));
            }
            EventKind::TaskAcknowledged { .. } => self.count(Activity::Acknowledge, 1),
            EventKind::TaskStatus { .. } | EventKind::TaskRefused { .. } => {
                self.count(Activity::Update, 1)
            }
            EventKind::Operation(operated) => self.count_operation(operated),
            EventKind::LeaderElected { .. }
            | EventKind::QuorumChanged { .. }
            | EventKind::ClusterFounded
            | EventKind::MastersChanged
            | EventKind::MasterRestarted { .. }
            | EventKind::AgentConnected { .. }
            | EventKind::AgentDisconnected { .. }
            | EventKind::AgentUnreachable { .. }
            | EventKind::AgentRoom { .. }
            | EventKind::AgentRemoved { .. }
            | EventKind::AgentGone { .. }
            | EventKind::AgentOrdered { .. }
            | EventKind::TaskLaunched { .. }
            | EventKind::RunCreated { .. }
            | EventKind::RunKillOrdered { .. }
            | EventKind::Deployment(_)
            | EventKind::Instance(_) => {}
        }
    }

    fn count_operation(&mut self, operated: &Operated) {
        let has_id = operated.id.is_some();
        self.count(Activity::UpdateOperationStatus, u64::from(has_id));
        if operated.refused.is_none() {
            self.operations[operated.kind as usize] += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use shoal_api::{AgentId, NodeId};
    use shoal_offers::{DisconnectCause, Operated};

    use super::*;

    fn framework() -> FrameworkId {
        FrameworkId::new("f").unwrap()
    }

    fn agent() -> AgentId {
        "d57482ac-1e1d-44cb-912a-2e916fc1add9-S0".parse().unwrap()
    }

    fn take(frameworks: &mut Frameworks, happened: impl IntoIterator<Item = EventKind>) {
        let events = happened.into_iter().map(|what| Event { wall: None, what });
        frameworks.take(&events.collect::<Vec<_>>());
    }

    fn subscribed() -> EventKind {
        EventKind::FrameworkSubscribed {
            framework: framework(),
            name: Arc::from("f"),
            holder: NodeId(1),
            again: false,
        }
    }

    fn expect(frameworks: &Frameworks, counts: &[(&str, u64)]) {
        let named = frameworks.named(&framework());
        for (name, count) in counts {
            let one = ((*name).to_owned(), *count);
            assert!(named.contains(&one), "{one:?}: {named:?}");
        }
    }

    #[test]
    fn names_match_their_activities() {
        assert_eq!(NAMES[Activity::Subscribe as usize], "calls/subscribe");
        assert_eq!(NAMES[Activity::Subscribed as usize], "events/subscribed");
        assert_eq!(NAMES[Activity::Error as usize], "events/error");
        assert_eq!(NAMES[Activity::OffersSent as usize], "offers/sent");
        assert_eq!(
            NAMES[Activity::LaunchGroup as usize],
            "operations/launch_group"
        );
        for (place, kind) in OperationKind::ALL.into_iter().enumerate() {
            assert_eq!(kind as usize, place);
        }
    }

    #[test]
    fn calls_without_events_are_counted_and_a_group_is_one_operation() {
        let mut frameworks = Frameworks::default();
        let accepted = EventKind::OffersAccepted {
            framework: framework(),
            offers: Vec::new().into(),
            launched: 5,
            groups: 2,
            grouped: 4,
            refused: 0,
        };
        take(&mut frameworks, [subscribed(), accepted]);
        let noted = [
            Activity::of_call(Type::Reconcile),
            Activity::of_call(Type::Accept),
            Activity::of_notice(&Notice::Heartbeat),
            Activity::of_notice(&Notice::Failure { agent: agent() }),
        ];
        for activity in noted.into_iter().flatten() {
            frameworks.note(&framework(), activity);
        }
        expect(
            &frameworks,
            &[
                ("calls", 3),
                ("calls/reconcile", 1),
                ("events", 2),
                ("events/heartbeat", 1),
                ("operations", 3),
                ("operations/launch", 1),
                ("operations/launch_group", 2),
            ],
        );
        frameworks.note(&FrameworkId::new("gone").unwrap(), Activity::Reconcile);
        assert_eq!(frameworks.noted(Activity::Reconcile), 2);
        assert_eq!(frameworks.by_id.len(), 1);
    }

    #[test]
    fn what_a_framework_did_is_counted_until_it_is_removed() {
        let mut frameworks = Frameworks::default();
        let declined = || EventKind::OffersDeclined {
            framework: framework(),
            offers: Vec::new().into(),
            refuse: Duration::ZERO,
        };
        let operated = |refused: Option<&str>| {
            EventKind::Operation(Operated {
                framework: Some(framework()),
                agent: Some(agent()),
                kind: OperationKind::Create,
                id: Some(Arc::from("o")),
                refused: refused.map(Arc::from),
            })
        };
        let lost = || EventKind::AgentUnreachable { agent: agent() };
        let cause = DisconnectCause::StreamClosed;
        let disconnected = EventKind::FrameworkDisconnected {
            framework: framework(),
            cause,
        };
        take(&mut frameworks, [lost(), subscribed(), lost(), declined()]);
        take(
            &mut frameworks,
            [operated(None), operated(Some("no")), lost()],
        );
        take(&mut frameworks, [disconnected, lost()]);
        expect(
            &frameworks,
            &[
                ("calls", 2),
                ("calls/subscribe", 1),
                ("calls/decline", 1),
                ("calls/message", 0),
                ("events", 5),
                ("events/failure", 2),
                ("events/update_operation_status", 2),
                ("operations", 1),
                ("operations/create", 1),
            ],
        );
        let removed = EventKind::FrameworkRemoved {
            framework: framework(),
            cause: RemovalCause::Operator,
        };
        take(&mut frameworks, [removed]);
        take(&mut frameworks, [operated(None)]);
        assert!(frameworks.by_id.is_empty(), "{frameworks:?}");
        let last = [("calls", 2), ("calls/teardown", 0), ("operations", 1)];
        expect(&frameworks, &last);
    }
}
