//! `GET /shoal/v1/resolve` and `/names`: the service, job or task that a name refers to, among those the caller sees.
//!
//! The first match wins: an exact task id or `FRAMEWORK/TASK`, a service or a job, `SERVICE:INDEX`, a prefix of a task
//! id. The client chooses among the tasks of a service or a job.

use std::collections::BTreeSet;

use http::StatusCode;
use shoal_api::job::{JobName, JobRunId};
use shoal_api::task::Assignment;
use shoal_api::{FrameworkId, InstanceId, ServiceId, TaskId, TaskState};
use shoal_auth::authorize::Sight;
use shoal_builtin::jobs::{Fate, JobRow, Stage};
use shoal_builtin::services::{INDEX_VARIABLE, ServiceRow};
use shoal_client::resolve::{Kind, Names, Phase, Resolved, ResolvedTask, UNKNOWN};
use shoal_http::reply::{self, Reply};
use shoal_master::{State, jobs_framework, runs_framework, services_framework};
use shoal_offers::Report;
use shoal_serve_core::visibility::{Seen, sees};

use super::task_ports::ports_of;
use super::{Call, Outcome, listing, tasks};
use crate::limits;

pub(super) async fn resolve_name(call: &Call<'_>) -> Outcome {
    let name = call.parameter("name").unwrap_or_default();
    let view = call.view().await?;
    let mut resolved = resolve(&view.state, &call.sight(), &name)?;
    let ended = resolved.tasks.iter().filter(|task| task.phase.has_ended());
    let mut surplus = ended.count().saturating_sub(limits::RESOLVED_ENDED_TASKS);
    resolved.tasks.retain(|task| {
        let is_dropped = surplus > 0 && task.phase.has_ended();
        surplus -= usize::from(is_dropped);
        !is_dropped
    });
    Ok(listing(&view, &resolved))
}

pub(super) async fn list_names(call: &Call<'_>) -> Outcome {
    let (view, sight) = (call.view().await?, call.sight());
    call.written(view, move |view| names(&view.state, &sight))
        .await
}

/// What a name refers to.
///
/// # Errors
/// 400 for an empty name, 404 for an unknown one, 409 for an ambiguous one.
pub(super) fn resolve(state: &State, sight: &Sight, text: &str) -> Result<Resolved, Box<Reply>> {
    if text.trim_matches('/').is_empty() {
        let hint = "give a service, a job or a task id";
        let problem = reply::problem(StatusCode::BAD_REQUEST, "the name is empty", "", hint);
        return Err(Box::new(problem));
    }
    let resolver = Resolver {
        state,
        sight,
        seen: Seen::new(state, sight),
    };
    if let Some(task) = resolver.exact_task(text) {
        return Ok(task);
    }
    if let Some(named) = resolver.named(text)? {
        return Ok(named);
    }
    resolver.prefix(text)
}

fn names(state: &State, sight: &Sight) -> Names {
    let services = state.services.services();
    let services = services.filter(|(id, row)| sight.service(id, &row.spec));
    let jobs = state.jobs.jobs();
    let jobs = jobs.filter(|(name, row)| sees(sight, name, row));
    Names {
        services: services.map(|(id, _)| id.to_string()).collect(),
        jobs: jobs.map(|(name, _)| name.to_string()).collect(),
    }
}

/// The ledger as one caller sees it.
struct Resolver<'a> {
    state: &'a State,
    sight: &'a Sight,
    seen: Seen<'a>,
}

/// A task that the ledger remembers.
struct Known<'a> {
    assignment: &'a Assignment,
    state: TaskState,
    last_report: Option<&'a Report>,
}

