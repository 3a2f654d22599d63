//! Derives the routes of the ingress from `hostnames`.

use std::collections::BTreeSet;

use shoal_api::HostPort;
use shoal_ingress::config::{ForwardAuth, Redirect, Rewrite};
pub use shoal_ingress::config::{Options, Route};
pub use shoal_ingress::range;
pub use shoal_workload::model::HttpOptions;
use shoal_workload::model::{self, HttpProtocol, Limit, Short, Size};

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
        let backends = if options.is_closed {
            &[]
        } else {
            self.backends
        };
        let locations = self.hostnames.iter().filter_map(|it| Location::parse(it));
        let routes = locations.map(|Location { host, path }| Route {
            service: self.service.to_owned(),
            host,
            path,
            tls: self.tls,
            backends: backends.iter().map(HostPort::to_string).collect(),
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
        priority: own.priority,
        is_closed: own.closed.is_some(),
        exempt_preflight: own.exempt_preflight,
        redirect_to_slash: own.redirect_to_slash,
        keep_authorization: own.keep_authorization,
        user_header: own.user_header.clone(),
        before_auth: own.before_auth.iter().cloned().map(rewrite).collect(),
        after_auth: own.after_auth.iter().cloned().map(rewrite).collect(),
    }
}

fn rewrite(own: model::Rewrite) -> Rewrite {
    Rewrite {
        clean_path: own.clean_path,
        url_regex: own.url_regex,
        redirect: own.redirect.unwrap_or_default(),
        is_permanent: own.permanent,
        strip_prefixes: own.strip_prefixes,
        add_prefix: own.add_prefix.unwrap_or_default(),
        headers: own.headers,
    }
}

/// Hides the instances of every host on which an ingress of release 0.4 could send a request to the wrong route.
pub fn hide_hosts_with_rules(routes: &mut [Route]) {
    let with_rules = routes.iter().filter(|it| it.has_rules());
    let hosts = BTreeSet::from_iter(with_rules.map(|it| it.host.clone()));
    for route in routes.iter_mut().filter(|it| hosts.contains(&it.host)) {
        route.hidden_backends.append(&mut route.backends);
        route.hidden_backends.append(&mut route.protected_backends);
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

        let mut all = [saved, routes("/c", "b.test/admin*")].concat();
        hide_hosts_with_rules(&mut all);
        let visible = all
            .iter()
            .map(|it| (it.backends.len(), it.instances().count()));
        assert_eq!(Vec::from_iter(visible), [(1, 1), (0, 1), (0, 1)]);
    }
}
