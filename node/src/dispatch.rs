//! Authenticates and authorizes each HTTP request, then passes it to the handler of its endpoint.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde_json::json;
use shoal_auth::authorize::Caller;
use shoal_http::reply::{self, Reply};
use shoal_http::{gzip, query};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::lease::Lease;
use shoal_serve_core::review::IsDryRun;
use shoal_serve_core::route::{self, Door, Endpoint, Page, Routed};
use shoal_serve_core::state::Api;
use shoal_serve_core::{
    access, audit, authentication, basics, copy, cors, listing, origin, values,
};
use shoal_serve_edge::{editor, projects, rollouts, sites};
use shoal_serve_marathon::{chronos, marathon, service};
use shoal_serve_mesos::{
    agent, logging, maintenance, operator, reservations, roles, sandboxes, scheduler, snapshot,
    teardown, v0,
};
use shoal_serve_native::v1::apply;
use shoal_serve_native::{keyring, members, v1};

/// Answers one request, and records it in the audit log if it is a change or is refused.
pub fn handle(
    api: Arc<Api>,
    door: Door,
    from: SocketAddr,
    request: Request<Incoming>,
) -> impl Future<Output = Reply> {
    let line = (request.method().clone(), request.uri().clone());
    let responding = respond(api, door, from, request);
    shoal_auth::audit::request::track(line, from.ip(), audit::object_of, responding)
}

async fn respond(
    api: Arc<Api>,
    door: Door,
    from: SocketAddr,
    mut request: Request<Incoming>,
) -> Reply {
    let started = Instant::now();
    let routed = route::route(door, request.uri().path());
    let label = routed.as_ref().map_or(route::NO_LABEL, |it| it.route.label);
    let gzip = gzip::is_accepted(request.headers());
    let discovery =
        shoal_serve_core::discovery::wanted(&api, door, routed.as_ref(), request.headers());
    let console = cors::allowed_origin(&api, routed.as_ref(), request.headers());
    if let Some(origin) = console
        .clone()
        .filter(|_| request.method() == Method::OPTIONS)
    {
        return cors::preflight(origin);
    }
    if routed.as_ref().is_some_and(|it| it.is_dry_run) {
        request.extensions_mut().insert(IsDryRun);
    }
    let endpoint = routed.as_ref().map(|it| &it.endpoint);
    shoal_serve_core::websocket::adopt_token(endpoint, request.headers_mut());
    let caller = match origin::check(&api, routed.as_ref(), &request) {
        Ok(()) => authentication::caller(&api, door, routed.as_ref(), from, &request).await,
        Err(refusal) => Err(refusal),
    };
    let reply = match (routed, caller) {
        (None, _) => not_found(request.uri().path()),
        (Some(_), Err(refusal)) => *refusal,
        (Some(_), Ok(_)) if !query::is_readable(request.uri().query()) => {
            unreadable(request.uri().path())
        }
        (Some(routed), Ok(caller)) => {
            let reply = answer(&api, door, &caller, routed, request).await;
            api.authenticator.count_forbidden(reply.status());
            Lease::of(&api, door, &caller).guard(reply)
        }
    };
    let mut reply = match gzip {
        true => Box::pin(gzip::packed(reply)).await,
        false => reply,
    };
    if let Some(discovery) = discovery.filter(|_| reply.status().is_success()) {
        discovery.write(reply.headers_mut());
    }
    let (status, took) = (reply.status(), started.elapsed());
    // No framework is a browser, and the headers would double the size of these responses.
    if label != "scheduler" {
        origin::protect(&mut reply);
    }
    if let Some(origin) = console {
        cors::allow(&mut reply, origin);
    }
    audit::finish(&reply);
    api.counters.count(label, status, took);
    tracing::debug!(%from, endpoint = label, status = status.as_u16(), ?took, "answered a request");
    reply
}

async fn answer(
    api: &Arc<Api>,
    door: Door,
    caller: &Caller,
    routed: Routed,
    request: Request<Incoming>,
) -> Reply {
    if let Err(denied) = access::admit(api, caller, routed.route, &request) {
        return reply::forbidden(&denied);
    }
    match (&routed.endpoint, api.master.get()) {
        (Endpoint::Scheduler, Some(master)) => scheduler::call(api, caller, master, request).await,
        (endpoint, _) if values::needs_filter(caller, endpoint) => {
            let reply = Box::pin(dispatch(api, door, caller, routed, request)).await;
            Box::pin(values::filter_reply(api, reply)).await
        }
        // This future is as large as the largest handler's. Unboxed, it would be copied for every
        // scheduler call.
        _ => Box::pin(dispatch(api, door, caller, routed, request)).await,
    }
}

async fn metrics(api: &Arc<Api>, caller: &Caller, headers: &http::HeaderMap) -> Reply {
    let (sight, own) = (api.policy.sight(caller), Arc::clone(api));
    basics::metrics(api, headers, move |view| {
        v1::metrics::samples(&own, view, &sight)
    })
    .await
}

