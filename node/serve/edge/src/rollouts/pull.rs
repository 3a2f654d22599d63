//! Has agents download what a rollout needs, with retries.

use std::sync::Arc;

use shoal_api::{AgentId, Timestamp};
use shoal_builtin::services::Download;
use shoal_controllers::rollouts::{Outcome, Pull};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::downloads::{self, DownloadError};
use shoal_serve_core::state::Api;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::limits::{PULL_ATTEMPTS, PULL_REACHED, PULL_RETRY, PULL_TIME};

/// Returns when all agents of a site have the image, or one has failed.
///
/// An agent that disconnects is skipped: the site either turns dark, or that agent pulls when it starts a task.
pub(super) async fn run(pull: Pull, api: Arc<Api>, master: Mailbox) -> Outcome {
    let (image, mut pulls) = ([Download::Image(pull.image, pull.secret)], JoinSet::new());
    for (agent, name) in pull.agents {
        let (api, master, image) = (Arc::clone(&api), master.clone(), image.clone());
        pulls.spawn(async move {
            let pulled = ask(&api, &master, agent, &image, (Timestamp::from_nanos(0), 0)).await;
            pulled
                .transpose()
                .map_err(|why| format!("agent {name}: {why}"))
        });
    }
    while let Some(pulled) = pulls.join_next().await {
        pulled.map_err(|error| error.to_string())??;
    }
    Ok(0)
}

/// Repeats [`downloads::request`] until the agent answers. `None` if it has disconnected.
pub(super) async fn ask(
    api: &Api,
    master: &Mailbox,
    agent: AgentId,
    wanted: &[Download],
    instances: (Timestamp, u32),
) -> Option<Result<(), String>> {
    let mut attempts = 0;
    loop {
        let start = Instant::now();
        let error = match timeout(
            PULL_TIME,
            downloads::request(api, master, agent, wanted, instances),
        )
        .await
        {
            Ok(Err(error @ DownloadError::Unreachable(_))) => error,
            Ok(answer) => return Some(answer.map_err(|error| error.to_string())),
            Err(_) => continue,
        };
        attempts = if start.elapsed() < PULL_REACHED {
            attempts + 1
        } else {
            0
        };
        sleep(PULL_RETRY).await;
        if let Ok(state) = shoal_master_shell::records::read(master).await
            && !state
                .offers
                .agent(agent)
                .is_some_and(|row| row.is_connected())
        {
            return None;
        }
        if attempts == PULL_ATTEMPTS {
            return Some(Err(error.to_string()));
        }
    }
}
