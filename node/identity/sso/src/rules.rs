//! Chooses the rule for an identity, and explains why none matches.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use shoal_auth::grant::TokenRole;
use shoal_ledger::records::Records;
use shoal_v1::sso::SsoRule;
use shoal_v1::tokens::NewToken;

use crate::error::SsoError;
use crate::id_token::Identity;
use crate::pattern::is_email;
use crate::{limits, pattern, store};

/// The `wanted` rule if it matches, or else the best match: by role, then without a prefix, then by name.
///
/// # Errors
/// No rule matches, or the provider has changed since the identity was verified.
pub fn choose(
    records: &Records,
    identity: &Identity,
    wanted: Option<&str>,
) -> Result<(String, SsoRule), SsoError> {
    let is_current = store::providers(records).contains(&identity.provider);
    let all = candidates(records, identity, wanted);
    all.iter()
        .filter(|(_, rule)| is_current && unmet(rule, identity).is_none())
        .min_by_key(|(_, rule)| (Reverse(TokenRole::named(&rule.role)), rule.prefix.is_some()))
        .map(|(name, rule)| (name.clone(), rule.clone()))
        .ok_or_else(|| SsoError::NoRule {
            name: identity.name(),
            cause: omission(&all, identity)
                .map(|it| format!(": {it}"))
                .unwrap_or_default(),
        })
}

/// By the name of each rule for this kind of identity, the first condition that fails.
pub fn failures(
    records: &Records,
    identity: &Identity,
    wanted: Option<&str>,
) -> BTreeMap<String, Option<String>> {
    let all = candidates(records, identity, wanted)
        .into_iter()
        .map(|(name, rule)| {
            let why = unmet(&rule, identity).map(|(claim, pattern)| {
                let found = absence(identity, claim).unwrap_or("has another value");
                format!("needs {claim}={pattern}, but `{claim}` {found}")
            });
            (name, why)
        });
    all.collect()
}

/// The permissions and the lifetime that a rule grants.
pub fn token_request(name: &str, rule: &SsoRule) -> NewToken {
    let lifetime = match rule.audience {
        Some(_) => limits::PIPELINE_LIFETIME,
        None => limits::PERSON_LIFETIME,
    };
    NewToken {
        name: name.to_owned(),
        role: rule.role.clone(),
        prefix: rule.prefix.clone(),
        allow_root: rule.allow_root,
        allow_container_root: rule.allow_container_root,
        allow_chaos: rule.allow_chaos,
        allow_host: rule.allow_host,
        publish_ports: rule.publish_ports,
        ttl_seconds: Some(rule.ttl_seconds.unwrap_or(lifetime.as_secs())),
        ..NewToken::default()
    }
}

fn candidates(
    records: &Records,
    identity: &Identity,
    wanted: Option<&str>,
) -> BTreeMap<String, SsoRule> {
    let mut all = store::rules(records);
    all.retain(|name, rule| {
        wanted.is_none_or(|it| it == name)
            && rule.provider == identity.provider.name
            && rule.audience.is_some() == identity.is_pipeline
    });
    all
}

/// The first claim that does not match, with its pattern.
fn unmet<'a>(rule: &'a SsoRule, identity: &Identity) -> Option<(&'a str, &'a str)> {
    if let Some(audience) = rule
        .audience
        .as_ref()
        .filter(|it| !identity.values("aud").contains(it))
    {
        return Some(("aud", audience));
    }
    pattern::conditions(rule).find(|(claim, text)| {
        let (text, values) = (identity.normalized(claim, text), identity.values(claim));
        !values
            .iter()
            .any(|it| pattern::admits(rule, claim, &text, it))
    })
}

/// Why a claim has no value, as the predicate of a sentence.
fn absence(identity: &Identity, claim: &str) -> Option<&'static str> {
    if is_email(claim) && identity.has_unverified_email() {
        Some(
            "is not verified (verify it at the provider, or an admin can pass --trust-unverified-email)",
        )
    } else if !identity.values(claim).is_empty() {
        None
    } else if identity.claims["_claim_names"].get(claim).is_some() {
        Some(
            "was omitted, because it has too many values (an admin can use app roles, or send only the assigned groups)",
        )
    } else if identity.is_pipeline || identity.provider.settings.userinfo {
        Some("is missing or empty")
    } else {
        Some(
            "is missing or empty (it may need --userinfo, --add-scope or a mapper at the provider)",
        )
    }
}

/// The first claim that a rule needs and the provider has not sent.
fn omission(rules: &BTreeMap<String, SsoRule>, identity: &Identity) -> Option<String> {
    rules.values().find_map(|rule| {
        let (claim, _) = unmet(rule, identity)?;
        Some(format!("the claim `{claim}` {}", absence(identity, claim)?))
    })
}
