//! Authorizes a request, turns it into ledger commands, and tries them.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_api::job::{JobSpec, Trigger};
use shoal_api::service::Deployed;
use shoal_auth::authorize::{Action, Caller, Denied, List, Object};
use shoal_auth::workload::Workload;
use shoal_builtin::jobs::WriteMode;
use shoal_builtin::services::{Moment, ServiceChange};
use shoal_chronos::Job;
use shoal_consequences::Change;
use shoal_controllers::projects::origin;
use shoal_lanes::LaneRecord;
use shoal_ledger::Proto;
use shoal_ledger::records::Transaction;
use shoal_master::batch::{Staged, Step};
use shoal_master::limits::ASKED_BYTES;
use shoal_master::{Refused, View};
use shoal_serve_core::limits::LANES;
use shoal_serve_core::loaded_images;
use shoal_serve_core::review::{Review, with_refusals};
use shoal_serve_core::state::Api;
use shoal_serve_core::{changes, lanes};
use shoal_spec::apply::{Applied, AppliedDeployment, Apply, Outcome};
use shoal_spec::export::is_same_job;
use shoal_spec::store;
use shoal_v1::warning::Warning;
use shoal_workload::KeyError;

use super::refusal::{Refusal, Subject, about};

/// Evaluates the requests of one caller against one view of the ledger. It changes nothing.
#[derive(Debug)]
pub struct Planner {
    pub(super) api: Arc<Api>,
    pub(super) caller: Caller,
    pub(super) view: View,
    pub(super) now: Moment,
    review: Review,
}

/// A request that the ledger would accept.
#[derive(Debug, Default)]
pub(super) struct Draft {
    pub(super) steps: Vec<(Subject, Step)>,
    /// All services, including the unchanged ones, with the number of instances that the ledger would give them.
    pub(super) services: Vec<ServiceChange>,
    pub(super) jobs: Vec<Job>,
    pub(super) outcomes: Applied,
    /// What the ledger would store.
    pub(super) change: Change,
    /// By service id.
    pub(super) deployments: BTreeMap<String, Deployment>,
}

/// The deployment of a service.
#[derive(Clone, Copy, Debug)]
pub(super) enum Deployment {
    /// Its position among those that the steps start.
    New(usize),
    Earlier(Deployed),
}

impl Draft {
    /// The response, once the steps have started these deployments.
    pub(super) fn applied(self, started: &[Deployed]) -> Applied {
        let (mut applied, mut first) = (self.outcomes, started.first().copied());
        for (id, own) in self.deployments {
            let own = match own {
                Deployment::New(position) => started[position],
                Deployment::Earlier(earlier) => earlier,
            };
            first = first.or(Some(own));
            let (deployment, version) = (own.deployment.to_string(), own.version.to_string());
            applied.deployments.insert(
                id,
                AppliedDeployment {
                    deployment,
                    version,
                },
            );
        }
        applied.deployment = first.map(|it| it.deployment.to_string());
        applied.version = first.map(|it| it.version.to_string());
        applied
    }
}

impl Planner {
    /// A planner for the current time.
    pub fn new(api: &Arc<Api>, caller: &Caller, view: View, review: Review) -> Planner {
        let mut now = Moment::new(view.time, shoal_host::clock::calendar());
        now.level = view.state.level();
        Planner {
            api: Arc::clone(api),
            caller: caller.clone(),
            view,
            now,
            review,
        }
    }

    /// The consequences of a change. It blocks while agents answer.
    ///
    /// # Errors
    /// One of them forbids it.
    pub fn review(&self, mut change: Change) -> Result<Vec<Warning>, Refusal> {
        // The answers would tell a viewer which paths exist on an agent.
        if may_deploy(&self.api, &self.caller).is_ok() {
            change = with_refusals(&self.api, &self.caller, &self.view, change);
        }
        let findings = self
            .review
            .findings(&self.api, &self.caller, &self.view, change);
        Refusal::among(&findings).map_or(Ok(findings), Err)
    }

