//! Health and readiness checks of apps. Source: Marathon.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};
use shoal_api::Command;
use shoal_api::check::Pace;
use shoal_api::service::{
    ProbePort, Readiness, ServiceCheck, ServiceHealth, ServicePort, ServiceProbe,
};

use crate::app::Reader;
use crate::fields::{Fields, number};
use crate::limits::{CHECKS, PORTS};

impl Reader<'_> {
    pub(crate) fn pace(&mut self, fields: Fields<'_, '_>, defaults: (u64, u64, u64)) -> Pace {
        let mut of = |name, default| {
            let given = fields.seconds(name, self.mistakes);
            given.unwrap_or(Duration::from_secs(default))
        };
        Pace {
            delay: of("delaySeconds", defaults.0),
            interval: of("intervalSeconds", defaults.1),
            timeout: of("timeoutSeconds", defaults.2),
        }
    }

    /// Parses the health checks. An instance is healthy if all of them pass. Source: Marathon.
    pub(crate) fn health(&mut self, ports: usize) -> Vec<ServiceHealth> {
        let given = self.fields.objects("healthChecks", self.mistakes);
        if given.len() > CHECKS {
            let why = format!("must have at most {CHECKS} elements");
            self.mistakes.of_rule(&self.fields.at("healthChecks"), why);
            return Vec::new();
        }
        let (mut checks, mut shown) = (Vec::new(), Vec::new());
        for (object, path) in &given {
            let (check, text) = self.health_check(object, path, ports);
            checks.push(check);
            shown.push(text);
        }
        let by_mesos = shown.iter().filter(|check| {
            let protocol = check["protocol"].as_str();
            protocol.is_some_and(|protocol| protocol.starts_with("MESOS_"))
        });
        if by_mesos.count() > 1 {
            let why = "AppDefinition can contain at most one Mesos health check";
            self.mistakes.of_rule(&self.fields.at(""), why);
        }
        if !shown.is_empty() {
            self.put("healthChecks", Value::from(shown));
        }
        checks
    }

    fn health_check(
        &mut self,
        object: &Map<String, Value>,
        path: &str,
        ports: usize,
    ) -> (ServiceHealth, Value) {
        let fields = Fields::new(object, path);
        let protocol = fields.text("protocol", self.mistakes).unwrap_or("HTTP");
        let index = fields.whole("portIndex", PORTS as u64, self.mistakes);
        let number = fields.whole("port", u16::MAX.into(), self.mistakes);
        let port = probe_port(number, index);
        let probe = self.probe(fields, protocol, port);
        self.check_port(&probe, ports, path);
        let mut pace = self.pace(fields, (15, 60, 20));
        if !protocol.starts_with("MESOS_") && fields.get("delaySeconds").is_none() {
            // The first check runs soon after the start. Source: Marathon.
            pace.delay = pace.interval.min(Duration::from_secs(5));
        }
        let grace = fields.seconds("gracePeriodSeconds", self.mistakes);
        let failures = fields.whole("maxConsecutiveFailures", u32::MAX.into(), self.mistakes);
        let host = match fields.text("ipProtocol", self.mistakes) {
            Some("IPv4") | None => Ipv4Addr::LOCALHOST.into(),
            Some("IPv6") => Ipv6Addr::LOCALHOST.into(),
            Some(_) => {
                self.mistakes
                    .of_type(&fields.at("ipProtocol"), "error.unknown.enum.literal");
                Ipv4Addr::LOCALHOST.into()
            }
        };
        let health = ServiceHealth {
            probe,
            host,
            pace,
            grace: grace.unwrap_or(Duration::from_secs(300)),
            failures: failures.unwrap_or(3) as u32,
        };
        let mut shown = Value::Object(object.clone());
        shown["protocol"] = json!(protocol);
        shown["gracePeriodSeconds"] = seconds(health.grace);
        shown["intervalSeconds"] = seconds(pace.interval);
        shown["timeoutSeconds"] = seconds(pace.timeout);
        shown["maxConsecutiveFailures"] = json!(health.failures);
        if number.is_none() && protocol != "COMMAND" {
            shown["portIndex"] = json!(index.unwrap_or(0));
        }
        (health, shown)
    }

    fn probe(&mut self, fields: Fields<'_, '_>, protocol: &str, port: ProbePort) -> ServiceProbe {
        match protocol {
            "HTTP" | "HTTPS" | "MESOS_HTTP" | "MESOS_HTTPS" => {
                let path = fields.text("path", self.mistakes).unwrap_or("/");
                by_http(protocol, port, path)
            }
            "TCP" | "MESOS_TCP" => ServiceProbe::Tcp { port },
            "COMMAND" => {
                let (command, place) = (
                    fields.object("command", self.mistakes),
                    fields.at("command"),
                );
                let value = command
                    .and_then(|command| Fields::new(command, &place).text("value", self.mistakes));
                if value.is_none() {
                    self.mistakes
                        .of_type(&fields.at("command/value"), "error.path.missing");
                }
                ServiceProbe::Command(Command::Shell(Arc::from(value.unwrap_or("false"))))
            }
            _ => {
                self.mistakes
                    .of_type(&fields.at("protocol"), "error.unknown.enum.literal");
                ServiceProbe::Tcp { port }
            }
        }
    }

    fn check_port(&mut self, probe: &ServiceProbe, ports: usize, path: &str) {
        let port = match probe {
            ServiceProbe::Command(_) => return,
            ServiceProbe::Http { port, .. }
            | ServiceProbe::Https { port, .. }
            | ServiceProbe::Tcp { port } => port,
        };
        if matches!(port, ProbePort::Index(index) if usize::from(*index) >= ports) {
            let why = "Health check port indices must address an element of the ports array or container port mappings.";
            self.mistakes.of_rule(path, why);
        }
    }

    /// Parses `check`. As in Mesos, its result is reported but never restarts a task.
    pub(crate) fn check(&mut self, ports: usize) -> Option<ServiceCheck> {
        let given = self.fields.object("check", self.mistakes)?;
        let path = self.fields.at("check");
        let fields = Fields::new(given, &path);
        if self
            .fields
            .get("readinessChecks")
            .is_some_and(|all| *all != json!([]))
        {
            let why = "cannot be combined with readinessChecks, because an agent runs only one of the two; \
                       healthChecks are allowed";
            self.mistakes.of_rule(&path, why);
        }
        let kinds = ["http", "tcp", "exec"];
        let kinds = kinds.iter().filter(|kind| fields.get(kind).is_some());
        let kinds: Vec<&str> = kinds.copied().collect();
        let [kind] = kinds[..] else {
            let why = "must specify a single type of check, http, tcp, or exec";
            self.mistakes.of_rule(&path, why);
            return None;
        };
        let (object, inner) = (fields.object(kind, self.mistakes)?, fields.at(kind));
        let how = Fields::new(object, &inner);
        let number = how.whole("port", u16::MAX.into(), self.mistakes);
        let index = how.whole("portIndex", PORTS as u64, self.mistakes);
        let port = probe_port(number, index);
        let probe = match kind {
            "exec" => ServiceProbe::Command(self.words(how)?),
            "tcp" => ServiceProbe::Tcp { port },
            _ => {
                let scheme = how.text("scheme", self.mistakes).unwrap_or("HTTP");
                if scheme != "HTTPS" && !scheme.eq_ignore_ascii_case("HTTP") {
                    self.mistakes
                        .of_type(&how.at("scheme"), "error.unknown.enum.literal");
                }
                let path = how.text("path", self.mistakes).unwrap_or("/");
                by_http(scheme, port, path)
            }
        };
        self.check_port(&probe, ports, &inner);
        let pace = self.pace(fields, (15, 60, 20));
        self.put("check", Value::Object(given.clone()));
        Some(ServiceCheck { probe, pace })
    }

    /// Parses a command, given as a shell line or as an argument vector.
    pub(crate) fn words(&mut self, fields: Fields<'_, '_>) -> Option<Command> {
        let (object, path) = (
            fields.object("command", self.mistakes),
            fields.at("command"),
        );
        let nothing = Map::new();
        let fields = Fields::new(object.unwrap_or(&nothing), &path);
        let line = fields.text("shell", self.mistakes);
        let words = fields.texts("argv", self.mistakes);
        match (line, words.first()) {
            (Some(line), None) => Some(Command::Shell(Arc::from(line))),
            (None, Some(program)) => Some(Command::Exec {
                program: Arc::from(*program),
                arguments: words.iter().map(|word| Arc::from(*word)).collect(),
            }),
            (Some(_), Some(_)) | (None, None) => {
                let why = "specify either `shell` or `argv`, never both";
                self.mistakes.of_rule(&path, why);
                None
            }
        }
    }

    /// Parses the readiness check. Source: Marathon.
    pub(crate) fn readiness(&mut self, ports: &[ServicePort]) -> Option<Readiness> {
        let checks = self.fields.objects("readinessChecks", self.mistakes);
        if checks.len() > 1 {
            let why = "must have at most 1 element";
            self.mistakes
                .of_rule(&self.fields.at("readinessChecks"), why);
        }
        let (object, path) = checks.first()?;
        let fields = Fields::new(object, path);
        let protocol = fields.text("protocol", self.mistakes).unwrap_or("HTTP");
        if !["HTTP", "HTTPS"].contains(&protocol) {
            self.mistakes
                .of_type(&fields.at("protocol"), "error.unknown.enum.literal");
        }
        let name = fields.text("portName", self.mistakes).unwrap_or("http-api");
        let index = ports
            .iter()
            .position(|port| port.name.as_deref() == Some(name));
        if index.is_none() {
            let why = format!("No port definition reference for portName {name}");
            self.mistakes.of_rule(&fields.at("portName"), why);
        }
        let given = fields.list("httpStatusCodesForReady", self.mistakes);
        let statuses = given
            .iter()
            .filter_map(|status| u16::try_from(status.as_u64()?).ok());
        let mut statuses: Vec<u16> = statuses.collect();
        if statuses.len() < given.len() {
            self.mistakes.of_type(
                &fields.at("httpStatusCodesForReady"),
                "error.expected.jsnumber",
            );
        }
        if statuses.is_empty() {
            statuses.push(200);
        }
        let path = fields.text("path", self.mistakes).unwrap_or("/");
        let pace = self.pace(fields, (0, 30, 10));
        let (timeout, interval) = (pace.timeout.as_secs_f64(), pace.interval.as_secs_f64());
        if timeout >= interval {
            let why = format!("got {timeout}, expected less than {interval}");
            self.mistakes.of_rule(&fields.at("timeoutSeconds"), why);
        }
        let port = ProbePort::Index(index.unwrap_or(0) as u16);
        let readiness = Readiness {
            probe: by_http(protocol, port, path),
            pace,
            statuses,
        };
        self.put("readinessChecks", json!([object]));
        Some(readiness)
    }
}

