//! The usage history of a site's machines and services, without a master.

use std::sync::Arc;

use http::StatusCode;
use shoal_auth::authorize::{List, Sight};
use shoal_client::resolve::Kind;
use shoal_http::query::{encode, query};
use shoal_http::reply;
use shoal_serve_core::usage::{self, Recorder};
use shoal_v1::sites::OWN_PATH;
use shoal_v1::usage_history::{HistoryGap, MissingHistory, ServiceHistory};
use tokio::task::JoinSet;

use super::{Control, Outcome, neighbours, problem};
use crate::limits;

/// A history does not say as which users its tasks ran, so ACLs must allow all users.
fn sees_all_users(sight: &Sight) -> bool {
    let lists = [List::ViewFrameworks, List::ViewTasks, List::ViewContainers];
    lists.into_iter().all(|list| sight.sees_all(list))
}

impl Control {
    fn recorder(&self) -> &Recorder {
        self.api.usage.get().expect("an agent has a history")
    }

    /// The history of this machine, or of the member that `agent` names. It lists only the site's services.
    pub(super) async fn agent_history(&self) -> Outcome {
        let window = usage::window(self.parts.uri.query())?;
        let other = query(self.parts.uri.query(), "agent").filter(|it| *it != self.name());
        if let Some(name) = other.filter(|_| self.is_direct()) {
            let member = self.member_named(&name)?;
            return self.pass_on(member, limits::NEIGHBOUR_RESPONSE).await;
        }
        let mut history = self.recorder().of_agent(window).await?;
        let (plan, sight) = (&self.site.plan, self.api.policy.sight(&self.caller));
        history.services.retain(|it| {
            sees_all_users(&sight) && plan.services.iter().any(|own| own.id == it.service)
        });
        Ok(reply::json(StatusCode::OK, &history))
    }

    /// The sums over all members. For a neighbour, this agent's part.
    pub(super) async fn service_history(&self, name: &str) -> Outcome {
        let window = usage::window(self.parts.uri.query())?;
        let id = self.find(Kind::Service, name)?;
        if !sees_all_users(&self.api.policy.sight(&self.caller)) {
            let error = "at an agent, the history of a service needs ACLs that allow the tasks of all users";
            return Err(problem(
                StatusCode::FORBIDDEN,
                error,
                "send the request to a master",
            ));
        }
        let (path, parameters) = (encode(&id), window.parameters());
        let target = format!("{OWN_PATH}/services/{path}/usage-history?{parameters}");
        let mut history = self.recorder().of_service(id, window).await?;
        let mut asked = JoinSet::new();
        let members = self.site.plan.members.iter();
        for member in members.filter(|it| self.is_direct() && it.name != self.name()) {
            let request = self.request(member, target.clone(), limits::NEIGHBOUR_RESPONSE);
            let is_up = self.member_up(member.node.into()).is_some();
            let (api, member) = (Arc::clone(&self.api), member.clone());
            asked.spawn(async move {
                let answer = match is_up {
                    true => neighbours::send(&api, &member, request).await.ok(),
                    false => None,
                };
                (member.name, answer.map(|(response, _)| response))
            });
        }
        for (agent, response) in asked.join_all().await {
            let body = response.as_ref().map_or(&[][..], |it| it.body());
            if let Ok(part) = serde_json::from_slice::<ServiceHistory>(body) {
                usage::add_agent(&mut history, &agent, &part);
                continue;
            }
            let reason = match is_no_route(body) {
                true => HistoryGap::TooOld,
                false => HistoryGap::Unreachable,
            };
            history.missing.push(MissingHistory { agent, reason });
        }
        history.missing.sort();
        Ok(reply::json(StatusCode::OK, &history))
    }
}

/// Whether an error is that of a release without this route. Releases before 0.5 send no code.
fn is_no_route(body: &[u8]) -> bool {
    serde_json::from_slice::<shoal_v1::responses::ErrorBody>(body)
        .is_ok_and(|it| it.code.is_empty() || it.code == reply::ErrorCode::NoRoute.as_str())
}
