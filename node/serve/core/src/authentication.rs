//! Identifies the caller of a request. In a TLS cluster it verifies API tokens and refuses anonymous callers.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::header::{AUTHORIZATION, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{Request, StatusCode};
use shoal_api::Principal;
use shoal_auth::authorize::Caller;
use shoal_auth::grant::{Grant, TokenRole};
use shoal_auth::tokens::{self, KeyProof, Presented, Rejected};
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_master_shell::records;
use shoal_master_shell::status_cache::AppliedRecords;
use shoal_pki::certificate::to_seconds;
use shoal_pki::delegation::Delegation;
use shoal_pki::records::{ApiTokenRecord, CommittedSeed};
use shoal_pki::token::Token;
use shoal_pki::{Authority, TrustStore};

use crate::route::needs::Need;
use crate::route::security::{SecurityRoute, TokenRoute};
use crate::route::{Door, Endpoint, LaneRoute, Ours, Own, Routed, route};
use crate::state::Api;
use crate::{identity, limits, origin};

/// The principal of a caller that proved possession of the cluster key.
const KEY_HOLDER: &str = "key:cluster";

/// A token's record, if it exists, and the version of the records that were searched.
pub(crate) type Found = (Option<ApiTokenRecord>, (u64, u64));

/// The extension of a request that may use the executor API without a token.
#[derive(Clone, Copy, Debug)]
pub struct TokenOptional;

impl Api {
    /// Whether this node is in a TLS cluster that refuses anonymous callers.
    pub fn requires_tokens(&self) -> bool {
        let trust = self.trust.get();
        trust.is_some_and(|trust| !trust.current().bundle.authority.permissive)
    }
}

/// The caller of a request.
///
/// # Errors
/// The response: 401, or 429 for an address with too many failed attempts.
pub async fn caller<Body: Sync>(
    api: &Api,
    door: Door,
    routed: Option<&Routed>,
    from: SocketAddr,
    request: &Request<Body>,
) -> Result<Caller, Box<Reply>> {
    if let Some(root) = crate::root::caller(api, door, routed, from, request) {
        return Ok(root);
    }
    let named = |principal, grant| Caller {
        principal,
        from,
        grant,
    };
    let header = request.headers().get(AUTHORIZATION);
    let by_credentials = |routed: Option<&Routed>| {
        identity::of(api, door, routed, from, request).inspect_err(|refusal| {
            api.authenticator.count(match (refusal.status(), header) {
                (StatusCode::TOO_MANY_REQUESTS, _) => Rejected::Throttled,
                (_, Some(_)) => Rejected::Invalid,
                (_, None) => Rejected::Missing,
            });
        })
    };
    let Some((trust, routed)) = api.trust.get().zip(routed) else {
        return Ok(named(by_credentials(routed)?, None));
    };
    let endpoint = &routed.endpoint;
    if let Some(verified) = delegated(api, trust, endpoint, request) {
        return verified.map(|grant| named(grant.principal(), Some(Arc::new(grant))));
    }
    let presented = header.map(|value| Presented::parse(value.to_str().unwrap_or_default()));
    if passes_anonymously(api, routed, presented.as_ref(), request)? {
        return Ok(named(None, None));
    }
    // The security routes always need a token. Otherwise a principal that the ACLs restrict, or an
    // anonymous caller during a migration, could create a token.
    let needs_token = matches!(endpoint, Endpoint::Ours(Ours::Security(_)));
    let invalid = || api.authenticator.throttle.reject(from.ip(), "");
    let why = match presented {
        Some(Presented::Token(token)) => match verify(api, trust, &token, from.ip()).await {
            Ok(grant) => return Ok(named(grant.principal(), Some(Arc::new(grant)))),
            Err(why) => why,
        },
        Some(Presented::Proof(proof)) => match key_holder(trust, endpoint, &proof) {
            Some(grant) => return Ok(named(Principal::new(KEY_HOLDER).ok(), Some(grant))),
            None => invalid(),
        },
        Some(Presented::Damaged) => invalid(),
        Some(Presented::Password) if needs_token => Rejected::Missing,
        _ if !needs_token && !api.requires_tokens() => {
            return Ok(named(by_credentials(Some(routed))?, None));
        }
        Some(Presented::Password) => {
            // `/redirect` has no realm of its own.
            let is_redirect = *endpoint == Endpoint::Redirect;
            let like = is_redirect.then(|| route(door, "/shoal/v1/leader"));
            match by_credentials(like.flatten().as_ref().or(Some(routed)))? {
                Some(principal) => return Ok(named(Some(principal), None)),
                None => invalid(),
            }
        }
        Some(Presented::Executor | Presented::Unknown) => invalid(),
        None => Rejected::Missing,
    };
    api.authenticator.count(why);
    Err(Box::new(challenge(why, request)))
}

