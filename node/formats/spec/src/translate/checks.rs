//! The health, readiness and informational checks of a service.

use std::collections::BTreeMap;

use super::container::{NOT_IN_PODS, is_empty, shell_or_argv};
use super::output::{At, Output, seconds};
use super::ports::ordered;
use crate::defaults::{CHECK_INTERVAL, HEALTH_FAILURES, HEALTH_GRACE, check_delay, check_timeout};
use crate::model::{Check, Command, Container, Health, Port, PortRef, Service};

type Ports = BTreeMap<String, Port>;

/// The port of a check.
enum Target<'a> {
    Named { name: &'a str, index: usize },
    Number(u16),
}

/// What a check does.
enum Probe<'a> {
    Http(&'a str, Target<'a>),
    Tcp(Target<'a>),
    Command(&'a Command),
}

fn target<'a>(out: &mut Output, at: &At, check: &Check, ports: &'a Ports) -> Option<Target<'a>> {
    let names: Vec<&str> = ordered(ports).into_iter().map(|(name, _)| name).collect();
    let index = match &check.port {
        Some(PortRef::Number(number)) => return Some(Target::Number(*number)),
        Some(PortRef::Name(name)) => names.iter().position(|own| own == name),
        None => (names.len() == 1).then_some(0),
    };
    if let Some(index) = index {
        let name = names[index];
        return Some(Target::Named { name, index });
    }
    let why = match (&check.port, names.join(", ")) {
        _ if names.is_empty() => {
            "there is no port to check; declare one, such as `ports.http = {}`".to_owned()
        }
        (Some(PortRef::Name(name)), all) => format!("unknown port `{name}`; the ports are: {all}"),
        (Some(PortRef::Number(_)) | None, all) => {
            format!("is required with several ports; choose one of: {all}")
        }
    };
    out.refuse(at, "port", why);
    None
}

/// Checks a check and sets its timing. `is_paced` says that its timeout must be shorter than its interval.
fn probe<'a>(
    out: &mut Output,
    at: &At,
    check: &'a Check,
    ports: &'a Ports,
    is_paced: bool,
) -> Option<Probe<'a>> {
    let interval = check.interval.unwrap_or(CHECK_INTERVAL);
    let timeout = check.timeout.unwrap_or(check_timeout(interval));
    let delay = check.delay.unwrap_or(check_delay(interval));
    out.name(at, "", "");
    out.set(at, "intervalSeconds", "interval", seconds(interval));
    out.set(at, "timeoutSeconds", "timeout", seconds(timeout));
    out.set(at, "delaySeconds", "delay", seconds(delay));
    if is_paced && timeout >= interval {
        let why = format!("must be shorter than `interval`, which is {interval}");
        out.refuse(at, "timeout", why);
    }
    if check.tls && check.http.is_none() {
        out.refuse(at, "tls", "needs `http`");
    }
    match (&check.http, check.tcp, &check.command) {
        (Some(path), false, None) => {
            if path.starts_with("http://") || path.starts_with("https://") {
                out.refuse(at, "http", "must be a path such as \"/health\", not a URL");
            }
            Some(Probe::Http(path, target(out, at, check, ports)?))
        }
        (None, true, None) => Some(Probe::Tcp(target(out, at, check, ports)?)),
        (None, false, Some(command)) => {
            out.refuse_any(at, &[("command", is_empty(command))], "is empty");
            let has_port = check.port.is_some();
            out.refuse_any(at, &[("port", has_port)], "has no effect on a `command`");
            Some(Probe::Command(command))
        }
        _ => {
            out.refuse(at, "", "set exactly one of `http`, `tcp` and `command`");
            None
        }
    }
}

fn scheme(check: &Check) -> &'static str {
    if check.tls { "HTTPS" } else { "HTTP" }
}

fn tolerance(out: &mut Output, at: &At, health: &Health) {
    let grace = seconds(health.grace.unwrap_or(HEALTH_GRACE));
    out.set(at, "gracePeriodSeconds", "grace", grace);
    let failures = health.failures.unwrap_or(HEALTH_FAILURES);
    out.set(at, "maxConsecutiveFailures", "failures", failures);
}

fn port_of_app(out: &mut Output, at: &At, target: &Target<'_>) {
    match target {
        Target::Named { index, .. } => out.set(at, "portIndex", "port", index),
        Target::Number(number) => out.set(at, "port", "port", number),
    }
}