impl<'a> Resolver<'a> {
    /// The visible tasks whose id passes a test: the completed ones in order of completion, then the others.
    fn known(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<Known<'a>> {
        let offers = &self.state.offers;
        let completed = offers.completed_tasks().map(|task| Known {
            assignment: &task.assignment,
            state: task.state,
            last_report: task.statuses.last(),
        });
        let active = offers.tasks().map(|task| Known {
            assignment: &task.row.assignment,
            state: task.row.state_seen(),
            last_report: task.row.statuses.last(),
        });
        let is_kept = |task: &Known<'_>| {
            is_wanted(task.assignment.key.task.as_str()) && self.seen.assigned(task.assignment)
        };
        completed.chain(active).filter(is_kept).collect()
    }

    fn exact_task(&self, text: &str) -> Option<Resolved> {
        let (framework, id) = match text.split_once('/') {
            Some((framework, id)) => (Some(FrameworkId::new(framework).ok()?), id),
            None => (None, text),
        };
        let id = TaskId::new(id).ok()?;
        let is_in = |own: &FrameworkId| framework.as_ref().is_none_or(|wanted| wanted == own);
        let mut found = self.known(|own| own == id.as_str());
        found.retain(|task| is_in(&task.assignment.key.framework));
        // A waiting task of `shoal run`, and a run that an agent started by itself, have an id but no row.
        let rowless = match tasks::slot_named(self.state, &id) {
            Some(_) => Some(runs_framework()),
            None => self.state.jobs.whereabouts(&id).map(|_| jobs_framework()),
        };
        let is_rowless =
            rowless.is_some_and(|own| is_in(&own) && self.seen.task(&own, id.as_str()));
        (is_rowless || !found.is_empty()).then(|| Resolved {
            tasks: found.iter().map(|task| self.describe(task)).collect(),
            ..empty(Kind::Task, text)
        })
    }

    /// A service, `SERVICE:INDEX` or a job.
    fn named(&self, text: &str) -> Result<Option<Resolved>, Box<Reply>> {
        let indexed = text.rsplit_once(':').and_then(|(name, index)| {
            let index = index.parse().ok()?;
            Some(self.of_service(self.service(name)?, Some(index)))
        });
        if indexed.is_some() {
            return Ok(indexed);
        }
        if let Some(name) = text.strip_prefix("job:") {
            return Ok(self.job(name).map(|job| self.of_job(job)));
        }
        match (self.service(text), self.job(text)) {
            (Some((service, _)), Some((job, _))) if !text.starts_with('/') => Err(ambiguous(
                format!("'{text}' is the name of both a service and a job"),
                format!("write {service} for the service, or job:{job} for the job"),
            )),
            (Some(service), _) => Ok(Some(self.of_service(service, None))),
            (None, job) => Ok(job.map(|job| self.of_job(job))),
        }
    }

    fn service(&self, name: &str) -> Option<(ServiceId, &'a ServiceRow)> {
        let id = ServiceId::new(&format!("/{}", name.trim_matches('/'))).ok()?;
        let row = self.state.services.service(&id)?;
        self.sight.service(&id, &row.spec).then_some((id, row))
    }

    fn job(&self, name: &str) -> Option<(JobName, &'a JobRow)> {
        // A job's name has underscores where a service's path has slashes.
        let name = JobName::new(&name.trim_start_matches('/').replace('/', "_")).ok()?;
        let row = self.state.jobs.job(&name)?;
        sees(self.sight, &name, row).then_some((name, row))
    }

    fn of_service(&self, (id, row): (ServiceId, &ServiceRow), index: Option<u32>) -> Resolved {
        let start = id.as_str().trim_start_matches('/').replace('/', "_");
        let found = self.known(|task| task.starts_with(&start));
        let framework = services_framework();
        let tasks = found.iter().filter(|task| {
            let (key, own) = (&task.assignment.key, task.assignment.spec.site_task());
            let instance = InstanceId::parse(key.task.as_str());
            match own.filter(|own| own.is_standby) {
                Some(standby) => standby.service == id && task.state == TaskState::Running,
                None => {
                    key.framework == framework
                        && instance.is_some_and(|own| own.service == row.number)
                }
            }
        });
        let tasks = tasks.map(|task| self.describe(task));
        let containers = row.spec.pod.iter().flat_map(|pod| &pod.containers);
        Resolved {
            index,
            containers: containers.map(|one| one.name.to_string()).collect(),
            tasks: (tasks.filter(|task| index.is_none() || task.index == index)).collect(),
            ..empty(Kind::Service, id.as_str())
        }
    }

    /// The job's history also has the runs that agents started by themselves, which have no task row.
    fn of_job(&self, (name, row): (JobName, &JobRow)) -> Resolved {
        let jobs = &self.state.jobs;
        let ended = jobs.ended_of(row.number).filter_map(|(id, run)| {
            let phase = match run.fate == Fate::Succeeded {
                true => Phase::Stopped,
                false => Phase::Failed,
            };
            Some((run.place.as_ref()?.staged, run.task_id(id, &name)?, phase))
        });
        let active = jobs.runs_of(row.number).filter_map(|(id, run)| {
            let Stage::Placed { staged, state, .. } = &run.stage else {
                return None;
            };
            let task = id.task_id(&name, run.due, run.attempt).ok()?;
            (run.pin.is_none()).then(|| (*staged, task, Phase::of(*state, None)))
        });
        let mut runs: Vec<_> = ended.chain(active).collect();
        runs.sort_by_key(|(staged, ..)| *staged);
        let task = |(_, id, phase): (_, TaskId, Phase)| ResolvedTask {
            id: id.to_string(),
            framework: jobs_framework().to_string(),
            phase,
            index: None,
            number: JobRunId::parse(id.as_str()).map(|run| run.number),
            container: None,
            ports: Vec::new(),
        };
        Resolved {
            tasks: runs.into_iter().map(task).collect(),
            ..empty(Kind::Job, name.as_str())
        }
    }

    fn prefix(&self, text: &str) -> Result<Resolved, Box<Reply>> {
        let start = text.trim_start_matches('/');
        let found = self.known(|id| id.starts_with(start));
        let ids = found.iter().map(|task| task.assignment.key.task.as_str());
        let ids: Vec<&str> = ids.collect::<BTreeSet<_>>().into_iter().collect();
        let exact = ids.iter().find(|id| **id == start);
        if let Some(id) = exact.or(ids.first().filter(|_| ids.len() == 1)) {
            return self.exact_task(id).ok_or_else(|| unknown(text, &[]));
        }
        let near = near(text, &names(self.state, self.sight));
        if ids.is_empty() {
            return Err(unknown(text, &near));
        }
        let mut error = format!("'{text}' is a prefix of {} task ids:", ids.len());
        for id in ids.iter().take(limits::NAME_CANDIDATES) {
            error += &format!("\n  {id}");
        }
        if ids.len() > limits::NAME_CANDIDATES {
            error += "\n  ...";
        }
        let hint = suggestion(&near).unwrap_or_else(|| "give a longer prefix".to_owned());
        Err(ambiguous(error, hint))
    }

    fn describe(&self, task: &Known<'_>) -> ResolvedTask {
        let key = &task.assignment.key;
        let instance = InstanceId::parse(key.task.as_str());
        let instance = instance.filter(|_| key.framework == services_framework());
        // The ledger releases an index when its instance ends. The task's environment still has it.
        let spec = &task.assignment.spec;
        let index = instance.and_then(|instance| self.state.services.index_of(instance));
        let index = index.or_else(|| {
            let index = spec.environment.first(INDEX_VARIABLE)?;
            (index.parse().ok()).filter(|_| instance.is_some() || spec.is_standby())
        });
        let findings = task.last_report.map(|report| report.source.findings());
        let container = task.assignment.pod_container();
        ResolvedTask {
            id: key.task.to_string(),
            framework: key.framework.to_string(),
            phase: Phase::of(task.state, findings.and_then(|found| found.healthy)),
            index,
            number: instance.map(|instance| instance.number),
            container: container.map(str::to_owned),
            ports: match task.state.is_terminal() {
                true => Vec::new(),
                false => ports_of(self.state, task.assignment),
            },
        }
    }
}