fn challenge<Body>(why: Rejected, request: &Request<Body>) -> Reply {
    let mut reply = refusal(why, request.uri().path());
    // A Basic challenge would open the browser's password dialog in front of the console's sign-in form.
    if let Some(value) = reply.headers_mut().get_mut(WWW_AUTHENTICATE)
        && origin::is_script(request.headers())
    {
        *value = HeaderValue::from_static("Bearer realm=\"shoal\"");
    }
    reply
}

/// Whether a request needs no API token: its endpoint is public, or the agent verifies its executor's token.
fn passes_anonymously<Body>(
    api: &Api,
    routed: &Routed,
    presented: Option<&Presented>,
    request: &Request<Body>,
) -> Result<bool, Box<Reply>> {
    let is_executor = matches!(presented, Some(Presented::Executor));
    if routed.endpoint == Endpoint::Driver(Door::Agent) && api.requires_tokens() {
        if request.extensions().get::<TokenOptional>().is_some() {
            return Ok(true);
        }
        // Drivers discard responses.
        let why = "a v0 executor cannot send a token: run it on an agent with `require_executor_tokens = false`";
        tracing::warn!(why, "refused a message of a v0 driver");
    }
    match routed.route.need(request.method()) {
        Need::Public => Ok(true),
        Need::Executor if is_executor || !api.requires_tokens() => Ok(true),
        Need::Executor if request.extensions().get::<TokenOptional>().is_some() => Ok(true),
        Need::Executor => {
            let why = presented.map_or(Rejected::Missing, |_| Rejected::Invalid);
            api.authenticator.count(why);
            Err(Box::new(identity::stranger()))
        }
        Need::Master => Ok(is_signed_by_master(api, request)),
        Need::Chaos | Need::Host => Ok(false),
        // The agent accepts the token only for containers within that executor.
        Need::Scoped(_) | Need::Cluster(_) => {
            Ok(is_executor && routed.endpoint == Endpoint::Own(Own::Operator))
        }
    }
}

/// Whether a master has signed a request for this node and this path.
pub(crate) fn is_signed_by_master<Body>(api: &Api, request: &Request<Body>) -> bool {
    let header = request
        .headers()
        .get(AUTHORIZATION)
        .and_then(|it| it.to_str().ok());
    let signed = api.trust.get().zip(header);
    signed.is_some_and(|(trust, it)| {
        shoal_peer::node_proof::verify_master(trust, it, request.uri().path()).is_some()
    })
}

/// Verifies the signature by which another node acts for a token's holder in a lane, if the request has one.
fn delegated<Body>(
    api: &Api,
    trust: &TrustStore,
    endpoint: &Endpoint,
    request: &Request<Body>,
) -> Option<Result<Grant, Box<Reply>>> {
    let Endpoint::Lanes(LaneRoute::Stream(_) | LaneRoute::Usage) = endpoint else {
        return None;
    };
    let signed = Delegation::parse(request.headers().get(AUTHORIZATION)?.to_str().ok()?)?;
    let (record, version) = find(api, trust, signed.token_id());
    let (node, path) = (trust.current().info.identity.node, request.uri().path());
    let record = record.filter(|record| signed.is_valid(&record.delegation_key, node, path));
    let why = match record.and_then(|record| Grant::of(&record, version)) {
        None => Rejected::Invalid,
        Some(grant) if grant.expires.is_some_and(|at| at <= now()) => Rejected::Expired,
        Some(grant) => return Some(Ok(grant)),
    };
    api.authenticator.count(why);
    Some(Err(Box::new(refusal(why, path))))
}

/// The grant of a valid proof of the cluster key, which serves only to create a token.
fn key_holder(trust: &TrustStore, endpoint: &Endpoint, proof: &KeyProof) -> Option<Arc<Grant>> {
    let create = Endpoint::Ours(Ours::Security(SecurityRoute::Tokens(TokenRoute::Create)));
    let is_valid = *endpoint == create && proof.is_valid(trust.cluster_key()?, trust.key(), now());
    is_valid.then(|| {
        Arc::new(Grant {
            id: String::new(),
            name: KEY_HOLDER.to_owned(),
            role: TokenRole::Admin,
            prefix: None,
            allow_root: false,
            allow_container_root: false,
            allow_chaos: false,
            allow_host: false,
            publish_ports: None,
            expires: None,
            is_sso: false,
            version: (0, 0),
        })
    })
}

