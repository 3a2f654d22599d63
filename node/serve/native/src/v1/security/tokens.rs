//! Creates, lists, extends and revokes API tokens.

use http::StatusCode;
use shoal_auth::grant::{Grant, TokenRole};
use shoal_auth::prefix::Prefix;
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_pki::certificate::to_seconds;
use shoal_pki::records::ApiTokenRecord;
use shoal_pki::token::Token;
use shoal_serve_core::route::security::TokenRoute;
use shoal_v1::tokens::{
    CreatedToken, NewToken, RevokedToken, TokenExtension, TokenInfo, TokenList,
};

use super::super::paging::Paging;
use super::cluster;
use super::warnings;
use super::{Call, Outcome, problem};
use crate::limits::{API_TOKENS, TOKEN_LIFETIME, TOKEN_LIFETIME_MAX, TOKEN_NAME_BYTES};
use crate::v1::volume_data;

const LIST_HINT: &str = "`shoal token list` shows the names and ids";

pub(super) async fn tokens(call: &Call<'_>, route: TokenRoute) -> Outcome {
    super::trust(call)?;
    let now = to_seconds(clock::calendar());
    match route {
        TokenRoute::List => {
            let paging = Paging::of(call.query)?;
            let all = list(&call.view().await?.state.records, now).into_iter();
            let (tokens, total) = paging.page(all.filter(|it| paging.matches(&[&it.name])));
            Ok(reply::json(StatusCode::OK, &TokenList { tokens, total }))
        }
        TokenRoute::Own => {
            let id = call.caller.grant.as_ref().map_or("", |grant| &grant.id);
            let own = find(&list(&call.view().await?.state.records, now), id)?;
            Ok(reply::json(StatusCode::OK, &own))
        }
        TokenRoute::Create => {
            super::refuse_sso_token(call, "create tokens")?;
            let token = Token::generate();
            let record = record(call.json()?, &token, now);
            let record = record.map_err(|why| problem(StatusCode::BAD_REQUEST, why, ""))?;
            require_level(call, &record.role).await?;
            if record.allow_container_root {
                cluster::require_confinement(call).await?;
            }
            if record.allow_host {
                volume_data::view_with(call, shoal_api::Feature::HostAccess).await?;
            }
            let add = |records: &_, transaction: &mut _| add(records, transaction, &record, now);
            super::update_records(call, add).await?;
            let (info, token) = (describe(&record, now), token.api_text());
            tracing::info!(
                id = info.id,
                name = info.name,
                role = info.role,
                "created an API token"
            );
            Ok(reply::json(
                StatusCode::CREATED,
                &CreatedToken { info, token },
            ))
        }
        TokenRoute::Extend(name) => {
            super::refuse_sso_token(call, "extend tokens")?;
            let request: TokenExtension = call.json()?;
            let extend = |records: &_, writes: &mut _| extend(records, writes, &name, request, now);
            let info = super::update_records(call, extend).await?;
            tracing::info!(id = info.id, name = info.name, "extended an API token");
            Ok(reply::json(StatusCode::OK, &info))
        }
        TokenRoute::Revoke(name) => {
            let revoke =
                |records: &_, transaction: &mut _| revoke(records, transaction, &name, now);
            let before = call.stale().await?;
            let mut revoked = super::update_records(call, revoke).await?;
            revoked.findings =
                warnings::revocation_warnings(call, &before, &[revoked.info.name.clone()].into());
            tracing::info!(
                id = revoked.info.id,
                name = revoked.info.name,
                "revoked an API token"
            );
            Ok(reply::json(StatusCode::OK, &revoked))
        }
    }
}

/// Refuses a role that the cluster's format level cannot store.
pub(super) async fn require_level(call: &Call<'_>, role: &str) -> Result<(), Box<Reply>> {
    if TokenRole::named(role) == Some(TokenRole::Operator) {
        volume_data::view_with(call, shoal_api::Feature::Rules6).await?;
    }
    Ok(())
}

/// Validates the name of a token, or of a provider or a rule of single sign-on.
pub(super) fn check_name(kind: &str, name: &str) -> Result<(), String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-@".contains(c);
    if name.len() > TOKEN_NAME_BYTES
        || !name.starts_with(|c: char| c.is_ascii_alphanumeric())
        || !name.chars().all(is_plain)
    {
        return Err(format!(
            "a {kind}'s name has 1 to {TOKEN_NAME_BYTES} letters, digits and the characters . _ - @, and starts with a letter or a digit"
        ));
    }
    Ok(())
}