/// Port 0 counts as absent: nothing can listen on it.
fn probe_port(number: Option<u64>, index: Option<u64>) -> ProbePort {
    match number {
        None | Some(0) => ProbePort::Index(index.unwrap_or(0) as u16),
        Some(number) => ProbePort::Number(number as u16),
    }
}

/// A duration as a JSON number of seconds.
pub(crate) fn seconds(time: Duration) -> Value {
    number(time.as_secs_f64())
}

/// The probe for a protocol whose name ends in HTTP or HTTPS.
pub(crate) fn by_http(protocol: &str, port: ProbePort, path: &str) -> ServiceProbe {
    // Like Marathon, add a missing leading slash.
    let path = match path.starts_with('/') {
        true => Arc::from(path),
        false => Arc::from(format!("/{path}")),
    };
    match protocol.ends_with("HTTPS") {
        true => ServiceProbe::Https { port, path },
        false => ServiceProbe::Http { port, path },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::App;

    #[test]
    fn services_are_asked_by_https_as_by_http() {
        let read = |protocol: &str| {
            let app = json!({
                "id": "/a", "cmd": "x", "portDefinitions": [{ "name": "tls", "port": 0 }],
                "healthChecks": [{ "protocol": protocol, "path": "live" }],
                "readinessChecks": [{ "protocol": "HTTPS", "portName": "tls" }],
            });
            App::read_named(app.as_object().unwrap()).unwrap().spec
        };
        let port = ProbePort::Index(0);
        let (live, root): (Arc<str>, Arc<str>) = (Arc::from("/live"), Arc::from("/"));
        let (path, by_tls) = (Arc::clone(&live), read("MESOS_HTTPS"));
        assert_eq!(by_tls.health[0].probe, ServiceProbe::Https { port, path });
        assert_eq!(by_tls.health[0].probe, read("HTTPS").health[0].probe);
        let plain = read("HTTP").health.remove(0).probe;
        assert_eq!(plain, ServiceProbe::Http { port, path: live });
        let ready = by_tls.readiness.unwrap().probe;
        assert_eq!(ready, ServiceProbe::Https { port, path: root });
    }

    #[test]
    fn a_check_has_one_kind() {
        let read = |check: Value| {
            let app = json!({ "id": "/a", "cmd": "x", "check": check });
            App::read_named(app.as_object().unwrap()).map(|app| app.spec.check.unwrap())
        };
        let line = json!({ "exec": { "command": { "shell": "true" } }, "intervalSeconds": 5 });
        let by_line = read(line).unwrap();
        let command = Command::Shell(Arc::from("true"));
        assert_eq!(by_line.probe, ServiceProbe::Command(command));
        assert_eq!(by_line.pace.interval, Duration::from_secs(5));
        let port = ProbePort::Index(0);
        let by_tcp = read(json!({ "tcp": {} })).unwrap();
        assert_eq!(by_tcp.probe, ServiceProbe::Tcp { port });
        for (check, why) in [
            (json!({}), "single type"),
            (json!({ "tcp": {}, "http": {} }), "single type"),
            (json!({ "exec": {} }), "never both"),
            (json!({ "http": { "portIndex": 1 } }), "port indices"),
        ] {
            let told = read(check).unwrap_err().to_json().to_string();
            assert!(told.contains(why), "{told}");
        }
        let both = json!({
            "id": "/a", "cmd": "x", "check": { "tcp": {} },
            "readinessChecks": [{ "portName": "default" }],
        });
        let told = App::read_named(both.as_object().unwrap()).unwrap_err();
        assert!(told.to_json().to_string().contains("readinessChecks"));
    }

    #[test]
    fn instances_are_asked_by_either_protocol_of_the_internet() {
        let app = json!({ "id": "/a", "cmd": "x", "healthChecks": [{ "ipProtocol": "IPv6" }, {}] });
        let spec = App::read_named(app.as_object().unwrap()).unwrap().spec;
        let hosts = spec.health.iter().map(|check| check.host.to_string());
        assert_eq!(hosts.collect::<Vec<_>>(), ["::1", "127.0.0.1"]);
    }

    #[test]
    fn no_value_of_a_check_is_replaced_by_a_default() {
        let read = |name: &str, value: Value| {
            let app = json!({ "id": "/a", "cmd": "x", name: value });
            App::read_named(app.as_object().unwrap()).map(|app| app.spec)
        };
        assert!(read("check", json!({ "http": { "scheme": "TLS" } })).is_err());
        let ready = json!([{ "portName": "default", "httpStatusCodesForReady": ["204"] }]);
        assert!(read("readinessChecks", ready).is_err());
        let spec = read(
            "healthChecks",
            json!([{ "protocol": "TCP", "port": 0, "portIndex": 0 }]),
        )
        .unwrap();
        assert_eq!(
            spec.health[0].probe,
            ServiceProbe::Tcp {
                port: ProbePort::Index(0)
            }
        );
    }
}
