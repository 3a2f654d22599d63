//! Resolves the options of routes, for the routes of the cluster and for the plans of sites.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::services::ServiceRow;
use shoal_site::plan::HttpPort;
use shoal_workload::Decoded;
use shoal_workload::model::{ForwardAuth, HttpOptions, Short};

use crate::ledger::state::State;

impl State {
    /// The service that approves the requests for `spec`. In a site, the name of a definition with `sites` stands for
    /// that site's member.
    ///
    /// # Errors
    /// Why the ingress cannot use it, as the predicate of a sentence.
    pub fn auth_service(
        &self,
        spec: &ServiceSpec,
        auth: &ForwardAuth,
    ) -> Result<(ServiceId, &ServiceRow), String> {
        let site = spec.site().map(|it| &it.site);
        let member = auth.id().zip(site).and_then(|(id, site)| {
            let site = site.to_ascii_lowercase().replace('_', "-");
            ServiceId::new(&format!("{id}/{site}")).ok()
        });
        let mut ids = auth.id().into_iter().chain(member);
        let found = ids.find_map(|id| self.services.service(&id).map(|row| (id, row)));
        let (id, row) = found.ok_or("does not exist")?;
        if row.spec.site().map(|it| &it.site) != site {
            return Err("is not in the same site".to_owned());
        }
        let port = auth.port_name();
        match row
            .spec
            .ports
            .iter()
            .any(|it| it.name.as_deref() == Some(port))
        {
            true => Ok((id, row)),
            false => Err(format!("has no port `{port}`")),
        }
    }

    /// The services to which the ingress connects for forward authentication.
    pub fn auth_services(&self) -> BTreeSet<ServiceId> {
        let mut all = BTreeSet::new();
        for (_, row) in self.services.services() {
            let decoded = Decoded::of(&row.spec);
            for Short(auth) in decoded.all_http().filter_map(|it| it.forward_auth.as_ref()) {
                all.extend(self.auth_service(&row.spec, auth).ok().map(|it| it.0));
            }
        }
        all
    }

    /// The options as the ingress applies them: closed if one of their `middlewares` is outdated, and without those.
    pub fn effective_options(&self, own: &HttpOptions) -> HttpOptions {
        let find = |id: &ServiceId| Some(Decoded::of(&self.services.service(id)?.spec));
        HttpOptions {
            closed: own.why_closed(find),
            middlewares: BTreeMap::new(),
            ..own.clone()
        }
    }

    /// The ports with host names of a site's service.
    pub(crate) fn plan_http(&self, spec: &ServiceSpec, hidden: &HiddenHosts) -> Vec<HttpPort> {
        let decoded = Decoded::of(spec);
        let named = decoded
            .exposures()
            .iter()
            .filter(|(_, it)| !it.hostnames.is_empty());
        let ports = named.map(|(name, port)| {
            let options = decoded.http(name);
            let auth =
                options.and_then(|it| self.auth_service(spec, &it.forward_auth.as_ref()?.0).ok());
            // A wildcard would receive the requests for a hidden name.
            let is_hidden =
                |entry: &String| entry.starts_with('*') || hidden.protected.contains(&host(entry));
            let meets_rules = port.hostnames.iter().any(|entry| {
                hidden.with_rules.contains(&host(entry))
                    || entry.starts_with('*') && !hidden.with_rules.is_empty()
            });
            let options = options.map(|it| self.effective_options(it));
            let (hidden_hostnames, hostnames) = port.hostnames.iter().cloned().partition(is_hidden);
            HttpPort {
                name: name.clone(),
                hostnames,
                tls: port.tls,
                hidden_hostnames,
                options: match meets_rules {
                    true => Some(options.unwrap_or_default().encode_with_rules()),
                    false => options.as_ref().map(HttpOptions::encode),
                },
                auth_service: auth.map(|it| it.0.to_string()),
            }
        });
        ports.collect()
    }
}

/// The host names of a site that agents of earlier releases must not serve.
#[derive(Default)]
pub(crate) struct HiddenHosts {
    /// Hidden from release 0.3.
    protected: BTreeSet<String>,
    /// Hidden from release 0.4 too.
    with_rules: BTreeSet<String>,
}

impl HiddenHosts {
    pub(crate) fn of<'a>(services: impl Iterator<Item = &'a ServiceSpec>) -> HiddenHosts {
        let mut all = HiddenHosts::default();
        for spec in services {
            let decoded = Decoded::of(spec);
            let with_rules = Vec::from_iter(decoded.entries_with_rules().map(|it| host(it)));
            all.protected.extend(protected_hosts(spec));
            all.protected.extend(with_rules.clone());
            all.with_rules.extend(with_rules);
        }
        all
    }
}

/// The hosts of a service that restricts access to any of its ports. An agent of release 0.3.0 can mistake one port for
/// another during an update, so the hosts of the other ports count too.
fn protected_hosts(spec: &ServiceSpec) -> Vec<String> {
    let decoded = Decoded::of(spec);
    let is_protected = decoded.all_http().any(HttpOptions::is_protected);
    let ports = decoded.exposures().iter().filter(|_| is_protected);
    ports
        .flat_map(|(_, it)| &it.hostnames)
        .map(|it| host(it))
        .collect()
}

fn host(entry: &str) -> String {
    entry
        .split('/')
        .next()
        .unwrap_or(entry)
        .to_ascii_lowercase()
}
