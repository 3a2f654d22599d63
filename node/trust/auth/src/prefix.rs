//! The path that a token is limited to, and the services, jobs, runs and tasks that it covers.

use std::fmt;

use shoal_api::site::PINS_FRAMEWORK;
use shoal_api::{ServiceId, job};

const SERVICES: &str = "shoal-services";
const RUNS: &str = "shoal-runs";

/// A path such as `/shop`. It covers itself and the paths below it, by whole segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prefix {
    path: ServiceId,
    /// The path as job and run names spell it: `shop_eu` for `/shop/eu`. No segment contains an underscore.
    stem: String,
}

impl Prefix {
    /// Parses a path. The slashes at its ends are optional.
    ///
    /// # Errors
    /// The reason why it is not the path of a service or a group.
    pub fn parse(text: &str) -> Result<Prefix, String> {
        let inner = text.trim_matches('/');
        if inner.is_empty() {
            return Err("is empty: omit it for a token that covers the whole cluster".to_owned());
        }
        Ok(Prefix {
            path: ServiceId::new(&format!("/{inner}"))?,
            stem: inner.replace('/', "_"),
        })
    }

    /// What the names of its jobs and runs start with, before an underscore.
    pub fn stem(&self) -> &str {
        &self.stem
    }

    /// Whether it covers a service, a group or a secret. The leading slash is optional, and `..` is never covered.
    pub fn covers(&self, path: &str) -> bool {
        let path = path.strip_prefix('/').unwrap_or(path);
        starts_with(path, &self.path.as_str()[1..], '/') && path.split('/').all(|part| part != "..")
    }

    /// Whether a group contains the prefix. The root group has an empty path.
    pub fn is_below(&self, group: &str) -> bool {
        self.path.is_below(group)
    }

    /// Whether it covers a job or a run. Their names cannot contain slashes, so an underscore stands for one.
    pub fn covers_name(&self, name: &str) -> bool {
        starts_with(name, &self.stem, '_')
    }

    /// Whether it covers a task or a pod's executor. It covers no task of an external framework.
    pub fn covers_task(&self, framework: &str, task: &str) -> bool {
        let name = match (framework, task.split_once('/')) {
            (SERVICES, None) => {
                return ServiceId::of_task(task).is_some_and(|id| self.covers(id.as_str()));
            }
            // `instance-PATH.UUID/AGENT`
            (SERVICES, Some((executor, _))) => executor
                .strip_prefix("instance-")
                .and_then(|rest| Some(rest.rsplit_once('.')?.0)),
            // `NAME.RUN.SLOT`
            (RUNS, None) => task.rsplitn(3, '.').nth(2),
            // `ct:DUE:ATTEMPT:NAME:NUMBERS`
            (job::FRAMEWORK_ID, None) => task.split(':').nth(3),
            // `PATH.standby-SERIAL-INDEX`
            (PINS_FRAMEWORK, _) => task.rsplit_once(".standby-").map(|(path, _)| path),
            _ => None,
        };
        name.is_some_and(|name| self.covers_name(name))
    }

    /// Whether a framework can have tasks that a prefix covers.
    pub fn applies_to(framework: &str) -> bool {
        [SERVICES, RUNS, job::FRAMEWORK_ID, PINS_FRAMEWORK].contains(&framework)
    }
}

fn starts_with(text: &str, start: &str, separator: char) -> bool {
    let rest = text.strip_prefix(start);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(separator))
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::job::{JobName, JobRunId};
    use shoal_api::{InstanceId, RunId, Slot, TaskId, Timestamp};

    use super::*;

    #[test]
    fn a_prefix_covers_whole_segments() {
        let shop = Prefix::parse("shop/").unwrap();
        assert_eq!(shop.to_string(), "/shop");
        for path in ["/shop", "/shop/web", "shop/db/password"] {
            assert!(shop.covers(path), "{path}");
        }
        let outside = ["", "/", "/shopping", "/shop.eu", "/bank/shop", "//shop/x"];
        for path in outside.into_iter().chain(["shop/../bank", "/shop/a/.."]) {
            assert!(!shop.covers(path), "{path}");
        }
        for text in ["", "/", "/Shop", "/a//b", "/a/../b", "/a_b", "/shop/*"] {
            assert!(Prefix::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_task_is_covered_with_its_service_job_or_run() {
        let prefix = Prefix::parse("/shop/eu").unwrap();
        let (service, number) = (3, 4);
        let instance = InstanceId { service, number };
        for (path, expected) in [
            ("/shop/eu", true),
            ("/shop/eu/web.v2", true),
            ("/shop/eu.web", false),
            ("/shop/europe", false),
            ("/shop", false),
            ("/instance-shop/eu/web", false),
        ] {
            let (id, name) = (ServiceId::new(path).unwrap(), path[1..].replace('/', "_"));
            let run = JobRunId { job: 1, number };
            let job = JobName::new(&name).unwrap();
            let slot = Slot {
                run: RunId(7),
                number: 0,
            };
            let executor = format!("{}/agent", instance.executor(&id).unwrap());
            assert_eq!(prefix.covers_task(SERVICES, &executor), expected, "{path}");
            for (framework, task) in [
                (SERVICES, instance.task_id(&id)),
                (SERVICES, instance.container_task(&id, "instance-1")),
                (RUNS, slot.task_id(&name)),
                (PINS_FRAMEWORK, TaskId::new(&format!("{name}.standby-9-2"))),
                (
                    job::FRAMEWORK_ID,
                    run.task_id(&job, Timestamp::default(), 0),
                ),
            ] {
                let task = task.unwrap();
                let is_covered = prefix.covers_task(framework, task.as_str());
                assert_eq!(is_covered, expected, "{task}");
                assert!(!prefix.covers_task("external", task.as_str()), "{task}");
            }
        }
    }
}
