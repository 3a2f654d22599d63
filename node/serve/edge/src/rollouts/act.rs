//! Writes and removes the service or the job of one site, for the leader.

use shoal_api::job::JobName;
use shoal_api::{ServiceId, ServiceRefusal};
use shoal_builtin::jobs::WriteMode;
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_chronos::{Dialect, Job};
use shoal_host::clock;
use shoal_marathon::App;
use shoal_master::{Answer, Refused, Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::publishing;
use shoal_serve_core::state::Api;
use shoal_spec::export::is_same_job;
use shoal_spec::read::{Kind, Rendered};

use super::decide::Outcome;
use super::observe::locking;

/// A site's service or job, as the ledger stores it.
pub(super) enum Member {
    Service(Box<App>),
    Job(Box<Job>),
}

impl Member {
    pub fn read(kind: Kind, rendered: &Rendered) -> Result<Member, String> {
        let definition = &rendered.translated.definition;
        match kind {
            Kind::Service => {
                let app = App::read_named(definition);
                let app = app.map_err(|problem| problem.to_json().to_string())?;
                Ok(Member::Service(Box::new(app)))
            }
            Kind::Job => {
                let job = shoal_chronos::read(definition, Dialect::Three, clock::calendar())?;
                Ok(Member::Job(Box::new(job)))
            }
        }
    }
}

/// The change that gives a service this definition.
pub(super) fn change_to(view: &View, App { id, mut spec }: App) -> ServiceChange {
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

/// Writes a member, unless it already has this definition. `None` means that the leader should try again.
pub(super) async fn write(
    api: &Api,
    master: &Mailbox,
    view: &View,
    member: Member,
) -> Option<Outcome> {
    match member {
        Member::Service(app) => write_service(api, master, view, *app).await,
        Member::Job(job) => {
            let (jobs, now) = (&view.state.jobs, clock::calendar());
            if jobs
                .job(&job.name)
                .is_some_and(|old| is_same_job(&old.spec, &job.spec))
            {
                return Some(Ok(0));
            }
            let site = shoal_api::site::policy_in(&job.demands);
            if let Some(Err(why)) = site.map(|own| jobs.check_site_size(&job.name, &own.site)) {
                return Some(Err(why));
            }
            let write = job.into_write(WriteMode::Apply, now);
            match jobs.write_command(write, view.state.level(), now) {
                Some(command) => outcome(master.ask(Request::ChangeJobs(command)).await),
                None => Some(Ok(0)),
            }
        }
    }
}

async fn write_service(api: &Api, master: &Mailbox, view: &View, app: App) -> Option<Outcome> {
    let (services, changes) = (&view.state.services, [change_to(view, app)]);
    let [change] = &changes;
    if let Some((row, spec)) = services.service(&change.service).zip(change.wanted.spec()) {
        let is_running =
            locking(services, &change.service).is_some_and(|(_, it)| it.paused.is_none());
        let is_same =
            (&row.spec.definition, row.spec.instances) == (&spec.definition, spec.instances);
        if services.are_current(&changes) || is_same && is_running {
            return Some(Ok(row.version.as_nanos()));
        }
    }
    // The status of the rollout shows this error, so it names no other service.
    if let Err(conflict) = publishing::check_as(api, &|_, _| false, &view.state, &changes) {
        return Some(Err(conflict.error));
    }
    let [change] = changes;
    outcome(change_service(master, view, change).await)
}

/// Supersedes a deployment in progress, unless that also changes other services.
async fn change_service(master: &Mailbox, view: &View, change: ServiceChange) -> Answer {
    let others = match locking(&view.state.services, &change.service) {
        Some((_, deployment)) if deployment.before.len() == 1 => Others::Cancel,
        // The ledger would refuse it, and the leader repeats this at every tick.
        Some((id, _)) => {
            return Answer::Refused(Refused::Service(ServiceRefusal::Locked(vec![id])));
        }
        None => Others::Respect,
    };
    let (changes, groups) = (vec![change], Vec::new());
    let command = ServicesCommand::Change {
        changes,
        groups,
        others,
    };
    master.ask(Request::ChangeServices(command)).await
}

fn outcome(answer: Answer) -> Option<Outcome> {
    if let Answer::Deployed(deployed) = &answer {
        return Some(Ok(deployed.version.as_nanos()));
    }
    let Answer::Refused(refused) = answer else {
        return Some(Ok(0));
    };
    let is_final = if let Refused::Service(refusal) = &refused {
        !refusal.is_race() && !matches!(refusal, ServiceRefusal::Locked(_))
    } else {
        matches!(refused, Refused::Job(_) | Refused::TooLarge)
    };
    is_final.then(|| Err(refused.to_string()))
}

/// Removes a member. The leader repeats this while the member exists.
pub(super) async fn remove(master: &Mailbox, view: &View, kind: Kind, member: &str) {
    let answer = match (kind, ServiceId::new(member), JobName::new(member)) {
        (Kind::Service, Ok(service), _) => {
            let known = view.state.services.service(&service).map(|row| row.version);
            let wanted = Wanted::Nothing;
            change_service(
                master,
                view,
                ServiceChange {
                    service,
                    known,
                    wanted,
                },
            )
            .await
        }
        (Kind::Job, _, Ok(job)) => {
            master
                .ask(Request::ChangeJobs(JobsCommand::Remove(job)))
                .await
        }
        (Kind::Service | Kind::Job, ..) => return,
    };
    match outcome(answer) {
        Some(Ok(_)) => tracing::info!(member, "removed the service or job of a site"),
        Some(Err(error)) => {
            tracing::warn!(member, error, "cannot remove the service or job of a site")
        }
        None => {}
    }
}
