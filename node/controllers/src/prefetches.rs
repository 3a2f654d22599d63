//! Has agents download the images and files that a deployment waits for.
//!
//! A new leader asks all agents again, and they keep what they have.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{AgentId, Instant, Timestamp};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Moment, Prefetch, Prefetched, Recipient};
use shoal_ledger::Proto;
use shoal_master::{Answer, Request, View};

use crate::limits::{LEADER_TICK, PREFETCHING_AGENTS, ROLLOUT_ERROR_BYTES};
use crate::{Controller, Inputs, Round};

/// What [`Prefetches`] asks of the shell.
#[derive(Debug)]
pub enum Effect {
    /// Ask an agent, and send a [`Report`].
    Download {
        /// Identifies the download.
        number: u64,
        /// The agent.
        agent: AgentId,
        /// The number of instances that the agent will start.
        instances: u32,
        /// What to download.
        prefetch: Arc<Prefetch>,
    },
    /// Forget this download, and cancel it if it still runs.
    Drop(u64),
}

/// The number of a download and its result, or `None` if the agent did not answer.
pub type Report = (u64, Option<Result<(), String>>);

/// The controller.
#[derive(Debug, Default)]
pub struct Prefetches {
    /// By deployment, service and agent.
    downloads: BTreeMap<(u64, u64, AgentId), Download>,
    last_number: u64,
}

#[derive(Debug)]
struct Download {
    number: u64,
    began: Instant,
    status: Status,
}

#[derive(Debug, PartialEq, Eq)]
enum Status {
    Running,
    Unanswered,
    Done(Result<(), String>),
}

impl Controller for Prefetches {
    const INTERVAL: Duration = LEADER_TICK;
    type Purpose = ();
    type Effect = Effect;
    type Report = Report;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let (services, offers) = (&view.state.services, &view.state.offers);
        services
            .gates
            .is_prefetching()
            .then(|| Inputs::default().module(services).module(offers))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (state, now) = (
            round.view.state.clone(),
            Moment::new(round.view.time, round.calendar),
        );
        let wanted = state.services.prefetches(now.with(&state.fleet()));
        self.downloads
            .retain(|(deployment, service, agent), download| {
                let is_useful = match download.status {
                    Status::Running => is_connected(&round.view, *agent),
                    Status::Unanswered => round.now < download.began + LEADER_TICK,
                    Status::Done(_) => true,
                };
                let is_kept = is_useful
                    && wanted
                        .iter()
                        .any(|it| (it.deployment, it.service) == (*deployment, *service));
                round
                    .effects
                    .extend((!is_kept).then_some(Effect::Drop(download.number)));
                is_kept
            });
        for prefetch in wanted {
            let (deployment, service) = (prefetch.deployment, prefetch.service);
            if let Some(result) = self.advance(round, &prefetch.into()) {
                let report = Proto(Prefetched {
                    deployment,
                    service,
                    error: result.err(),
                });
                let request = Request::ChangeServices(ServicesCommand::Prefetched(report));
                round.requests.push_back((request, ()));
            }
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reported(&mut self, (number, result): Report) {
        if let Some(download) = self.downloads.values_mut().find(|it| it.number == number) {
            download.status = result.map_or(Status::Unanswered, Status::Done);
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        let downloads = std::mem::take(&mut self.downloads).into_values();
        downloads.map(|it| Effect::Drop(it.number)).collect()
    }
}

impl Prefetches {
    /// Asks further agents. Returns the result once all have answered, or an agent with instances has failed.
    fn advance(
        &mut self,
        round: &mut Round<Self>,
        prefetch: &Arc<Prefetch>,
    ) -> Option<Result<(), String>> {
        let key = |agent: AgentId| (prefetch.deployment, prefetch.service, agent);
        let own = self.downloads.iter().filter(|(it, _)| **it == key(it.2));
        let mut running = own.filter(|(_, it)| it.status == Status::Running).count();
        let mut is_complete = true;
        for (&agent, recipient) in &prefetch.agents {
            let hosted = match recipient {
                Recipient::Host(count) => Some(*count),
                Recipient::Spare => None,
            };
            match self.downloads.get(&key(agent)).map(|it| &it.status) {
                Some(Status::Done(Err(why))) if hosted.is_some() => {
                    let why = &why[..why.floor_char_boundary(ROLLOUT_ERROR_BYTES)];
                    return Some(Err(format!(
                        "agent {}: {why}",
                        round.view.state.agent_label(agent)
                    )));
                }
                Some(Status::Done(_)) => continue,
                Some(Status::Running) => {}
                Some(Status::Unanswered) => round.wake.soon(),
                // An unreachable instance stops counting after a time, without an entry in the ledger.
                None if !is_connected(&round.view, agent) => round.wake.soon(),
                None if running >= PREFETCHING_AGENTS => {}
                None => {
                    running += 1;
                    self.last_number += 1;
                    let (number, began, status) = (self.last_number, round.now, Status::Running);
                    self.downloads.insert(
                        key(agent),
                        Download {
                            number,
                            began,
                            status,
                        },
                    );
                    let (instances, prefetch) = (hosted.unwrap_or(1), prefetch.clone());
                    round.effects.push(Effect::Download {
                        number,
                        agent,
                        instances,
                        prefetch,
                    });
                }
            }
            is_complete = false;
        }
        is_complete.then_some(Ok(()))
    }
}

fn is_connected(view: &View, agent: AgentId) -> bool {
    view.state
        .offers
        .agent(agent)
        .is_some_and(|it| it.is_connected())
}
