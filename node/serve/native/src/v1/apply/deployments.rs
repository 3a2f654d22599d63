//! Turns the services of a request into deployments.

use std::collections::BTreeSet;
use std::slice;

use http::StatusCode;
use shoal_api::container::Settings;
use shoal_api::service::DeploymentId;
use shoal_api::{Feature, ServiceId, ServiceSpec};
use shoal_builtin::limits::DEPLOYMENTS;
use shoal_builtin::services::{Others, ServiceChange, Wanted, job_named};
use shoal_builtin::{Services, ServicesCommand};
use shoal_http::reply::ErrorCode;
use shoal_marathon::{App, Subscription, parse_indexes};
use shoal_master::Refused;
use shoal_master::batch::Step;
use shoal_serve_core::changes::{self, LOCKED_HINT, locking};
use shoal_serve_core::{authorization, publishing};
use shoal_spec::apply::{Apply, Outcome, batches, check_sidecars};
use shoal_spec::{export, store};
use shoal_workload::compile::CompiledService;
use shoal_workload::model::Service;

use super::draft::{Deployment, Draft, Planner, invalid};
use super::refusal::{Refusal, about};

impl Planner {
    pub(super) fn add_services(
        &self,
        request: &Apply,
        removed: &[ServiceId],
        draft: &mut Draft,
    ) -> Result<(), Refusal> {
        let (state, indexes) = (&self.view.state, indexes(request)?);
        for (name, service) in &request.service {
            let app = store::service(name, &self.with_digests(name, service), state.level());
            let app = app.map_err(invalid("service", name))?;
            let id = app.id.to_string();
            let change = self.change_of(app).map_err(about("service", &id))?;
            let alone = slice::from_ref(&change);
            if let Some(ranges) = &indexes {
                changes::check_indexes(&state.services, alone, ranges)
                    .map_err(|why| Refusal::invalid("invalid indexes", &why))?;
            }
            let is_same = state.services.are_current(alone)
                || !request.force
                    && changes::is_in_progress(&state.services, &change, indexes.as_deref());
            let outcome = Outcome::of(change.known.map(|_| is_same));
            if draft.outcomes.services.insert(id, outcome).is_some() {
                let error = format!("service {} is defined twice", change.service);
                let refusal = Refusal::new(StatusCode::BAD_REQUEST, &error, "");
                return Err(about("service", change.service.as_str())(refusal));
            }
            draft.services.push(change);
        }
        let removals = removed.iter().map(|id| ServiceChange {
            service: id.clone(),
            known: None,
            wanted: Wanted::Nothing,
        });
        let all = Vec::from_iter(removals.chain(draft.services.iter().cloned()));
        publishing::check(&self.api, &self.caller, state, &all)?;
        for mut changes in self.deployments(request, draft)? {
            // `Others::Cancel` cannot cancel a deployment that began after the view was read: that
            // deployment changes the versions of its services, so the ledger refuses this command.
            let (subject, others) = (("service", changes[0].service.to_string()), Others::Cancel);
            let command = match indexes.clone() {
                Some(indexes) => ServicesCommand::ChangeIndexes {
                    change: changes.remove(0),
                    others,
                    indexes,
                },
                None => ServicesCommand::Change {
                    changes,
                    groups: Vec::new(),
                    others,
                },
            };
            draft.steps.push((subject, Step::Services(command)));
        }
        Ok(())
    }

    /// A client that knows no digests must not restart a service by omitting them.
    fn with_digests(&self, name: &str, service: &Service) -> Service {
        let (id, mut service) = (shoal_marathon::resolve("", name).ok(), service.clone());
        let row = id.and_then(|id| self.view.state.services.service(&id));
        if let Some(deployed) = row
            .and_then(|it| Service::stored(&it.spec.definition))
            .filter(|it| !it.digests.is_empty())
        {
            service.inherit_digests(&deployed);
        }
        service
    }

