//! Finds the published ports and routes of a service, and the request that is safe to send to each.
//!
//! A request is the GET of a health check or a bare TCP connection. Any other request could have an effect.

use std::net::{SocketAddr, ToSocketAddrs};

use serde::de::DeserializeOwned;
use shoal_cli::response::read;
use shoal_cli::services::exposure::selects;
use shoal_client::client::Client;
use shoal_http::query::encode;
use shoal_spec::export::{self, Specs};
use shoal_spec::model::{
    Check, Container, Document, HostPort, HttpProtocol, Port, PortRef, Service, has_path_pattern,
};
use shoal_v1::agents::{self, AgentList, AgentSummary};
use shoal_v1::ingress::{self, Ingress};
use shoal_v1::published::{self, Published, PublishedPort};

use crate::limits;
use crate::request::Request;

/// A published port or a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entrance {
    /// Such as `GET :8080/health`.
    pub name: String,
    pub request: Request,
    /// Where agents listen for it.
    pub addresses: Vec<SocketAddr>,
}

/// An entrance, or why no request can be sent to it.
pub(crate) type Found = Result<Entrance, String>;

/// What the cluster knows about the ways to one service.
struct Survey {
    /// Its key in `document`.
    name: String,
    /// Its definition. If it has routes, also those of the other services.
    document: Document,
    published: Vec<PublishedPort>,
    ingress: Option<Ingress>,
    agents: Vec<AgentSummary>,
    /// Whether the master is on this machine. Otherwise a loopback address here belongs to another program.
    is_local: bool,
}

/// Returns at least one element.
pub(crate) fn find(client: &Client, service: &str) -> Vec<Found> {
    match Survey::ask(client, service.trim_matches('/')) {
        Ok(survey) => survey.entrances(),
        Err(why) => vec![Err(why)],
    }
}

fn get<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, String> {
    let document = client.get(path).and_then(|it| read(&it));
    document.map_err(|failure| format!("cannot read {path}: {}", failure.error))
}

fn containers(service: &Service) -> Vec<Container> {
    let sidecars = service.sidecars.values().cloned();
    [service.container()].into_iter().chain(sidecars).collect()
}

fn ports(service: &Service) -> impl Iterator<Item = (String, Port)> {
    containers(service).into_iter().flat_map(|it| it.ports)
}

/// Whether the HTTP health check of a port uses TLS, and its path.
fn health_check(container: &Container, name: &str, port: &Port) -> Option<(bool, String)> {
    container.health.0.iter().find_map(|health| {
        let is_checked = match (&health.port, port.container) {
            (Some(PortRef::Number(number)), Some(inside)) => *number == inside,
            (Some(PortRef::Number(number)), None) => port.host == Some(HostPort::Number(*number)),
            (Some(PortRef::Name(_)) | None, _) => {
                let checked = container.checked_port(&Check::from(health));
                checked.is_some_and(|(_, checked)| checked == name)
            }
        };
        let path = health.http.as_ref().filter(|_| is_checked)?;
        let path = path.strip_prefix('/').unwrap_or(path);
        Some((health.tls, format!("/{path}")))
    })
}

/// The host name in lower case and the path prefix of an entry of `hostnames`.
fn location(entry: &str) -> (String, &str) {
    let (host, prefix) = entry.split_at(entry.find('/').unwrap_or(entry.len()));
    (host.to_ascii_lowercase(), prefix.trim_end_matches('/'))
}

fn is_under(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']))
}

/// Reports are stored, and a query may hold a token.
fn without_query(path: &str) -> &str {
    path.split_once('?').map_or(path, |(path, _)| path)
}

impl Survey {
    fn ask(client: &Client, name: &str) -> Result<Survey, String> {
        let own: Specs = get(client, &format!("{}/{}", export::PATH, encode(name)))?;
        let all: Published = get(client, published::PATH)?;
        let master = client.first_address();
        let master = master.rsplit("://").next().and_then(resolve);
        let mut survey = Survey {
            name: name.to_owned(),
            document: own.document,
            published: all.of(&format!("/{name}")).cloned().collect(),
            ingress: None,
            agents: Vec::new(),
            is_local: master.is_some_and(|it| it.ip().is_loopback()),
        };
        let service = survey.document.service.get(name);
        if service.is_some_and(|it| ports(it).any(|(_, port)| !port.hostnames.is_empty())) {
            survey.document = get::<Specs>(client, export::PATH)?.document;
            survey.ingress = get(client, ingress::PATH).map(Some)?;
            survey.agents = get::<AgentList>(client, agents::PATH)?.agents;
        }
        Ok(survey)
    }

