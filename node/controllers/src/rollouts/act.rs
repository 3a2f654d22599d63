//! Builds the pulls and the requests that change the service or the job of one site.

use std::sync::Arc;

use shoal_api::job::JobName;
use shoal_api::task::Demand;
use shoal_api::{AgentId, Feature, FormatLevel, Image, ServiceId, ServiceRefusal, Timestamp};
use shoal_builtin::jobs::{JobWrite, Past, WriteMode};
use shoal_builtin::limits::RUNNING_DEPLOYMENTS;
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_master::batch::Step;
use shoal_master::{Answer, Refused, Request, State, View};
use shoal_spec::export::is_same_job;
use shoal_spec::read::{Kind, MultiSite, Rendered};
use shoal_spec::store;
use shoal_workload::compile::{CompiledJob, CompiledService};
use shoal_workload::{KeyError, Workload};

use super::controller::PortCheck;
use super::decide::Outcome;
use super::observe::{locking, matching};
use super::record::{Hold, Rollout};

/// A site's service or job, as the ledger stores it.
#[derive(Debug)]
pub enum Member {
    /// A service.
    Service(Box<CompiledService>),
    /// A job.
    Job(Box<CompiledJob>),
}

impl Member {
    /// Compiles the definition of one site, or returns why it is invalid.
    pub fn read(
        Rendered { name, spec, .. }: &Rendered,
        level: FormatLevel,
        now: Timestamp,
    ) -> Result<Member, String> {
        let member = match spec {
            Workload::Service(own) => {
                store::service(name, own, level).map(|it| Member::Service(Box::new(it)))
            }
            Workload::Job(own) => {
                store::job(name, own, level, now).map(|it| Member::Job(Box::new(it)))
            }
            Workload::Lane(_) => unreachable!("a lane has no `sites`"),
        };
        member.map_err(|errors| KeyError::join(&errors))
    }
}

/// The change that gives a service this definition.
pub fn change_to(view: &View, CompiledService { id, mut spec }: CompiledService) -> ServiceChange {
    let row = view.state.services.service(&id);
    if let Some(row) = row {
        shoal_spec::export::keep_equivalent(&id, &row.spec, &mut spec);
    }
    ServiceChange {
        known: row.map(|row| row.version),
        service: id,
        wanted: Wanted::Kept(Box::new(spec)),
    }
}

/// How an action continues.
pub(super) enum Next {
    /// The next round tries again.
    Wait,
    Ask(Box<Request>),
    Pull(Box<Pull>),
    Done(Outcome),
}

pub(super) fn write_job(state: &State, mut job: CompiledJob, now: Timestamp) -> Next {
    let jobs = &state.jobs;
    if let Some(old) = jobs.job(&job.name) {
        store::keep_disabled(old, &mut job.spec);
        if is_same_job(&old.spec, &job.spec) {
            return Next::Done(Ok(0));
        }
    }
    let site = shoal_api::site::policy_in(&job.demands);
    if let Some(Err(why)) = site.map(|own| jobs.check_site_size(&job.name, &own.site)) {
        return Next::Done(Err(why));
    }
    let mut write = JobWrite::new(job.name, job.spec, Past::default(), WriteMode::Apply, now);
    write.demands = job.demands;
    match jobs.write_command(write, state.level(), now) {
        Some(command) => Next::Ask(Box::new(Request::ChangeJobs(command))),
        None => Next::Done(Ok(0)),
    }
}

/// Whether a definition for many sites that the service depends on has yet to reach this site.
pub(super) fn awaits_dependency(state: &State, app: &CompiledService, site: &str) -> bool {
    let (services, starts) = (
        &state.services,
        app.spec.supervision().ordered.unwrap_or_default(),
    );
    let has_started = |path: &str| {
        services.definitions.services_below(path).any(|(id, row)| {
            row.spec.site().is_some_and(|it| *it.site == *site)
                && locking(services, id).is_some()
                && services.has_started(row)
        })
    };
    let mut all = app
        .spec
        .dependencies
        .iter()
        .filter(|path| !app.id.as_str().starts_with(&format!("{path}/")))
        .filter(|path| !(starts.contains(path) && has_started(path)))
        .filter_map(|path| state.records.get::<Rollout>(path));
    state.level().supports(Feature::SiteSettings) && all.any(|it| it.is_due_at(site))
}