/// Verifies an API token that did not arrive over HTTP.
pub async fn verify_token(api: &Api, token: &str, from: IpAddr) -> Option<Grant> {
    let verified = match Token::parse_api(token) {
        Some(token) => verify(api, api.trust.get()?, &token, from).await,
        None => Err(api.authenticator.throttle.reject(from, "")),
    };
    verified
        .inspect_err(|why| api.authenticator.count(*why))
        .ok()
}

async fn verify(
    api: &Api,
    trust: &TrustStore,
    token: &Token,
    from: IpAddr,
) -> Result<Grant, Rejected> {
    let throttle = &api.authenticator.throttle;
    let mut found = find(api, trust, token.id());
    if found.0.is_none() && throttle.allows(from, token.id()) {
        found = read(api, token.id()).await.unwrap_or(found);
    }
    let (record, version) = found;
    tokens::verify(token, record.as_ref(), version, now()).map_err(|why| match why {
        Rejected::Invalid => throttle.reject(from, token.id()),
        Rejected::Missing | Rejected::Expired | Rejected::Throttled => why,
    })
}

/// Looks up a token in the bundle or in the records that this master has applied, whichever is newer.
pub(crate) fn find(api: &Api, trust: &TrustStore, id: &str) -> Found {
    find_in(&api.board.watch_records().borrow(), trust, id)
}

fn find_in(applied: &AppliedRecords, trust: &TrustStore, id: &str) -> Found {
    let bundle = &trust.current().bundle;
    let bundled = bundle.api_tokens.iter().find(|record| record.id == id);
    let version = (applied.incarnation.0, applied.records.revision());
    if version.1 > 0 && version > bundle.version() {
        let record = applied.records.get(id);
        if record.is_some() || bundled.is_none() || !awaits_seed(applied, trust) {
            return (record, version);
        }
    }
    (bundled.cloned(), bundle.version())
}

/// Whether this master is about to commit the records of `shoal cluster init` or `restore`. Its bundle already has
/// their admin token, and other records can reach the ledger first.
fn awaits_seed(applied: &AppliedRecords, trust: &TrustStore) -> bool {
    let domain = &trust.current().bundle.authority.domain;
    let has_other_ca = Authority::of(&applied.records).is_ok_and(|it| it.domain != *domain);
    let seed = trust.seed().ok().flatten().filter(|_| !has_other_ca);
    seed.is_some_and(|seed| applied.records.get::<CommittedSeed>(&seed.id).is_none())
}

/// Looks up a token by a linearizable read, because another master may have created it a moment ago.
async fn read(api: &Api, id: &str) -> Option<Found> {
    let master = api.master.get()?;
    let _permit = api.authenticator.reads.try_acquire().ok()?;
    let state = tokio::time::timeout(limits::TOKEN_READ, records::read(master)).await;
    let state = state.ok()?.ok()?;
    let version = (state.incarnation().0, state.records.revision());
    Some((state.records.get(id), version))
}

/// Seconds since 1970.
pub(crate) fn now() -> i64 {
    to_seconds(clock::calendar())
}

/// The response in the error format of the dialect of `path`.
pub(crate) fn refusal(why: Rejected, path: &str) -> Reply {
    let (status, hint) = match why {
        Rejected::Missing => (
            StatusCode::UNAUTHORIZED,
            "select a context with --context or SHOAL_CONTEXT, or send the token as a Bearer token or a Basic password",
        ),
        Rejected::Invalid | Rejected::Expired => (
            StatusCode::UNAUTHORIZED,
            "an admin creates tokens with `shoal token create`; root on a master can run `shoal cluster admin-token`",
        ),
        Rejected::Throttled => (StatusCode::TOO_MANY_REQUESTS, "use a valid token"),
    };
    let mut reply = match path.split('/').nth(1) {
        Some("shoal") => reply::problem(status, why.to_string(), "", hint),
        // Marathon's clients read `message`, and the CLI reads `error` and `hint`.
        Some("v2") => {
            let error = why.to_string();
            let document = serde_json::json!({ "message": error, "error": error, "hint": hint });
            reply::json(status, &document)
        }
        Some(_) | None => reply::text(status, format!("{why}; {hint}")),
    };
    let (name, value) = match why {
        Rejected::Throttled => (RETRY_AFTER, "1"),
        // Basic, so that a browser prompts for the token.
        Rejected::Missing | Rejected::Invalid | Rejected::Expired => {
            (WWW_AUTHENTICATE, "Basic realm=\"shoal\"")
        }
    };
    reply
        .headers_mut()
        .insert(name, HeaderValue::from_static(value));
    reply
}

#[cfg(test)]
mod tests;
