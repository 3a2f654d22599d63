//! Decides who may see and change a definition for many sites.
//!
//! The leader deploys without a caller, so a request is checked for the samples of its definition. They cover every
//! set of variables, including that of sites which appear later.

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_api::job::JobName;
use shoal_auth::authorize::{Caller, Denied, Sight};
use shoal_auth::workload::Workload;
use shoal_controllers::rollouts::Member;
use shoal_controllers::rollouts::record::Rollout;
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_serve_core::authorization;
use shoal_serve_core::loaded_images;
use shoal_serve_core::review::Review;
use shoal_serve_core::state::Api;
use shoal_serve_core::teams::may_mount;
use shoal_spec::read::{Kind, MultiSite};

/// The samples of a definition, as the ledger would store them.
pub(super) fn samples(wanted: &MultiSite) -> Result<Vec<Member>, Box<Reply>> {
    let read = |all: Vec<_>| {
        all.iter()
            .map(|it| Member::read(it, shoal_api::FormatLevel::NEWEST, clock::calendar()))
            .collect()
    };
    wanted.samples().and_then(read).map_err(|why: String| {
        let error = format!("invalid {} '{:.200}'", wanted.kind.table(), wanted.name);
        Box::new(reply::problem(
            StatusCode::BAD_REQUEST,
            error,
            reply::excerpt(&why),
            "",
        ))
    })
}

pub(crate) fn sees(sight: &Sight, wanted: &MultiSite) -> bool {
    shoal_status::sees_rollout(sight, wanted, clock::calendar())
}

/// One caller.
#[derive(Clone, Copy)]
pub(crate) struct Permit<'a> {
    pub api: &'a Api,
    pub caller: &'a Caller,
    pub review: &'a Review,
}

impl Permit<'_> {
    /// Checks the name alone, so that the answer does not reveal what exists there.
    pub fn name(self, wanted: &MultiSite) -> Result<(), Box<Reply>> {
        let (name, caller) = (&wanted.name, self.caller);
        allowed(match wanted.kind {
            Kind::Service => caller.may_change(name),
            Kind::Job => caller.check_prefix(format_args!("change the job '{name:.200}'"), |it| {
                it.covers_name(name)
            }),
        })
    }

    /// Checks that the caller could write each of these services and jobs directly.
    pub fn define(self, state: &State, members: &[Member]) -> Result<(), Box<Reply>> {
        members.iter().try_for_each(|member| {
            self.manage(member)?;
            allowed(match member {
                Member::Service(app) => may_mount(state, app.id.as_str(), app.spec.nfs_volumes()),
                Member::Job(job) => may_mount(
                    state,
                    job.name.as_str(),
                    shoal_api::nfs::mounts(&job.demands),
                ),
            })?;
            match member {
                Member::Service(app) => {
                    allowed(authorization::define(self.caller, state, &app.spec, None))
                }
                Member::Job(job) => {
                    let task = Workload::of_template(&job.spec.task, &job.demands);
                    allowed(loaded_images::may_run(self.caller, state, [task], None))?;
                    allowed(authorization::define_job(
                        self.caller,
                        state,
                        &job.spec,
                        None,
                    ))?;
                    allowed(shoal_serve_core::teams::may_demand(
                        self.caller,
                        state,
                        &job.demands,
                    ))
                }
            }
        })
    }

    /// Checks that the caller may change an existing definition, and all that it has created.
    pub fn change(
        self,
        state: &State,
        rollout: &Rollout,
        target: &MultiSite,
    ) -> Result<(), Box<Reply>> {
        self.name(target)?;
        samples(target)?.iter().try_for_each(|it| self.manage(it))?;
        let (policy, caller) = (&self.api.policy, self.caller);
        for (site, _) in rollout.sites.iter().filter(|(_, it)| it.owned.is_some()) {
            let member = target.member(site);
            if let Ok(id) = ServiceId::new(&member)
                && let Some(row) = state.services.service(&id)
            {
                allowed(authorization::serve(policy, caller, &id, &row.spec))?;
            } else if let Ok(name) = JobName::new(&member)
                && let Some(row) = state.jobs.job(&name)
            {
                let demands = state.jobs.demands_of(row.number);
                allowed(authorization::job(
                    policy,
                    caller,
                    (&name, &row.spec),
                    demands,
                ))?;
            }
        }
        Ok(())
    }

    fn manage(self, member: &Member) -> Result<(), Box<Reply>> {
        let (policy, caller) = (&self.api.policy, self.caller);
        allowed(match member {
            Member::Service(app) => authorization::serve(policy, caller, &app.id, &app.spec),
            Member::Job(job) => {
                authorization::job(policy, caller, (&job.name, &job.spec), &job.demands)
            }
        })
    }
}

fn allowed(asked: Result<(), Denied>) -> Result<(), Box<Reply>> {
    asked.map_err(|denied| Box::new(reply::forbidden(&denied)))
}
