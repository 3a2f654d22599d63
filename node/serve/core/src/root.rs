//! Recognizes root on a machine of this agent's site: at the control socket, or through a neighbour's agent.

use std::net::SocketAddr;
use std::sync::Arc;

use http::Request;
use http::header::AUTHORIZATION;
use shoal_api::{NodeId, Principal};
use shoal_auth::authorize::Caller;
use shoal_auth::grant::{Grant, TokenRole};
use shoal_peer::node_proof;

use crate::route::{Door, Endpoint, Ours, Routed};
use crate::state::Api;

/// The id of root's grant. No token id contains a colon.
const GRANT: &str = ":root";

/// The extension of a request from the control socket, after its peer was checked.
#[derive(Clone, Copy, Debug)]
pub struct AtSocket;

/// Whether a caller is root on a machine of the site.
pub fn is_root(caller: &Caller) -> bool {
    caller.grant.as_ref().is_some_and(|grant| grant.id == GRANT)
}

/// The caller `root:NODE`, if the request is root's.
pub(crate) fn caller<Body>(
    api: &Api,
    door: Door,
    routed: Option<&Routed>,
    from: SocketAddr,
    request: &Request<Body>,
) -> Option<Caller> {
    let node = match request.extensions().get::<AtSocket>() {
        Some(_) => api.agent.get()?.info.name.to_string(),
        None if door == Door::Agent => neighbour(api, &routed?.endpoint, request)?,
        None => return None,
    };
    Some(on_node(&node, from))
}

/// The caller `root:NODE`. An agent also acts under that name by itself.
pub fn on_node(node: &str, from: SocketAddr) -> Caller {
    let grant = Grant {
        id: GRANT.to_owned(),
        name: format!("root:{node}"),
        role: TokenRole::Admin,
        prefix: None,
        allow_root: true,
        allow_container_root: false,
        allow_chaos: false,
        allow_host: false,
        publish_ports: None,
        expires: None,
        is_sso: false,
        version: (0, 0),
    };
    Caller {
        principal: Principal::new(&grant.name).ok(),
        from,
        grant: Some(Arc::new(grant)),
    }
}

/// The name of the site member that signed a request. The signature is accepted only on routes that
/// are limited to the site's own services and jobs.
fn neighbour<Body>(api: &Api, endpoint: &Endpoint, request: &Request<Body>) -> Option<String> {
    let is_of_site = matches!(
        endpoint,
        Endpoint::Local(_) | Endpoint::Ours(Ours::Resolve | Ours::TaskLogs(_) | Ours::TaskExec(_))
    );
    let header = request
        .headers()
        .get(AUTHORIZATION)
        .filter(|_| is_of_site)?
        .to_str()
        .ok()?;
    let site = api.agent.get()?.site.borrow().clone()?;
    let node = node_proof::verify(api.trust.get()?, header, request.uri().path())?;
    let member = site
        .plan
        .members
        .iter()
        .find(|it| NodeId::from(it.node) == node)?;
    Some(member.name.clone())
}