    /// `jobs` are those of Chronos files, which can be parents or children of the native ones. The ports and host
    /// names of the `removed` services count as free.
    pub(super) fn draft(
        &self,
        request: &Apply,
        mut jobs: Vec<Job>,
        removed: &[ServiceId],
    ) -> Result<Draft, Refusal> {
        may_deploy(&self.api, &self.caller)?;
        let mut draft = Draft::default();
        // Below level 3 the steps are committed one by one, and the transaction of lanes is the likeliest to be retried.
        self.add_records(request, &mut draft)?;
        self.add_services(request, removed, &mut draft)?;
        for (name, job) in &request.job {
            let job = store::job(name, job, self.now.level, self.now.wall);
            jobs.push(job.map_err(invalid("job", name))?.into());
        }
        for job in parents_first(jobs)? {
            self.add_job(job, &mut draft)?;
        }
        let steps = draft.steps.iter().map(|(_, step)| step.clone());
        let staged = self.stage(steps.collect()).map_err(|(position, refused)| {
            let (table, name) = &draft.steps[position].0;
            about(table, name)(refused)
        })?;
        for Job { name, demands, .. } in &draft.jobs {
            if let Some(policy) = shoal_api::site::policy_in(demands) {
                (staged.jobs.check_site_size(name, &policy.site))
                    .map_err(|why| Refusal::new(StatusCode::BAD_REQUEST, &why, ""))
                    .map_err(about("job", name.as_str()))?;
            }
            let row = staged
                .jobs
                .job(name)
                .map(|it| (JobSpec::clone(&it.spec), demands.clone()));
            draft.change.jobs.insert(name.clone(), row);
        }
        for change in &mut draft.services {
            let row = staged.services.service(&change.service);
            if let Some((spec, row)) = change.wanted.spec_mut().zip(row) {
                spec.instances = row.spec.instances;
            }
        }
        for id in draft.services.iter().map(|it| &it.service) {
            let spec = staged.services.service(id).map(|it| Arc::clone(&it.spec));
            draft.change.services.insert(id.clone(), spec);
        }
        draft.change.remove(removed.iter().cloned());
        Ok(draft)
    }

    /// Runs the checks of the master and of the ledger. An error has the position of its step.
    ///
    /// # Errors
    /// The first refusal.
    pub fn stage(&self, steps: Vec<Step>) -> Result<Staged, (usize, Refused)> {
        let mut bytes = 0;
        for (position, step) in steps.iter().enumerate() {
            bytes += postcard::serialized_size(step).expect("a step is plain data");
            if bytes > ASKED_BYTES {
                return Err((position, Refused::TooLarge));
            }
            if step.required_level() > self.now.level {
                return Err((position, Refused::NeedsLevel(step.required_level())));
            }
        }
        self.view.state.stage(steps, self.now)
    }

    fn add_job(&self, mut job: Job, draft: &mut Draft) -> Result<(), Refusal> {
        let (jobs, name) = (&self.view.state.jobs, job.name.to_string());
        changes::may_write_job(&self.api.policy, &self.caller, &self.view.state, &job)
            .map_err(about("job", &name))?;
        let old = jobs.job(&job.name);
        if let Some(old) = old {
            store::keep_disabled(old, &mut job.spec);
        }
        let outcome = Outcome::of(old.map(|old| is_same_job(&old.spec, &job.spec)));
        if outcome != Outcome::Unchanged {
            let write = job.clone().into_write(WriteMode::Apply, self.now.wall);
            let command = jobs.write_command(write, self.now.level, self.now.wall);
            let step = command.map(|it| (("job", name.clone()), Step::Jobs(it)));
            draft.steps.extend(step);
        }
        draft.outcomes.jobs.insert(name, outcome);
        draft.jobs.push(job);
        Ok(())
    }

