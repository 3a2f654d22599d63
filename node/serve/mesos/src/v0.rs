//! Mesos' version 0 read endpoints on a master: `/state`, `/tasks`, `/flags` and the like.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use http::header::{HeaderValue, LOCATION};
use shoal_auth::authorize::{Caller, List, Sight};
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::listing::{self, Identity, Outside, TaskQuery};
use shoal_offers::Presence;
use shoal_serve_core::lines::{Shared, Written};
use shoal_serve_core::listing::{
    aside, callback, document, finished, leader, room, view, with_identity,
};
use shoal_serve_core::moment::Moment;
use shoal_serve_core::route::Listing;
use shoal_serve_core::state::Api;

/// `/redirect`: the leader, without a scheme or a path. A client of `plain_http` cannot reach the leader's TLS port,
/// so it stays with this master, which answers every call for the leader.
pub fn redirect<B>(api: &Api, request: &http::Request<B>) -> Reply {
    let is_plain = request
        .extensions()
        .get::<shoal_http::server::Encrypted>()
        .is_none();
    let host = request.headers().get(http::header::HOST);
    let host = host.and_then(|host| http::uri::Authority::try_from(host.as_bytes()).ok());
    let here = host.filter(|_| is_plain && api.scheme() == "https");
    let to =
        leader(api).map(|info| here.map_or_else(|| info.http.to_string(), |it| it.to_string()));
    let location = to.map(|to| HeaderValue::from_str(&format!("//{to}")));
    match location {
        Some(Ok(location)) => {
            let mut reply = reply::empty(StatusCode::TEMPORARY_REDIRECT);
            reply.headers_mut().insert(LOCATION, location);
            reply
        }
        Some(Err(_)) => {
            let why = "The leader's address cannot be written in a header";
            reply::text(StatusCode::SERVICE_UNAVAILABLE, why)
        }
        None => {
            let why = shoal_serve_core::listing::why_no_leader(api, "No leader elected");
            reply::text(StatusCode::SERVICE_UNAVAILABLE, why)
        }
    }
}

/// Answers one of the listings.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    listing: Listing,
    asked: Option<&str>,
) -> Reply {
    let callback = match callback(asked) {
        Ok(callback) => callback,
        Err(refusal) => return *refusal,
    };
    let view = match view(master).await {
        Ok(view) => view,
        Err(refusal) => return *refusal,
    };
    let value = |key: &str| query(asked, key);
    let (of_agent, of_framework) = (value("slave_id"), value("framework_id"));
    let tasks = TaskQuery::parse(value);
    let sight = api.policy.sight(caller);
    let common = !sight.is_limited() && !sight.hides_values() && callback.is_none();
    let line = api.lines.of(listing).filter(|_| common);
    let index = view.index;
    let asked = Asked {
        listing,
        sight,
        of_agent,
        of_framework,
        tasks,
    };
    let writer = Arc::clone(api);
    if let Some(line) = line {
        let moment = async {
            // A request that had to wait reads the newest view, which also serves the requests
            // behind it.
            let view = self::view(master).await?;
            Ok::<_, Box<Reply>>((view, room(api).await?))
        };
        let write = move |view: &View, sink: &mut dyn FnMut(Bytes)| {
            write(&writer, view, &asked, sink);
        };
        return match line.share(index, moment, write).await {
            Ok(Shared::Whole(Written { pieces, held })) => finished(None, pieces, Some(held)),
            Ok(Shared::Growing(pieces, held)) => reply::growing("application/json", pieces, held),
            Err(refusal) => *refusal,
        };
    }
    let written = aside(api, move || {
        let mut pieces = Vec::new();
        write(&writer, &view, &asked, &mut |piece| pieces.push(piece));
        pieces
    });
    match written.await {
        Ok(Written { pieces, held }) => finished(callback, pieces, Some(held)),
        Err(refusal) => *refusal,
    }
}

/// The parameters of a listing request, and the caller's visibility filter.
struct Asked {
    listing: Listing,
    sight: Sight,
    of_agent: Option<String>,
    of_framework: Option<String>,
    tasks: TaskQuery,
}

/// Writes a listing of one view of the ledger.
fn write(api: &Api, view: &View, asked: &Asked, sink: &mut dyn FnMut(Bytes)) {
    let Asked { listing, sight, .. } = asked;
    let source = match listing {
        Listing::Roles => Moment::of_roles(&view.state, sight),
        Listing::State
        | Listing::Summary
        | Listing::Slaves
        | Listing::Frameworks
        | Listing::Tasks
        | Listing::Registry => Moment::new(&view.state, sight),
    };
    let of = asked.of_framework.as_deref();
    match listing {
        Listing::State => {
            with_identity(api, view, |identity| {
                // The cluster's name is a flag, too.
                let (cluster, flags) = match sight.sees_all(List::ViewFlags) {
                    true => (identity.cluster, identity.flags),
                    false => ("", &[][..]),
                };
                let identity = &Identity {
                    cluster,
                    flags,
                    ..identity.clone()
                };
                listing::state(identity, &source, sink);
            });
        }
        Listing::Summary => {
            with_identity(api, view, |identity| {
                listing::state_summary(identity, &source, sink);
            });
        }
        Listing::Slaves => listing::slaves(&source, asked.of_agent.as_deref(), sink),
        Listing::Frameworks => listing::frameworks(&source, of, sink),
        Listing::Tasks => listing::tasks(&asked.tasks, &source, sink),
        Listing::Roles => listing::roles(&source, sink),
        Listing::Registry => with_identity(api, view, |identity| {
            listing::registry(identity, &source, &outside(view), sink);
        }),
    }
}

/// The agents that are not listed.
fn outside(view: &View) -> Outside {
    let offers = &view.state.offers;
    let unreachable = offers.agents().filter_map(|(id, row)| match row.presence {
        Presence::Unreachable { since } => Some((id, since)),
        Presence::Connected { .. }
        | Presence::Full { .. }
        | Presence::ReadOnly { .. }
        | Presence::ShuttingDown { .. }
        | Presence::Disconnected { .. } => None,
    });
    Outside {
        unreachable: unreachable.collect(),
        gone: offers
            .gone_agents()
            .map(|(id, row)| (id, row.since))
            .collect(),
    }
}

/// `/flags` of a master.
pub fn flags(api: &Api, asked: Option<&str>) -> Reply {
    document(asked, listing::flags(&api.facts.master_flags))
}
