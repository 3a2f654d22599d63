//! Reads and authorizes each request, and passes it to its handler.

use std::sync::Arc;

use http::request::Parts;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use shoal_auth::authorize::{Action, Caller, List, Object};
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::chaos::{self, NodeCall};
use shoal_serve_core::page;
use shoal_serve_core::route::chaos::ChaosRoute;
use shoal_serve_core::state::Api;
use shoal_v1::chaos::{FaultList, FaultSpec};

use crate::inject::Injection;
use crate::ledger::{applied, best_view};
use crate::nodes::Dialer;
use crate::record::FaultRecord;
use crate::replies::{Served, problem};
use crate::{halt, limits, observe, reports};

const GUARD_BOUNDS: Bounds = Bounds {
    bytes: limits::GUARD_REPORT_BYTES,
    ..Bounds::DOCUMENT
};

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    route: ChaosRoute,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    let served = match parts.method {
        Method::GET | Method::HEAD => read(api, caller, master, route, &parts).await,
        _ => change(api, caller, master, route, parts, incoming).await,
    };
    served.unwrap_or_else(|refusal| *refusal)
}

async fn read(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    route: ChaosRoute,
    parts: &Parts,
) -> Served {
    // Faults and reports name the tasks of all users.
    let allowed = api
        .policy
        .authorize(caller, Action::Ruled(List::ViewTasks), Object::Everything);
    allowed.map_err(|denied| reply::forbidden(&denied))?;
    let records = async || {
        best_view(master)
            .await
            .map(|view| view.state.records.clone())
    };
    let faults = async || {
        let active = FaultRecord::active(&records().await?, &api.halts);
        Ok::<Vec<_>, Box<Reply>>(active.iter().filter_map(FaultRecord::describe).collect())
    };
    match route {
        ChaosRoute::Faults => Ok(reply::json(
            StatusCode::OK,
            &FaultList {
                faults: faults().await?,
            },
        )),
        ChaosRoute::Fault(name) => match faults().await?.iter().find(|fault| fault.name == name) {
            Some(fault) => Ok(reply::json(StatusCode::OK, fault)),
            None => Err(problem(
                StatusCode::NOT_FOUND,
                format!("no active fault is named '{name:.100}'"),
                "",
            )),
        },
        ChaosRoute::Health(name) => observe::health(api, master, &name, parts.uri.query()).await,
        ChaosRoute::Invariants => observe::invariants(api, master, parts.uri.query()).await,
        ChaosRoute::Reports => reports::list(&records().await?),
        ChaosRoute::Report(id) => reports::get(&records().await?, &id),
        ChaosRoute::Halt | ChaosRoute::Node | ChaosRoute::Guard => {
            unreachable!("these take no GET")
        }
    }
}

async fn change(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    route: ChaosRoute,
    parts: Parts,
    incoming: Incoming,
) -> Served {
    // The table of permissions has checked a token.
    if route != ChaosRoute::Guard && caller.grant.is_none() {
        administer(api, caller, "chaos")?;
    }
    let dialer = Dialer {
        api: Arc::clone(api),
        master: master.clone(),
        headers: parts.headers.clone(),
    };
    match route {
        ChaosRoute::Fault(name) if parts.method == Method::PUT => {
            let spec = json(&parts, incoming, Bounds::DOCUMENT).await?;
            let injection = injection(api, caller, name, parts.uri.query(), spec)?;
            injection.run(dialer).await
        }
        ChaosRoute::Fault(name) => {
            // A fault that another master has just injected may not be applied here yet.
            let named = |records: &_| {
                Vec::from_iter(
                    FaultRecord::active(records, &api.halts)
                        .into_iter()
                        .filter(|it| it.name == name),
                )
            };
            let mut active = named(&applied(api));
            if active.is_empty() {
                active = named(&best_view(master).await?.state.records);
            }
            let halted = halt::faults(&dialer, &active).await;
            Ok(reply::json(StatusCode::OK, &halted))
        }
        ChaosRoute::Halt => {
            let active = FaultRecord::active(&applied(api), &api.halts);
            api.halts.halt_waiting();
            let halted = halt::faults(&dialer, &active).await;
            Ok(reply::json(StatusCode::OK, &halted))
        }
        ChaosRoute::Reports => {
            reports::store(master, json(&parts, incoming, Bounds::DOCUMENT).await?).await
        }
        ChaosRoute::Node => {
            Ok(from_master(api, json(&parts, incoming, Bounds::DOCUMENT).await?).await)
        }
        ChaosRoute::Guard => {
            Ok(halt::serve_guard(api, json(&parts, incoming, GUARD_BOUNDS).await?).await)
        }
        ChaosRoute::Faults
        | ChaosRoute::Health(_)
        | ChaosRoute::Invariants
        | ChaosRoute::Report(_) => {
            unreachable!("these take only GET")
        }
    }
}