    /// Writes the lanes and the origin of the project in one transaction.
    fn add_records(&self, request: &Apply, draft: &mut Draft) -> Result<(), Refusal> {
        let records = &self.view.state.records;
        let (mut writes, mut subject) = (Transaction::new(records), None);
        let mut count = records.list::<LaneRecord>().count();
        for (name, lane) in &request.lane {
            shoal_serve_core::values::refuse_placeholder(
                serde_json::json!(lane).to_string().as_bytes(),
            )
            .map_err(about("lane", name))?;
            let spec = store::lane(name, lane, self.now.level).map_err(invalid("lane", name))?;
            let old = records.get::<LaneRecord>(name).map(|old| old.spec());
            for spec in old.iter().flatten().chain([&spec]) {
                lanes::may_manage(&self.api, &self.caller, name, spec)
                    .map_err(about("lane", name))?;
            }
            let [new, known] = [Some(&spec), old.iter().flatten().next()]
                .map(|it| it.map(|it| Workload::of_template(&it.task, &it.demands)));
            loaded_images::may_run(&self.caller, &self.view.state, new, known)
                .map_err(about("lane", name))?;
            shoal_serve_core::teams::may_take_role(
                &self.caller,
                &self.view.state,
                spec.role.as_str(),
            )
            .map_err(about("lane", name))?;
            let outcome = Outcome::of(old.map(|old| old.as_ref() == Some(&spec)));
            count += usize::from(outcome == Outcome::Created);
            if outcome == Outcome::Created && count > LANES {
                let error = format!("a cluster has at most {LANES} lanes");
                let hint = "remove one with `shoal lane delete`";
                let refusal = Refusal::new(StatusCode::CONFLICT, &error, hint);
                return Err(about("lane", name)(refusal));
            }
            if outcome != Outcome::Unchanged {
                let native = serde_json::json!(lane).to_string();
                let mut record = LaneRecord::new(records.revision() + 1, &spec, native);
                record.set = records.get::<LaneRecord>(name).and_then(|it| it.set);
                record.set_guard(self.api.lane_guard());
                writes.put(name, &record);
                subject = Some(("lane", name.clone()));
            }
            draft
                .change
                .lanes
                .insert(name.clone(), spec.demands.clone());
            draft.outcomes.lanes.insert(name.clone(), outcome);
        }
        draft.change.origin.clone_from(&request.origin);
        if let Some(origin) = &request.origin
            && self.caller.may_change(&origin.project).is_ok()
        {
            origin
                .check()
                .map_err(|why| Refusal::invalid("invalid origin", &why))?;
            if origin::record(&self.view.state, origin, &mut writes) {
                subject.get_or_insert(("service", origin.project.clone()));
            }
        }
        let step = subject.map(|it| (it, Step::Records(Proto(writes))));
        draft.steps.extend(step);
        Ok(())
    }
}

/// Checks that the caller may run any task at all.
pub fn may_deploy(api: &Api, caller: &Caller) -> Result<(), Denied> {
    (api.policy).authorize(caller, Action::Ruled(List::RunTasks), Object::Something)
}

pub(super) fn invalid(table: &'static str, name: &str) -> impl Fn(Vec<KeyError>) -> Refusal {
    move |errors| {
        let error = format!("invalid {table} '{name:.200}'");
        about(table, name)(Refusal::invalid(&error, &KeyError::join(&errors)))
    }
}

fn parents_first(jobs: Vec<Job>) -> Result<Vec<Job>, Refusal> {
    let mut pending: BTreeMap<_, _> = jobs.into_iter().map(|it| (it.name.clone(), it)).collect();
    let mut sorted = Vec::new();
    while let Some(first) = pending.keys().next() {
        let ready = pending.values().filter(|job| match &job.spec.trigger {
            Trigger::Parents(parents) => !parents.iter().any(|it| pending.contains_key(it)),
            Trigger::Schedule(_) => true,
        });
        let ready: Vec<_> = ready.map(|job| job.name.clone()).collect();
        if ready.is_empty() {
            let error = "`depends_on` of the jobs forms a cycle";
            let refusal = Refusal::new(StatusCode::BAD_REQUEST, error, "");
            return Err(about("job", first.as_str())(refusal));
        }
        sorted.extend(ready.iter().filter_map(|name| pending.remove(name)));
    }
    Ok(sorted)
}
