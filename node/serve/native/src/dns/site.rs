//! The names of a site's services, which the agents of that site answer from what they hear of each other.

use shoal_site::{ServiceView, View};

use super::names::Place;

/// The places of a name without the zone, or `None` if it is not that of a service of the site.
///
/// `menu.service` also stands for `/menu/SITE`, the site's service of a definition for many sites.
pub fn find(view: &View, labels: &[String]) -> Option<Vec<Place>> {
    let (_, labels) = labels.split_last().filter(|(kind, _)| *kind == "service")?;
    let port = labels.iter().take_while(|label| label.starts_with('_'));
    let (port, labels) = labels.split_at(port.count().min(2));
    let name = labels.join(".");
    let named = |name: &str| view.services.iter().find(|one| name_of(one) == name);
    let own = format!("{}.{name}", view.plan.site.to_ascii_lowercase());
    let Some(service) = named(&name).or_else(|| named(&own)) else {
        // A name above one that exists is not an error (RFC 8020).
        let is_above = |one: &ServiceView| name_of(one).ends_with(&format!(".{name}"));
        return (port.is_empty() && view.services.iter().any(is_above)).then(Vec::new);
    };
    let wanted = port.first().map(|label| label.trim_start_matches('_'));
    let routed = service.processes.iter().filter(|process| process.is_routed);
    let places = routed.filter_map(|process| {
        let mut ports = process.ports.iter();
        let port = match wanted {
            Some(wanted) => Some(ports.find(|(name, _)| name == wanted)?),
            None => ports.next(),
        };
        Some(Place {
            address: process.host.parse().ok()?,
            port: port.map(|(_, number)| *number),
        })
    });
    Some(places.collect())
}

/// `web.shop` for `/shop/web`.
fn name_of(service: &ServiceView) -> String {
    let segments: Vec<&str> = service.id.trim_start_matches('/').rsplit('/').collect();
    segments.join(".")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use shoal_api::NodeId;
    use shoal_site::{Plan, ProcessView, State};

    use super::*;

    #[test]
    fn a_service_resolves_to_its_routed_processes() {
        let process = |host: &str, is_routed| ProcessView {
            node: NodeId(1),
            host: host.to_owned(),
            task: String::new(),
            is_standby: true,
            state: State::Healthy,
            is_current: true,
            is_routed,
            lease_wait: String::new(),
            ports: vec![("admin".to_owned(), 1), ("http".to_owned(), 2)],
            private: None,
        };
        let service = |id: &str| ServiceView {
            overridden: None,
            behind: 0,
            id: id.to_owned(),
            wanted: 1,
            takeover_after: Duration::from_secs(30),
            processes: vec![process("10.0.0.1", false), process("10.0.0.2", true)],
        };
        let plan = Plan {
            site: "shop-1".to_owned(),
            ..Plan::default()
        };
        let view = View {
            plan: Arc::new(plan),
            node: NodeId(1),
            members: Vec::new(),
            services: vec![service("/eu/till"), service("/menu/shop-1")],
            jobs: Vec::new(),
            takeovers: 0,
            restore: None,
            volumes: Vec::new(),
        };
        let find = |name: &str| {
            find(
                &view,
                &name.split('.').map(str::to_owned).collect::<Vec<_>>(),
            )
        };
        let at = |port| {
            let (address, port) = ([10, 0, 0, 2].into(), Some(port));
            Some(vec![Place { address, port }])
        };
        assert_eq!(find("till.eu.service"), at(1));
        assert_eq!(find("_http._tcp.till.eu.service"), at(2));
        assert_eq!(find("shop-1.menu.service"), at(1));
        assert_eq!(find("menu.service"), at(1));
        assert_eq!(find("eu.service"), Some(Vec::new()));
        assert_eq!(find("till.service"), None);
        assert_eq!(find("till.eu.task"), None);
    }
}