    /// The change to one service. It keeps a stored definition that is equivalent, so that no instance restarts.
    fn change_of(
        &self,
        CompiledService { id, mut spec }: CompiledService,
    ) -> Result<ServiceChange, Refusal> {
        let old = self.view.state.services.service(&id);
        if let Some(old) = old {
            export::keep_equivalent(&id, &old.spec, &mut spec);
        }
        let (services, jobs) = (&self.view.state.services, &self.view.state.jobs);
        // Naming a job needs the permission to run it.
        let known = old
            .map(|old| services.definitions.job_dependencies(&old.spec))
            .unwrap_or_default();
        for name in services.definitions.job_dependencies(&spec) {
            if let Some(row) = jobs.job(&name).filter(|_| !known.contains(&name)) {
                authorization::job(
                    &self.api.policy,
                    &self.caller,
                    (&name, &row.spec),
                    jobs.demands_of(row.number),
                )?;
            }
        }
        let is_pod = spec.is_pod();
        let change = self.authorized(App { id, spec })?;
        check_anonymous(services, &change)?;
        if let Some(old) = old.filter(|_| !self.view.state.level().supports(Feature::Workloads)) {
            check_sidecars(change.service.as_str(), old.spec.is_pod(), is_pod)
                .map_err(|(error, hint)| Refusal::new(StatusCode::CONFLICT, &error, &hint))?;
        }
        Ok(change)
    }

    /// The change that writes a definition of any format, if the caller may make it.
    pub(super) fn authorized(&self, App { id, mut spec }: App) -> Result<ServiceChange, Refusal> {
        let state = &self.view.state;
        // A master of release 0.1 cannot read notification settings.
        if !state.level().supports(Feature::Notifications) && Subscription::of(&spec).is_some() {
            return Err(Refused::NeedsLevel(Feature::Notifications.level()).into());
        }
        let old = state.services.service(&id);
        if let Some(old) = old {
            shoal_marathon::keep_equivalent(&old.spec, &mut spec);
        }
        let change = ServiceChange {
            service: id,
            known: old.map(|old| old.version),
            wanted: Wanted::Kept(Box::new(spec)),
        };
        changes::may_change_service(&self.api.policy, &self.caller, state, &change)?;
        Ok(change)
    }

    /// The changes of each new deployment: the services that differ, and those whose deployment is superseded. When the
    /// cluster reaches its limit of deployments in progress, the remaining services share the last one.
    fn deployments(
        &self,
        request: &Apply,
        draft: &mut Draft,
    ) -> Result<Vec<Vec<ServiceChange>>, Refusal> {
        let services = &self.view.state.services;
        let superseded = self.superseded(request, draft)?;
        let all = Vec::from_iter(draft.services.iter().zip(request.service.values()));
        let is_job = |path: &str| self.names_job(request, path);
        let mut groups = match request.separate_deployments {
            true => batches(
                &all,
                |(change, service)| {
                    request
                        .indexes
                        .is_none()
                        .then_some((change.service.as_str(), *service))
                },
                is_job,
            ),
            false => vec![all.iter().collect()],
        };
        // Dependencies are dropped before others are added, so that the old and the new ones form no cycle.
        groups.sort_by_key(|group| group.iter().any(|(_, it)| !it.depends_on.is_empty()));
        let running = services.deployments().filter(|(_, row)| row.runs());
        let mut running: BTreeSet<_> = running.map(|(id, _)| id).collect();
        let mut started: Vec<Vec<ServiceChange>> = Vec::new();
        for group in groups {
            let mut changes = Vec::new();
            for (change, _) in &group {
                let mut locks = locking(services, &change.service).map(|(id, _)| id);
                let lock = locks.find(|id| superseded.contains(id));
                if lock.is_some() || draft.is_changed(change) {
                    running.retain(|id| Some(*id) != lock);
                    changes.push((*change).clone());
                }
            }
            let ids = group.iter().map(|(change, _)| &change.service);
            let deployment = if changes.is_empty() {
                changes::last_deployed(services, ids.clone()).map(Deployment::Earlier)
            } else {
                let is_full = running.len() + started.len() >= DEPLOYMENTS;
                match started.last_mut() {
                    Some(last) if is_full && request.indexes.is_none() => last.extend(changes),
                    Some(_) | None => started.push(changes),
                }
                Some(Deployment::New(started.len() - 1))
            };
            let each = ids.filter_map(|id| Some((id.to_string(), deployment?)));
            draft.deployments.extend(each);
        }
        Ok(started)
    }

