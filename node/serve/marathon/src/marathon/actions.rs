//! Scales, restarts, rolls back, promotes and removes one app or pod, through the commit path of Marathon's routes.

use std::sync::Arc;

use http::{HeaderMap, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Map;
use shoal_api::service::Deployed;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_auth::authorize::Caller;
use shoal_builtin::ServicesCommand;
use shoal_builtin::extension::WORKLOAD_PREFIX;
use shoal_builtin::services::{Cancel, Others, ServiceChange, ServiceRow, Steer, Wanted};
use shoal_consequences::releases;
use shoal_http::reply::{self, Reply};
use shoal_marathon::{AUTO_ROLLBACK, resolve, stored};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::review::Review;
use shoal_serve_core::route::services::ServiceVerb;
use shoal_serve_core::state::Api;
use shoal_serve_core::{authorization, changes};
use shoal_v1::consequences::Reviewed;
use shoal_v1::services::{
    AlterService, RollBackService, ScaleService, ServiceChanged, StopService,
};

use super::change::Change;
use super::options::{self, SKIP_UNCHANGED, SUPERSEDE};
use super::{Call, Flag, allowed, groups, pods, sees};

type Changed = Result<Reviewed<ServiceChanged>, Box<Reply>>;

/// Carries out an action. A refusal can be in Marathon's form.
pub(crate) async fn act(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    (verb, name): (ServiceVerb, &str),
    review: Review,
    body: &[u8],
) -> Changed {
    let call = Call {
        api,
        caller,
        master,
        query: None,
        headers: &HeaderMap::new(),
        accepts_events: false,
        accepts_text: false,
        is_native: true,
        review,
        body: if body.is_empty() { b"{}" } else { body },
    };
    call.act(verb, name).await
}

impl Call<'_> {
    async fn act(&self, verb: ServiceVerb, name: &str) -> Changed {
        let id = &resolve("", name).map_err(|_| unknown(name))?;
        self.check_scope(id.as_str())?;
        match verb {
            ServiceVerb::Scale => self.scale(id, self.request()?).await,
            ServiceVerb::Rollback => self.roll_back(id, self.request()?).await,
            ServiceVerb::Promote => self.promote(id).await,
            ServiceVerb::Restart => self.restart_whole(id).await,
            ServiceVerb::Stop => self.stop_whole(id).await,
            ServiceVerb::StopGroup => self.stop_group(id).await,
        }
    }

    fn request<T: DeserializeOwned>(&self) -> Result<T, Box<Reply>> {
        serde_json::from_slice(self.body).map_err(|error| {
            let (error, detail) = ("the request body is invalid", reply::excerpt(&error));
            Box::new(reply::problem(StatusCode::BAD_REQUEST, error, detail, ""))
        })
    }

    fn visible<'v>(&self, view: &'v View, id: &ServiceId) -> Result<&'v ServiceRow, Box<Reply>> {
        let row = view.state.services.service(id);
        let row = row.filter(|row| sees(&self.sight(), id, row));
        row.ok_or_else(|| unknown(id.as_str()))
    }

    /// Changes one service. `options` are query parameters of Marathon's routes.
    async fn change_one(
        &self,
        id: &ServiceId,
        options: &str,
        wanted: impl Fn(&View, &ServiceRow) -> Result<Wanted, Box<Reply>>,
    ) -> Changed {
        let call = Call {
            query: Some(options),
            review: self.review.clone(),
            ..*self
        };
        let plan = |view: &View| {
            // `run_tasks` alone permits a change, even if `view_tasks` hides the service.
            let row = match view.state.services.service(id) {
                Some(row) if self.may(id, &row.spec).is_ok() => row,
                Some(_) | None => self.visible(view, id)?,
            };
            let services = vec![ServiceChange {
                service: id.clone(),
                known: Some(row.version),
                wanted: wanted(view, row)?,
            }];
            let groups = Vec::new();
            Ok(Change { services, groups })
        };
        let (made, before, findings) = call.change_reviewed(call.others(Flag::No), plan).await?;
        let is_unchanged = options::is_earlier(made, &before);
        if !is_unchanged {
            changes::attribute(self.master, self.caller, before.state.level(), &[made]).await;
        }
        Ok(Reviewed {
            findings,
            ..changed(made, is_unchanged)
        })
    }

    async fn restart_whole(&self, id: &ServiceId) -> Changed {
        let AlterService { force } = self.request()?;
        let options = format!("force={force}");
        (self.change_one(id, &options, |_, _| Ok(Wanted::Restart))).await
    }

    async fn stop_whole(&self, id: &ServiceId) -> Changed {
        let StopService { force, volumes } = self.request()?;
        let wanted = |view: &View, row: &ServiceRow| match volumes {
            true => Ok(Wanted::Nothing),
            false => Ok(Wanted::stopping_at(view.state.level(), &row.spec)),
        };
        self.change_one(id, &format!("force={force}"), wanted).await
    }

    async fn stop_group(&self, id: &ServiceId) -> Changed {
        let StopService { force, volumes } = self.request()?;
        let plan = |view: &View| -> Result<Change, Box<Reply>> {
            let services = &view.state.services;
            let mut change = groups::removal_of(services, id.as_str()).ok_or_else(|| {
                let error = format!("group {id} does not exist");
                Box::new(reply::problem(StatusCode::NOT_FOUND, error, "", ""))
            })?;
            for one in change.services.iter_mut().filter(|_| !volumes) {
                if let Some(row) = services.service(&one.service) {
                    one.wanted = Wanted::stopping_at(view.state.level(), &row.spec);
                }
            }
            Ok(change)
        };
        let others = if force {
            Others::Cancel
        } else {
            Others::Respect
        };
        let (made, _, findings) = self.change_reviewed(others, plan).await?;
        Ok(Reviewed {
            findings,
            ..changed(made, false)
        })
    }

    async fn scale(&self, id: &ServiceId, request: ScaleService) -> Changed {
        let given = Map::from_iter([("instances".to_owned(), request.instances.into())]);
        let wanted = |view: &View, row: &ServiceRow| {
            let mut wanted = match row.spec.is_pod() {
                true => pods::scaled(id, row, &given["instances"])?,
                false => self.plan(view, id, &given, true)?.wanted,
            };
            // In Marathon's form, the service would lose the rules of native releases.
            if let Some(spec) = wanted.spec_mut().filter(|_| is_native(row)) {
                *spec = ServiceSpec {
                    instances: spec.instances,
                    ..(*row.spec).clone()
                };
            }
            Ok(wanted)
        };
        let options = format!("force={}", request.force);
        self.change_one(id, &options, wanted).await
    }

    async fn roll_back(&self, id: &ServiceId, request: RollBackService) -> Changed {
        let view = self.view().await?;
        let (row, services) = (self.visible(&view, id)?, &view.state.services);
        if request.version.is_none()
            && releases::has_only_same_release(&view, id)
            && let Some(made) = changes::last_deployed(services, [id].into_iter())
        {
            self.may(id, &row.spec)?;
            self.review.conclude(Vec::new())?;
            return Ok(changed(made, true));
        }
        let target = match request.version {
            Some(number) => services
                .history(id, view.time)
                .into_iter()
                .find(|it| it.number == number),
            None => releases::rollback_target(&view, id),
        };
        let target = target.map(|one| one.version);
        let past = services.versions(id).find(|(at, _)| Some(*at) == target);
        let (version, past) = past.ok_or_else(|| {
            let error = match request.version {
                Some(number) => format!("service {id} has no version {number}"),
                None => format!("service {id} has no older version that did not fail"),
            };
            let hint = format!("`shoal history {id}` lists the versions");
            reply::problem(StatusCode::NOT_FOUND, error, "", hint)
        })?;
        if let Some(deployment) = releases::undone_restart(&view, (id, row), version) {
            allowed(authorization::deployment(
                &self.api.policy,
                self.caller,
                services,
                deployment,
            ))?;
            self.review.conclude(Vec::new())?;
            let how = Cancel::Revert;
            if let Some(made) = self
                .order(ServicesCommand::Cancel { deployment, how })
                .await?
            {
                return Ok(changed(made, false));
            }
        }
        // Keep automatic rollback on, even if the restored version predates that setting.
        let labels = stored(&row.spec).remove("labels").unwrap_or_default();
        let (guarded, force) = (labels[AUTO_ROLLBACK] == "true", request.force);
        let options = format!(
            "{SKIP_UNCHANGED}=true&{SUPERSEDE}=true&{}={guarded}&force={force}",
            options::AUTO_ROLLBACK
        );
        let spec = match request.version {
            Some(_) => (*past.spec).clone(),
            None => releases::at_current_scale(services, (id, row), &past.spec),
        };
        let wanted = Wanted::Kept(Box::new(spec));
        (self.change_one(id, &options, |_, _| Ok(wanted.clone()))).await
    }

    async fn promote(&self, id: &ServiceId) -> Changed {
        let view = self.view().await?;
        self.visible(&view, id)?;
        let (policy, services) = (&self.api.policy, &view.state.services);
        let (deployment, row) = changes::locking(services, id).next().ok_or_else(|| {
            let error = format!("service {id} has no deployment in progress");
            reply::problem(StatusCode::CONFLICT, error, "", "")
        })?;
        let permitted = authorization::deployment(policy, self.caller, services, deployment);
        allowed(permitted)?;
        let (how, version) = (Steer::Resume, row.version);
        self.order(ServicesCommand::Steer { deployment, how })
            .await?;
        let made = Deployed {
            deployment,
            version,
        };
        Ok(changed(made, false))
    }
}

fn is_native(row: &ServiceRow) -> bool {
    row.spec.definition.starts_with(WORKLOAD_PREFIX.as_bytes())
}

fn changed(made: Deployed, unchanged: bool) -> Reviewed<ServiceChanged> {
    let result = ServiceChanged {
        deployment: made.deployment.to_string(),
        version: made.version.to_string(),
        unchanged,
    };
    Reviewed {
        result,
        findings: Vec::new(),
    }
}

fn unknown(name: &str) -> Box<Reply> {
    let error = format!("service {name:.200} does not exist");
    let hint = "`shoal services` lists the services";
    Box::new(reply::problem(StatusCode::NOT_FOUND, error, "", hint))
}