fn administer(api: &Api, caller: &Caller, part: &str) -> Result<(), Box<Reply>> {
    let allowed = api.policy.authorize(
        caller,
        Action::Ruled(List::AdministerCluster),
        Object::Named(part),
    );
    allowed.map_err(|denied| Box::new(reply::forbidden(&denied)))
}

async fn json<T: DeserializeOwned>(
    parts: &Parts,
    incoming: Incoming,
    bounds: Bounds,
) -> Result<T, Box<Reply>> {
    page::refuse_form(&parts.headers)?;
    let bytes = body::read_text(bounds, &parts.headers, incoming).await;
    let bytes = bytes.map_err(|error| problem(error.status(), error.to_string(), ""))?;
    let invalid = |error| {
        reply::problem(
            StatusCode::BAD_REQUEST,
            "invalid request",
            reply::excerpt(&error),
            "",
        )
    };
    serde_json::from_slice(&bytes).map_err(|error| Box::new(invalid(error)))
}

fn injection(
    api: &Api,
    caller: &Caller,
    name: String,
    parameters: Option<&str>,
    spec: FaultSpec,
) -> Result<Injection, Box<Reply>> {
    let invalid = |why: String| problem(StatusCode::BAD_REQUEST, why, "");
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if !(1..=limits::FAULT_NAME_BYTES).contains(&name.len()) || !name.chars().all(is_plain) {
        let most = limits::FAULT_NAME_BYTES;
        return Err(invalid(format!(
            "a fault's name has 1 to {most} letters, digits and the characters . _ -"
        )));
    }
    spec.validate().map_err(invalid)?;
    if serde_json::to_string(&spec).is_ok_and(|it| it.len() > limits::FAULT_SPEC_BYTES) {
        return Err(invalid(format!(
            "a fault's definition has at most {} bytes",
            limits::FAULT_SPEC_BYTES
        )));
    }
    if spec.override_limit {
        administer(api, caller, "quorum")?;
    }
    // A misspelt dry run must not inject a fault.
    let is_dry_run = match parameters.unwrap_or_default() {
        "" | "dry_run=false" => false,
        "dry_run=true" => true,
        _ => {
            return Err(invalid(
                "the only parameter is `dry_run`, which is `true` or `false`".to_owned(),
            ));
        }
    };
    let caller = caller.principal.as_ref().map(ToString::to_string);
    Ok(Injection {
        name,
        spec,
        caller,
        is_dry_run,
    })
}

/// Only masters know the key of a fault, so a key in the ledger proves that the order has passed the limits.
async fn from_master(api: &Api, call: NodeCall) -> Reply {
    if let NodeCall::Start(order) = &call {
        let mut ledger = api.board.watch_records();
        let caught_up = ledger.wait_for(|it| it.records.revision() >= order.revision);
        let _late =
            tokio::time::timeout(limits::NODE_CALL / 2, async { caught_up.await.map(drop) }).await;
        if applied(api).revision() < order.revision {
            // Experiments before release 0.5 match this sentence.
            return reply::text(
                StatusCode::TOO_EARLY,
                "it has not caught up with the ledger",
            );
        }
        if halt::find(&applied(api), order.key).is_none_or(|record| record.is_halted) {
            return chaos::response(Err("the fault is not in its ledger".to_owned()));
        }
    }
    chaos::response(chaos::perform(api, call).await)
}
