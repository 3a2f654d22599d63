//! `GET /shoal/v1/published`: the published ports, where they are reachable, and where they are taken.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::HostPort;
use shoal_auth::authorize::Sight;
use shoal_master::State;
use shoal_routes::table::Endpoint;
use shoal_status::AgentReports;
use shoal_status::published::{describe, endpoints};
use shoal_v1::published::{InstancePort, Published};

use super::paging::Paging;
use super::{Call, Outcome};

pub(super) async fn published(call: &Call<'_>) -> Outcome {
    let (hub, sight) = (Arc::clone(&call.api.routes), call.sight());
    let adds_unpublished = call.parameter("unpublished").as_deref() == Some("true");
    let paging = Paging::of(call.query)?;
    call.written(call.view().await?, move |view| {
        let state = &*view.state;
        let mut endpoints = endpoints(state, &sight);
        let unpublished = match adds_unpublished {
            true => unpublished(state, &sight, &paging, &endpoints),
            false => Vec::new(),
        };
        endpoints.retain(|it| paging.matches(&[it.service.as_str(), &it.name]));
        let (page, total) = paging.page(endpoints);
        Published {
            ports: describe(state, &AgentReports::of(&hub, state), page),
            total,
            unpublished,
        }
    })
    .await
}

/// The ports of one healthy instance of each visible service that publishes no port.
fn unpublished(
    state: &State,
    sight: &Sight,
    paging: &Paging,
    published: &[Endpoint],
) -> Vec<InstancePort> {
    let publishing: BTreeSet<&str> = published.iter().map(|it| it.service.as_str()).collect();
    let mut ports = Vec::new();
    for (id, row) in state.services.services() {
        let is_wanted = !publishing.contains(id.as_str()) && paging.matches(&[id.as_str()]);
        if !is_wanted || !sight.service(id, &row.spec) {
            continue;
        }
        let mut instances = state.services.instances_of(row.number);
        let Some((placed, spec)) = instances.find_map(|(_, instance)| {
            let placed = instance.placed().filter(|placed| placed.serves())?;
            Some((placed, row.goal.definition(instance.configured)))
        }) else {
            continue;
        };
        ports.extend((0..spec.ports.len()).filter_map(|position| {
            let (own, port) = placed.place(spec, position);
            let host = own.map_or_else(|| placed.host.to_string(), |own| own.to_string());
            Some(InstancePort {
                service: id.to_string(),
                port: port?,
                address: HostPort::new(&host, port?).to_string(),
            })
        }));
    }
    ports
}
