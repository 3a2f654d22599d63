//! Serves join tokens.

use std::time::Duration;

use http::StatusCode;
use shoal_api::Feature;
use shoal_auth::join_token::{JoinToken, Terms, is_expired, make_room};
use shoal_host::clock;
use shoal_host::roles::NodeRoles;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::Records;
use shoal_master::Refused;
use shoal_pki::Authority;
use shoal_pki::records::JoinTokenRecord;
use shoal_security::enroll;
use shoal_serve_core::route::security::JoinTokenRoute;
use shoal_v1::join_tokens::{CreateJoinToken, CreatedJoinToken, JoinTokenInfo, JoinTokenList};

use super::{Call, Outcome, pki_problem, problem, refusal};
use crate::v1::volume_data;

pub(super) async fn join_tokens(call: &Call<'_>, route: JoinTokenRoute) -> Outcome {
    match route {
        JoinTokenRoute::List => list_join_tokens(call).await,
        JoinTokenRoute::Create => create_join_token(call).await,
        JoinTokenRoute::Revoke(id) => revoke_join_token(call, &id).await,
    }
}

/// Needs no trust store: `shoal cluster init` asks a master without one whether its cluster has a CA.
async fn list_join_tokens(call: &Call<'_>) -> Outcome {
    let (view, now) = (call.view().await?, clock::calendar());
    authority(&view.state.records)?;
    let records = view.state.records.list::<JoinTokenRecord>();
    let valid = records.filter(|(_, record)| !is_expired(record, now));
    let mut tokens: Vec<_> = valid.map(|(id, it)| JoinTokenInfo::of(id, &it)).collect();
    tokens.sort_by_key(|token| token.expires);
    Ok(reply::json(StatusCode::OK, &JoinTokenList { tokens }))
}

async fn create_join_token(call: &Call<'_>) -> Outcome {
    super::trust(call)?;
    let terms = terms(call.json()?).map_err(|why| problem(StatusCode::BAD_REQUEST, why, ""))?;
    let feature = Feature::KnownMembers;
    if terms.roles == NodeRoles::default() && !call.view().await?.state.level().supports(feature) {
        return Err(Box::new(refusal(&Refused::NeedsLevel(feature.level()))));
    }
    if terms.needs_approval {
        volume_data::view_with(call, Feature::Approvals).await?;
    }
    let created = super::update_records(call, |records, transaction| {
        let now = clock::calendar();
        if !make_room(records, transaction, now) {
            let error = format!(
                "the cluster has {} join tokens",
                shoal_auth::limits::JOIN_TOKENS
            );
            return Err(problem(StatusCode::CONFLICT, error, "revoke one"));
        }
        let masters = enroll::masters(&call.api.board, records);
        let masters: Vec<_> = masters.into_iter().map(|master| master.peer).collect();
        // A new master commits its certificate authority just after it is elected.
        if masters.is_empty() || Authority::of(records).is_err() {
            let hint = "retry in a moment";
            return Err(Box::new(reply::unchanged("the master is starting", hint)));
        }
        let created = JoinToken::create(&authority(records)?, masters, &terms, now);
        let (token, record) = created.map_err(pki_problem)?;
        transaction.put(token.credential.id(), &record);
        Ok(CreatedJoinToken {
            info: JoinTokenInfo::of(token.credential.id(), &record),
            token: token.text(),
        })
    });
    Ok(reply::json(StatusCode::CREATED, &created.await?))
}

async fn revoke_join_token(call: &Call<'_>, id: &str) -> Outcome {
    super::trust(call)?;
    let revoked = super::update_records(call, |records, transaction| {
        let record = records.get::<JoinTokenRecord>(id).ok_or_else(|| {
            let hint = "`shoal cluster token list` shows the ids";
            problem(StatusCode::NOT_FOUND, "no join token has this id", hint)
        })?;
        transaction.delete::<JoinTokenRecord>(id);
        Ok(JoinTokenInfo::of(id, &record))
    });
    Ok(reply::json(StatusCode::OK, &revoked.await?))
}

fn authority(records: &Records) -> Result<Authority, Box<Reply>> {
    Authority::of(records).map_err(|error| problem(StatusCode::CONFLICT, error.to_string(), ""))
}

fn terms(request: CreateJoinToken) -> Result<Terms, String> {
    let mut roles = NodeRoles {
        master: false,
        agent: request.roles.is_empty(),
    };
    for role in &request.roles {
        match role.as_str() {
            "master" => roles.master = true,
            "agent" => roles.agent = true,
            "member" => {}
            _ => return Err("a role is `master`, `agent` or `member`".to_owned()),
        }
    }
    let standard = match request.enroll {
        true => Terms::enrollment(roles),
        false => Terms::standard(roles),
    };
    let lifetime = request.ttl_seconds.map(Duration::from_secs);
    let terms = Terms {
        roles,
        site: request.site,
        lifetime: lifetime.unwrap_or(standard.lifetime),
        uses: request.uses.or(standard.uses),
        needs_approval: request.enroll,
    };
    terms.check().map(|()| terms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_gets_the_defaults_of_its_roles_and_is_checked() {
        let read = |json| terms(serde_json::from_str(json).unwrap());
        let limits = |json| read(json).map(|it| (it.roles.bits(), it.lifetime.as_secs(), it.uses));
        assert_eq!(limits("{}"), Ok((2, 86_400, None)));
        assert_eq!(limits(r#"{"roles":["master"]}"#), Ok((1, 3600, Some(2))));
        assert_eq!(limits(r#"{"ttl_seconds":5,"uses":9}"#), Ok((2, 5, Some(9))));
        assert_eq!(limits(r#"{"roles":[]}"#), Ok((2, 86_400, None)));
        assert_eq!(limits(r#"{"roles":["member"]}"#), Ok((0, 86_400, None)));
        assert_eq!(limits(r#"{"enroll":true}"#), Ok((2, 180 * 86_400, None)));
        for bad in [
            r#"{"enroll":true,"roles":["master","agent"]}"#,
            r#"{"enroll":true,"roles":["member"]}"#,
            r#"{"enroll":true,"site":"oslo"}"#,
            r#"{"site":"oslo","roles":["member"]}"#,
            r#"{"roles":["admin"]}"#,
            r#"{"ttl_seconds":0}"#,
            r#"{"ttl_seconds":18446744073709551615}"#,
            r#"{"uses":0}"#,
            r#"{"site":"a/b"}"#,
            r#"{"site":""}"#,
            r#"{"site":"oslo","roles":["master"]}"#,
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
