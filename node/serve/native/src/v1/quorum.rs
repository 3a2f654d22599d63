//! Reports the voters and the leader, and changes them on an operator's request.

use http::StatusCode;
use shoal_api::member::MemberStatus;
use shoal_api::{Feature, RaftId};
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, MasterInfo, Refused, Request};
use shoal_master_shell::known_members;
use shoal_serve_core::forward::{PASSED_ON, forward};
use shoal_serve_core::state::Api;
use shoal_v1::quorum::{Leader, Quorum, QuorumChange, QuorumChanged, QuorumMaster};

use super::{Call, Outcome, listing, refusal, unexpected};
use crate::limits;

/// The leading master, as this one knows it.
pub fn leader(api: &Api) -> Reply {
    let leadership = api.board.leadership();
    let term = leadership.as_ref().map(|leadership| leadership.term.0);
    let leader = leadership.and_then(|leadership| leadership.leader);
    let masters = api.board.masters();
    let info = leader.and_then(|raft| masters.iter().find(|info| info.raft == raft));
    match info.zip(term) {
        Some((info, term)) => reply::json(
            StatusCode::OK,
            &Leader {
                id: info.node.to_string(),
                name: info.name.to_string(),
                http: info.http.to_string(),
                peer: info.peer.to_string(),
                term,
                pid: info.pid,
                raft_id: info.raft.to_string(),
            },
        ),
        None => reply::problem(
            StatusCode::SERVICE_UNAVAILABLE,
            shoal_serve_core::listing::why_no_leader(api, "no leader is known"),
            "",
            "an election takes about a second, and needs a majority of the masters",
        ),
    }
}

pub(super) async fn quorum(call: &Call<'_>) -> Outcome {
    let view = call.view().await?;
    let membership = &view.membership;
    let masters = call.api.board.masters();
    let members = call.api.board.members();
    let all = membership
        .voters
        .iter()
        .chain(&membership.outgoing)
        .chain(&membership.learners)
        .chain(&membership.learners_next);
    let mut ids: Vec<RaftId> = all.copied().collect();
    ids.sort_unstable();
    ids.dedup();
    let rows = ids
        .into_iter()
        .map(|raft| {
            let info = masters.iter().find(|info| info.raft == raft);
            let member = members
                .iter()
                .find(|m| info.is_some_and(|i| i.node == m.id));
            let status = member.map_or(MemberStatus::Failed, |member| member.status);
            let role = if view.leader == Some(raft) {
                "leader"
            } else {
                "follower"
            };
            let progress = view.progress.iter().find(|peer| peer.id == raft);
            let missing = view.missing.iter().find(|(id, _)| *id == raft);
            let missing = missing.map(|(_, missing)| missing.as_secs());
            QuorumMaster {
                raft_id: raft.to_string(),
                id: info.map(|info| info.node.to_string()),
                name: info.map(|info| info.name.to_string()),
                role: role.to_owned(),
                // During a joint configuration, both majorities are needed.
                voter: membership.votes(raft),
                peer: info.map(|info| info.peer.to_string()),
                http: info.map(|info| info.http.to_string()),
                status: status.as_str().to_owned(),
                matched: progress.map(|peer| peer.matched.0),
                answers: progress.map(|peer| peer.active),
                missing_seconds: missing,
            }
        })
        .collect();
    let identity = view.state.charter.identity();
    let document = Quorum {
        cluster: identity.map(|identity| identity.cluster.to_string()),
        incarnation: identity.map(|identity| identity.incarnation.0),
        masters: rows,
        term: view.term.0,
        index: view.index.0,
        leader: view.leader.map(|raft| raft.to_string()),
        replace_dead_seconds: view.replace_dead.as_secs(),
    };
    Ok(listing(&view, &document))
}

pub(super) async fn quorum_remove(call: &Call<'_>) -> Outcome {
    let which: QuorumChange = call.json()?;
    let raft = named(call, which)?;
    let state = call.stale().await?.state;
    let removing = as_leader(call, "/shoal/v1/quorum/remove", Request::RemoveMaster(raft));
    let reply = removing.await?;
    // Forget the node, which ends the alert about the missing master. This must happen here: the
    // ledger does not show whether an operator or the leader removed a master.
    if let Some(node) = state.charter.master(raft).map(|it| it.node)
        && reply.status().is_success()
        && state.level().supports(Feature::KnownMembers)
        && state.offers.agent_of(node).is_none()
        && let Err(error) = known_members::forget(call.master, node).await
    {
        tracing::warn!(%node, %error, "a removed master stays a known member");
    }
    Ok(reply)
}

pub(super) async fn quorum_promote(call: &Call<'_>) -> Outcome {
    let which: QuorumChange = call.json()?;
    let raft = named(call, which)?;
    as_leader(
        call,
        "/shoal/v1/quorum/promote",
        Request::PromoteMaster(raft),
    )
    .await
}

