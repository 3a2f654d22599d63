//! Stores, lists and deletes snapshots for the neighbour that owns their volumes.

use std::io;
use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::site_volumes::VolumeGroup;
use shoal_api::{HostPort, NodeId, Room};
use shoal_client::copy::{Failure, Pull, Snapshot, Target};
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_serve_core::copy::reports::respond;
use shoal_serve_core::state::Api;

use super::call::{Action, Call, Claim};
use crate::limits;

const _: () = assert!(
    shoal_volumes::limits::CROWDED_SNAPSHOTS < shoal_controllers::limits::INVENTORY_SNAPSHOTS
);

/// Answers a neighbour's request about snapshots.
pub async fn answer(api: &Api, request: Request<Incoming>) -> Reply {
    let forbidden = |why: &str| reply::problem(StatusCode::FORBIDDEN, why, "", "");
    let Some(window) = api.agent.get().filter(|it| it.info.site().is_some()) else {
        return forbidden("this node is not an agent of a site");
    };
    let (parts, incoming) = request.into_parts();
    let bounds = Bounds {
        bytes: limits::SNAPSHOT_CALL_BYTES,
        ..Bounds::DOCUMENT
    };
    let body = body::read_within(bounds, &parts.headers, incoming)
        .await
        .unwrap_or_default();
    let Some(Call { claim, action }) = Call::verify(api, window.info.node, &parts.headers, &body)
    else {
        return forbidden("the request is not signed by a member of the site");
    };
    let (worker, window) = (Arc::clone(api.copies(window)), window.clone());
    match action {
        Action::List => respond(move |_| list(&window, &claim)),
        Action::Delete(id) => respond(move |_| delete(&window, &claim, &id)),
        Action::Pull(mut about, pass, ticket) => respond(move |out| {
            let address = admit(&window, &claim)?;
            if window.status.borrow().room != Room::Free {
                return Err(Failure::Unavailable
                    .error("its disk is full or read-only, or it is shutting down"));
            }
            let no_route = Failure::Unavailable.error(format!("it cannot connect to {address}"));
            (about.series, about.generation) = (claim.series.clone(), claim.generation);
            let pull = Pull {
                node: claim.owner,
                address,
                ticket,
                // The owner decides the retention, because it sees all holders.
                target: Target::Snapshot {
                    about: *about,
                    keep: u32::MAX,
                },
                pass,
                uplinks: Vec::new(),
            };
            worker
                .pull(pull, &|| admit(&window, &claim).map(drop), out)?
                .ok_or(no_route)
        }),
    }
}

/// This agent's snapshots of a series. It blocks.
pub(super) fn list(window: &AgentHandle, claim: &Claim) -> io::Result<Vec<Snapshot>> {
    admit(window, claim)?;
    let mut all = window.trash.copies.snapshots.list()?;
    all.retain(|it| it.series == claim.series);
    Ok(all)
}

/// Deletes one of them, unless it is of a later generation than the claim. It blocks.
pub(super) fn delete(window: &AgentHandle, claim: &Claim, id: &str) -> io::Result<()> {
    let held = list(window, claim)?;
    if held
        .iter()
        .any(|it| it.id == id && it.generation <= claim.generation)
    {
        window.trash.copies.snapshots.delete(id)?;
    }
    Ok(())
}

/// The owner's address, if this agent's current view confirms the claim.
fn admit(window: &AgentHandle, claim: &Claim) -> io::Result<HostPort> {
    let view = window.site.borrow().clone();
    let confirmed = view.filter(|it| it.volumes.iter().any(|group| confirms(group, claim)));
    let address = confirmed.and_then(|view| {
        let owner = view
            .plan
            .members
            .iter()
            .find(|it| NodeId::from(it.node) == claim.owner)?;
        Some(HostPort::new(&owner.host, owner.http_port.try_into().ok()?))
    });
    address.ok_or_else(|| {
        Failure::Fenced
            .error("its plan lacks the volumes, or has another owner or a later generation")
    })
}

fn confirms(group: &VolumeGroup, claim: &Claim) -> bool {
    super::series(group) == claim.series
        && group.owner() == Some(claim.owner)
        && group
            .newest()
            .is_some_and(|it| it.rank() <= claim.generation)
}

#[cfg(test)]
mod tests {
    use shoal_api::site_volumes::VolumeGeneration;

    use super::*;

    #[test]
    fn only_the_current_owner_of_a_planned_series_is_admitted() {
        let generation = VolumeGeneration {
            subject: "/db".to_owned(),
            epoch: 2,
            owner: NodeId(1).into(),
            ..VolumeGeneration::default()
        };
        let group = VolumeGroup {
            generations: vec![generation],
            ..VolumeGroup::default()
        };
        let admits = |series: &str, node, epoch| {
            let claim = Claim {
                owner: NodeId(node),
                series: series.to_owned(),
                generation: (epoch, 0, 0),
            };
            confirms(&group, &claim)
        };
        assert!(admits("/db", 1, 2) && admits("/db", 1, 3));
        assert!(!admits("/db", 1, 1) && !admits("/db", 2, 3) && !admits("/other", 1, 2));
    }
}
