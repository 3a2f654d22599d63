//! Derives the routes of the ingress from `hostnames`.

use shoal_api::HostPort;
pub use shoal_ingress::config::Route;

use crate::exposure::Location;

/// A port of a service, as a master or a member of a site knows it.
#[derive(Clone, Copy, Debug)]
pub struct Port<'a> {
    /// The service id.
    pub service: &'a str,
    /// Its `hostnames`.
    pub hostnames: &'a [String],
    /// Its `tls`.
    pub tls: bool,
    /// The ready instances.
    pub backends: &'a [HostPort],
}

impl Port<'_> {
    /// One route for each valid entry of `hostnames`.
    pub fn routes(self) -> Vec<Route> {
        let locations = self.hostnames.iter().filter_map(|it| Location::parse(it));
        let routes = locations.map(|Location { host, path }| Route {
            service: self.service.to_owned(),
            host,
            path,
            tls: self.tls,
            backends: self.backends.iter().map(HostPort::to_string).collect(),
        });
        routes.collect()
    }
}

/// The routes of a site, then those of the cluster without the services that have moved to the site.
pub(crate) fn merge(site: &[Route], cluster: &[Route]) -> Vec<Route> {
    let is_elsewhere = |route: &&Route| site.iter().all(|own| own.service != route.service);
    let others = cluster.iter().filter(is_elsewhere);
    site.iter().chain(others).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_replaces_the_saved_routes_of_its_services() {
        let backends = [HostPort::new("fd00::1", 80)];
        let routes = |service, entry: &str| {
            let hostnames = &[entry.to_owned(), "not valid".to_owned()];
            Port {
                service,
                hostnames,
                tls: true,
                backends: &backends,
            }
            .routes()
        };
        let saved = [routes("/a", "old.test"), routes("/b", "b.test")].concat();
        let all = merge(&routes("/a", "A.test/Api/"), &saved);
        let found: Vec<_> = all.iter().map(|it| (&*it.host, &*it.path)).collect();
        assert_eq!(found, [("a.test", "/Api"), ("b.test", "")]);
        assert_eq!(all[0].backends, ["[fd00::1]:80"]);
    }
}
