//! Resolves the name of a site's service, job or task among the tasks of one agent.

use shoal_agent::TaskView;
use shoal_api::job::JobRunId;
use shoal_api::{InstanceId, TaskState};
use shoal_auth::authorize::{List, Sight};
use shoal_builtin::services::INDEX_VARIABLE;
use shoal_client::resolve::{Kind, Phase, Resolved, ResolvedTask};
use shoal_site::Plan;

use crate::limits;

/// What a name refers to, without its tasks. A name that is neither a service nor a job is taken as a task id.
pub(super) fn subject(plan: &Plan, sight: &Sight, text: &str) -> Resolved {
    let service = |name: &str| {
        let id = format!("/{}", name.trim_matches('/'));
        // A definition for many sites has one service below its name for each site.
        let own = format!("{id}/{}", plan.site.to_ascii_lowercase());
        let find = |id: &str| plan.services.iter().find(|service| service.id == id);
        let found = find(&id).or_else(|| find(&own))?;
        sight.covers(&found.id).then(|| found.id.clone())
    };
    let job = |name: &str| {
        let name = name.trim_start_matches('/').replace('/', "_");
        let own = format!("{name}_{}", plan.site.to_ascii_lowercase());
        let find = |name: &str| plan.jobs.iter().find(|job| job.name == name);
        let found = find(&name).or_else(|| find(&own))?;
        sight.covers_name(&found.name).then(|| found.name.clone())
    };
    let indexed = text.rsplit_once(':');
    let indexed = indexed.and_then(|(name, index)| service(name).zip(index.parse().ok()));
    let job = job(text.strip_prefix("job:").unwrap_or(text));
    let (kind, name, index) = match (indexed, service(text), job) {
        (Some((service, index)), ..) => (Kind::Service, service, Some(index)),
        (None, Some(service), _) => (Kind::Service, service, None),
        (None, None, Some(job)) => (Kind::Job, job, None),
        (None, None, None) => (Kind::Task, text.to_owned(), None),
    };
    Resolved {
        kind,
        name,
        index,
        containers: Vec::new(),
        tasks: Vec::new(),
    }
}

/// Whether a task is an instance, a standby or a run of the site's work.
pub(super) fn is_of_site(plan: &Plan, task: &TaskView) -> bool {
    let job = job_of(task);
    task.assignment.spec.site_task().is_some()
        || plan.jobs.iter().any(|own| Some(own.name.as_str()) == job)
}

/// The job of a run, from its id `ct:DUE:ATTEMPT:NAME:NUMBERS`.
fn job_of(task: &TaskView) -> Option<&str> {
    task.assignment.spec.local_run()?;
    task.assignment.key.task.as_str().split(':').nth(3)
}

/// The tasks of `subject` that the caller may see. An idle standby is no task of its service.
pub(super) fn tasks_of(
    subject: &Resolved,
    (plan, sight): (&Plan, &Sight),
    tasks: &[TaskView],
) -> Vec<ResolvedTask> {
    let belongs = |task: &&TaskView| {
        let (key, own) = (&task.assignment.key, task.assignment.spec.site_task());
        match subject.kind {
            Kind::Service => own.is_some_and(|own| {
                own.service.as_str() == subject.name
                    && (!own.is_standby || task.state == TaskState::Running)
            }),
            Kind::Job => job_of(task) == Some(&subject.name),
            Kind::Task => {
                let id = subject.name.strip_prefix(&format!("{}/", key.framework));
                is_of_site(plan, task) && id.unwrap_or(&subject.name) == key.task.as_str()
            }
        }
    };
    let is_visible = |task: &&TaskView| {
        sight.sees(List::ViewFrameworks, &task.assignment.framework_user)
            && sight.task(&task.assignment)
    };
    let found = tasks.iter().filter(belongs).filter(is_visible);
    let has_index = |task: &ResolvedTask| subject.index.is_none() || task.index == subject.index;
    let mut found: Vec<ResolvedTask> = found.map(describe).filter(has_index).collect();
    sort(&mut found);
    let ended = found.iter().filter(|task| task.phase.has_ended()).count();
    found.drain(..ended.saturating_sub(limits::SITE_ENDED_TASKS));
    found
}

/// Ended tasks first, then the others; each group oldest first.
pub(super) fn sort(tasks: &mut [ResolvedTask]) {
    tasks.sort_by_cached_key(|task| {
        let parts = task.id.split(':').skip(1).take(2);
        let due_and_attempt: Vec<i64> = parts.filter_map(|part| part.parse().ok()).collect();
        (!task.phase.has_ended(), due_and_attempt, task.number)
    });
}

fn describe(task: &TaskView) -> ResolvedTask {
    let (key, spec) = (&task.assignment.key, &task.assignment.spec);
    let index = spec.environment.first(INDEX_VARIABLE);
    let instance = InstanceId::parse(key.task.as_str()).map(|id| id.number);
    let healthy = task.updates.last().map(|last| last.source.findings());
    ResolvedTask {
        id: key.task.to_string(),
        framework: key.framework.to_string(),
        phase: Phase::of(task.state, healthy.and_then(|found| found.healthy)),
        index: index.and_then(|index| index.parse().ok()),
        number: instance.or_else(|| JobRunId::parse(key.task.as_str()).map(|run| run.number)),
        container: task.assignment.pod_container().map(str::to_owned),
        ports: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use shoal_site::plan::{Job, Service};

    use super::*;

    #[test]
    fn a_name_is_a_service_a_job_or_a_task_id() {
        let service = |id: &str| Service {
            id: id.to_owned(),
            ..Service::default()
        };
        let job = |name: &str| Job {
            name: name.to_owned(),
            ..Job::default()
        };
        let plan = Plan {
            site: "shop-1".to_owned(),
            services: vec![service("/till"), service("/menu/shop-1")],
            jobs: vec![job("till"), job("eu_report")],
            ..Plan::default()
        };
        for (text, kind, name, index) in [
            ("till", Kind::Service, "/till", None),
            ("/till:1", Kind::Service, "/till", Some(1)),
            ("menu", Kind::Service, "/menu/shop-1", None),
            ("job:till", Kind::Job, "till", None),
            ("eu/report", Kind::Job, "eu_report", None),
            ("till.standby-4-2", Kind::Task, "till.standby-4-2", None),
        ] {
            let found = subject(&plan, &Sight::default(), text);
            assert_eq!((found.kind, &*found.name, found.index), (kind, name, index));
        }
    }

    #[test]
    fn the_runs_of_several_agents_are_ordered_by_their_due_time() {
        let run = |id: &str, number, phase| ResolvedTask {
            id: id.to_owned(),
            framework: String::new(),
            phase,
            index: None,
            number: Some(number),
            container: None,
            ports: Vec::new(),
        };
        let mut runs = [
            run("ct:11000:0:a:1.1", 1, Phase::Running),
            run("ct:10000:0:a:1.1", 1, Phase::Stopped),
            run("ct:9000:0:a:1.2", 2, Phase::Failed),
        ];
        sort(&mut runs);
        let phases = runs.map(|run| run.phase);
        assert_eq!(phases, [Phase::Failed, Phase::Stopped, Phase::Running]);
    }
}
