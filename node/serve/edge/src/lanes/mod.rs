//! The routes of lanes. Every node answers them on both HTTP ports, and only a deletion needs a master.

mod list;
mod run;
mod stream;

use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::member::{Member, MemberStatus};
use shoal_auth::authorize::Caller;
use shoal_client::lanes::{NODE_PARAMETER, Node};
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::tags;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_serve_core::lanes;
use shoal_serve_core::route::LaneRoute;
use shoal_serve_core::state::Api;

use crate::limits;

type Outcome = Result<Reply, Box<Reply>>;

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    route: LaneRoute,
    request: Request<Incoming>,
) -> Reply {
    let Some(gossip) = api.gossip.get() else {
        return reply::unchanged("this node is starting", "try again");
    };
    let meant = query(request.uri().query(), NODE_PARAMETER);
    if meant.is_some_and(|id| id != gossip.me().id.to_string()) {
        return reply::unchanged("another node has this address now", "");
    }
    let outcome = match route {
        LaneRoute::List => {
            list::all(
                api,
                caller,
                gossip,
                request.uri().query(),
                request.headers(),
            )
            .await
        }
        LaneRoute::Usage => Ok(list::own(api, caller)),
        LaneRoute::Delete(lane) => delete(api, caller, &lane).await,
        LaneRoute::Run(lane) => run::run(api, caller, gossip, &lane, request).await,
        LaneRoute::Stream(lane) => stream::accept(api, caller, &lane, request),
    };
    outcome.unwrap_or_else(|refusal| *refusal)
}

async fn delete(api: &Api, caller: &Caller, lane: &str) -> Outcome {
    let master = api.master.get().ok_or_else(|| {
        let hint = "only a master can delete a lane";
        reply::not_master(hint)
    })?;
    lanes::delete(api, caller, master, lane).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Refuses a password in a TLS cluster: agents would have to learn it in order to verify it.
fn require_token(api: &Api, caller: &Caller) -> Result<(), Box<Reply>> {
    if api.requires_tokens() && caller.grant.is_none() {
        let error = "lanes need an API token in a TLS cluster";
        let hint = "an admin creates one with `shoal token create`";
        return Err(problem(StatusCode::FORBIDDEN, error, hint));
    }
    Ok(())
}

fn problem(status: StatusCode, error: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(status, error, "", hint))
}

fn is_live(member: &Member) -> bool {
    matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect)
}

fn name_of(member: &Member) -> String {
    let name = member.name.as_ref();
    name.map_or_else(|| member.id.to_string(), ToString::to_string)
}

/// A few agents for a client to remember. The order of their ids keeps the choice stable.
fn fallbacks(gossip: &Gossip) -> Vec<Node> {
    let members = gossip.members();
    let is_agent = |member: &&Member| {
        let roles = tags::roles(member);
        is_live(member) && roles.agent && !roles.master
    };
    let nodes = members.iter().filter(is_agent).filter_map(|member| {
        Some(Node {
            id: member.id.to_string(),
            address: tags::http(member)?.to_string(),
        })
    });
    nodes.take(limits::LANE_FALLBACKS).collect()
}