/// Whether a local override keeps a site from the version of a dependency that this definition waits for.
pub(super) fn awaits_override(
    state: &State,
    target: &MultiSite,
    site: &str,
    now: Timestamp,
) -> bool {
    let rendered = target.render(&target.sites(), site);
    let Ok(Member::Service(app)) = rendered.and_then(|it| Member::read(&it, state.level(), now))
    else {
        return false;
    };
    let is_held = |rollout: Rollout| {
        let own = rollout.sites.get(site);
        rollout.is_due_at(site) && own.is_some_and(|it| it.is_held(rollout.target.number))
    };
    let others = (app.spec.dependencies.iter())
        .filter(|path| !app.id.as_str().starts_with(&format!("{path}/")));
    others
        .filter_map(|path| state.records.get(path))
        .any(is_held)
}

/// `hold` is the override that the site's record has noted. The write may end no other one.
pub(super) fn write_service(
    view: &View,
    app: CompiledService,
    hold: Option<Hold>,
    ports: &impl PortCheck,
) -> Next {
    let (services, changes) = (&view.state.services, [change_to(view, app)]);
    let [change] = &changes;
    if let Some((row, spec)) = services.service(&change.service).zip(change.wanted.spec()) {
        let is_running =
            locking(services, &change.service).is_some_and(|(_, it)| it.paused.is_none());
        let is_same =
            (&row.spec.definition, row.spec.instances) == (&spec.definition, spec.instances);
        if services.are_current(&changes) || is_same && is_running {
            return Next::Done(Ok(row.version.as_nanos()));
        }
    }
    if let Some(conflict) = ports.conflict(&view.state, &changes) {
        return Next::Done(Err(conflict));
    }
    let ([change], revision) = (changes, hold.map(|it| it.revision));
    let guard = services.expect_override(&change.service, revision, view.state.level());
    change_service(&view.state, change, guard)
}

/// Supersedes a deployment in progress, unless that also changes other services.
fn change_service(state: &State, change: ServiceChange, guard: Option<ServicesCommand>) -> Next {
    let others = match locking(&state.services, &change.service) {
        Some((_, deployment)) if deployment.before.len() == 1 => Others::Cancel,
        Some(_) => return Next::Wait,
        None => Others::Respect,
    };
    let command = ServicesCommand::Change {
        changes: vec![change],
        groups: Vec::new(),
        others,
    };
    Next::Ask(Box::new(match guard {
        Some(guard) => Request::Batch(vec![Step::Services(guard), Step::Services(command)]),
        None => Request::ChangeServices(command),
    }))
}

/// `None` means that the next round should try again.
pub(super) fn outcome(answer: Answer) -> Option<Outcome> {
    if let Answer::Deployed(deployed) = &answer {
        return Some(Ok(deployed.version.as_nanos()));
    }
    if let Answer::Batch(all) = &answer {
        return all.first().map(|it| Ok(it.version.as_nanos()));
    }
    let Answer::Refused(refused) = answer else {
        return Some(Ok(0));
    };
    let is_final = if let Refused::Service(refusal) = &refused {
        // A rollout to many sites can reach this limit by itself. It clears as deployments finish.
        let is_busy = matches!(refusal, ServiceRefusal::TooMany { what, .. } if **what == *RUNNING_DEPLOYMENTS);
        !is_busy && !refusal.is_race() && !matches!(refusal, ServiceRefusal::Locked(_))
    } else {
        matches!(refused, Refused::Job(_) | Refused::TooLarge)
    };
    is_final.then(|| Err(refused.to_string()))
}