/// Passes an authorized request to its handler.
async fn dispatch(
    api: &Arc<Api>,
    door: Door,
    caller: &Caller,
    routed: Routed,
    request: Request<Incoming>,
) -> Reply {
    let read_only = read_only_master(api, door, &routed);
    let master = (read_only.as_ref()).or(api.master.get().filter(|_| door == Door::Node));
    if !routed.route.accepts(request.method()) && needs_method_check(&routed.endpoint, master) {
        return reply::method_not_allowed(routed.route.allow);
    }
    match routed.endpoint {
        Endpoint::Health => basics::health(api, door),
        Endpoint::Version => basics::version(request.uri().query()),
        Endpoint::Driver(door) => {
            shoal_serve_mesos::libprocess::answer(api, door, caller, request).await
        }
        Endpoint::Page(page) => serve_page(api, &page, request.uri().path()),
        Endpoint::Metrics => metrics(api, caller, request.headers()).await,
        Endpoint::Members(which) => members::answer(api, caller, which, request).await,
        Endpoint::Local(route) => sites::control::answer(api, caller, route, request).await,
        Endpoint::Sites(route) => sites::status(api, caller, route, request).await,
        Endpoint::Scheduler
        | Endpoint::Operator
        | Endpoint::Listing(_)
        | Endpoint::Weights
        | Endpoint::Quota
        | Endpoint::Reservations(_)
        | Endpoint::Maintenance(_)
        | Endpoint::Teardown
        | Endpoint::Snapshot
        | Endpoint::Files(_)
        | Endpoint::Marathon(_)
        | Endpoint::Chronos(_)
        | Endpoint::Redirect => match master {
            Some(master) => of_master(api, caller, master, routed, request).await,
            None => no_foreign_master(&routed.endpoint),
        },
        Endpoint::Lanes(route) => {
            shoal_serve_edge::lanes::answer(api, caller, route, request).await
        }
        Endpoint::Own(own) => agent::answer(api, caller, own, request).await,
        Endpoint::Sharing => sites::sharing::answer(api, request).await,
        Endpoint::Copies => copy::redeem(api.agent.get().map(|it| api.copies(it)), request).await,
        Endpoint::SiteSnapshots => sites::snapshots::answer(api, request).await,
        Endpoint::RebootOrder => shoal_serve_core::reboot::serve_master(api, request).await,
        Endpoint::Flags => v0::flags(api, request.uri().query()),
        Endpoint::System => listing::document(request.uri().query(), snapshot::stats()),
        Endpoint::Logging => logging::toggle(api, caller, request.uri().query()),
        Endpoint::Keyring(route) => keyring::answer(api, route, request).await,
        Endpoint::Leader => master.map_or_else(no_master, |_| v1::leader(api)),
        Endpoint::Rollouts(_)
        | Endpoint::Projects(_)
        | Endpoint::Service(..)
        | Endpoint::Chaos(_)
        | Endpoint::Kv(_)
        | Endpoint::Editor(_)
        | Endpoint::Apply => match master {
            Some(master) => of_master(api, caller, master, routed, request).await,
            None => no_master(),
        },
        Endpoint::Ours(ours) => match master {
            Some(master) => v1::answer(api, caller, master, ours, request).await,
            None => {
                (sites::tasks(api, door, caller, ours, request).await).unwrap_or_else(no_master)
            }
        },
    }
}

/// The mailbox of a dry run.
fn read_only_master(api: &Api, door: Door, routed: &Routed) -> Option<Mailbox> {
    let master = api.master.get();
    master
        .filter(|_| door == Door::Node && routed.is_dry_run)
        .map(Mailbox::read_only)
}

/// Whether the dispatcher refuses a method that the route does not list.
fn needs_method_check(endpoint: &Endpoint, master: Option<&Mailbox>) -> bool {
    use Endpoint as E;
    match endpoint {
        E::Page(_)
        | E::Metrics
        | E::Leader
        | E::Members(_)
        | E::Sites(_)
        | E::Local(_)
        | E::Lanes(_) => true,
        E::Sharing | E::SiteSnapshots | E::RebootOrder | E::Copies => true,
        // A node without a master answers 503, or leaves the request to its site.
        E::Ours(_)
        | E::Rollouts(_)
        | E::Projects(_)
        | E::Service(..)
        | E::Chaos(_)
        | E::Editor(_)
        | E::Apply => master.is_some(),
        // These handlers check the method after a check of their own.
        E::Kv(_) | E::Keyring(_) => false,
        // These refuse a method in the format of their dialect.
        E::Marathon(_) | E::Chronos(_) | E::Scheduler | E::Operator | E::Driver(_) => false,
        E::Weights | E::Quota | E::Reservations(_) | E::Teardown | E::Maintenance(_) => false,
        // Most of these accept any method, as in Mesos.
        E::Health | E::Version | E::Redirect | E::Listing(_) | E::Flags | E::System => false,
        E::Logging | E::Snapshot | E::Files(_) | E::Own(_) => false,
    }
}

