//! `shoal restart`, `suspend`, `resume` and `rollback` of a project: one deployment for each service, in dependency order.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::Value;
use shoal_api::Timestamp;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::limits::RELEASE_GAP;
use shoal_spec::read::Kind;
use shoal_v1::project_operations::Verb;
use shoal_v1::rollouts::Version;
use shoal_v1::services::ServiceDetails;
use shoal_v1::warning::Code;

use super::stop::shares_deployment;
use crate::group::{self, Group};
use crate::output::{OutputForm, note};
use crate::services::project_actions::report_unchanged;
use crate::services::{
    ChangeFlags, Lines, actions, await_deployment, history, list, report, resume,
};

pub(in crate::services) fn alter(
    client: &Client,
    form: OutputForm,
    group: &Group,
    verb: Verb,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    let change = ProjectChange::new(client, form, group, flags)?;
    match verb {
        Verb::Restart => change.restart(),
        Verb::Suspend => change.suspend(),
        Verb::Resume => change.resume(),
        Verb::Rollback => change.rollback(),
        Verb::Apply | Verb::Stop => unreachable!("they have requests of their own"),
    }
}

/// The services of a project, and the options of a command that changes them.
struct ProjectChange<'a> {
    client: &'a Client,
    form: OutputForm,
    group: &'a Group,
    flags: ChangeFlags,
    services: BTreeMap<String, ServiceDetails>,
}

impl<'a> ProjectChange<'a> {
    /// Refuses a project that has a service with `sites`.
    fn new(
        client: &'a Client,
        form: OutputForm,
        group: &'a Group,
        flags: ChangeFlags,
    ) -> Result<Self, Failure> {
        let path = &group.path;
        let mut many = group.rollouts.iter().map(|it| &it.wanted);
        if let Some(one) = many.find(|it| it.kind == Kind::Service) {
            let why = format!("cannot change {path} as a whole: {} has `sites`", one.name);
            let hint = format!("name one of the services in `shoal status {path}`");
            return Err(Failure::new(Exit::NotFound, why, hint));
        }
        let mut services = list::fetch(client)?;
        services.retain(|id, _| group::contains(path, id));
        Ok(ProjectChange {
            client,
            form,
            group,
            flags,
            services,
        })
    }

    /// Restarts the services that have instances. A finished one-shot has none.
    fn restart(&self) -> Result<(), Failure> {
        let stages = self.stages(|id| self.services[id].instances > 0);
        self.run(&stages, |id| {
            actions::start_restart(self.client, id, self.flags.force)
        })
    }

    /// Scales the services to 0, dependents first.
    fn suspend(&self) -> Result<(), Failure> {
        for job in self.group.status.jobs.iter().map(|it| &it.job) {
            note(
                Code::Unchanged,
                format!("job {job} is unchanged; `shoal job disable {job}` stops its schedule"),
            );
        }
        let mut stages = self.stages(|id| self.services[id].instances > 0);
        stages.reverse();
        self.run(&stages, |id| {
            actions::start_scale(self.client, id, 0, self.flags.force)
        })
    }

    /// Returns the suspended services to their former scale.
    fn resume(&self) -> Result<(), Failure> {
        let mut counts = BTreeMap::<&str, u32>::new();
        for one in &self.group.status.services {
            let count = resume::former_scale(self.client, one)?;
            counts.extend(count.map(|it| (one.service.as_str(), it)));
        }
        if counts.is_empty() {
            return Err(self.lacks("suspended service", "status"));
        }
        let stages = self.stages(|id| counts.contains_key(id));
        self.run(&stages, |id| {
            actions::start_scale(self.client, id, counts[id], self.flags.force)
        })
    }

    /// Rolls back the services that the last release changed.
    fn rollback(&self) -> Result<(), Failure> {
        let path = &self.group.path;
        let mut histories = BTreeMap::new();
        for id in self.services.keys() {
            histories.insert(id.as_str(), history::fetch(self.client, id)?.history);
        }
        let mut changed = Vec::<&str>::new();
        for (id, version) in last_release(&histories) {
            if is_automatic(version) {
                note(
                    Code::Unchanged,
                    format!("{id} was already rolled back automatically"),
                );
                return report_unchanged(self.form, self.group);
            }
            match histories[id].iter().any(|it| it.rollback_target) {
                true => changed.push(id),
                false => note(
                    Code::Unchanged,
                    format!("{id} has no earlier healthy release"),
                ),
            }
        }
        if changed.is_empty() {
            return Err(self.lacks("release to roll back to", "history"));
        }
        if !self.flags.force {
            changed
                .iter()
                .try_for_each(|id| check_protection(&histories[id]))?;
        }
        // The release may still be in progress, in one deployment for several services.
        let force = self.flags.force || !shares_deployment(self.client, path)?;
        let stages = self.stages(|id| changed.contains(&id));
        self.run(&stages, |id| {
            history::start_rollback(self.client, id, None, force)
        })
    }

