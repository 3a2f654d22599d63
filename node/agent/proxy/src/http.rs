//! Derives the routes of the ingress from `hostnames`.

use shoal_api::HostPort;
use shoal_ingress::config::{ForwardAuth, Redirect};
pub use shoal_ingress::config::{Options, Route};
pub use shoal_workload::model::HttpOptions;
use shoal_workload::model::{HttpProtocol, Limit, Short, Size};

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
    pub fn routes(self, options: &Options) -> Vec<Route> {
        let locations = self.hostnames.iter().filter_map(|it| Location::parse(it));
        let routes = locations.map(|Location { host, path }| Route {
            service: self.service.to_owned(),
            host,
            path,
            tls: self.tls,
            backends: self.backends.iter().map(HostPort::to_string).collect(),
            ..Route::default()
        });
        routes.map(|it| it.with_options(options.clone())).collect()
    }
}

/// Translates a port's `http` table. `auth_backends` are the ready instances of its `forward_auth` service.
pub fn options(own: &HttpOptions, auth_backends: &[HostPort]) -> Options {
    Options {
        sticky: own.sticky,
        grpc: own.protocol == Some(HttpProtocol::Grpc),
        response_timeout_ms: own.response_timeout.map(|it| it.0),
        max_body_bytes: own.max_body.map(|limit| match limit {
            Limit::At(Size(mebibytes)) => (mebibytes * 1024.0 * 1024.0).ceil() as u64,
            Limit::Unlimited => 0,
        }),
        redirect: own.redirect.as_ref().map(|Short(it)| Redirect {
            to: it.to.clone(),
            status: it.status.map_or(0, u32::from),
        }),
        strip_prefix: own.strip_prefix,
        response_headers: own.response_headers.clone(),
        allow: own.allow.clone().unwrap_or_default(),
        basic_auth: own.basic_auth.clone(),
        forward_auth: own.forward_auth.as_ref().map(|Short(it)| ForwardAuth {
            service: it.id().map(|id| id.to_string()).unwrap_or_default(),
            backends: auth_backends.iter().map(HostPort::to_string).collect(),
            path: it.path.clone().unwrap_or_default(),
            headers: it.headers.clone(),
        }),
        no_access_log: own.access_log == Some(false),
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
            .routes(&Options::default())
        };
        let saved = [routes("/a", "old.test"), routes("/b", "b.test")].concat();
        let all = merge(&routes("/a", "A.test/Api/"), &saved);
        let found: Vec<_> = all.iter().map(|it| (&*it.host, &*it.path)).collect();
        assert_eq!(found, [("a.test", "/Api"), ("b.test", "")]);
        assert_eq!(all[0].backends, ["[fd00::1]:80"]);
    }
}
