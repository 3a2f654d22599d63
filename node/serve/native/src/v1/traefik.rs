//! `GET /shoal/v1/traefik`: the services with host names, in the format of Traefik's HTTP provider.

use std::collections::{BTreeMap, BTreeSet};

use shoal_proxy::exposure::{Location, is_wildcard};
use shoal_routes::table::{Deriver, Endpoint};
use shoal_v1::traefik::{Configuration, Http, Middleware, Router, Server, Service, Tls};

use super::{Call, Outcome};
use shoal_status::published::is_visible;

/// The middleware that tries another instance if a request could not be sent.
const RETRY: &str = "shoal-retry";
const RETRY_ATTEMPTS: u32 = 3;
/// Ranks a path above every router for whole hosts, whose default priority is the length of its rule.
const PATH_PRIORITY: u32 = 1_000_000;
/// The highest priority of a wildcard. The rule of any name that it matches is longer, and so ranks above it.
const WILDCARD_PRIORITY: u32 = 12;

pub(super) async fn traefik(call: &Call<'_>) -> Outcome {
    let (sight, cert_resolver) = (call.sight(), call.parameter("cert_resolver"));
    call.written(call.view().await?, move |view| {
        let mut endpoints = Deriver::external().endpoints(&view.state);
        endpoints.retain(|endpoint| endpoint.site.is_none());
        let is_visible = |endpoint: &Endpoint| is_visible(&view.state, &sight, endpoint);
        configuration(&endpoints, is_visible, &Tls { cert_resolver })
    })
    .await
}

/// A host name with its path belongs to the first endpoint that has it, whether or not the caller can see that one.
fn configuration(
    endpoints: &[Endpoint],
    is_visible: impl Fn(&Endpoint) -> bool,
    tls: &Tls,
) -> Configuration {
    let retry = Middleware::Retry {
        attempts: RETRY_ATTEMPTS,
    };
    let mut http = Http {
        routers: BTreeMap::new(),
        services: BTreeMap::new(),
        middlewares: [(RETRY.to_owned(), retry)].into(),
    };
    let protected = endpoints.iter().filter(|it| it.options.is_protected());
    let protected = BTreeSet::from_iter(protected.flat_map(hosts_of));
    let with_rules = endpoints.iter().flat_map(Endpoint::http_routes);
    let with_rules = BTreeSet::from_iter(with_rules.filter(|it| it.has_rules()).map(|it| it.host));
    let mut used = BTreeSet::new();
    for endpoint in endpoints {
        let hostnames = endpoint.exposure.hostnames.iter();
        let (paths, hosts): (Vec<_>, Vec<_>) = hostnames
            .filter_map(|entry| Location::parse(entry))
            .filter(|location| used.insert(location.clone()))
            .partition(|location| !location.path.is_empty() || is_wildcard(&location.host));
        if (hosts.is_empty() && paths.is_empty()) || !is_visible(endpoint) {
            continue;
        }
        let name = name_of(endpoint);
        let router = |rule, priority| Router {
            rule,
            priority,
            service: name.clone(),
            middlewares: vec![RETRY.to_owned()],
            tls: endpoint.exposure.tls.then(|| tls.clone()),
        };
        let hosts = hosts.iter().map(|it| format!("Host(`{}`)", it.host));
        if let Some(rule) = hosts.reduce(|all, next| all + " || " + &next) {
            http.routers.insert(name.clone(), router(rule, None));
        }
        for (index, location) in paths.iter().enumerate() {
            let (rule, priority) = ranked_rule(location);
            let router = router(rule, Some(priority));
            http.routers.insert(format!("{name}-path{index}"), router);
        }
        // Traefik would not enforce the options. It also compares paths differently, so the service's other paths on that
        // host could lead to the protected one. Without servers, the router stays and answers 503.
        let is_open =
            hosts_of(endpoint).all(|it| !protected.contains(&it) && !with_rules.contains(&it.1));
        let backends = endpoint.backends.iter().filter(|_| is_open);
        let servers = backends.map(|backend| Server {
            url: format!("http://{backend}"),
        });
        let service = Service::LoadBalancer {
            servers: servers.collect(),
            pass_host_header: true,
        };
        http.services.insert(name, service);
    }
    Configuration { http }
}