    fn entrances(&self) -> Vec<Found> {
        let Some(service) = self.document.service.get(&self.name) else {
            return vec![Err("the master has no definition of the service".to_owned())];
        };
        let mut found = Vec::new();
        for container in containers(service) {
            for (name, port) in &container.ports {
                let check = health_check(&container, name, port);
                found.extend(port.publish.map(|it| self.port(name, it, check.clone())));
                // The host names of a port lead to the same instances, so one is enough.
                let routes = port.hostnames.iter().map(|entry| {
                    let route = self.route(service, port, entry, check.clone());
                    route.map_err(|why| format!("route {entry}: {why}"))
                });
                found.extend(routes.min_by_key(Result::is_err));
            }
        }
        if found.is_empty() {
            return vec![Err(
                "the service has no published port and no route".to_owned()
            )];
        }
        found.sort_by_key(|it| {
            it.as_ref()
                .map_or(2, |it| u8::from(it.request == Request::Connect))
        });
        found.truncate(limits::ENTRANCES);
        found
    }

    fn port(&self, name: &str, number: u16, check: Option<(bool, String)>) -> Found {
        let own = self.published.iter().filter(|it| it.name == name);
        let tcp =
            own.flat_map(|it| &it.addresses)
                .filter_map(|address| match address.split_once('/') {
                    Some((_, "udp")) => None,
                    Some((address, _)) => Some(address.to_owned()),
                    None => Some(address.clone()),
                });
        let addresses = self.addresses(tcp);
        let addresses = addresses.map_err(|why| format!("TCP port {number}: {why}"))?;
        let (name, request) = match check {
            Some((tls, path)) => (
                format!("GET :{number}{}", without_query(&path)),
                Request::Get {
                    tls,
                    host: None,
                    path,
                },
            ),
            None => (format!("TCP :{number}"), Request::Connect),
        };
        Ok(Entrance {
            name,
            request,
            addresses,
        })
    }

    /// A route needs an HTTP request, because the ingress accepts connections without any instance.
    fn route(
        &self,
        service: &Service,
        port: &Port,
        entry: &str,
        check: Option<(bool, String)>,
    ) -> Found {
        let ((host, prefix), options) = (location(entry), &port.http);
        let ingress = self.ingress.as_ref().filter(|it| it.enabled);
        let ingress = ingress.ok_or("the ingress is not enabled")?;
        let path = match check {
            _ if host.starts_with('*') => Err("it is a wildcard"),
            _ if options.has_rules() || has_path_pattern(entry) => {
                Err("it has a path pattern or rewrites")
            }
            _ if options.redirect.is_some() => Err("it only redirects"),
            _ if options.basic_auth.is_some() || options.forward_auth.is_some() => {
                Err("it needs credentials")
            }
            _ if options.protocol == Some(HttpProtocol::Grpc) => Err("it serves gRPC"),
            None | Some((true, _)) => Err("its port has no plain HTTP health check"),
            Some((false, path)) if options.strip_prefix => Ok(format!("{prefix}{path}")),
            Some((false, path)) if is_under(&path, prefix) => Ok(path),
            Some(_) => Err("it does not cover the path of the health check"),
        }?;
        let rivals = self.document.service.values();
        let rivals = rivals.filter(|it| it.site.is_none() || it.site == service.site);
        let mut entries = rivals.flat_map(ports).flat_map(|(_, it)| it.hostnames);
        if let Some(other) = entries.find(|other| {
            let (name, longer) = location(other);
            name == host && longer.len() > prefix.len() && is_under(&path, longer)
        }) {
            return Err(format!("the path of the health check leads to {other}"));
        }
        let (scheme, number) = match port.tls {
            true => ("https", ingress.https_port),
            false => ("http", ingress.http_port),
        };
        let agents = self.agents.iter().filter(|it| {
            it.status == "connected" && ingress.on.iter().all(|selector| selects(selector, it))
        });
        // The agents of a remote site route only to the services of that site.
        let has_own = agents.clone().any(|it| it.site == service.site);
        let agents =
            agents.filter(|it| it.site == service.site || (!has_own && service.site.is_none()));
        let hosts = agents.filter_map(|it| it.http.rsplit_once(':').filter(|_| number != 0));
        Ok(Entrance {
            name: format!("GET {scheme}://{host}{}", without_query(&path)),
            addresses: self.addresses(hosts.map(|(host, _)| format!("{host}:{number}")))?,
            request: Request::Get {
                tls: port.tls,
                host: Some(host),
                path,
            },
        })
    }

    fn addresses(
        &self,
        all: impl Iterator<Item = String>,
    ) -> Result<Vec<SocketAddr>, &'static str> {
        let all = Vec::from_iter(all.take(limits::ENTRANCE_ADDRESSES));
        let resolved = all.iter().filter_map(|it| resolve(it));
        let usable = Vec::from_iter(resolved.filter(|it| self.is_local || !it.ip().is_loopback()));
        match (all.is_empty(), usable.is_empty()) {
            (true, _) => Err("no agent listens for it"),
            (false, true) => Err("it has no address that this machine can use"),
            (false, false) => Ok(usable),
        }
    }
}

