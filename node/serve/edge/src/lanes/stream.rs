//! The worker's endpoint: authorizes a placer's caller, and upgrades the connection to a lane stream.

use std::sync::Arc;

use http::header::UPGRADE;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use shoal_api::Principal;
use shoal_api::lane::LaneGuard;
use shoal_auth::authorize::Caller;
use shoal_auth::workload::Workload;
use shoal_edge_shell::lane::worker::{self, PROTOCOL};
use shoal_http::reply;
use shoal_serve_core::lanes;
use shoal_serve_core::lease::Lease;
use shoal_serve_core::responses::switching_to;
use shoal_serve_core::route::Door;
use shoal_serve_core::state::Api;

use super::{Outcome, problem, require_token};

/// `POST /shoal/v1/lanes/NAME/stream`.
pub(super) fn accept(
    api: &Arc<Api>,
    caller: &Caller,
    lane: &str,
    mut request: Request<Incoming>,
) -> Outcome {
    require_token(api, caller)?;
    lanes::may_name(caller, lane).map_err(|denied| reply::forbidden(&denied))?;
    if (request.headers().get(UPGRADE)).is_none_or(|it| it != PROTOCOL) {
        let error = "this route is for other nodes";
        let hint = "start tasks with POST /shoal/v1/lanes/NAME/run";
        return Err(problem(StatusCode::UPGRADE_REQUIRED, error, hint));
    }
    let found = api.agent.get();
    let found = found.and_then(|agent| Some((agent, agent.lanes.pin(lane)?)));
    let Some((agent, pin)) = found else {
        let error = format!("this node has no slots of lane '{lane:.200}'");
        return Err(problem(StatusCode::NOT_FOUND, error, ""));
    };
    let guard = pin.spec.lane_pin().map(|pin| pin.guard).unwrap_or_default();
    if let Some(key) = missing_key(guard, api.lane_guard()).filter(|_| caller.grant.is_none()) {
        let name = &agent.info.name;
        let error =
            format!("lane '{lane}' was saved by a master with `{key}`, which agent {name} lacks");
        let hint = format!("give the agent the masters' `{key}` setting, or use TLS and tokens");
        return Err(problem(StatusCode::FORBIDDEN, error, &hint));
    }
    let task = Workload::of_task(&pin.spec, &pin.framework_user);
    lanes::may_use(&api.policy, caller, lane, &task).map_err(|denied| reply::forbidden(&denied))?;
    // A token's name can be used again after its revocation, but its id cannot.
    let name = match &caller.grant {
        Some(grant) => format!("token:{}", grant.id),
        None => (caller.principal.as_ref().map_or("", Principal::as_str)).to_owned(),
    };
    // `Door::Node` also ends the stream of an anonymous caller when a migration to TLS ends.
    let (lease, lanes) = (Lease::of(api, Door::Node, caller), agent.lanes.clone());
    let upgrade = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        if let Ok(socket) = upgrade.await {
            let serving = worker::serve(TokioIo::new(socket), lanes.open(pin, &name));
            let ended = lease.during(serving).await;
            tracing::debug!(?ended, "a lane stream closed");
        }
    });
    Ok(switching_to(PROTOCOL))
}

/// The configuration key without which this agent would admit callers that the masters refuse.
fn missing_key(masters: LaneGuard, own: LaneGuard) -> Option<&'static str> {
    let password = (masters.password && !own.password).then_some("credentials");
    password.or((masters.acls && !own.acls).then_some("acls"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_needs_each_check_that_the_masters_have() {
        let guard = |password, acls| LaneGuard { password, acls };
        for (masters, own, missing) in [
            (guard(false, false), guard(false, false), None),
            (guard(true, false), guard(false, true), Some("credentials")),
            (guard(true, true), guard(true, false), Some("acls")),
            (guard(true, false), guard(true, true), None),
        ] {
            assert_eq!(missing_key(masters, own), missing);
        }
    }
}
