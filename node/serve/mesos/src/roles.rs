//! The Mesos v0 endpoints for roles, `/weights` and `/quota`, and the responses to changes of
//! roles.

use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::{Amounts, Role, Weight};
use shoal_auth::authorize::{Action, Caller, List, Object};
use shoal_http::reply::{self, Reply};
use shoal_master::Request as Asked;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::operator::{self, answers};
use shoal_mesos::proto::v1::master::Call;
use shoal_mesos::proto::v1::master::call::Type;
use shoal_offers::QuotaChange;
use shoal_serve_core::moment::Moment;
use shoal_serve_core::responses::{self, not_allowed};
use shoal_serve_core::state::Api;
use shoal_serve_core::{authorization, listing};

/// `GET /weights` and `PUT /weights`.
pub async fn weights(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    match parts.method {
        Method::GET | Method::HEAD => match listing::view(master).await {
            Ok(view) => {
                let sight = api.policy.sight(caller);
                let list = answers::weights_list(&Moment::of_roles(&view.state, &sight));
                listing::document(parts.uri.query(), list)
            }
            Err(refusal) => *refusal,
        },
        Method::PUT => {
            match change(api, caller, List::UpdateWeights, &parts.headers, incoming).await {
                Ok(body) => {
                    let weights = operator::roles::weights_of_body(&body);
                    ask(api, caller, master, weights.map(Change::Weights)).await
                }
                Err(refusal) => *refusal,
            }
        }
        other => not_allowed(&["GET", "PUT"], &other),
    }
}

/// Checks the ACL `list`, and reads the request's body.
///
/// # Errors
/// The caller is not authorized, or the body cannot be read.
pub async fn change(
    api: &Api,
    caller: &Caller,
    list: List,
    headers: &http::HeaderMap,
    incoming: Incoming,
) -> Result<bytes::Bytes, Box<Reply>> {
    let allowed = api
        .policy
        .authorize(caller, Action::Ruled(list), Object::Something);
    allowed.map_err(|denied| Box::new(reply::forbidden(&denied)))?;
    crate::v1::read_call(headers, incoming).await
}

/// `GET /quota`, `POST /quota` and `DELETE /quota/ROLE`.
pub async fn quota(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    match parts.method {
        Method::GET | Method::HEAD => match listing::view(master).await {
            Ok(view) => {
                let sight = api.policy.sight(caller);
                let list = answers::quota_list(&Moment::of_quotas(&view.state, &sight));
                listing::document(parts.uri.query(), list)
            }
            Err(refusal) => *refusal,
        },
        Method::POST => {
            match change(api, caller, List::UpdateQuotas, &parts.headers, incoming).await {
                Ok(body) => {
                    let quota = operator::roles::quota_of_body(&body);
                    ask(api, caller, master, quota.map(set_quota)).await
                }
                Err(refusal) => *refusal,
            }
        }
        Method::DELETE => {
            match change(api, caller, List::UpdateQuotas, &parts.headers, incoming).await {
                Ok(_) => ask(api, caller, master, remove_quota(parts.uri.path())).await,
                Err(refusal) => *refusal,
            }
        }
        other => not_allowed(&["GET", "POST", "DELETE"], &other),
    }
}

/// An operator's change to roles.
#[derive(Debug)]
enum Change {
    /// Sets weights.
    Weights(Vec<(Role, Weight)>),
    /// Changes quotas.
    Quotas(QuotaChange),
}

fn set_quota((role, amounts, force): (Role, Amounts, bool)) -> Change {
    Change::Quotas(QuotaChange::Set {
        role,
        amounts,
        force,
    })
}

fn no_quota(role: Role) -> Change {
    Change::Quotas(QuotaChange::Remove { role })
}

/// Parses the role whose quota is removed: the rest of the path after `quota/`, including slashes.
fn remove_quota(path: &str) -> Result<Change, String> {
    let own = path.trim_matches('/');
    let own = own
        .strip_prefix("master/")
        .unwrap_or(own)
        .trim_start_matches('/');
    let named = own.strip_prefix("quota").map(|rest| rest.trim_matches('/'));
    let Some(name) = named.filter(|name| !name.is_empty()) else {
        let tokens = path.split('/').filter(|token| !token.is_empty()).count();
        return Err(format!(
            "Failed to parse remove quota request for path '{path}': expected 3 tokens, found \
             {tokens} tokens"
        ));
    };
    // An invalid role name is treated as a role without a quota.
    let name = shoal_http::query::decode(name).unwrap_or_else(|| name.to_owned());
    Role::new(&name).map(no_quota).map_err(|_| {
        format!("Failed to remove quota for path '{path}': Role '{name}' has no quota set")
    })
}

/// Answers a call of version 1 that changes roles.
pub async fn call(api: &Api, caller: &Caller, master: &Mailbox, call: Call) -> Reply {
    let asked = match call.r#type() {
        Type::UpdateWeights => {
            let update = call.update_weights.unwrap_or_default();
            operator::roles::weights(&update.weight_infos).map(Change::Weights)
        }
        Type::UpdateQuota => {
            let update = call.update_quota.unwrap_or_default();
            let force = update.force();
            let quotas = operator::roles::quotas(&update);
            quotas.map(|quotas| Change::Quotas(QuotaChange::Update { quotas, force }))
        }
        Type::SetQuota => {
            let set = call.set_quota.unwrap_or_default();
            operator::roles::quota_request(&set.quota_request.unwrap_or_default()).map(set_quota)
        }
        _ => {
            let name = call
                .remove_quota
                .unwrap_or_default()
                .role
                .unwrap_or_default();
            let role = Role::new(&name).map(no_quota);
            role.map_err(|_| format!("Failed to remove quota: Role '{name}' has no quota set"))
        }
    };
    ask(api, caller, master, asked).await
}

async fn ask(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    change: Result<Change, String>,
) -> Reply {
    let (policy, principal) = (&api.policy.for_caller(caller), caller.principal.as_ref());
    let (allowed, asked) = match change {
        Ok(Change::Weights(weights)) => {
            crate::audit::weights(&weights);
            let allowed = authorization::weights(policy, principal, &weights);
            (allowed, Asked::UpdateWeights(weights))
        }
        Ok(Change::Quotas(change)) => {
            crate::audit::quotas(&change);
            let allowed = authorization::quotas(policy, principal, &change);
            (allowed, Asked::ChangeQuotas(change))
        }
        Err(why) => return reply::text(StatusCode::BAD_REQUEST, why),
    };
    if let Err(denied) = allowed {
        return reply::forbidden(&denied);
    }
    responses::changed(master.ask(asked).await, StatusCode::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_whose_quota_goes() {
        let role = |path| match remove_quota(path) {
            Ok(Change::Quotas(QuotaChange::Remove { role })) => Ok(role.to_string()),
            Ok(other) => panic!("{other:?}"),
            Err(why) => Err(why),
        };
        for path in ["/quota/web", "/master/quota/web", "//master//quota/web/"] {
            assert_eq!(role(path), Ok("web".to_owned()), "{path}");
        }
        assert_eq!(role("/quota/a/b"), Ok("a/b".to_owned()));
        assert_eq!(role("/quota/a%2fb"), Ok("a/b".to_owned()));
        let why = "Failed to parse remove quota request for path '/master/quota': expected 3 tokens, found 2 tokens";
        assert_eq!(role("/master/quota"), Err(why.to_owned()));
        let why = "Failed to remove quota for path '/quota/a//b': Role 'a//b' has no quota set";
        assert_eq!(role("/quota/a//b"), Err(why.to_owned()));
    }
}