fn resolve(address: &str) -> Option<SocketAddr> {
    address
        .to_socket_addrs()
        .ok()?
        .min_by_key(SocketAddr::is_ipv6)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};
    use shoal_v1::agents::AgentAttribute;

    use super::*;

    /// `web` has this definition. Its port `a` is published at `address`, and the ingress runs on 10.0.0.2.
    fn found(web: &Value, address: &str) -> Vec<String> {
        let other = json!({"ports": {"a": {"hostnames": ["shared.test/up"]}}});
        let agent = |(http, edge): (&str, &str)| AgentSummary {
            http: http.to_owned(),
            status: "connected".to_owned(),
            attributes: vec![AgentAttribute {
                name: "edge".to_owned(),
                value: edge.to_owned(),
            }],
            ..AgentSummary::default()
        };
        let ingress = json!({
            "enabled": true, "http_port": 80, "https_port": 443, "on": ["edge == true"],
            "trusted_proxies": [], "agents": 1, "failures": [], "certificates": [],
        });
        let survey = Survey {
            name: "web".to_owned(),
            document: from_value(json!({"service": {"web": web, "other": other}})).unwrap(),
            published: vec![PublishedPort {
                name: "a".to_owned(),
                addresses: vec![address.to_owned()],
                ..PublishedPort::default()
            }],
            ingress: from_value(ingress).unwrap(),
            agents: [("10.0.0.1:5051", "false"), ("10.0.0.2:5051", "true")]
                .map(agent)
                .into(),
            is_local: false,
        };
        let shown =
            |it: Found| it.map_or_else(|why| why, |it| format!("{} {:?}", it.name, it.addresses));
        survey.entrances().into_iter().map(shown).collect()
    }

    #[test]
    fn a_published_port_gets_a_get_only_from_its_own_health_check() {
        let (get, tcp) = ("GET :80/up [10.0.0.1:80]", "TCP :80 [10.0.0.1:80]");
        let web = |health| json!({"ports": {"a": {"publish": 80, "container": 90}, "b": {}}, "health": health});
        for (health, expected) in [
            (json!({"http": "/up?key=secret", "port": "a"}), get),
            (json!({"http": "/up", "port": 90}), get),
            (json!({"http": "/up", "port": 80}), tcp),
            (json!({"http": "/up", "port": "b"}), tcp),
            (json!({"command": "true"}), tcp),
            (json!([]), tcp),
        ] {
            assert_eq!(found(&web(health), "10.0.0.1:80/tcp+udp"), [expected]);
        }
        for (address, why) in [
            ("10.0.0.1:80/udp", "no agent listens for it"),
            (
                "127.0.0.1:80",
                "it has no address that this machine can use",
            ),
        ] {
            assert_eq!(
                found(&web(json!([])), address),
                [format!("TCP port 80: {why}")]
            );
        }
        assert_eq!(
            found(&json!({}), ""),
            ["the service has no published port and no route"]
        );
    }

    #[test]
    fn a_route_is_used_only_if_it_leads_to_the_health_check() {
        let route = |host, http| json!({"hostnames": [host], "http": http});
        for (port, expected) in [
            (
                route("a.test", json!({})),
                "GET http://a.test/up [10.0.0.2:80]",
            ),
            (
                json!({"hostnames": ["*.a.test", "a.test"], "tls": true}),
                "GET https://a.test/up [10.0.0.2:443]",
            ),
            (
                route("a.test/api", json!({"strip_prefix": true})),
                "GET http://a.test/api/up [10.0.0.2:80]",
            ),
            (
                route("a.test/u", json!({})),
                "does not cover the path of the health check",
            ),
            (route("shared.test", json!({})), "leads to shared.test/up"),
            (route("*.a.test", json!({})), "is a wildcard"),
            (
                route("a.test", json!({"redirect": "https://b.test"})),
                "only redirects",
            ),
            (
                route("a.test", json!({"forward_auth": "auth"})),
                "needs credentials",
            ),
        ] {
            let found = found(
                &json!({"ports": {"a": port}, "health": {"http": "/up"}}),
                "",
            );
            assert!(
                found.len() == 1 && found[0].ends_with(expected),
                "{found:?}"
            );
        }
        let web = json!({"ports": {"a": route("a.test", json!({}))}, "health": {"tcp": true}});
        assert_eq!(
            found(&web, ""),
            ["route a.test: its port has no plain HTTP health check"]
        );
    }
}
