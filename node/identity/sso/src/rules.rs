//! Chooses the rule for an identity.

use std::cmp::Reverse;

use shoal_auth::grant::TokenRole;
use shoal_ledger::records::Records;
use shoal_v1::sso::SsoRule;
use shoal_v1::tokens::NewToken;

use crate::error::SsoError;
use crate::id_token::Identity;
use crate::{limits, store};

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
    store::rules(records)
        .into_iter()
        .filter(|(name, _)| wanted.is_none_or(|it| it == name.as_str()))
        .filter(|(_, rule)| is_current && applies(rule, identity))
        .min_by_key(|(_, rule)| (Reverse(TokenRole::named(&rule.role)), rule.prefix.is_some()))
        .ok_or_else(|| SsoError::NoRule(identity.name()))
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
        publish_ports: rule.publish_ports,
        ttl_seconds: Some(rule.ttl_seconds.unwrap_or(lifetime.as_secs())),
        ..NewToken::default()
    }
}

fn applies(rule: &SsoRule, identity: &Identity) -> bool {
    let has =
        |claim: &str, pattern: &str| identity.values(claim).iter().any(|it| matches(pattern, it));
    rule.provider == identity.provider.name
        && rule.audience.is_some() == identity.is_pipeline
        && rule
            .audience
            .iter()
            .all(|it| identity.values("aud").contains(it))
        && rule.subject.iter().all(|it| has("sub", it))
        && rule.claims.iter().all(|(claim, it)| has(claim, it))
}

/// Whether the whole text matches a pattern in which `*` stands for any characters.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    text.strip_prefix(first)
        .and_then(|text| text.strip_suffix(last))
        .and_then(|text| {
            middle
                .split('*')
                .try_fold(text, |text, part| text.split_once(part).map(|it| it.1))
        })
        .is_some()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_pattern_matches_the_whole_text() {
        for (pattern, text, expected) in [
            ("main", "main2", false),
            ("*@a.org", "ann@a.org", true),
            ("*@a.org", "ann@a.org.test", false),
            ("repo:a/*:ref:*", "repo:a/web:ref:main", true),
            ("repo:a/*:ref:*", "repo:a/web:pull_request", false),
            ("ab*ba", "aba", false),
        ] {
            assert_eq!(super::matches(pattern, text), expected, "{pattern} {text}");
        }
    }
}