/// Removes a member. The leader repeats this while the member exists.
pub(super) fn remove(state: &State, kind: Kind, member: &str) -> Next {
    match (kind, ServiceId::new(member), JobName::new(member)) {
        (Kind::Service, Ok(service), _) => {
            let row = state.services.service(&service);
            let change = ServiceChange {
                known: row.map(|row| row.version),
                service,
                wanted: row.map_or(Wanted::Nothing, |it| {
                    Wanted::stopping_at(state.level(), &it.spec)
                }),
            };
            change_service(state, change, None)
        }
        (Kind::Job, _, Ok(job)) => {
            Next::Ask(Box::new(Request::ChangeJobs(JobsCommand::Remove(job))))
        }
        (Kind::Service | Kind::Job, ..) => Next::Wait,
    }
}

/// An image, and the agents that need it.
#[derive(Debug)]
pub struct Pull {
    /// The image.
    pub image: Image,
    /// The secret with the credentials for its registry.
    pub secret: Option<Arc<str>>,
    /// The agents, with their names.
    pub agents: Vec<(AgentId, String)>,
}

impl Pull {
    /// `None` if the member has no image.
    pub(super) fn of(
        state: &State,
        site: &str,
        rendered: &Rendered,
        member: &Member,
    ) -> Option<Pull> {
        let (task, demands, own) = match member {
            Member::Service(app) => (&app.spec.task, &app.spec.demands[..], &[][..]),
            Member::Job(job) => (&job.spec.task, &job.demands[..], &job.spec.secrets[..]),
        };
        let demanded = demands.iter().flat_map(|demand| {
            let Demand::Secrets(secrets) = demand else {
                return &[][..];
            };
            &secrets[..]
        });
        let secret = demanded.chain(own).find(|secret| secret.is_pull_config());
        let platform = shoal_api::container::Settings::among(demands).platform;
        let image = task.image.as_ref()?.for_platform(platform);
        let is_connected = |id| state.offers.agent(id).is_some_and(|row| row.is_connected());
        let agents = matching(state, &rendered.comparisons).into_iter();
        let agents =
            agents.filter(|(id, it)| it.site().as_deref() == Some(site) && is_connected(*id));
        Some(Pull {
            image,
            secret: secret.map(|secret| Arc::clone(&secret.name)),
            agents: agents.map(|(id, it)| (id, it.name.to_string())).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_follows_its_guard_in_one_batch_and_is_retried_if_that_fails() {
        let service = ServiceId::new("/till").unwrap();
        let guard = ServicesCommand::ExpectOverride(service.clone(), None);
        let change = ServiceChange {
            service: service.clone(),
            known: None,
            wanted: Wanted::Restart,
        };
        let view = crate::machine::tests::view(1);
        let Next::Ask(request) = change_service(&view.state, change, Some(guard.clone())) else {
            panic!("nothing locks the service")
        };
        let Request::Batch(steps) = *request else {
            panic!("it is no batch")
        };
        assert_eq!((steps.len(), &steps[0]), (2, &Step::Services(guard)));
        let refused = Refused::Service(ServiceRefusal::Changed(service));
        assert_eq!(outcome(Answer::Refused(refused)), None);
        let deployed = shoal_api::service::Deployed {
            deployment: shoal_api::service::DeploymentId(1),
            version: Timestamp::from_nanos(7),
        };
        assert_eq!(outcome(Answer::Batch(vec![deployed])), Some(Ok(7)));
    }

    #[test]
    fn only_the_limit_of_running_deployments_is_retried() {
        let exceeded = |what: &str| {
            let refusal = ServiceRefusal::TooMany {
                what: what.into(),
                limit: 100,
            };
            outcome(Answer::Refused(Refused::Service(refusal)))
        };
        assert!(exceeded(RUNNING_DEPLOYMENTS).is_none());
        assert!(matches!(exceeded("services"), Some(Err(_))));
    }
}
