//! Restarts, rolls back, suspends and resumes a service at an agent, and clears an override at an agent or a master.

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_api::overrides::{Action, Command, Refusal};
use shoal_api::task::Assignment;
use shoal_auth::authorize::Caller;
use shoal_client::resolve::Kind;
use shoal_http::reply;
use shoal_master::{Answer, Request};
use shoal_serve_core::authorization;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::refusal;
use shoal_site::State;
use shoal_v1::local::LocalAction;

use super::{Control, Outcome, allowed, conflict, problem, status};
use crate::limits;

fn name_of(caller: &Caller) -> String {
    caller
        .principal
        .as_ref()
        .map_or_else(|| caller.from.ip().to_string(), ToString::to_string)
}

impl Control {
    pub(super) async fn act(&self, action: Action, name: &str) -> Outcome {
        let (service, view) = (self.find(Kind::Service, name)?, self.view().await?);
        let live = view
            .tasks
            .iter()
            .filter(|it| !it.state.is_terminal())
            .map(|it| &it.assignment);
        let own = Vec::from_iter(live.filter(|it| {
            it.spec
                .site_task()
                .is_some_and(|own| own.service.as_str() == service)
        }));
        for task in &own {
            self.may_manage(task)?;
            if let Some(previous) = task
                .spec
                .rolled_back()
                .filter(|_| action == Action::Rollback)
            {
                self.may_manage(&Assignment {
                    spec: previous.into(),
                    ..Assignment::clone(task)
                })?;
            }
        }
        // Only a task shows the user and the privileges of its service.
        if own.is_empty() && self.api.policy.restricts(&self.caller) {
            let mut processes = self
                .site
                .services
                .iter()
                .filter(|it| it.id == service)
                .flat_map(|it| &it.processes);
            let member = processes
                .find_map(|it| self.member_up(it.node))
                .filter(|_| self.is_direct());
            let none = || {
                conflict(
                    format!("no agent that is up has a task of {service}"),
                    "run the command as root",
                )
            };
            return self
                .pass_on(member.ok_or_else(none)?, limits::NEIGHBOUR_RESPONSE)
                .await;
        }
        let command = Command {
            service: service.clone(),
            action,
            by: name_of(&self.caller),
        };
        self.window.control(command).await.map_err(|refusal| {
            let status = match refusal {
                Refusal::NoService(_) => StatusCode::NOT_FOUND,
                Refusal::Impossible(_) => StatusCode::CONFLICT,
                Refusal::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
            };
            problem(status, refusal.to_string(), "")
        })?;
        self.progress(&service)
    }

    pub(super) fn progress(&self, name: &str) -> Outcome {
        let (service, (_, site)) = (
            self.find(Kind::Service, name)?,
            status::own_site(&self.api)?,
        );
        let complete = site.services.iter().any(|it| {
            let healthy = it
                .processes
                .iter()
                .filter(|one| one.state == State::Healthy && one.is_routed);
            it.id == service && it.behind == 0 && healthy.count() >= it.wanted as usize
        });
        Ok(reply::json(
            StatusCode::OK,
            &LocalAction {
                service,
                site: site.plan.site.clone(),
                complete,
            },
        ))
    }
}

/// Clears an override in the ledger. The site follows when it is connected.
pub(in crate::sites) async fn clear_at_master(api: &Api, caller: &Caller, name: &str) -> Outcome {
    let (state, service) = (
        status::ledger(api, false).await?.state,
        format!("/{}", name.trim_matches('/')),
    );
    allowed(caller.may_change(&service))?;
    let none = || {
        let hint = "`shoal status` lists overrides with the full ids of their services; a dark site has not reported its own";
        problem(
            StatusCode::NOT_FOUND,
            format!("the masters know no local override of {service:.200}"),
            hint,
        )
    };
    let id = ServiceId::new(&service).map_err(|_| none())?;
    let spec = &state.services.service(&id).ok_or_else(none)?.spec;
    allowed(authorization::serve(&api.policy, caller, &id, spec))?;
    let command = state.services.lift_override(
        &id,
        Action::Clear,
        &name_of(caller),
        shoal_host::clock::calendar(),
    );
    let (master, command) = api.master.get().zip(command).ok_or_else(none)?;
    if let Answer::Refused(refused) = master.ask(Request::ChangeServices(command)).await {
        return Err(Box::new(refusal(&refused)));
    }
    let site = spec
        .site()
        .map(|it| it.site.to_string())
        .unwrap_or_default();
    Ok(reply::json(
        StatusCode::OK,
        &LocalAction {
            service,
            site,
            complete: false,
        },
    ))
}