/// Validates a request.
pub(super) fn record(request: NewToken, token: &Token, now: i64) -> Result<ApiTokenRecord, String> {
    let publish_ports = publish_ports(&request)?;
    check_name("token", &request.name)?;
    let role = TokenRole::named(&request.role);
    let role = role.ok_or("a token's role is admin, deployer, operator, viewer or metrics")?;
    if (request.allow_root || request.allow_container_root) && role < TokenRole::Operator {
        return Err(format!(
            "the role {} runs no tasks, so it cannot be allowed root",
            role.as_str()
        ));
    }
    if (request.allow_chaos || request.allow_host)
        && (role < TokenRole::Viewer || request.prefix.is_some())
    {
        return Err(
            "a token that may inject faults or reach hosts needs at least the role viewer, and no prefix"
                .to_owned(),
        );
    }
    let prefix = request.prefix.as_deref().map(Prefix::parse).transpose();
    let prefix = prefix.map_err(|why| format!("the prefix {why}"))?;
    let lifetime = TokenExtension {
        ttl_seconds: request.ttl_seconds,
        no_expiry: request.no_expiry,
    };
    Ok(ApiTokenRecord {
        id: token.id().to_owned(),
        hash: token.hash(),
        delegation_key: shoal_pki::delegation::Delegation::public_key(token),
        name: request.name,
        role: request.role,
        prefix: prefix.map(|prefix| prefix.to_string()),
        created: now,
        expires: expiry(lifetime, now)?,
        allow_root: request.allow_root,
        allow_container_root: request.allow_container_root,
        allow_chaos: request.allow_chaos,
        allow_host: request.allow_host,
        publish_ports,
        sso_rule: None,
    })
}

/// Validates a lifetime, and returns its end.
fn expiry(request: TokenExtension, now: i64) -> Result<Option<i64>, String> {
    let most = TOKEN_LIFETIME_MAX.as_secs();
    let lifetime = match (request.ttl_seconds, request.no_expiry) {
        (None, true) => None,
        (None, false) => Some(TOKEN_LIFETIME.as_secs()),
        (Some(seconds), false) if (1..=most).contains(&seconds) => Some(seconds),
        (Some(_), false) => {
            return Err(format!(
                "a token's lifetime is 1 second to {} days",
                most / 86_400
            ));
        }
        (Some(_), true) => {
            return Err("set either `ttl_seconds` or `no_expiry`, not both".to_owned());
        }
    };
    // `now` is rounded down, and the token lives at least as long as requested.
    Ok(lifetime.map(|seconds| now + 1 + seconds.cast_signed()))
}

/// Validates the range of ports in a request.
fn publish_ports(request: &NewToken) -> Result<Vec<u32>, &'static str> {
    let manages = TokenRole::named(&request.role) >= Some(TokenRole::Operator);
    match request.publish_ports {
        None => Ok(Vec::new()),
        Some(_) if !manages => Err("only the roles operator, deployer and admin can publish ports"),
        Some(_) if request.prefix.is_none() => {
            Err("a range of ports needs a prefix; a token without a prefix may publish any port")
        }
        Some([first, last]) if first == 0 || first > last => {
            Err("a range of ports starts at 1 or higher, and its lower port comes first")
        }
        Some(range) => Ok(range.map(u32::from).to_vec()),
    }
}