/// The rule and the priority of a wildcard or a path, in the syntax of Traefik 3.
fn ranked_rule(Location { host, path }: &Location) -> (String, u32) {
    let (rule, priority) = match host.strip_prefix('*') {
        Some(domain) => (
            format!("HostRegexp(`^[^.]+{}$`)", domain.replace('.', r"\.")),
            WILDCARD_PRIORITY.min(path.split('/').count() as u32),
        ),
        None => (format!("Host(`{host}`)"), PATH_PRIORITY + path.len() as u32),
    };
    match path.is_empty() {
        true => (rule, priority),
        false => (
            format!("{rule} && (Path(`{path}`) || PathPrefix(`{path}/`))"),
            priority,
        ),
    }
}

/// Each host name, with the number of the service.
fn hosts_of(endpoint: &Endpoint) -> impl Iterator<Item = (u64, String)> {
    let entries = endpoint.exposure.hostnames.iter();
    entries.filter_map(move |it| Some((endpoint.number, Location::parse(it)?.host)))
}

/// Such as `shop-web-http-7`. The service's number keeps /shop/web apart from /shop-web.
fn name_of(endpoint: &Endpoint) -> String {
    let path = endpoint.service.as_str().trim_start_matches('/');
    let name = format!("{path}-{}-{}", endpoint.name, endpoint.number);
    name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-")
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shoal_api::extension::Exposure;
    use shoal_api::{HostPort, ServiceId};

    use super::*;

    #[test]
    fn a_wildcard_ranks_below_the_names_that_it_matches() {
        let of = |entry: &str| ranked_rule(&Location::parse(entry).unwrap());
        assert_eq!(of("*.B.c"), (r"HostRegexp(`^[^.]+\.b\.c$`)".to_owned(), 1));
        assert_eq!(of("*.b.c/api").1, 2);
        let deep = of(&format!("*.b.c{}", "/a".repeat(20))).1;
        assert!((deep as usize) < "Host(`a.b.c`)".len());
    }

    #[test]
    fn each_valid_host_name_is_routed_to_its_oldest_service() {
        let endpoint = |service, number, hostnames: &[&str]| Endpoint {
            service: ServiceId::new(service).unwrap(),
            number,
            site: None,
            name: "http".to_owned(),
            exposure: Exposure {
                hostnames: hostnames.iter().map(|name| (*name).to_owned()).collect(),
                tls: true,
                ..Exposure::default()
            },
            backends: vec![HostPort::new("fd00::1", 31_000)],
            instances: Vec::new(),
            listener: None,
            options: Default::default(),
        };
        let endpoints = [
            endpoint("/hidden", 1, &["a.example"]),
            endpoint(
                "/shop/web",
                2,
                &[
                    "A.example",
                    "B.example",
                    "c.example",
                    "x`)",
                    "a.example/api",
                ],
            ),
            endpoint("/late", 3, &["b.example"]),
        ];
        let cert_resolver = Some("acme".to_owned());
        let found = configuration(&endpoints, |it| it.number > 1, &Tls { cert_resolver });
        let expected = json!({ "http": {
            "routers": { "shop-web-http-2": {
                "rule": "Host(`b.example`) || Host(`c.example`)",
                "service": "shop-web-http-2",
                "middlewares": ["shoal-retry"],
                "tls": { "certResolver": "acme" },
            }, "shop-web-http-2-path0": {
                "rule": "Host(`a.example`) && (Path(`/api`) || PathPrefix(`/api/`))",
                "priority": 1_000_004,
                "service": "shop-web-http-2",
                "middlewares": ["shoal-retry"],
                "tls": { "certResolver": "acme" },
            } },
            "services": { "shop-web-http-2": { "loadBalancer": {
                "servers": [{ "url": "http://[fd00::1]:31000" }],
                "passHostHeader": true,
            } } },
            "middlewares": { "shoal-retry": { "retry": { "attempts": 3 } } },
        } });
        assert_eq!(serde_json::to_value(found).unwrap(), expected);

        let mut admin = endpoint("/a", 1, &["a.example/admin"]);
        admin.name = "admin".to_owned();
        admin.options.basic_auth = Some("users".to_owned());
        let endpoints = [admin, endpoint("/a", 1, &["a.example"])];
        let found = configuration(
            &endpoints,
            |_| true,
            &Tls {
                cert_resolver: None,
            },
        );
        assert_eq!(found.http.routers.len(), 2);
        assert!(!json!(found).to_string().contains("31000"));
    }
}
