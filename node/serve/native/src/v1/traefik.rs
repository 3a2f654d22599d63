//! `GET /shoal/v1/traefik`: the services with host names, in the format of Traefik's HTTP provider.

use std::collections::{BTreeMap, BTreeSet};

use shoal_proxy::exposure::is_hostname;
use shoal_proxy::table::{Deriver, Endpoint};
use shoal_v1::traefik::{Configuration, Http, Middleware, Router, Server, Service, Tls};

use super::published::is_visible;
use super::{Call, Outcome};

/// The middleware that tries another instance if a request could not be sent.
const RETRY: &str = "shoal-retry";
const RETRY_ATTEMPTS: u32 = 3;

impl Call<'_> {
    pub(super) async fn traefik(&self) -> Outcome {
        let (sight, cert_resolver) = (self.sight(), self.parameter("cert_resolver"));
        self.written(self.view().await?, move |view| {
            let mut endpoints = Deriver::default().endpoints(&view.state);
            endpoints.retain(|endpoint| endpoint.site.is_none());
            let is_visible = |endpoint: &Endpoint| is_visible(&view.state, &sight, endpoint);
            configuration(&endpoints, is_visible, &Tls { cert_resolver })
        })
        .await
    }
}

/// A host name belongs to the first endpoint that has it, whether or not the caller can see that one.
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
    let mut used = BTreeSet::new();
    for endpoint in endpoints {
        let hostnames = endpoint.exposure.hostnames.iter();
        let matchers: Vec<String> = hostnames
            .map(|name| name.to_ascii_lowercase())
            .filter(|name| is_hostname(name) && used.insert(name.clone()))
            .map(|name| format!("Host(`{name}`)"))
            .collect();
        if matchers.is_empty() || !is_visible(endpoint) {
            continue;
        }
        let router = Router {
            rule: matchers.join(" || "),
            service: name_of(endpoint),
            middlewares: vec![RETRY.to_owned()],
            tls: endpoint.exposure.tls.then(|| tls.clone()),
        };
        let servers = endpoint.backends.iter().map(|backend| Server {
            url: format!("http://{backend}"),
        });
        let service = Service::LoadBalancer {
            servers: servers.collect(),
            pass_host_header: true,
        };
        http.services.insert(router.service.clone(), service);
        http.routers.insert(router.service.clone(), router);
    }
    Configuration { http }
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
        };
        let endpoints = [
            endpoint("/hidden", 1, &["a.example"]),
            endpoint(
                "/shop/web",
                2,
                &["A.example", "B.example", "c.example", "x`)"],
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
            } },
            "services": { "shop-web-http-2": { "loadBalancer": {
                "servers": [{ "url": "http://[fd00::1]:31000" }],
                "passHostHeader": true,
            } } },
            "middlewares": { "shoal-retry": { "retry": { "attempts": 3 } } },
        } });
        assert_eq!(serde_json::to_value(found).unwrap(), expected);
    }
}
