//! The `HEALTHCHECK` of an image. Source: Docker's image specification.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::Command;
use shoal_api::supervision::HealthOverrides;

/// Docker's default interval and timeout.
const DEFAULT_TIME: Duration = Duration::from_secs(30);
/// Docker's default number of retries.
const DEFAULT_RETRIES: u32 = 3;

/// The part of an image's `config` that describes its health check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageHealth {
    healthcheck: Option<Instruction>,
    shell: Option<Vec<String>>,
}

/// Times are in nanoseconds, and 0 selects a default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Instruction {
    test: Option<Vec<String>>,
    interval: i64,
    timeout: i64,
    start_period: i64,
    retries: i64,
}

/// The settings of an image's check, after defaults and overrides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthTiming {
    /// The time between two checks.
    pub interval: Duration,
    /// How long one check may take.
    pub timeout: Duration,
    /// How long a starting task may fail the check.
    pub grace: Duration,
    /// The number of consecutive failures that kills the task.
    pub failures: u32,
}

impl ImageHealth {
    /// What to run. `None` if the image has no check, or disables it.
    pub fn command(&self) -> Option<Command> {
        let (kind, words) = self.healthcheck.as_ref()?.test.as_ref()?.split_first()?;
        let default = ["/bin/sh", "-c"].map(str::to_owned);
        let shell: &[String] = match (kind.as_str(), &self.shell) {
            ("CMD", _) => &[],
            ("CMD-SHELL", Some(shell)) if !shell.is_empty() => shell,
            ("CMD-SHELL", _) => &default,
            _ => return None,
        };
        let arguments: Vec<Arc<str>> = shell
            .iter()
            .chain(words)
            .map(|it| it.as_str().into())
            .collect();
        let program = Arc::clone(arguments.first()?);
        Some(Command::Exec { program, arguments })
    }

    /// Its settings, with those of the workload taking precedence.
    pub fn timing(&self, overrides: HealthOverrides) -> HealthTiming {
        let own = self.healthcheck.clone().unwrap_or_default();
        let time = |nanos: i64| (nanos > 0).then(|| Duration::from_nanos(nanos.unsigned_abs()));
        let interval = overrides
            .interval
            .or(time(own.interval))
            .unwrap_or(DEFAULT_TIME);
        let retries = u32::try_from(own.retries).ok().filter(|count| *count > 0);
        // Docker waits one interval before its first check, so an earlier failure must not count.
        let grace = time(own.start_period).unwrap_or_default().max(interval);
        HealthTiming {
            interval,
            timeout: overrides
                .timeout
                .or(time(own.timeout))
                .unwrap_or(DEFAULT_TIME),
            grace: overrides.grace.unwrap_or(grace),
            failures: match overrides.failures.or(retries) {
                Some(0) => u32::MAX,
                count => count.unwrap_or(DEFAULT_RETRIES),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(test: &[&str]) -> ImageHealth {
        let healthcheck = Some(Instruction {
            test: Some(test.iter().map(ToString::to_string).collect()),
            interval: 7_000_000_000,
            retries: 5,
            ..Instruction::default()
        });
        ImageHealth {
            healthcheck,
            shell: None,
        }
    }

    #[test]
    fn only_the_shell_form_uses_a_shell() {
        let exec = |words: &[&str]| Command::Exec {
            program: words[0].into(),
            arguments: words.iter().map(|word| (*word).into()).collect(),
        };
        assert_eq!(image(&["CMD", "a", "b"]).command(), Some(exec(&["a", "b"])));
        assert_eq!(
            image(&["CMD-SHELL", "a b"]).command(),
            Some(exec(&["/bin/sh", "-c", "a b"]))
        );
        for test in [&["NONE"][..], &["CMD"], &[]] {
            assert_eq!(image(test).command(), None);
        }
    }

    #[test]
    fn the_workload_overrides_the_image_which_overrides_the_defaults() {
        let mut overrides = HealthOverrides::default();
        let own = image(&[]).timing(overrides);
        assert_eq!(
            [own.interval, own.timeout, own.grace].map(|it| it.as_secs()),
            [7, 30, 7]
        );
        assert_eq!(own.failures, 5);
        (overrides.interval, overrides.failures) = (Some(DEFAULT_TIME), Some(0));
        let own = image(&[]).timing(overrides);
        assert_eq!((own.interval, own.failures), (DEFAULT_TIME, u32::MAX));
    }
}