    /// The selected services. Each is in a later stage than its direct and indirect dependencies.
    fn stages(&self, is_selected: impl Fn(&str) -> bool) -> Vec<Vec<&str>> {
        let mut open = Vec::from_iter(self.services.keys().map(String::as_str));
        let mut stages = Vec::new();
        while !open.is_empty() {
            let needs = |id: &str, other: &str| {
                let mut paths = self.services[id].depends_on.iter();
                id != other && paths.any(|path| path == other || group::contains(path, other))
            };
            let (mut later, mut ready): (Vec<&str>, Vec<&str>) = open
                .iter()
                .copied()
                .partition(|id| open.iter().any(|other| needs(id, other)));
            // The master refuses cycles, but this loop must end with any response.
            if ready.is_empty() {
                ready.append(&mut later);
            }
            ready.retain(|id| is_selected(id));
            stages.extend((!ready.is_empty()).then_some(ready));
            open = later;
        }
        stages
    }

    /// Waits for each stage before it starts the next. Only the last wait depends on `--wait`.
    fn run(
        &self,
        stages: &[Vec<&str>],
        start: impl Fn(&str) -> Result<(Value, Lines), Failure>,
    ) -> Result<(), Failure> {
        if stages.is_empty() {
            return report_unchanged(self.form, self.group);
        }
        let (began, mut left) = (Instant::now(), stages.concat());
        let result = stages.iter().try_for_each(|stage| -> Result<(), Failure> {
            let mut started = Vec::new();
            for &id in stage {
                started.push((id, start(id)?));
                left.retain(|it| *it != id);
            }
            for (id, (made, lines)) in started {
                let flags = ChangeFlags {
                    wait: self.flags.wait || !left.is_empty(),
                    timeout: self.flags.timeout.saturating_sub(began.elapsed()),
                    ..self.flags
                };
                await_deployment(self.client, flags, &made, Some(id))?;
                report(self.form, flags, &made, lines)?;
            }
            Ok(())
        });
        if !left.is_empty() {
            note(Code::Unchanged, format!("not changed: {}", left.join(", ")));
        }
        result
    }

    fn lacks(&self, what: &str, command: &str) -> Failure {
        let path = &self.group.path;
        let hint = format!("name one of the services in `shoal {command} {path}`");
        Failure::new(Exit::NotFound, format!("{path} has no {what}"), hint)
    }
}

/// Refuses a rollback that would remove the protection of a route. The master skips this check for
/// a forced request, and a project's rollback is forced even without `--force`.
fn check_protection(history: &[Version]) -> Result<(), Failure> {
    let lost = history.iter().find_map(|it| it.lost_protection.as_ref());
    lost.map_or(Ok(()), |it| {
        let hint = "use `shoal apply`, or confirm with --force";
        Err(Failure::new(Exit::Failed, format!("a rollback {it}"), hint))
    })
}

fn is_automatic(version: &Version) -> bool {
    version.author.as_deref() == Some("automatic rollback")
}

/// The newest release of any service, and those written with it. The deployments of one apply are milliseconds apart.
fn last_release<'a>(histories: &'a BTreeMap<&str, Vec<Version>>) -> Vec<(&'a str, &'a Version)> {
    let mut newest = Vec::from_iter(histories.iter().filter_map(|(id, all)| {
        let version = all.iter().find(|it| it.new_release || is_automatic(it))?;
        Some((version.version.parse::<Timestamp>().ok()?, *id, version))
    }));
    newest.sort_by_key(|it| Reverse(it.0));
    let gap = RELEASE_GAP.as_secs_f64();
    let mut releases = newest.chunk_by(|a, b| a.0.as_seconds() - b.0.as_seconds() <= gap);
    let last = releases.next().unwrap_or_default();
    last.iter().map(|it| (it.1, it.2)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_spans_milliseconds_and_ignores_scaling() {
        let at = |seconds: &str, new_release| Version {
            version: format!("2026-01-01T00:00:{seconds}Z"),
            new_release,
            ..Version::default()
        };
        let histories = BTreeMap::from([
            ("a", vec![at("30.000", false), at("10.000", true)]),
            ("b", vec![at("20.000", true)]),
            ("c", vec![at("20.001", true)]),
        ]);
        let ids = Vec::from_iter(last_release(&histories).into_iter().map(|it| it.0));
        assert_eq!(ids, ["c", "b"]);
    }

    #[test]
    fn a_rollback_that_changes_a_protection_is_refused() {
        let mut history = [Version::default(), Version::default()];
        assert!(check_protection(&history).is_ok());
        history[1].lost_protection = Some("would remove it".to_owned());
        assert_eq!(
            check_protection(&history).unwrap_err().error,
            "a rollback would remove it"
        );
    }
}
