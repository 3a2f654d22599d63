//! Asks the agents of a site to pull an image, through their tunnels.

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use shoal_api::AgentId;
use shoal_controllers::rollouts::{Outcome, Pull};
use shoal_http::limits::HTTP_BODY_BYTES;
use shoal_http::query::encode;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_v1::responses::ErrorBody;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::limits::{PULL_ATTEMPTS, PULL_RETRY, PULL_TIME};

/// Returns when all agents have the image, or one has failed.
pub(super) async fn run(pull: Pull, api: Arc<Api>, master: Mailbox) -> Outcome {
    let secret = pull.secret.map(|name| format!("?secret={}", encode(&name)));
    let uri = format!("/pull{}", secret.unwrap_or_default());
    let body = Bytes::from(serde_json::to_vec(&pull.image).expect("an image is plain data"));
    let mut pulls = JoinSet::new();
    for (agent, name) in pull.agents {
        let request = Request::post(&uri).header(http::header::HOST, "agent");
        let request = request
            .body(Full::new(body.clone()))
            .expect("it is well-formed");
        let (api, master) = (Arc::clone(&api), master.clone());
        pulls.spawn(async move {
            let pulled = timeout(PULL_TIME, ask(&api, &master, agent, request)).await;
            let pulled =
                pulled.unwrap_or_else(|_| Err("the pull of the image timed out".to_owned()));
            pulled.map_err(|why| format!("agent {name}: {why}"))
        });
    }
    while let Some(pulled) = pulls.join_next().await {
        pulled.map_err(|error| error.to_string())??;
    }
    Ok(0)
}

/// An agent that disconnects is skipped: the site either turns dark, or that agent pulls when it starts a task.
async fn ask(
    api: &Api,
    master: &Mailbox,
    agent: AgentId,
    request: Request<Full<Bytes>>,
) -> Result<(), String> {
    let mut attempts = 0;
    let response = loop {
        let error = match api.tunnels.ask(master, agent, request.clone()).await {
            Ok(response) => break response,
            Err(error) => error,
        };
        attempts += 1;
        sleep(PULL_RETRY).await;
        if let Ok(state) = shoal_master_shell::records::read(master).await
            && !state
                .offers
                .agent(agent)
                .is_some_and(|row| row.is_connected())
        {
            return Ok(());
        }
        if attempts == PULL_ATTEMPTS {
            return Err(format!("cannot ask it to pull the image: {error}"));
        }
    };
    // An agent of release 0.1 lacks the route.
    if response.status().is_success() || response.status() == StatusCode::NOT_FOUND {
        return Ok(());
    }
    let body = Limited::new(response.into_body(), HTTP_BODY_BYTES)
        .collect()
        .await;
    let body = body.map(|body| body.to_bytes()).unwrap_or_default();
    let problem = serde_json::from_slice::<ErrorBody>(&body);
    Err(problem.map_or_else(|_| "cannot pull the image".to_owned(), |it| it.error))
}
