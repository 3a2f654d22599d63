//! Directs an app's HTTP, HTTPS, TCP and readiness checks to its host address. `MESOS_*` checks stay on loopback.
//!
//! [`ServiceSpec`] is frozen and does not record which of the two a health check is. Its stored definition does, also
//! for services that release 0.1 wrote.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::Deserialize;
use shoal_api::check::Probe;
use shoal_api::task::Demand;
use shoal_api::{FormatLevel, ServiceSpec};

use crate::services::definitions::has_native_format;

#[derive(Debug, Default, Deserialize)]
struct Definition {
    #[serde(rename = "healthChecks")]
    health: Vec<Health>,
}

#[derive(Debug, Deserialize)]
struct Health {
    protocol: String,
}

/// Rewrites the checks among the `demands` of one instance, for an agent of this version.
pub(super) fn direct_to_host(demands: &mut [Demand], spec: &ServiceSpec, agent_version: &str) {
    // An agent of release 0.1 cannot resolve the placeholder or fall back to loopback.
    let is_old = FormatLevel::of_agent(agent_version) == FormatLevel::FIRST;
    if is_old || (!spec.is_checked() && spec.readiness.is_none()) {
        return;
    }
    let is_native = has_native_format(spec);
    let definition: Definition = match is_native {
        true => Definition::default(),
        false => serde_json::from_slice(&spec.definition).unwrap_or_default(),
    };
    let mut health = definition.health.iter();
    for demand in demands {
        if let Demand::HealthCheck(check) = demand
            && (is_native
                || health
                    .next()
                    .is_some_and(|it| !it.protocol.starts_with("MESOS_")))
        {
            use_host(&mut check.probe);
        } else if let Demand::Check(check) = demand
            && spec.readiness.is_some()
        {
            use_host(&mut check.probe);
        }
    }
}

fn use_host(probe: &mut Probe) {
    match probe {
        Probe::Command { .. } => {}
        Probe::Http { to, .. } | Probe::Https { to, .. } | Probe::Tcp { to } => {
            to.set_ip(match to.ip() {
                IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use shoal_api::check::{Check, HealthCheck, Pace};
    use shoal_api::service::{ProbePort, Readiness, ServiceProbe};

    use super::*;

    const PACE: Pace = Pace {
        delay: Duration::ZERO,
        interval: Duration::from_secs(2),
        timeout: Duration::from_secs(1),
    };

    /// Three health checks and a readiness check.
    fn demands(addresses: [&str; 4]) -> Vec<Demand> {
        let [health @ .., probe] = addresses.map(|to| Probe::Tcp {
            to: to.parse().unwrap(),
        });
        let health = health.map(|probe| {
            Demand::HealthCheck(HealthCheck {
                probe,
                pace: PACE,
                grace: Duration::ZERO,
                failures: 1,
            })
        });
        [&health[..], &[Demand::Check(Check { probe, pace: PACE })]].concat()
    }

    #[test]
    fn marathon_checks_go_to_the_host_unless_the_agent_is_old() {
        let mut spec = crate::services::tests::spec(1, 1);
        spec.definition =
            r#"{"healthChecks":[{"protocol":"MESOS_TCP"},{"protocol":"TCP"},{"protocol":"HTTP"}]}"#
                .into();
        spec.readiness = Some(Readiness {
            probe: ServiceProbe::Tcp {
                port: ProbePort::Index(0),
            },
            pace: PACE,
            statuses: vec![200],
        });
        let loopback = ["127.0.0.1:1", "127.0.0.1:2", "[::1]:3", "127.0.0.1:4"];
        let host = ["127.0.0.1:1", "0.0.0.0:2", "[::]:3", "0.0.0.0:4"];
        for (version, expected) in [("1.11.0", loopback), ("0.2.0", host)] {
            let mut actual = demands(loopback);
            direct_to_host(&mut actual, &spec, version);
            assert_eq!(actual, demands(expected), "{version}");
        }
    }
}
