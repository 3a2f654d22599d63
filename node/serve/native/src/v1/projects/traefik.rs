//! What a client needs from the cluster to translate Traefik's labels.

use shoal_auth::authorize::Sight;
use shoal_compose::TraefikContext;
use shoal_master::State;
use shoal_v1::projects::ProjectRequest;
use shoal_workload::Decoded;

use super::inspect::Inspections;

/// `None` unless the ingress has the setting. It stays in effect while the ingress is disabled, so that no route is lost.
pub(super) fn context(
    state: &State,
    sight: &Sight,
    request: &ProjectRequest,
    inspections: &Inspections<'_>,
) -> Option<TraefikContext> {
    let own = format!("/{}/", request.project.as_ref()?);
    let mut context = crate::ingress::stored(&state.records)
        .traefik_labels
        .then(TraefikContext::default)?;
    let others = state.services.services().filter(|(id, row)| {
        !id.as_str().starts_with(&own) && sight.covers(id.as_str()) && sight.service(id, &row.spec)
    });
    for (id, row) in others {
        let decoded = Decoded::of(&row.spec);
        for (name, definition) in decoded.native().iter().flat_map(|it| &it.middlewares) {
            let services = context.middlewares.entry(name.clone()).or_default();
            services.insert(id.to_string(), definition.clone());
        }
    }
    for (id, sidecar, port) in inspections.lowest_ports() {
        let containers = context.image_ports.entry(id.to_owned()).or_default();
        containers.insert(sidecar.to_owned(), port);
    }
    Some(context)
}
