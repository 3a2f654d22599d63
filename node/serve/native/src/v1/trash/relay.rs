//! The trash requests that a master sends to agents.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use shoal_api::AgentId;
use shoal_client::trash::{Entry, Installed};
use shoal_http::reply::Reply;
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::super::inside::{ASKED_AT_ONCE, away, document, question};
use super::problem;
use super::volumes::Destination;
use crate::limits;

/// Sends requests through this master's tunnels.
#[derive(Clone)]
pub(super) struct Relay {
    pub api: Arc<Api>,
    pub master: Mailbox,
}

/// The result of asking agents for their entries.
#[derive(Default)]
pub(super) struct Found {
    /// Oldest first.
    pub entries: Vec<(AgentId, Entry)>,
    /// The names of the agents that did not answer.
    pub unreachable: Vec<String>,
}

impl Relay {
    /// Lists the trash of all agents, or of the one with this name or id.
    pub async fn entries(&self, view: &View, only: Option<&str>) -> Result<Found, Box<Reply>> {
        let offers = &view.state.offers;
        let up = offers.agents();
        let up = up.map(|(id, row)| (id, row.info.name.to_string(), row.is_connected()));
        let down = offers.down_agents();
        let down = down.map(|(id, row)| (id, row.name.to_string(), false));
        let (turns, mut asked) = (Arc::new(Semaphore::new(ASKED_AT_ONCE)), JoinSet::new());
        for (agent, name, is_connected) in up.chain(down) {
            if only.is_some_and(|only| only != name && only != agent.to_string()) {
                continue;
            }
            let (relay, turns) = (self.clone(), Arc::clone(&turns));
            asked.spawn(async move {
                if !is_connected {
                    return (agent, name, None);
                }
                let _turn = turns.acquire().await;
                let listed = timeout(limits::TRASH_LISTING, relay.list(agent)).await;
                (agent, name, listed.ok().and_then(Result::ok))
            });
        }
        if let Some(only) = only.filter(|_| asked.is_empty()) {
            let why = format!("agent {only} does not exist");
            let hint = "`shoal agents` lists the agents";
            return Err(problem(StatusCode::NOT_FOUND, why, hint));
        }
        let mut found = Found::default();
        for (agent, name, entries) in asked.join_all().await {
            found
                .unreachable
                .extend(entries.is_none().then(|| name.clone()));
            for mut entry in entries.unwrap_or_default() {
                (entry.agent, entry.agent_id) = (name.clone(), agent.to_string());
                found.entries.push((agent, entry));
            }
        }
        found.unreachable.sort();
        (found.entries).sort_by_key(|(agent, entry)| (entry.deleted, entry.index, *agent));
        Ok(found)
    }

    async fn list(&self, agent: AgentId) -> Result<Vec<Entry>, Box<Reply>> {
        let response = self.ask(agent, question("/trash", &[])).await?;
        match response.status() {
            // An agent of release 0.1 has no trash.
            StatusCode::NOT_FOUND => Ok(Vec::new()),
            _ => parse(response).await,
        }
    }

    /// Starts the download of an entry.
    pub async fn archive(
        &self,
        agent: AgentId,
        id: &str,
    ) -> Result<Response<Incoming>, Box<Reply>> {
        let request = question("/trash/archive", &[("entry", id)]);
        let response = self.ask(agent, request).await?;
        if response.status().is_success() {
            return Ok(response);
        }
        document(response).await?;
        Err(Box::new(super::super::unexpected()))
    }

    pub async fn purge(&self, agent: AgentId, id: &str) -> Result<(), Box<Reply>> {
        let request = post("/trash/purge", &[("entry", id)]);
        parse(self.ask(agent, request).await?).await
    }

    /// Moves an entry into a volume on the same agent, or copies it into one on another agent.
    pub async fn restore(
        &self,
        (from, id): (AgentId, &str),
        to: &Destination,
    ) -> Result<Installed, Box<Reply>> {
        let target = serde_json::to_string(&to.volume).expect("a volume is plain data");
        let response = if from == to.agent {
            let request = post("/trash/restore", &[("target", &target), ("entry", id)]);
            self.ask(from, request).await?
        } else {
            let probe = self.ask(to.agent, question("/trash", &[])).await?;
            if probe.status() == StatusCode::NOT_FOUND {
                let why = format!("agent {} runs release 0.1 and has no trash", to.agent_name);
                return Err(problem(StatusCode::CONFLICT, why, "upgrade that agent"));
            }
            let archive = self.archive(from, id).await?.into_body();
            let request = post("/trash/restore", &[("target", &target)]).map(|_| archive);
            let sent = self.api.tunnels.ask(&self.master, to.agent, request).await;
            sent.map_err(|error| away(&error))?
        };
        parse(response).await
    }

    async fn ask(
        &self,
        agent: AgentId,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, Box<Reply>> {
        let asked = self.api.tunnels.ask(&self.master, agent, request).await;
        asked.map_err(|error| away(&error))
    }
}

fn post(path: &str, query: &[(&str, &str)]) -> Request<Full<Bytes>> {
    let mut request = question(path, query);
    *request.method_mut() = Method::POST;
    request
}

async fn parse<T: DeserializeOwned>(response: Response<Incoming>) -> Result<T, Box<Reply>> {
    serde_json::from_value(document(response).await?).map_err(|error| {
        let why = format!("cannot parse the agent's answer: {error}");
        problem(StatusCode::BAD_GATEWAY, why, "")
    })
}
