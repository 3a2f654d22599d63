//! Validates and translates the checks and health checks of a task.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::check::{Check, HealthCheck, Pace, Probe};

use super::command;
use crate::proto::v1;
use crate::proto::v1::check_info::Type as CheckType;
use crate::proto::v1::health_check::Type as HealthType;
use crate::proto::v1::network_info::Protocol;

/// Infers a missing health check type from its `command` or `http` field.
pub fn infer_type(task: &mut v1::TaskInfo) {
    if let Some(check) = &mut task.health_check
        && check.r#type.is_none()
    {
        if check.command.is_some() && check.http.is_none() {
            check.set_type(HealthType::Command);
        } else if check.http.is_some() && check.command.is_none() {
            check.set_type(HealthType::Http);
        }
    }
}

/// Validates a check.
///
/// # Errors
/// The first validation error.
pub fn check(info: &v1::CheckInfo) -> Result<(), String> {
    if info.r#type.is_none() {
        return Err("CheckInfo must specify 'type'".to_owned());
    }
    match info.r#type() {
        CheckType::Unknown => return Err("'UNKNOWN' is not a valid check type".to_owned()),
        CheckType::Command => {
            let command = info
                .command
                .as_ref()
                .ok_or_else(|| expecting("command", "COMMAND check"))?;
            let command = command.command.as_ref();
            something_to_run(command, "Command check")?;
            environment(command, "Check")?;
        }
        CheckType::Http => {
            let http = info
                .http
                .as_ref()
                .ok_or_else(|| expecting("http", "HTTP check"))?;
            path(http.path.as_deref(), "HTTP check")?;
        }
        CheckType::Tcp => {
            info.tcp
                .as_ref()
                .ok_or_else(|| expecting("tcp", "TCP check"))?;
        }
    }
    not_negative("delay_seconds", info.delay_seconds())?;
    not_negative("interval_seconds", info.interval_seconds())?;
    not_negative("timeout_seconds", info.timeout_seconds())
}

/// Validates a health check.
///
/// # Errors
/// The first validation error.
pub fn health_check(info: &v1::HealthCheck) -> Result<(), String> {
    if info.r#type.is_none() {
        return Err("HealthCheck must specify 'type'".to_owned());
    }
    match info.r#type() {
        HealthType::Unknown => {
            return Err("'UNKNOWN' is not a valid health check type".to_owned());
        }
        HealthType::Command => {
            let command = info.command.as_ref();
            let command = command.ok_or_else(|| expecting("command", "COMMAND health check"))?;
            something_to_run(Some(command), "Command health check")?;
            environment(Some(command), "Health check")?;
        }
        HealthType::Http => {
            let http = info
                .http
                .as_ref()
                .ok_or_else(|| expecting("http", "HTTP health check"))?;
            if let Some(scheme) = http
                .scheme
                .as_deref()
                .filter(|s| *s != "http" && *s != "https")
            {
                return Err(format!("Unsupported HTTP health check scheme: '{scheme}'"));
            }
            path(http.path.as_deref(), "HTTP health check")?;
        }
        HealthType::Tcp => {
            info.tcp
                .as_ref()
                .ok_or_else(|| expecting("tcp", "TCP health check"))?;
        }
    }
    not_negative("delay_seconds", info.delay_seconds())?;
    not_negative("interval_seconds", info.interval_seconds())?;
    not_negative("timeout_seconds", info.timeout_seconds())?;
    not_negative("grace_period_seconds", info.grace_period_seconds())
}

/// Translates a validated check.
///
/// # Errors
/// Its command or its port is invalid.
pub fn to_check(info: &v1::CheckInfo) -> Result<Check, String> {
    let probe = match info.r#type() {
        CheckType::Unknown => unreachable!("it was checked"),
        CheckType::Command => run(info.command.as_ref().and_then(|c| c.command.as_ref()))?,
        CheckType::Http => {
            let http = info.http.as_ref();
            let port = http.map_or(0, v1::check_info::Http::port);
            let path = http.and_then(|http| http.path.as_deref());
            get(listener(port, Protocol::IPv4)?, path, "http")
        }
        CheckType::Tcp => Probe::Tcp {
            to: listener(
                info.tcp.as_ref().map_or(0, |tcp| tcp.port()),
                Protocol::IPv4,
            )?,
        },
    };
    let pace = Pace {
        delay: seconds(info.delay_seconds()),
        interval: seconds(info.interval_seconds()),
        timeout: patience(info.timeout_seconds()),
    };
    Ok(Check { probe, pace })
}

