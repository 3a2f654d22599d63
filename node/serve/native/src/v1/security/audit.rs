//! Serves the audit log: the merged entries of all masters, or those of one master or agent.
//!
//! It needs no quorum, because each node reads its own files.

use std::sync::Arc;

use http::{Method, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use shoal_api::{AgentId, HostPort};
use shoal_auth::audit::limits::NODE_WAIT;
use shoal_auth::audit::query::{PATH, Query, Report, Unreachable};
use shoal_client::limits::CLIENT_BODY_BYTES;
use shoal_http::reply::Reply;
use shoal_serve_core::audit;
use shoal_serve_core::forward::{PASSED_ON, forward};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::super::inside::question;
use super::{Call, Outcome, problem};

/// Where a node's entries come from.
enum Source {
    Own,
    Master(HostPort),
    Agent(AgentId),
    /// A master that is in the quorum, but whose address is unknown.
    Missing,
}

pub(super) async fn audit(call: &Call<'_>) -> Outcome {
    if call.headers.contains_key(PASSED_ON) {
        return Ok(audit::serve_own(call.query).await);
    }
    let query = audit::parse_query(call.query)?;
    let mut asked = JoinSet::new();
    for (node, source) in audit_sources(call).await? {
        let reading = read_audit(call, source, query.of_one_log());
        asked.spawn(async move { (node, timeout(NODE_WAIT, reading).await) });
    }
    let mut report = Report::default();
    for (node, read) in asked.join_all().await {
        let late = |_| Err(format!("no response within {} s", NODE_WAIT.as_secs()));
        match read.unwrap_or_else(late) {
            Ok(part) => report.merge(part, query.depth()),
            Err(error) => report.unreachable.push(Unreachable { node, error }),
        }
    }
    report.skip(query.offset);
    report.nodes.sort();
    (report.unreachable).sort_by(|one, other| one.node.cmp(&other.node));
    (report.verified).sort_by(|one, other| one.node.cmp(&other.node));
    Ok(audit::respond(&report))
}

/// The nodes that the request selects, by name.
async fn audit_sources(call: &Call<'_>) -> Result<Vec<(String, Source)>, Box<Reply>> {
    let (view, masters) = (call.stale().await?, call.api.board.masters());
    let own = call.api.board.http();
    let mut sources = Vec::new();
    for info in masters.iter() {
        let source = match info.http == own {
            true => Source::Own,
            false => Source::Master(info.http.clone()),
        };
        sources.push((info.name.to_string(), source));
    }
    let membership = &view.membership;
    for raft in membership.voters.iter().chain(&membership.learners) {
        if masters.iter().all(|info| info.raft != *raft) {
            sources.push((format!("master {raft}"), Source::Missing));
        }
    }
    let Some(wanted) = call.parameter("node") else {
        return Ok(sources);
    };
    sources.retain(|(name, _)| *name == wanted);
    if sources.is_empty() {
        let agents = view.state.offers.agents();
        let agents =
            agents.filter(|(id, row)| row.info.name.as_str() == wanted || id.to_string() == wanted);
        sources.extend(agents.map(|(id, row)| (row.info.name.to_string(), Source::Agent(id))));
    }
    if sources.is_empty() {
        let error = format!(
            "no master or registered agent is named '{}'",
            wanted.escape_debug()
        );
        return Err(problem(
            StatusCode::NOT_FOUND,
            error,
            "`shoal members` lists the nodes",
        ));
    }
    Ok(sources)
}

fn read_audit(
    call: &Call<'_>,
    source: Source,
    query: Query,
) -> impl Future<Output = Result<Report, String>> + use<> {
    let (api, master) = (Arc::clone(call.api), call.master.clone());
    let headers = call.headers.clone();
    async move {
        let parameters = query.parameters();
        let parameters: Vec<_> = parameters
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let (status, body) = match source {
            Source::Own => return audit::read_own(query).await,
            Source::Missing => return Err("its address is unknown".to_owned()),
            Source::Master(to) => {
                let path = question(PATH, &parameters).uri().to_string();
                let forwarded = forward(&api, &headers, &to, (Method::GET, &path), &[]).await;
                forwarded.map_err(|failure| failure.error)?
            }
            Source::Agent(agent) => {
                let asked = api
                    .tunnels
                    .ask(&master, agent, question("/audit", &parameters));
                let (parts, body) = asked.await.map_err(|error| error.to_string())?.into_parts();
                let body = Limited::new(body, CLIENT_BODY_BYTES).collect().await;
                let body = body.map_err(|error| error.to_string())?;
                (parts.status.as_u16(), body.to_bytes().to_vec())
            }
        };
        match status {
            200 => {
                serde_json::from_slice(&body).map_err(|error| format!("invalid response: {error}"))
            }
            404 => Err("its version has no audit log".to_owned()),
            _ => Err(format!("it responded with status {status}")),
        }
    }
}