/// Stores a token. An expired token is deleted only to free its name or to stay within the limit,
/// because the clock may be wrong.
fn add(
    records: &Records,
    transaction: &mut Transaction,
    new: &ApiTokenRecord,
    now: i64,
) -> Result<(), Box<Reply>> {
    let (mut expired, valid): (Vec<_>, Vec<_>) = list(records, now)
        .into_iter()
        .filter(|it| it.sso_rule.is_none())
        .partition(|it| it.expired);
    if valid
        .iter()
        .any(|it| it.name == new.name || it.id == new.id)
    {
        let error = format!("a token named '{}' already exists", new.name);
        let hint = format!(
            "choose another name, or run `shoal token revoke {}` first",
            new.name
        );
        return Err(problem(StatusCode::CONFLICT, error, &hint));
    }
    // An admin token is needed to revoke the others, so there is always room for one.
    let is_first_admin =
        describe(new, now).is_cluster_admin() && !valid.iter().any(TokenInfo::is_cluster_admin);
    if valid.len() >= API_TOKENS && !is_first_admin {
        let error = format!("the cluster has {API_TOKENS} API tokens, which is the limit");
        return Err(problem(
            StatusCode::CONFLICT,
            error,
            "revoke those that are not in use",
        ));
    }
    let surplus = (valid.len() + expired.len() + 1).saturating_sub(API_TOKENS);
    expired.sort_by_key(|it| (it.name != new.name, it.expires));
    for (position, token) in expired.iter().enumerate() {
        if position < surplus || token.name == new.name {
            transaction.delete::<ApiTokenRecord>(&token.id);
        }
    }
    transaction.put(&new.id, new);
    Ok(())
}

/// Sets the expiry of a token, even of an expired one. Only an explicit lifetime can shorten it.
fn extend(
    records: &Records,
    transaction: &mut Transaction,
    name: &str,
    request: TokenExtension,
    now: i64,
) -> Result<TokenInfo, Box<Reply>> {
    let expires = expiry(request, now).map_err(|why| problem(StatusCode::BAD_REQUEST, why, ""))?;
    let id = find(&list(records, now), name)?.id;
    let mut record: ApiTokenRecord = records.get(&id).expect("a token is stored under its id");
    if record.sso_rule.is_some() {
        let error = "a token from single sign-on cannot be extended";
        return Err(problem(StatusCode::CONFLICT, error, "sign in again"));
    }
    record.expires = match request.ttl_seconds {
        Some(_) => expires,
        None => record.expires.zip(expires).map(|(old, new)| old.max(new)),
    };
    transaction.put(&id, &record);
    Ok(describe(&record, now))
}

fn revoke(
    records: &Records,
    transaction: &mut Transaction,
    name: &str,
    now: i64,
) -> Result<RevokedToken, Box<Reply>> {
    let all = list(records, now);
    // The name of a person or a pipeline stands for all its sign-ins.
    let mut sign_ins = all
        .iter()
        .filter(|it| it.sso_rule.is_some() && it.name == name);
    let info = find(&all, sign_ins.next().map_or(name, |it| it.id.as_str()))?;
    for token in sign_ins.chain([&info]) {
        transaction.delete::<ApiTokenRecord>(&token.id);
    }
    let admins = all
        .iter()
        .filter(|it| it.can_create_tokens() && it.id != info.id);
    let admins_left = admins.count();
    Ok(RevokedToken {
        info,
        admins_left,
        findings: Vec::new(),
    })
}

/// The token with this id, or the only one with this name. The error does not quote it: it could be a whole token.
fn find(all: &[TokenInfo], name: &str) -> Result<TokenInfo, Box<Reply>> {
    let by_id = all.iter().find(|it| it.id == name);
    let mut by_name = all.iter().filter(|it| it.name == name);
    match (by_id, by_name.next(), by_name.next()) {
        (Some(token), ..) | (None, Some(token), None) => Ok(token.clone()),
        (None, None, _) => Err(problem(
            StatusCode::NOT_FOUND,
            "no token has that name or id",
            LIST_HINT,
        )),
        (None, Some(_), Some(_)) => Err(problem(
            StatusCode::CONFLICT,
            "several tokens have that name; use the id",
            LIST_HINT,
        )),
    }
}