/// The master that the body must name.
fn named(call: &Call<'_>, which: QuorumChange) -> Result<RaftId, Box<Reply>> {
    match which.master {
        Some(name) => find_master(call, &name),
        None => Err(Box::new(reply::problem(
            StatusCode::BAD_REQUEST,
            "the body does not name a master",
            "",
            r#"send {"master": NAME} with a name or a Raft id"#,
        ))),
    }
}

pub(super) async fn quorum_transfer(call: &Call<'_>) -> Outcome {
    let which: QuorumChange = call.json()?;
    let raft = match which.master {
        Some(name) => Some(find_master(call, &name)?),
        None => None,
    };
    let voters = call
        .api
        .board
        .leadership()
        .map(|now| now.membership.voters.len());
    if voters == Some(1) {
        return Err(Box::new(reply::problem(
            StatusCode::CONFLICT,
            "cannot transfer leadership: this is the only master",
            "",
            "start more masters first",
        )));
    }
    as_leader(
        call,
        "/shoal/v1/quorum/transfer",
        Request::TransferLeadership(raft),
    )
    .await
}

/// A master by name or voter id.
fn find_master(call: &Call<'_>, name: &str) -> Result<RaftId, Box<Reply>> {
    let masters = call.api.board.masters();
    let named = |info: &&MasterInfo| info.name.as_str() == name || info.raft.to_string() == name;
    if let Some(info) = masters.iter().find(named) {
        return Ok(info.raft);
    }
    // A master that never recorded its name in the ledger may still be a voter.
    let leadership = call.api.board.leadership();
    let known = leadership.is_some_and(|leadership| {
        let membership = &leadership.membership;
        let all = membership.voters.iter().chain(&membership.learners);
        all.into_iter().any(|raft| raft.to_string() == name)
    });
    match name.parse() {
        Ok(number) if known => Ok(RaftId(number)),
        Ok(_) | Err(_) => Err(Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            format!("master '{name}' is not in the quorum"),
            "",
            "`shoal quorum list` shows names and Raft ids",
        ))),
    }
}

/// Sends the request to the local state machine if this master leads, and otherwise to the leader's
/// API.
pub(super) async fn as_leader(call: &Call<'_>, path: &'static str, request: Request) -> Outcome {
    let leadership = call.api.board.leadership();
    let leading = leadership
        .as_ref()
        .is_some_and(|leadership| leadership.leading);
    let leader = leadership.and_then(|leadership| leadership.leader);
    if !leading && !call.headers.contains_key(PASSED_ON) {
        let masters = call.api.board.masters();
        if let Some(info) = masters.iter().find(|info| Some(info.raft) == leader) {
            return pass_on(call, &info.http, path).await;
        }
    }
    let transfer = matches!(request, Request::TransferLeadership(_));
    match call.master.ask(request).await {
        Answer::Done => {
            let leader = match transfer {
                true => next_leader(call, leader).await,
                false => leader,
            };
            let masters = call.api.board.masters();
            let info = masters.iter().find(|info| Some(info.raft) == leader);
            let leader = info.map(|info| info.name.to_string());
            Ok(reply::json(StatusCode::OK, &QuorumChanged { leader }))
        }
        Answer::Refused(Refused::Quorum(why)) => {
            let named = call
                .api
                .board
                .masters()
                .iter()
                .fold(why.to_string(), |why, info| {
                    why.replace(&info.raft.to_string(), info.name.as_str())
                });
            Err(Box::new(refusal(&Refused::Quorum(named.into()))))
        }
        Answer::Refused(refused) => Err(Box::new(refusal(&refused))),
        Answer::State(_)
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_)
        | Answer::Explained(_) => Err(Box::new(unexpected())),
    }
}

/// Waits for a leader other than `before`. The new leader is known only shortly after the transfer
/// completes.
async fn next_leader(call: &Call<'_>, before: Option<RaftId>) -> Option<RaftId> {
    for _ in 0..limits::TRANSFER_LOOKS {
        let leader = call.api.board.leadership().and_then(|now| now.leader);
        if leader.is_some() && leader != before {
            return leader;
        }
        tokio::time::sleep(limits::TRANSFER_LOOK).await;
    }
    before
}

async fn pass_on(call: &Call<'_>, to: &shoal_api::HostPort, path: &'static str) -> Outcome {
    match forward(
        call.api,
        call.headers,
        to,
        (http::Method::POST, path),
        call.body,
    )
    .await
    {
        Ok((status, body)) => {
            let status = StatusCode::from_u16(status);
            let status = status.unwrap_or(StatusCode::BAD_GATEWAY);
            Ok(reply::whole(status, "application/json", body))
        }
        Err(failure) => Err(Box::new(reply::problem(
            StatusCode::SERVICE_UNAVAILABLE,
            "the leader cannot be reached",
            failure.error,
            failure.hint,
        ))),
    }
}
