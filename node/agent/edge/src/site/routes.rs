//! The published ports of a site's services, from what one member hears.

use shoal_api::HostPort;
use shoal_proxy::http;
use shoal_proxy::protocol::{Address, Route, Routes, Selector};
use shoal_site::plan::{HttpPort, Published};
use shoal_site::{ProcessView, ServiceView, View};

/// The routes of a site, oldest service first.
pub(crate) fn of(view: &View) -> Routes {
    let mut all = Routes {
        drained: view.plan.drained.clone(),
        ..Routes::default()
    };
    for (plan, seen) in view.plan.services.iter().zip(&view.services) {
        let mut options = plan.http.iter().filter_map(|it| it.options.as_deref());
        let is_protected =
            options.any(|it| http::HttpOptions::decode(it).is_none_or(|it| it.is_protected()));
        let exact = is_protected.then(|| without_renames(seen));
        let seen = exact.as_ref().unwrap_or(seen);
        for port in &plan.http {
            all.http.extend(http_routes(&view.services, seen, port));
        }
        all.routes
            .extend(plan.published.iter().map(|port| route(seen, port)));
    }
    // The data plane can be older than its agent, and would then ignore the routes' rules.
    http::hide_hosts_with_rules(&mut all.http);
    all
}

fn http_routes(all: &[ServiceView], service: &ServiceView, port: &HttpPort) -> Vec<http::Route> {
    // Options of a later release may restrict access, so a route with unknown ones has no instances.
    let options = http::HttpOptions::decode(port.options.as_deref().unwrap_or("{}"));
    let own = options.as_ref().map(|_| backends(service, &port.name));
    let options = options.unwrap_or_default();
    let auth = all
        .iter()
        .find(|it| Some(&it.id) == port.auth_service.as_ref());
    let auth = auth
        .zip(options.forward_auth.as_ref())
        .map(|(service, it)| backends(&without_renames(service), it.0.port_name()));
    let port = http::Port {
        service: &service.id,
        hostnames: &[&port.hostnames[..], &port.hidden_hostnames[..]].concat(),
        tls: port.tls,
        backends: &own.unwrap_or_default(),
    };
    port.routes(&http::options(&options, &auth.unwrap_or_default()))
}

/// Makes [`route`] match ports only by name, without guessing that a port was renamed. A wrong
/// guess could expose a protected port, or send authentication requests to a port that approves all
/// of them.
fn without_renames(service: &ServiceView) -> ServiceView {
    let mut service = service.clone();
    for process in &mut service.processes {
        process.is_current = true;
    }
    service
}

fn backends(service: &ServiceView, port: &str) -> Vec<HostPort> {
    let named = Published {
        name: port.to_owned(),
        ..Published::default()
    };
    let all = route(service, &named).backends.into_iter();
    all.filter_map(|it| Some(HostPort::new(&it.host, it.port.try_into().ok()?)))
        .collect()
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
        let mut port = HttpPort {
            name: published.name,
            hostnames: vec!["till.test".to_owned()],
            ..HttpPort::default()
        };
        let all = std::slice::from_ref(&service);
        let routes = http_routes(all, &service, &port);
        assert_eq!(routes[0].backends, ["10.0.0.1:1", "10.0.0.1:3"]);

        port.options = Some(r#"{"forward_auth":{"service":"till","port":"admin"}}"#.to_owned());
        port.auth_service = Some("/till".to_owned());
        let protected = http_routes(all, &service, &port).remove(0);
        assert!(protected.backends.is_empty());
        let auth = protected.options.unwrap().forward_auth.unwrap();
        assert_eq!(auth.backends, ["10.0.0.1:4"]);
        port.options = Some(r#"{"future":true}"#.to_owned());
        assert_eq!(http_routes(all, &service, &port)[0].instances().count(), 0);
    }
}