fn empty(kind: Kind, name: &str) -> Resolved {
    Resolved {
        kind,
        name: name.to_owned(),
        index: None,
        containers: Vec::new(),
        tasks: Vec::new(),
    }
}

/// The names that `text` is a part of or a typo of, the closest first.
fn near(text: &str, names: &Names) -> Vec<String> {
    let text = text.rsplit_once(':').map_or(text, |(name, _)| name);
    let text = text.trim_matches('/').to_lowercase();
    let most = 1 + text.len() / 6;
    let distance = |name: &str| {
        let name = name.trim_start_matches('/').to_lowercase();
        let last = name.rsplit('/').next().unwrap_or_default();
        let comparable = [&name[..], last].into_iter();
        let comparable = comparable.filter(|own| own.len().abs_diff(text.len()) <= most);
        let typo = comparable.map(|own| strsim::osa_distance(&text, own)).min();
        let part = (text.len() > 1 && name.contains(&text)).then_some(most + 1);
        typo.filter(|typo| *typo <= most).or(part)
    };
    let all = names.services.iter().chain(&names.jobs);
    let mut found: Vec<_> = all.filter_map(|it| Some((distance(it)?, it))).collect();
    found.sort();
    let found = found.into_iter().take(limits::NAME_CANDIDATES);
    found.map(|(_, name)| name.clone()).collect()
}

fn suggestion(near: &[String]) -> Option<String> {
    (!near.is_empty()).then(|| format!("did you mean {}?", near.join(" or ")))
}

fn unknown(text: &str, near: &[String]) -> Box<Reply> {
    let lists = "`shoal services`, `shoal jobs` and `shoal ps --all` list the names";
    let hint = suggestion(near).unwrap_or_else(|| lists.to_owned());
    let error = format!("{UNKNOWN} matches '{text:.200}'");
    Box::new(reply::problem(StatusCode::NOT_FOUND, error, "", hint))
}

fn ambiguous(error: String, hint: String) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::CONFLICT, error, "", hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_and_parts_of_names_have_suggestions() {
        let names = Names {
            services: ["/db", "/shop/web", "/webhook"].map(String::from).into(),
            jobs: vec!["backup".to_owned()],
        };
        assert_eq!(near("web", &names), ["/shop/web", "/webhook"]);
        assert_eq!(near("/shop/wbe:1", &names), ["/shop/web"]);
        assert_eq!(near("Bakup", &names), ["backup"]);
        assert_eq!(near("shop", &names), ["/shop/web"]);
        assert!(near("cache", &names).is_empty());
    }

    #[test]
    fn a_kill_is_a_failure_only_after_a_failed_health_check() {
        assert_eq!(Phase::of(TaskState::Killed, Some(false)), Phase::Failed);
        assert_eq!(Phase::of(TaskState::Killed, Some(true)), Phase::Stopped);
        assert_eq!(Phase::of(TaskState::Running, Some(false)), Phase::Running);
    }
}
