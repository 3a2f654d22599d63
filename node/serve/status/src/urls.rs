//! The URLs at which clients reach a service.

use shoal_api::ServiceId;
use shoal_builtin::services::ServiceRow;
use shoal_master::State;
use shoal_proxy::setup::Settings;
use shoal_routes::table::Deriver;
use shoal_v1::published::PublishedPort;

use crate::observed::AgentReports;
use crate::published;

/// The host names in the ingress, if it is enabled, then one address of each published port.
pub(crate) fn of(
    reports: &AgentReports,
    state: &State,
    id: &ServiceId,
    row: &ServiceRow,
) -> Vec<String> {
    let endpoints = Deriver::default().endpoints_of(state, id, row);
    let mut urls = Vec::new();
    if let Some(Settings { setup, .. }) = Settings::of(&state.records) {
        for exposure in endpoints.iter().map(|it| &it.exposure) {
            let (scheme, port) = match exposure.tls {
                true => ("https", setup.https_port),
                false => ("http", setup.http_port),
            };
            let names = exposure.hostnames.iter();
            urls.extend(names.filter_map(|name| of_hostname(scheme, port, name)));
        }
    }
    let ports = published::describe(state, reports, endpoints);
    urls.extend(ports.iter().filter_map(of_port));
    urls
}

/// `name` can have a path. Port 0 means that the ingress does not listen.
fn of_hostname(scheme: &str, port: u32, name: &str) -> Option<String> {
    let name = name.trim_end_matches(['*', '$']);
    let (host, path) = name.split_at(name.find('/').unwrap_or(name.len()));
    match (scheme, port) {
        (_, 0) => None,
        ("http", 80) | ("https", 443) => Some(format!("{scheme}://{name}")),
        _ => Some(format!("{scheme}://{host}:{port}{path}")),
    }
}

/// A definition names no application protocol, so the scheme comes from the port's name or its customary number.
fn of_port(port: &PublishedPort) -> Option<String> {
    let first = port.addresses.first()?.as_str();
    let (address, protocols) = first.split_once('/').unwrap_or((first, "tcp"));
    let scheme = match (port.name.as_str(), port.port) {
        _ if protocols == "udp" => "udp",
        (name @ ("http" | "https"), _) => name,
        (_, 443 | 8443) => "https",
        ("web", _) | (_, 80 | 3000 | 5000 | 8000..=8099) => "http",
        _ => "tcp",
    };
    Some(format!("{scheme}://{address}"))
}

#[cfg(test)]
mod tests {
    use super::of_hostname;

    #[test]
    fn a_port_precedes_the_path_unless_it_is_the_default() {
        let url = |port| of_hostname("https", port, "a.test/api");
        assert_eq!(url(443).unwrap(), "https://a.test/api");
        assert_eq!(url(8443).unwrap(), "https://a.test:8443/api");
        assert_eq!(url(0), None);
    }
}
