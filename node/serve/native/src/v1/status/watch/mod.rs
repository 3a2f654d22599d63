//! Queues the notifications of services while this master leads. It polls the same summaries as `shoal status`.

mod reported;

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::ServiceId;
use shoal_auth::authorize::Sight;
use shoal_builtin::limits::CREATION_WATCH;
use shoal_builtin::services::{ActionKind, DeploymentRow, Done, ServiceRow};
use shoal_controllers::notifications::{ServiceNotification, enqueue};
use shoal_host::stop::Stop;
use shoal_ledger::StateHash;
use shoal_ledger::records::Transaction;
use shoal_marathon::{ServiceEvent, Subscription};
use shoal_master::{Answer, Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::status_cache::Board;
use shoal_v1::status::ServiceSummary;
use tokio::task::spawn_blocking;

use super::Inspector;
use crate::limits::{WATCH_CHANGES, WATCH_INTERVAL, WATCH_MESSAGE_CHARS};
use reported::{Outcome, Reported, Timers};
use shoal_controllers::health::Deployment;

/// Runs until the node stops.
pub async fn run(board: Arc<Board>, master: Mailbox, mut stop: Stop) {
    let watching = async {
        let mut watcher = Watcher::default();
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            if !board.leadership().is_some_and(|now| now.leading) {
                watcher = Watcher::default();
                continue;
            }
            let Answer::State(view) = master.ask(Request::ReadStale).await else {
                continue;
            };
            let round = spawn_blocking(move || (watcher.round(&view), watcher));
            let Ok((transaction, returned)) = round.await else {
                return;
            };
            watcher = returned;
            if !transaction.is_empty() {
                // If the records have changed since the view, this is refused, and the next round decides again.
                let _ = master.ask(Request::ChangeRecords(transaction)).await;
            }
        }
    };
    tokio::select! {
        () = watching => {}
        () = stop.wanted() => {}
    }
}

#[derive(Debug, Default)]
struct Watcher {
    /// The hash of the definitions that `subscriptions` were read from.
    definitions: Option<StateHash>,
    subscriptions: BTreeMap<String, (ServiceId, Subscription)>,
    /// By the number of the service.
    timers: BTreeMap<u64, Timers>,
}

impl Watcher {
    /// The writes that queue the new events and remember them.
    fn round(&mut self, view: &View) -> Transaction {
        let (services, records) = (&view.state.services, &view.state.records);
        if self.definitions != Some(services.definitions_hash()) {
            self.definitions = Some(services.definitions_hash());
            let subscriptions = services.services().filter_map(|(id, row)| {
                Some((id.to_string(), (id.clone(), Subscription::of(&row.spec)?)))
            });
            self.subscriptions = subscriptions.collect();
            self.timers
                .retain(|number, _| services.numbered(*number).is_some());
        }
        let mut transaction = Transaction::new(records);
        let obsolete = records.list::<Reported>();
        let obsolete = obsolete.filter(|(name, _)| !self.subscriptions.contains_key(*name));
        for (name, _) in obsolete.take(WATCH_CHANGES) {
            transaction.delete::<Reported>(name);
        }
        if self.subscriptions.is_empty() {
            return transaction;
        }
        let sight = Sight::default();
        let inspector = Inspector::new(view, &sight);
        let latest = inspector.latest_deployments();
        let changed = self
            .subscriptions
            .values()
            .filter_map(|(id, subscription)| {
                let row = services.service(id)?;
                let service = Watched {
                    id,
                    row,
                    subscription,
                    deployment: latest.get(&row.number).copied(),
                };
                let known = records.get::<Reported>(id.as_str());
                let known = known.filter(|known| known.service == row.number);
                let mut reported = known.clone().unwrap_or_else(|| service.first_record());
                let timers = self.timers.entry(row.number).or_default();
                let notifications = service.check(&inspector, &mut reported, timers);
                (known.as_ref() != Some(&reported)).then_some((id, reported, notifications))
            });
        let mut new = Vec::new();
        for (id, reported, notifications) in changed.take(WATCH_CHANGES) {
            transaction.put(id.as_str(), &reported);
            new.extend(notifications);
        }
        enqueue(records, &mut transaction, &new);
        transaction
    }
}

/// A service that sends notifications.
struct Watched<'a> {
    id: &'a ServiceId,
    row: &'a ServiceRow,
    subscription: &'a Subscription,
    deployment: Option<Deployment<'a>>,
}

impl Watched<'_> {
    fn first_record(&self) -> Reported {
        let is_earlier = |it: &DeploymentRow| !it.runs() && it.version != self.row.version;
        let earlier = self.deployment.filter(|(_, it)| is_earlier(it));
        Reported::new(self.row.number, earlier.map(|(id, _)| id.0))
    }

    fn check(
        &self,
        inspector: &Inspector<'_>,
        reported: &mut Reported,
        timers: &mut Timers,
    ) -> Vec<ServiceNotification> {
        let (now, mut problems) = (inspector.view.time, Vec::new());
        let summary = inspector.summarize(self.id, self.row, self.deployment);
        let health = (
            summary.state.as_str(),
            inspector
                .assessor
                .is_crash_looping(self.row, &summary.state),
        );
        let (wanted, seconds) = (&self.subscription.events, now.as_nanos() as f64 / 1e9);
        let mut events = reported.health(timers, health, wanted, seconds);
        events.extend(
            self.outcome(inspector.view)
                .into_iter()
                .flat_map(|it| reported.deployment(it)),
        );
        events.retain(|event| wanted.contains(event));
        if !events.is_empty() {
            inspector.examine(self.id, self.row, self.deployment, &mut problems);
        }
        let problem = problems.iter().find(|problem| problem.kind == "service");
        let problem = problem.map(|problem| problem.message.as_str());
        let notifications = events
            .into_iter()
            .map(|event| self.describe(event, &summary, problem));
        notifications.collect()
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
        (!why.starts_with("an operator ")).then_some(&**why)
    }

    fn outcome(&self, view: &View) -> Option<Outcome> {
        let (id, deployment) = self.deployment?;
        let is_done = matches!(deployment.done, Done::Now | Done::All);
        let is_update = deployment.steps.iter().flatten().any(|action| {
            action.number == self.row.number
                && match action.kind {
                    ActionKind::Restart => true,
                    // Without a health check, the deployment of a new service ends before its first crash.
                    ActionKind::Start => {
                        let uptime = view.state.services.uptime(self.row, view.time);
                        self.row.goal.failures == 0 && uptime >= CREATION_WATCH
                    }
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
        summary: &ServiceSummary,
        problem: Option<&str>,
    ) -> ServiceNotification {
        let (id, healthy, desired) = (self.id, summary.healthy, summary.wanted);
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
            time: shoal_host::clock::calendar().as_nanos(),
            owner: self.subscription.owner.clone(),
            subject,
            message: message.chars().take(WATCH_MESSAGE_CHARS).collect(),
            state: summary.state.clone(),
            healthy,
            desired,
            deployment: deployment.map(|(id, _)| id.to_string()),
            delivered: Vec::new(),
        }
    }
}
