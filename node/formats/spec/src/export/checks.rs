//! The health, readiness and informational checks of a service.

use shoal_api::check::Pace;
use shoal_api::service::{ProbePort, Readiness, ServiceCheck, ServiceHealth, ServiceProbe};

use super::container::command;
use super::source::{Source, duration, unless};
use crate::defaults::{CHECK_INTERVAL, HEALTH_FAILURES, HEALTH_GRACE, check_delay, check_timeout};
use crate::model::{Check, Health, PortRef, Ready};

/// The fields of all three kinds of check, in apps and in pods.
const FIELDS: &str = "protocol path port portIndex portName command/value ipProtocol httpStatusCodesForReady \
    delaySeconds intervalSeconds timeoutSeconds gracePeriodSeconds maxConsecutiveFailures exec/command \
    http/path http/scheme http/port http/portIndex http/endpoint tcp/port tcp/portIndex tcp/endpoint";

/// Converts the checks of one container.
pub(super) struct Checks<'a> {
    /// The names of all ports of the service, in order.
    pub(super) names: &'a [String],
    /// Whether the container has one port, which a check then need not name.
    pub(super) has_one_port: bool,
}

impl Checks<'_> {
    pub(super) fn health(&self, source: &mut Source, at: &str, health: &ServiceHealth) -> Health {
        Health {
            grace: unless(duration(health.grace), HEALTH_GRACE),
            failures: unless(health.failures, HEALTH_FAILURES),
            ipv6: health.host.is_ipv6(),
            ..self.probe(source, at, &health.probe, health.pace).into()
        }
    }

    pub(super) fn check(&self, source: &mut Source, at: &str, check: &ServiceCheck) -> Check {
        self.probe(source, at, &check.probe, check.pace)
    }

    pub(super) fn ready(&self, source: &mut Source, ready: &Readiness) -> Ready {
        let at = "/readinessChecks/0";
        source.skip_default(at, "name", "readinessCheck");
        Ready {
            statuses: unless(ready.statuses.clone(), vec![200]).unwrap_or_default(),
            ..self.probe(source, at, &ready.probe, ready.pace).into()
        }
    }

    fn probe(&self, source: &mut Source, at: &str, probe: &ServiceProbe, pace: Pace) -> Check {
        source.skip(at, FIELDS);
        let interval = duration(pace.interval);
        let mut check = Check {
            interval: unless(interval, CHECK_INTERVAL),
            timeout: unless(duration(pace.timeout), check_timeout(interval)),
            delay: unless(duration(pace.delay), check_delay(interval)),
            tls: matches!(probe, ServiceProbe::Https { .. }),
            ..Check::default()
        };
        match probe {
            ServiceProbe::Command(own) => check.command = Some(command(own)),
            ServiceProbe::Tcp { port } => (check.tcp, check.port) = (true, self.port(*port)),
            ServiceProbe::Http { port, path } | ServiceProbe::Https { port, path } => {
                (check.http, check.port) = (Some(path.to_string()), self.port(*port));
            }
        }
        check
    }

    fn port(&self, port: ProbePort) -> Option<PortRef> {
        match port {
            ProbePort::Number(number) => Some(PortRef::Number(number)),
            ProbePort::Index(_) if self.has_one_port => None,
            ProbePort::Index(index) => self
                .names
                .get(usize::from(index))
                .cloned()
                .map(PortRef::Name),
        }
    }
}