fn serve_page(api: &Api, page: &Page, path: &str) -> Reply {
    let masters = cors::master_urls(api);
    match page {
        Page::Console(file) => {
            shoal_console::file(file, &masters).unwrap_or_else(|| not_found(path))
        }
        Page::OpenApi => {
            let document = shoal_v1::openapi::DOCUMENT.as_str();
            reply::whole(StatusCode::OK, "application/json", document)
        }
        Page::Runbooks => {
            let html = shoal_dashboards::runbooks::html(&shoal_dashboards::alerts::all());
            shoal_console::page(html, &masters)
        }
    }
}

/// Serves the Mesos endpoints of a master.
async fn of_master(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    routed: Routed,
    request: Request<Incoming>,
) -> Reply {
    let (asked, methods) = (request.uri().query(), routed.route.methods);
    match routed.endpoint {
        Endpoint::Scheduler => scheduler::call(api, caller, master, request).await,
        Endpoint::Operator => operator::call(api, caller, master, request).await,
        Endpoint::Listing(which) => v0::answer(api, caller, master, which, asked).await,
        Endpoint::Weights => roles::weights(api, caller, master, request).await,
        Endpoint::Quota => roles::quota(api, caller, master, request).await,
        Endpoint::Reservations(form) => {
            reservations::answer(api, caller, master, form, request).await
        }
        Endpoint::Maintenance(which) => {
            maintenance::answer(api, caller, master, which, methods, request).await
        }
        Endpoint::Teardown => teardown::answer(api, caller, master, request).await,
        Endpoint::Snapshot => snapshot::answer(api, master, asked).await,
        Endpoint::Files(which) => {
            let reader = sandboxes::Reader::new(api, caller, master);
            reader.answer(which, asked).await
        }
        Endpoint::Redirect => v0::redirect(api, &request),
        Endpoint::Chronos(which) => {
            chronos::answer(api, caller, master, which, methods, request).await
        }
        Endpoint::Marathon(which) => {
            marathon::answer(api, caller, master, which, methods, request).await
        }
        Endpoint::Rollouts(route) => rollouts::answer(api, caller, master, route, request).await,
        Endpoint::Projects(route) => projects::answer(api, caller, master, route, request).await,
        Endpoint::Service(verb, name) => {
            service::answer(api, caller, master, (verb, &name), request).await
        }
        Endpoint::Chaos(route) => {
            shoal_serve_chaos::answer(api, caller, master, route, request).await
        }
        Endpoint::Kv(route) => shoal_serve_kv::answer(api, caller, master, route, request).await,
        Endpoint::Editor(route) => editor::answer(api, caller, master, route, request).await,
        Endpoint::Apply => apply::answer(api, caller, master, request).await,
        Endpoint::Page(_)
        | Endpoint::Health
        | Endpoint::Metrics
        | Endpoint::Version
        | Endpoint::Driver(_)
        | Endpoint::Sharing
        | Endpoint::SiteSnapshots
        | Endpoint::RebootOrder
        | Endpoint::Copies
        | Endpoint::Flags
        | Endpoint::System
        | Endpoint::Logging
        | Endpoint::Own(_)
        | Endpoint::Members(_)
        | Endpoint::Sites(_)
        | Endpoint::Local(_)
        | Endpoint::Keyring(_)
        | Endpoint::Lanes(_)
        | Endpoint::Leader
        | Endpoint::Ours(_) => unreachable!("every node answers it, or our own API does"),
    }
}

/// The 503 response of a node that is not a master, in the format of the called API. The CLI writes
/// through the Marathon and Chronos APIs, and `unchanged` tells it that it may retry at another
/// master.
fn no_foreign_master(endpoint: &Endpoint) -> Reply {
    let (status, why) = (
        StatusCode::SERVICE_UNAVAILABLE,
        "This node is not a master of a running cluster",
    );
    if matches!(endpoint, Endpoint::Marathon(_) | Endpoint::Chronos(_)) {
        return reply::json(status, &json!({ "message": why, "unchanged": true }));
    }
    reply::text(status, why)
}

fn no_master() -> Reply {
    reply::not_master(
        "send the request to a master: /shoal/v1/members lists their roles and addresses",
    )
}

/// The 400 response for a malformed query. An unparsable filter must not be treated as no filter.
fn unreadable(path: &str) -> Reply {
    let why = "The query is malformed: a percent sign needs two hexadecimal digits, and all must be UTF-8";
    match path.starts_with("/shoal") {
        true => reply::problem(StatusCode::BAD_REQUEST, why, "", ""),
        false => reply::text(StatusCode::BAD_REQUEST, why),
    }
}

fn not_found(path: &str) -> Reply {
    let (path, status): (String, _) = (path.chars().take(200).collect(), StatusCode::NOT_FOUND);
    match path.split('/').nth(1) {
        Some("shoal") => {
            let error = format!("no route matches {path}");
            reply::coded(reply::ErrorCode::NoRoute, status, error, "", "")
        }
        // Source: Marathon, whose clients parse every response as JSON.
        Some("v2") => reply::json(status, &json!({ "message": "URI not found" })),
        Some(_) | None => reply::text(status, "404 Not Found."),
    }
}