fn list(records: &Records, now: i64) -> Vec<TokenInfo> {
    let all = records.list().map(|(_, record)| describe(&record, now));
    let mut all: Vec<TokenInfo> = all.collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

pub(super) fn describe(record: &ApiTokenRecord, now: i64) -> TokenInfo {
    let ports = Grant::of(record, (0, 0)).and_then(|grant| grant.publish_ports);
    TokenInfo {
        publish_ports: ports.map(|range| [*range.start(), *range.end()]),
        id: record.id.clone(),
        name: record.name.clone(),
        role: record.role.clone(),
        prefix: record.prefix.clone(),
        allow_root: Grant::of(record, (0, 0)).is_some_and(|grant| grant.allow_root),
        allow_container_root: Grant::of(record, (0, 0))
            .is_some_and(|it| it.allow_root || it.allow_container_root),
        allow_chaos: Grant::of(record, (0, 0)).is_some_and(|grant| grant.allow_chaos),
        allow_host: record.allow_host,
        sso_rule: record.sso_rule.clone(),
        created: record.created,
        expires: record.expires,
        expired: record.expires.is_some_and(|expires| expires <= now),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(name: &str, role: &str) -> NewToken {
        NewToken {
            name: name.to_owned(),
            role: role.to_owned(),
            ttl_seconds: Some(10),
            ..NewToken::default()
        }
    }

    fn create(records: &mut Records, request: NewToken, now: i64) -> Result<(), StatusCode> {
        let record =
            record(request, &Token::generate(), now).map_err(|_| StatusCode::BAD_REQUEST)?;
        let mut transaction = Transaction::new(records);
        add(records, &mut transaction, &record, now).map_err(|reply| reply.status())?;
        assert!(records.apply(transaction));
        Ok(())
    }

    #[test]
    fn an_invalid_request_is_refused() {
        let valid = || request("ci", "viewer");
        for request in [
            request("", "viewer"),
            request("a:b", "viewer"),
            request("..", "viewer"),
            request("ci", "root"),
            NewToken {
                prefix: Some("/".to_owned()),
                ..valid()
            },
            NewToken {
                allow_root: true,
                ..valid()
            },
            NewToken {
                publish_ports: Some([8000, 8099]),
                ..request("unscoped", "deployer")
            },
            NewToken {
                prefix: Some("/shop".to_owned()),
                publish_ports: Some([8099, 8000]),
                ..request("reversed", "deployer")
            },
            NewToken {
                no_expiry: true,
                ..valid()
            },
            NewToken {
                ttl_seconds: Some(0),
                ..valid()
            },
            NewToken {
                ttl_seconds: Some(u64::MAX),
                ..valid()
            },
        ] {
            let created = create(&mut Records::default(), request.clone(), 0);
            assert_eq!(created, Err(StatusCode::BAD_REQUEST), "{request:?}");
        }
    }

    #[test]
    fn an_extension_revives_a_token_and_shortens_it_only_on_request() {
        let mut records = Records::default();
        create(&mut records, request("db", "deployer"), 0).unwrap();
        let mut expires = |ttl_seconds, no_expiry| {
            let request = TokenExtension {
                ttl_seconds,
                no_expiry,
            };
            let mut transaction = Transaction::new(&records);
            extend(&records, &mut transaction, "db", request, 99).unwrap();
            assert!(records.apply(transaction));
            list(&records, 99)[0].expires
        };
        assert_eq!(
            expires(None, false),
            Some(100 + TOKEN_LIFETIME.as_secs().cast_signed())
        );
        assert_eq!(expires(None, true), None);
        assert_eq!(expires(None, false), None);
        assert_eq!(expires(Some(5), false), Some(105));
    }

    #[test]
    fn sign_ins_take_no_place_cannot_be_extended_and_are_revoked_together() {
        let mut records = Records::default();
        let mut writes = Transaction::new(&records);
        for id in 0..API_TOKENS {
            let token = ApiTokenRecord {
                id: id.to_string(),
                name: "corp:ann".to_owned(),
                sso_rule: Some("ops".to_owned()),
                ..ApiTokenRecord::default()
            };
            writes.put(&token.id, &token);
        }
        assert!(records.apply(writes));
        create(&mut records, request("ci", "viewer"), 0).unwrap();
        let mut writes = Transaction::new(&records);
        let extended = extend(&records, &mut writes, "7", TokenExtension::default(), 0);
        assert_eq!(extended.unwrap_err().status(), StatusCode::CONFLICT);
        revoke(&records, &mut writes, "corp:ann", 0).unwrap();
        assert!(records.apply(writes));
        assert_eq!(list(&records, 0).len(), 1);
    }

    #[test]
    fn a_name_is_free_again_after_the_expiry() {
        let mut records = Records::default();
        let mut at = |now| create(&mut records, request("ops", "admin"), now);
        assert_eq!(
            [at(0), at(10), at(11)],
            [Ok(()), Err(StatusCode::CONFLICT), Ok(())]
        );
        assert_eq!(list(&records, 11).len(), 1);
        let revoked = revoke(&records, &mut Transaction::new(&records), "ops", 11).unwrap();
        assert_eq!((revoked.info.created, revoked.admins_left), (11, 0));
    }
}