/// A command as a line for a shell, which is all that an app's health check takes.
fn shell_line(command: &Command) -> String {
    match command {
        Command::Shell(line) => line.clone(),
        Command::Exec(words) => {
            let quoted = words.iter().map(|word| word.replace('\'', r"'\''"));
            format!("exec '{}'", Vec::from_iter(quoted).join("' '"))
        }
    }
}

/// Sets a check in the form that has one of the objects `http`, `tcp` and `exec`.
fn nested(
    out: &mut Output,
    at: &At,
    check: &Check,
    probe: Option<Probe<'_>>,
    port: fn(&mut Output, &At, &Target<'_>),
) {
    match probe {
        Some(Probe::Http(path, target)) => {
            out.set(at, "http/path", "http", path);
            out.set(at, "http/scheme", "tls", scheme(check));
            port(out, &at.join("http", ""), &target);
        }
        Some(Probe::Tcp(target)) => port(out, &at.join("tcp", ""), &target),
        Some(Probe::Command(command)) => {
            out.set(at, "exec/command", "command", shell_or_argv(command));
        }
        None => {}
    }
}

pub(super) fn of_app(out: &mut Output, service: &Service) {
    let (root, ports) = (At::default(), &service.ports);
    let list = root.join("healthChecks", "health");
    out.name(&list, "", "");
    for (index, health) in service.health.0.iter().enumerate() {
        let at = match service.health.0.len() {
            1 => out.next(&list),
            _ => out.next(&list).item(index),
        };
        let check = Check::from(health);
        match probe(out, &at, &check, ports, false) {
            Some(Probe::Http(path, target)) => {
                out.set(&at, "protocol", "tls", scheme(&check));
                out.set(&at, "path", "http", path);
                port_of_app(out, &at, &target);
            }
            Some(Probe::Tcp(target)) => {
                out.set(&at, "protocol", "tcp", "TCP");
                port_of_app(out, &at, &target);
            }
            Some(Probe::Command(command)) => {
                out.set(&at, "protocol", "command", "COMMAND");
                out.set(&at, "command/value", "command", shell_line(command));
            }
            None => {}
        }
        tolerance(out, &at, health);
        out.set(&at, "ipProtocol", "ipv6", health.ipv6.then_some("IPv6"));
    }
    if let Some(check) = &service.check {
        let at = root.join("check", "check");
        let probe = probe(out, &at, check, ports, false);
        nested(out, &at, check, probe, port_of_app);
        if service.ready.is_some() {
            out.refuse(&at, "", "cannot be combined with `ready`");
        }
    }
    let Some(ready) = &service.ready else {
        return;
    };
    let (at, check) = (root.join("readinessChecks/0", "ready"), Check::from(ready));
    if check.http.is_none() {
        return out.refuse(&at, "http", "is required: the path to request");
    }
    match probe(out, &at, &check, ports, true) {
        Some(Probe::Http(path, Target::Named { name, .. })) => {
            out.set(&at, "protocol", "tls", scheme(&check));
            out.set(&at, "path", "http", path);
            out.set(&at, "portName", "port", name);
            out.set(&at, "httpStatusCodesForReady", "statuses", &ready.statuses);
        }
        Some(_) => out.refuse(&at, "port", "must be the name of a port"),
        None => {}
    }
}

pub(super) fn of_pod(out: &mut Output, at: &At, own: &Container) {
    let endpoint = |out: &mut Output, at: &At, target: &Target<'_>| match target {
        Target::Named { name, .. } => out.set(at, "endpoint", "port", name),
        Target::Number(_) => out.refuse(at, "port", "must be the name of a port in a pod"),
    };
    if own.health.0.len() > 1 {
        out.refuse(at, "health", format!("more than one check {NOT_IN_PODS}"));
    }
    if let Some(health) = own.health.0.first() {
        let (at, check) = (at.join("healthCheck", "health"), Check::from(health));
        let probe = probe(out, &at, &check, &own.ports, true);
        nested(out, &at, &check, probe, endpoint);
        tolerance(out, &at, health);
        out.refuse_any(&at, &[("ipv6", health.ipv6)], NOT_IN_PODS);
    }
    if let Some(check) = &own.check {
        let at = at.join("check", "check");
        let probe = probe(out, &at, check, &own.ports, false);
        nested(out, &at, check, probe, endpoint);
    }
}
