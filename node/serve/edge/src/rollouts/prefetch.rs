//! Executes the prefetches that deployments wait for. A new leader asks all agents again, and they keep what they have.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use shoal_api::AgentId;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Moment, Prefetch, Prefetched, Recipient};
use shoal_controllers::limits::{LEADER_TICK, ROLLOUT_ERROR_BYTES};
use shoal_host::clock;
use shoal_ledger::Proto;
use shoal_master::{Answer, Request, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::pull;
use crate::limits::PREFETCHING_AGENTS;

/// Runs until it is dropped, and acts while this master leads.
pub(super) async fn run(api: &Arc<Api>, master: &Mailbox) {
    let mut applied = api.board.watch_applied();
    let mut running: BTreeMap<(u64, u64), Progress> = BTreeMap::new();
    let mut has_work = true;
    while has_work || applied.changed().await.is_ok() {
        sleep(LEADER_TICK).await;
        applied.mark_unchanged();
        has_work = api.board.leadership().is_some_and(|it| it.leading);
        if !has_work {
            running.clear();
            continue;
        }
        let Answer::State(view) = master.ask(Request::ReadStale).await else {
            continue;
        };
        let (state, now) = (&view.state, Moment::new(view.time, clock::calendar()));
        let prefetches = state.services.prefetches(now.with(&state.fleet()));
        let mut earlier = std::mem::take(&mut running);
        has_work = !prefetches.is_empty();
        for prefetch in prefetches {
            let (deployment, service) = (prefetch.deployment, prefetch.service);
            let mut progress = earlier.remove(&(deployment, service)).unwrap_or_default();
            let Some(result) = progress.advance(api, master, state, &prefetch) else {
                running.insert((deployment, service), progress);
                continue;
            };
            let report = Proto(Prefetched {
                deployment,
                service,
                error: result.err(),
            });
            // If the report is lost, the next round still finds the prefetch.
            master
                .ask(Request::ChangeServices(ServicesCommand::Prefetched(report)))
                .await;
        }
    }
}

/// The requests of one prefetch.
#[derive(Default)]
struct Progress(BTreeMap<AgentId, Asked>);

/// A request to one agent. Dropping it cancels the request.
#[derive(Default)]
struct Asked {
    task: JoinSet<()>,
    answer: Arc<OnceLock<Result<(), String>>>,
}

impl Progress {
    /// Asks further agents. Returns the result once all have answered, or a host has failed.
    fn advance(
        &mut self,
        api: &Arc<Api>,
        master: &Mailbox,
        state: &State,
        prefetch: &Prefetch,
    ) -> Option<Result<(), String>> {
        let is_connected = |agent| {
            state
                .offers
                .agent(agent)
                .is_some_and(|it| it.is_connected())
        };
        self.0.retain(|agent, asked| {
            let is_running = asked.task.try_join_next().is_none() && is_connected(*agent);
            is_running || asked.answer.get().is_some()
        });
        let mut busy = self
            .0
            .values()
            .filter(|it| it.answer.get().is_none())
            .count();
        let mut is_complete = true;
        for (&agent, recipient) in &prefetch.agents {
            let instances = match (self.0.get(&agent).and_then(|it| it.answer.get()), recipient) {
                (Some(Err(why)), Recipient::Host(_)) => {
                    let why = &why[..why.floor_char_boundary(ROLLOUT_ERROR_BYTES)];
                    let name = state
                        .offers
                        .agent(agent)
                        .map_or(agent.to_string(), |it| it.info.name.to_string());
                    return Some(Err(format!("agent {name}: {why}")));
                }
                (Some(_), Recipient::Host(_) | Recipient::Spare) => continue,
                (None, Recipient::Host(count)) => (prefetch.version, *count),
                (None, Recipient::Spare) => (prefetch.version, 1),
            };
            is_complete = false;
            if busy < PREFETCHING_AGENTS && is_connected(agent) && !self.0.contains_key(&agent) {
                busy += 1;
                let asked = self.0.entry(agent).or_default();
                let (api, master) = (Arc::clone(api), master.clone());
                let (wanted, slot) = (prefetch.downloads.clone(), Arc::clone(&asked.answer));
                asked.task.spawn(async move {
                    if let Some(answer) = pull::ask(&api, &master, agent, &wanted, instances).await
                    {
                        slot.get_or_init(|| answer);
                    }
                });
            }
        }
        is_complete.then_some(Ok(()))
    }
}
