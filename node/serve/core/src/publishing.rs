//! Checks the published ports and host names of new definitions against the cluster.

use std::collections::BTreeMap;

use shoal_api::member::Member;
use shoal_api::{NodeId, ServiceId, ServiceSpec};
use shoal_auth::authorize::Caller;
use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_gossip_shell::tags;
use shoal_master::State;
pub use shoal_proxy::conflict::Conflict;
use shoal_proxy::conflict::{Agent, Cluster};
use shoal_proxy::exposure::exposures;

use crate::state::Api;

/// Checks that changes claim no port or host name that another service or a node uses.
///
/// # Errors
/// The first conflict. It names only services that the caller can see.
pub fn check(
    api: &Api,
    caller: &Caller,
    state: &State,
    changes: &[ServiceChange],
) -> Result<(), Conflict> {
    let sight = api.policy.sight(caller);
    check_as(api, &|id, spec| sight.service(id, spec), state, changes)
}

/// The same without a caller.
///
/// # Errors
/// The first conflict. It names only services for which `is_visible` holds.
pub fn check_as(
    api: &Api,
    is_visible: &dyn Fn(&ServiceId, &ServiceSpec) -> bool,
    state: &State,
    changes: &[ServiceChange],
) -> Result<(), Conflict> {
    let mut specs = changes.iter().filter_map(|change| change.wanted.spec());
    if specs.all(|spec| exposures(spec).is_empty()) {
        return Ok(());
    }
    let members = api.board.members();
    let members: BTreeMap<NodeId, &Member> = members.iter().map(|it| (it.id, it)).collect();
    let agents = state.offers.agents().map(|(_, row)| {
        let mut own_ports = vec![row.info.http.port];
        if let Some(member) = members.get(&row.info.node) {
            let tagged = tags::http(member).into_iter().chain(tags::peer(member));
            own_ports.extend(tagged.map(|it| it.port).chain([member.gossip.port()]));
        }
        let info = &*row.info;
        Agent { info, own_ports }
    });
    let services = state.services.services();
    let cluster = Cluster {
        services: services.map(|(id, row)| (id, &*row.spec)).collect(),
        agents: agents.collect(),
        is_visible,
    };
    let redefined = changes.iter().filter(|it| it.wanted != Wanted::Restart);
    let redefined: Vec<_> = redefined
        .map(|it| (&it.service, it.wanted.spec()))
        .collect();
    cluster.check(&redefined)
}
