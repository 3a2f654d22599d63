//! The events of one service, and their messages.

use shoal_api::{Instant, ServiceId};
use shoal_builtin::limits::CREATION_WATCH;
use shoal_builtin::services::{ActionKind, DeploymentRow, Done, ServiceRow, is_by_operator};
use shoal_workload::model::ServiceEvent;
use shoal_workload::notify::Subscription;

use super::Diagnosis;
use super::reported::{Outcome, Reported, Timers};
use crate::health::{Assessor, Deployment, Health};
use crate::limits::WATCH_MESSAGE_CHARS;
use crate::notifications::ServiceNotification;

/// A service that sends notifications.
pub(super) struct Watched<'a> {
    pub id: &'a ServiceId,
    pub row: &'a ServiceRow,
    pub subscription: &'a Subscription,
    pub deployment: Option<Deployment<'a>>,
    pub calendar: shoal_api::Timestamp,
}

impl Watched<'_> {
    pub fn first_record(&self) -> Reported {
        let is_earlier = |it: &DeploymentRow| !it.runs() && it.version != self.row.version;
        let earlier = self.deployment.filter(|(_, it)| is_earlier(it));
        Reported::new(self.row.number, earlier.map(|(id, _)| id.0))
    }

    pub fn check(
        &self,
        assessor: &Assessor<'_>,
        diagnose: impl Fn() -> Diagnosis,
        reported: &mut Reported,
        timers: &mut Timers,
    ) -> Vec<ServiceNotification> {
        let now = assessor.view.time;
        let health = assessor.health((self.id, self.row), self.deployment, || {
            // The placement result depends on most of the ledger and on time, so it expires at
            // once. That is cheap, because it is needed only early in a deployment.
            assessor.expire_at(now);
            diagnose().is_blocked
        });
        let state = (
            health.state,
            assessor.is_crash_looping(self.row, health.state),
        );
        let wanted = &self.subscription.events;
        let mut events = reported.health(timers, state, wanted, now.as_nanos() as f64 / 1e9);
        if let Some(seconds) = timers.due {
            assessor.expire_at(Instant::from_nanos((seconds * 1e9) as u64));
        }
        if let Some(outcome) = self.outcome(assessor) {
            events.extend(reported.deployment(outcome));
        }
        events.retain(|event| wanted.contains(event));
        let problem = events.first().and_then(|_| diagnose().problem);
        let events = events.into_iter();
        events
            .map(|event| self.describe(event, health, problem.as_deref()))
            .collect()
    }

    /// Whether the instances of a new service have run long enough.
    fn has_started(&self, assessor: &Assessor<'_>) -> bool {
        let now = assessor.view.time;
        let uptime = |at| assessor.view.state.services.uptime(self.row, at);
        let left = CREATION_WATCH.saturating_sub(uptime(now));
        // The uptime stays zero while an instance is pending.
        if !left.is_zero() && uptime(now + left) >= CREATION_WATCH {
            assessor.expire_at(now + left);
        }
        left.is_zero()
    }

    /// Why the latest deployment, or the one that it undoes, failed. Pausing or cancelling one is no failure.
    fn failure(&self) -> Option<&str> {
        let (_, deployment) = self.deployment?;
        let ended = match &deployment.done {
            Done::Failed(why) => Some(why),
            Done::Not => deployment.paused.as_ref(),
            Done::Now | Done::All => None,
        };
        let why = ended.or(deployment.undoes.as_ref())?;
        (!is_by_operator(why)).then_some(&**why)
    }

    fn outcome(&self, assessor: &Assessor<'_>) -> Option<Outcome> {
        let (id, deployment) = self.deployment?;
        let is_done = matches!(deployment.done, Done::Now | Done::All);
        let is_update = deployment.steps.iter().flatten().any(|action| {
            action.number == self.row.number
                && match action.kind {
                    ActionKind::Restart => true,
                    // Without a health check, the deployment of a new service ends before its first crash.
                    ActionKind::Start => self.row.goal.failures == 0 && self.has_started(assessor),
                    // An autoscaler scales all day.
                    ActionKind::Scale | ActionKind::Stop => false,
                }
        });
        let end = match deployment.undoes {
            Some(_) => Some(ServiceEvent::DeploymentRolledBack),
            None => is_update.then_some(ServiceEvent::DeploymentSucceeded),
        };
        Some(Outcome {
            deployment: id.0,
            has_failed: self.failure().is_some(),
            end: end.filter(|_| is_done),
        })
    }

    fn describe(
        &self,
        event: ServiceEvent,
        health: Health,
        problem: Option<&str>,
    ) -> ServiceNotification {
        let (id, healthy, desired) = (self.id, health.healthy, health.wanted);
        let (subject, is_of_deployment) = match event {
            ServiceEvent::Down => (format!("service {id} is down"), false),
            ServiceEvent::CrashLoop => (format!("service {id} is in a crash loop"), false),
            ServiceEvent::Recovered => (format!("service {id} recovered"), false),
            ServiceEvent::DeploymentFailed => (format!("the deployment of {id} failed"), true),
            ServiceEvent::DeploymentRolledBack => {
                (format!("the deployment of {id} was rolled back"), true)
            }
            ServiceEvent::DeploymentSucceeded => {
                (format!("the deployment of {id} succeeded"), true)
            }
        };
        let detail = match is_of_deployment {
            true => self.failure().map(|why| format!("{subject}: {why}")),
            false => problem
                .filter(|_| event != ServiceEvent::Recovered)
                .map(str::to_owned),
        };
        let message = detail.unwrap_or_else(|| format!("{subject} ({healthy}/{desired} healthy)"));
        let deployment = self.deployment.filter(|_| is_of_deployment);
        ServiceNotification {
            service: id.to_string(),
            event: event.as_str().to_owned(),
            time: self.calendar.as_nanos(),
            owner: self.subscription.owner.clone(),
            subject,
            message: message.chars().take(WATCH_MESSAGE_CHARS).collect(),
            state: health.state.to_owned(),
            healthy,
            desired,
            deployment: deployment.map(|(id, _)| id.to_string()),
            delivered: Vec::new(),
            problem: None,
        }
    }
}
