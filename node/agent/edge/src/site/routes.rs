//! The published ports of a site's services, from what one member hears.

use shoal_api::HostPort;
use shoal_proxy::http;
use shoal_proxy::protocol::{Address, Route, Routes, Selector};
use shoal_site::plan::{HttpPort, Published};
use shoal_site::{ProcessView, ServiceView, View};

/// The routes of a site, oldest service first.
pub(crate) fn of(view: &View) -> Routes {
    let services = view.plan.services.iter().zip(&view.services);
    let http = services
        .clone()
        .flat_map(|(plan, seen)| plan.http.iter().flat_map(|port| http_routes(seen, port)));
    let routes =
        services.flat_map(|(plan, seen)| plan.published.iter().map(|port| route(seen, port)));
    Routes {
        routes: routes.collect(),
        http: http.collect(),
        drained: view.plan.drained.clone(),
        ..Routes::default()
    }
}

fn http_routes(service: &ServiceView, port: &HttpPort) -> Vec<http::Route> {
    let named = Published {
        name: port.name.clone(),
        ..Published::default()
    };
    let backends = route(service, &named).backends.into_iter();
    let backends =
        backends.filter_map(|it| Some(HostPort::new(&it.host, it.port.try_into().ok()?)));
    let port = http::Port {
        service: &service.id,
        hostnames: &port.hostnames,
        tls: port.tls,
        backends: &backends.collect::<Vec<_>>(),
    };
    port.routes()
}

fn route(service: &ServiceView, published: &Published) -> Route {
    let backend = |process: &ProcessView| {
        let (host, ports) = match &process.private {
            Some(own) => {
                let ports = own
                    .ports
                    .iter()
                    .map(|it| (it.name.clone(), it.number as u16));
                (
                    std::net::Ipv4Addr::from(own.address).to_string(),
                    ports.collect(),
                )
            }
            None => (process.host.clone(), process.ports.clone()),
        };
        let named = ports.iter().find(|(name, _)| *name == published.name);
        // An earlier definition may have had another name for its only port.
        let only = ports
            .first()
            .filter(|_| !process.is_current && ports.len() == 1);
        Some(Address {
            host,
            port: named.or(only)?.1.into(),
        })
    };
    let selectors = published.publish_on.iter().map(|selector| Selector {
        words: selector.words.clone(),
    });
    let routed = service.processes.iter().filter(|process| process.is_routed);
    Route {
        service: service.id.clone(),
        port: published.port,
        listener: published.listener.clone(),
        publish_on: selectors.collect(),
        backends: routed.filter_map(backend).collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use shoal_api::NodeId;
    use shoal_site::State;

    use super::*;

    #[test]
    fn a_port_leads_to_the_routed_processes_that_have_it() {
        let process = |is_routed, is_current, name: &str, port| ProcessView {
            node: NodeId(1),
            host: "10.0.0.1".to_owned(),
            task: String::new(),
            is_standby: false,
            state: State::Healthy,
            is_current,
            is_routed,
            lease_wait: String::new(),
            ports: vec![(name.to_owned(), port)],
            private: None,
        };
        let service = ServiceView {
            overridden: None,
            behind: 0,
            id: "/till".to_owned(),
            wanted: 2,
            takeover_after: Duration::from_secs(30),
            processes: vec![
                process(true, true, "http", 1),
                process(false, true, "http", 2),
                process(true, false, "web", 3),
                process(true, true, "admin", 4),
            ],
        };
        let published = Published {
            name: "http".to_owned(),
            port: 8080,
            publish_on: Vec::new(),
            listener: None,
        };
        let route = route(&service, &published);
        let ports: Vec<u32> = route.backends.iter().map(|backend| backend.port).collect();
        assert_eq!((route.port, ports), (8080, vec![1, 3]));
        let port = HttpPort {
            name: published.name,
            hostnames: vec!["till.test".to_owned()],
            tls: false,
        };
        let routes = http_routes(&service, &port);
        assert_eq!(routes[0].backends, ["10.0.0.1:1", "10.0.0.1:3"]);
    }
}