/// Translates a validated health check.
///
/// # Errors
/// Its command or its port is invalid.
pub fn to_health_check(info: &v1::HealthCheck) -> Result<HealthCheck, String> {
    let probe = match info.r#type() {
        HealthType::Unknown => unreachable!("it was checked"),
        HealthType::Command => run(info.command.as_ref())?,
        HealthType::Http => {
            let http = info.http.as_ref();
            let (port, protocol) = http.map_or((0, Protocol::IPv4), |h| (h.port(), h.protocol()));
            let path = http.and_then(|http| http.path.as_deref());
            let scheme = http.and_then(|http| http.scheme.as_deref());
            get(listener(port, protocol)?, path, scheme.unwrap_or("http"))
        }
        HealthType::Tcp => {
            let tcp = info.tcp.as_ref();
            let (port, protocol) = tcp.map_or((0, Protocol::IPv4), |t| (t.port(), t.protocol()));
            Probe::Tcp {
                to: listener(port, protocol)?,
            }
        }
    };
    let pace = Pace {
        delay: seconds(info.delay_seconds()),
        interval: seconds(info.interval_seconds()),
        timeout: patience(info.timeout_seconds()),
    };
    Ok(HealthCheck {
        probe,
        pace,
        grace: seconds(info.grace_period_seconds()),
        failures: info.consecutive_failures().max(1),
    })
}

/// The commands of a task's checks.
pub fn commands(task: &v1::TaskInfo) -> impl Iterator<Item = &v1::CommandInfo> {
    let health = task.health_check.as_ref();
    let health = health.and_then(|check| check.command.as_ref());
    let check = task.check.as_ref().and_then(|check| check.command.as_ref());
    health
        .into_iter()
        .chain(check.and_then(|check| check.command.as_ref()))
}

/// The timeout of a check. Zero means unlimited. Source: Mesos, `mesos.proto`.
fn patience(timeout: f64) -> Duration {
    match seconds(timeout) {
        Duration::ZERO => Duration::MAX,
        some => some,
    }
}

fn run(info: Option<&v1::CommandInfo>) -> Result<Probe, String> {
    let info = info.expect("it was checked");
    Ok(Probe::Command {
        command: command::command(info)?,
        environment: command::variables(info),
    })
}

fn get(to: SocketAddr, path: Option<&str>, scheme: &str) -> Probe {
    let path = Arc::from(path.filter(|path| !path.is_empty()).unwrap_or("/"));
    match scheme {
        "https" => Probe::Https { to, path },
        _ => Probe::Http { to, path },
    }
}

/// The loopback address that a check connects to, because tasks use their agent's network.
fn listener(port: u32, protocol: Protocol) -> Result<SocketAddr, String> {
    let ip = match protocol {
        Protocol::IPv4 => IpAddr::from(Ipv4Addr::LOCALHOST),
        Protocol::IPv6 => IpAddr::from(Ipv6Addr::LOCALHOST),
    };
    match u16::try_from(port) {
        Ok(port) if port > 0 => Ok(SocketAddr::new(ip, port)),
        Ok(_) | Err(_) => Err(format!("Port {port} is out of range")),
    }
}

/// Converts seconds to a duration, saturating on overflow.
fn seconds(value: f64) -> Duration {
    Duration::try_from_secs_f64(value).unwrap_or(Duration::MAX)
}

fn expecting(field: &str, what: &str) -> String {
    format!("Expecting '{field}' to be set for {what}")
}

fn something_to_run(command: Option<&v1::CommandInfo>, what: &str) -> Result<(), String> {
    if command.is_some_and(|c| c.value.is_some()) {
        return Ok(());
    }
    let shell = command.is_none_or(v1::CommandInfo::shell);
    let needed = if shell {
        "shell command"
    } else {
        "executable path"
    };
    Err(format!("{what} must contain '{needed}'"))
}

fn environment(command: Option<&v1::CommandInfo>, whose: &str) -> Result<(), String> {
    let checked = command.map_or(Ok(()), command::environment);
    checked.map_err(|why| format!("{whose}'s `CommandInfo` is invalid: {why}"))
}

fn path(path: Option<&str>, what: &str) -> Result<(), String> {
    match path {
        Some(path) if !path.starts_with('/') => {
            Err(format!("The path '{path}' of {what} must start with '/'"))
        }
        Some(_) | None => Ok(()),
    }
}

fn not_negative(field: &str, value: f64) -> Result<(), String> {
    if value >= 0.0 {
        return Ok(());
    }
    Err(format!("Expecting '{field}' to be non-negative"))
}
