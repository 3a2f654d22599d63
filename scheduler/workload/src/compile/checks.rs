//! Health, readiness and informational checks.

use std::net::{Ipv4Addr, Ipv6Addr};

use shoal_api::check::Pace;
use shoal_api::service::{ProbePort, Readiness, ServiceCheck, ServiceHealth, ServiceProbe};

use super::key::Key;
use super::task::program;
use crate::defaults::{HEALTH_FAILURES, HEALTH_GRACE};
use crate::limits::CHECKS;
use crate::model::{Check, Container, PortRef, Ready};

/// Compiles the checks of one container.
pub(super) struct Checks<'a> {
    pub key: &'a Key,
    pub own: &'a Container,
    /// The position of its first port among those of the service.
    pub first_port: usize,
}

impl Checks<'_> {
    pub fn health(&self) -> Vec<ServiceHealth> {
        let (list, all) = (self.key.at("health"), &self.own.health.0);
        list.at_most("", all.len(), CHECKS);
        let checks = all
            .iter()
            .enumerate()
            .take(CHECKS)
            .filter_map(|(index, health)| {
                let key = if all.len() == 1 {
                    list.clone()
                } else {
                    list.item(index)
                };
                let ServiceCheck { probe, pace } = match health.image {
                    true => self.of_image(&key, &Check::from(health)),
                    false => self.compile(&key, &Check::from(health))?,
                };
                if let Some(count) = health.update_failures {
                    key.refuse_if(count == 0, "update_failures", "must be at least 1");
                }
                Some(ServiceHealth {
                    probe,
                    host: if health.ipv6 {
                        Ipv6Addr::LOCALHOST.into()
                    } else {
                        Ipv4Addr::LOCALHOST.into()
                    },
                    pace,
                    grace: key.time("grace", health.grace.unwrap_or(HEALTH_GRACE)),
                    failures: health.failures.unwrap_or(HEALTH_FAILURES),
                })
            });
        checks.collect()
    }

    pub fn informational(&self) -> Option<ServiceCheck> {
        self.compile(&self.key.at("check"), self.own.check.as_ref()?)
    }

    pub fn readiness(&self, ready: &Ready) -> Option<Readiness> {
        let why = "cannot be combined with `ready`, because a task reports one check result; use `health`";
        self.key.refuse_if(self.own.check.is_some(), "check", why);
        let key = self.key.at("ready");
        key.accept(
            "http",
            ready
                .http
                .as_ref()
                .ok_or("is required: the path to request"),
        )?;
        let ServiceCheck { probe, pace } = self.compile(&key, &Check::from(ready))?;
        key.refuse_if(
            pace.timeout >= pace.interval,
            "timeout",
            "must be shorter than `interval`",
        );
        let statuses = if ready.statuses.is_empty() {
            vec![200]
        } else {
            ready.statuses.clone()
        };
        Some(Readiness {
            probe,
            pace,
            statuses,
        })
    }

    fn compile(&self, key: &Key, check: &Check) -> Option<ServiceCheck> {
        key.refuse_if(check.tls && check.http.is_none(), "tls", "needs `http`");
        let probe = match (&check.http, check.tcp, &check.command) {
            (Some(path), false, None) => {
                let is_url = path.starts_with("http://") || path.starts_with("https://");
                key.refuse_if(
                    is_url,
                    "http",
                    "must be a path such as \"/health\", not a URL",
                );
                let path = format!("/{}", path.strip_prefix('/').unwrap_or(path)).into();
                let port = self.port(key, check)?;
                if check.tls {
                    ServiceProbe::Https { port, path }
                } else {
                    ServiceProbe::Http { port, path }
                }
            }
            (None, true, None) => ServiceProbe::Tcp {
                port: self.port(key, check)?,
            },
            (None, false, Some(command)) => {
                key.refuse_if(check.port.is_some(), "port", "has no effect on a `command`");
                ServiceProbe::Command(program(key, command))
            }
            _ => return key.accept("", Err("set exactly one of `http`, `tcp` and `command`")),
        };
        let pace = pace(key, check);
        Some(ServiceCheck { probe, pace })
    }

    fn of_image(&self, key: &Key, check: &Check) -> ServiceCheck {
        let why = "the container has no image; set `image`, or check with `command`";
        key.refuse_if(self.own.image.is_none(), "image", why);
        let connects = check.http.is_some() || check.tcp || check.tls || check.port.is_some();
        let why = "cannot be combined with `http`, `tcp`, `tls`, `port` or `command`";
        key.refuse_if(connects || check.command.is_some(), "image", why);
        let count = self.own.health.0.iter().filter(|it| it.image).count();
        key.refuse_if(count > 1, "image", "can be set in only one health check");
        let arguments = Vec::new();
        ServiceCheck {
            probe: ServiceProbe::Command(shoal_api::Command::Image { arguments }),
            pace: pace(key, check),
        }
    }

    fn port(&self, key: &Key, check: &Check) -> Option<ProbePort> {
        if let Some((index, _)) = self.own.checked_port(check) {
            return Some(ProbePort::Index((self.first_port + index) as u16));
        }
        let all = Vec::from_iter(self.own.ports.keys().map(String::as_str)).join(", ");
        let why = match &check.port {
            Some(PortRef::Number(number)) => return Some(ProbePort::Number(*number)),
            _ if all.is_empty() => {
                "there is no port to check; declare one, such as `ports.http = {}`".to_owned()
            }
            Some(PortRef::Name(name)) => format!("unknown port `{name}`; the ports are: {all}"),
            None => format!("is required with several ports; choose one of: {all}"),
        };
        key.accept("port", Err(why))
    }
}

fn pace(key: &Key, check: &Check) -> Pace {
    Pace {
        delay: key.time("delay", check.delay()),
        interval: key.time("interval", check.interval()),
        timeout: key.time("timeout", check.timeout()),
    }
}
