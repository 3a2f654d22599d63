//! Finds the instances that this agent's published ports and ingress cannot use, from failed traffic and from probes.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::HostPort;
use shoal_ingress::outcomes::Suspect;

use crate::listeners::Config;
use crate::protocol::Failure;
use crate::{explain_failure, http, limits};

/// Lists the instances to probe in `config`, and returns one failure for each service that has any.
///
/// An unreachable instance is probed until it accepts or leaves the routes, even if its clients have given up.
pub(crate) fn judge(
    config: &mut Config,
    hosts: &[http::Route],
    suspects: &[Suspect],
    unreachable: &BTreeMap<String, String>,
) -> Vec<Failure> {
    if suspects.is_empty() && unreachable.is_empty() {
        return Vec::new();
    }
    let published = config.routes.iter().flat_map(|route| {
        route.backends.iter().map(|it| {
            (
                &route.service,
                HostPort::new(&it.host, it.port as u16).to_string(),
            )
        })
    });
    let hosted = hosts
        .iter()
        .flat_map(|route| route.instances().map(|it| (&route.service, it.clone())));
    let suspects = BTreeSet::from_iter(
        suspects
            .iter()
            .map(|it| (&*it.service, &*it.address, it.accepts)),
    );
    let (mut probed, mut errors) = (BTreeSet::new(), BTreeMap::new());
    for (service, address) in published.chain(hosted) {
        let [refuses, fails] =
            [false, true].map(|it| suspects.contains(&(&**service, &*address, it)));
        let error = unreachable
            .get(&address)
            .map(|it| explain_failure(&address, it));
        if refuses || error.is_some() {
            probed.insert(address.clone());
        }
        let error = error.or_else(|| fails.then(|| format!("gets only errors or no response from {address}: the program may hang, or lack a dependency")));
        errors.extend(error.map(|it| (service.clone(), it)));
    }
    config.suspected = probed.into_iter().collect();
    let all = errors.into_iter().take(limits::ROUTES_FAILURES);
    all.map(|(service, error)| Failure {
        service,
        error,
        ..Failure::default()
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_connection_is_reported_only_while_probes_confirm_it() {
        let (service, address) = ("/web".to_owned(), "10.0.0.1:80".to_owned());
        let routes = [http::Route {
            service: service.clone(),
            backends: vec![address.clone()],
            ..Default::default()
        }];
        let (none, confirmed) = (
            BTreeMap::new(),
            BTreeMap::from([(address.clone(), "timed out".to_owned())]),
        );
        let counts = |routes: &[_], accepts: Option<bool>, unreachable| {
            let suspect = accepts.map(|accepts| Suspect {
                service: service.clone(),
                address: address.clone(),
                accepts,
            });
            let mut config = Config::default();
            let failures = judge(&mut config, routes, suspect.as_slice(), unreachable);
            (config.suspected.len(), failures.len())
        };
        assert_eq!(counts(&routes, None, &none), (0, 0));
        assert_eq!(counts(&routes, Some(false), &none), (1, 0));
        assert_eq!(counts(&routes, None, &confirmed), (1, 1));
        assert_eq!(counts(&[], None, &confirmed), (0, 0));
        assert_eq!(counts(&routes, Some(true), &none), (0, 1));
    }
}