    fn names_job(&self, request: &Apply, path: &str) -> bool {
        let jobs = &self.view.state.jobs;
        job_named(path)
            .is_some_and(|it| request.job.contains_key(it.as_str()) || jobs.job(&it).is_some())
    }

    /// The deployments that lock the changed services. A refusal names all that need `force`.
    fn superseded(
        &self,
        request: &Apply,
        draft: &Draft,
    ) -> Result<BTreeSet<DeploymentId>, Refusal> {
        let services = &self.view.state.services;
        let given = draft.services.iter().map(|one| &one.service).collect();
        let (mut superseded, mut errors) = (BTreeSet::new(), Vec::new());
        for change in draft.services.iter().filter(|one| draft.is_changed(one)) {
            let service = &change.service;
            for (id, row) in locking(services, service).filter(|(id, _)| superseded.insert(*id)) {
                if let Some(why) = changes::objection(row, &given).filter(|_| !request.force) {
                    errors.push(format!(
                        "{service} is locked by deployment {id}, which {why}"
                    ));
                } else if self.caller.prefix().is_some() {
                    authorization::deployment(&self.api.policy, &self.caller, services, id)?;
                }
            }
        }
        match errors.is_empty() {
            true => Ok(superseded),
            false => Err(Refusal::coded(
                ErrorCode::Locked,
                StatusCode::CONFLICT,
                &errors.join("; "),
                LOCKED_HINT,
            )),
        }
    }
}

impl Draft {
    fn is_changed(&self, change: &ServiceChange) -> bool {
        self.outcomes.services[change.service.as_str()] != Outcome::Unchanged
    }
}

/// Refuses a change that would detach a service from its anonymous volumes, because the client is too old to know them.
///
/// # Errors
/// 409.
pub fn check_anonymous(services: &Services, change: &ServiceChange) -> Result<(), Refusal> {
    let both = services.service(&change.service).zip(change.wanted.spec());
    if both.is_some_and(|(old, new)| drops_anonymous(&old.spec, new)) {
        let error = format!(
            "this definition of {} lacks `image.docker_rules`, and would drop its anonymous volumes",
            change.service
        );
        let hint = "apply the Compose file with the current release of `shoal`";
        return Err(Refusal::new(StatusCode::CONFLICT, &error, hint));
    }
    Ok(())
}

/// Whether `new` is a Compose service from the command line of release 0.3.0, which would start without the data of `old`.
fn drops_anonymous(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let any = |spec: &ServiceSpec, holds: fn(Settings<'_>) -> bool| {
        let mut all = spec
            .containers()
            .iter()
            .map(|it| &it.demands)
            .chain([&spec.demands]);
        all.any(|it| holds(Settings::among(it)))
    };
    any(old, |it| it.anonymous_volumes)
        && any(new, |it| it.image_environment && !it.docker_rules)
        && old.named_volumes().any(|old| !new.may_mount(&old.name))
}

fn indexes(request: &Apply) -> Result<Option<Vec<(u32, u32)>>, Refusal> {
    let is_single = request.service.len() == 1 || request.separate_deployments;
    if request.indexes.is_some() && !(is_single && request.job.is_empty()) {
        let detail = "it needs a request with exactly one service and no job";
        return Err(Refusal::invalid("invalid `indexes`", &detail));
    }
    let ranges = request.indexes.as_deref().map(parse_indexes).transpose();
    ranges.map_err(|why| Refusal::invalid("invalid indexes", &why))
}
