//! Providers, rules and their tokens in the ledger's records.
//!
//! Every token has its rule, and every rule has its provider: one transaction removes them together.

use std::collections::BTreeMap;

use prost::Message;
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_pki::ClusterKey;
use shoal_pki::records::ApiTokenRecord;
use shoal_v1::sso::{ProviderChange, SsoProvider, SsoRule};

use crate::error::{SsoError, require};
use crate::{limits, pattern};

#[derive(Clone, PartialEq, Message)]
struct ProviderRecord {
    /// An [`SsoProvider`] as JSON.
    #[prost(string, tag = "1")]
    settings: String,
    /// The client secret, encrypted with the cluster key.
    #[prost(bytes = "vec", optional, tag = "2")]
    secret: Option<Vec<u8>>,
    /// The same for the command line's client.
    #[prost(bytes = "vec", optional, tag = "3")]
    cli_secret: Option<Vec<u8>>,
}

impl Record for ProviderRecord {
    const KIND: u32 = 98;
}

#[derive(Clone, PartialEq, Message)]
struct RuleRecord {
    /// An [`SsoRule`] as JSON. One with an unknown condition is unreadable, and grants nothing.
    #[prost(string, tag = "1")]
    rule: String,
}

impl Record for RuleRecord {
    const KIND: u32 = 99;
}

/// A provider with its encrypted client secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provider {
    /// The name that rules and tokens use.
    pub name: String,
    /// What an administrator has set.
    pub settings: SsoProvider,
    secret: Option<Vec<u8>>,
    cli_secret: Option<Vec<u8>>,
}

/// Selects one of Shoal's clients at a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Code,
    Device,
}

impl Provider {
    /// Encrypts the secret of a request.
    ///
    /// # Errors
    /// It has a secret without a client id.
    pub fn new(name: &str, change: ProviderChange, key: &ClusterKey) -> Result<Provider, SsoError> {
        let (settings, secret) = (change.provider, change.client_secret);
        require(
            secret.is_none() || settings.client_id.is_some(),
            "a client secret needs a client id",
        )?;
        require(
            change.cli_client_secret.is_none() || settings.cli_client_id.is_some(),
            "the command line's client secret needs its client id",
        )?;
        require(
            !settings.has_options() || settings.client_id.is_some(),
            "the settings for people need a client id",
        )?;
        let seal = |text: String| key.seal(&secret_context(&settings), text.as_bytes());
        Ok(Provider {
            name: name.to_owned(),
            secret: secret.map(seal),
            cli_secret: change.cli_client_secret.map(seal),
            settings,
        })
    }

    /// The clients whose secrets `old` has, and this provider lacks.
    pub fn dropped_secrets<'a>(&'a self, old: &Provider) -> Vec<&'a String> {
        let settings = &self.settings;
        let all = [
            (&settings.client_id, &old.secret, &self.secret),
            (&settings.cli_client_id, &old.cli_secret, &self.cli_secret),
        ];
        let dropped = all
            .into_iter()
            .filter(|(_, old, new)| old.is_some() && new.is_none());
        dropped.filter_map(|it| it.0.as_ref()).collect()
    }

    fn client(&self, flow: Flow) -> (&str, &Option<Vec<u8>>) {
        match (flow, &self.settings.cli_client_id) {
            (Flow::Device, Some(id)) => (id, &self.cli_secret),
            (_, _) => (
                self.settings.client_id.as_deref().unwrap_or_default(),
                &self.secret,
            ),
        }
    }

    pub(crate) fn client_id(&self, flow: Flow) -> &str {
        self.client(flow).0
    }

    pub(crate) fn secret(&self, flow: Flow, key: &ClusterKey) -> Result<Option<String>, SsoError> {
        let Some(sealed) = self.client(flow).1 else {
            return Ok(None);
        };
        let opened = key.open(&secret_context(&self.settings), sealed);
        let opened = opened.map_err(|_| {
            SsoError::Unavailable("its client secret cannot be decrypted".to_owned())
        })?;
        Ok(Some(String::from_utf8_lossy(&opened).into_owned()))
    }
}

fn secret_context(settings: &SsoProvider) -> String {
    format!("sso client secret {}", settings.issuer)
}

/// All providers, by name.
pub fn providers(records: &Records) -> Vec<Provider> {
    let all = records.list::<ProviderRecord>().filter_map(|(name, it)| {
        Some(Provider {
            name: name.to_owned(),
            settings: serde_json::from_str(&it.settings).ok()?,
            secret: it.secret,
            cli_secret: it.cli_secret,
        })
    });
    all.collect()
}

/// All rules, by name.
pub fn rules(records: &Records) -> BTreeMap<String, SsoRule> {
    records
        .list::<RuleRecord>()
        .filter_map(|(name, it)| {
            Some((
                name.to_owned(),
                serde_json::from_str::<SsoRule>(&it.rule).ok()?,
            ))
        })
        .collect()
}

/// Stores a provider. A new issuer, a removed client, or the end of trust in unverified addresses revokes its tokens; the result is their number.
///
/// # Errors
/// Another provider has the issuer, or there are too many.
pub fn set_provider(
    records: &Records,
    writes: &mut Transaction,
    provider: &Provider,
) -> Result<usize, SsoError> {
    let (name, new) = (&provider.name, &provider.settings);
    let (old, others): (Vec<_>, Vec<_>) = providers(records)
        .into_iter()
        .partition(|it| it.name == *name);
    require(
        others.len() < limits::PROVIDERS,
        "the cluster has too many providers; remove one",
    )?;
    require(
        others.iter().all(|it| it.settings.issuer != new.issuer),
        "another provider has that issuer",
    )?;
    let is_audience = |it: &SsoRule| {
        it.provider == *name && it.audience.is_some() && it.audience == new.cli_client_id
    };
    require(
        !rules(records).values().any(is_audience),
        "a pipeline's rule has the command line's client id as its audience",
    )?;
    let record = ProviderRecord {
        settings: serde_json::to_string(new).expect("the settings are plain data"),
        secret: provider.secret.clone(),
        cli_secret: provider.cli_secret.clone(),
    };
    writes.put(name, &record);
    let is_same = |it: &Provider| {
        it.settings.issuer == new.issuer
            && it.settings.client_id == new.client_id
            && it
                .settings
                .clients()
                .all(|id| new.clients().any(|it| it == id))
            && (new.trust_unverified_email || !it.settings.trust_unverified_email)
    };
    Ok(match old.iter().all(is_same) {
        true => 0,
        false => revoke(records, writes, &rules_of(records, name)),
    })
}

/// Removes a provider with its rules, and returns the number of revoked tokens.
///
/// # Errors
/// It does not exist.
pub fn remove_provider(
    records: &Records,
    writes: &mut Transaction,
    name: &str,
) -> Result<usize, SsoError> {
    records
        .get::<ProviderRecord>(name)
        .ok_or(SsoError::Unknown("provider"))?;
    writes.delete::<ProviderRecord>(name);
    let rules = rules_of(records, name);
    for rule in &rules {
        writes.delete::<RuleRecord>(rule);
    }
    Ok(revoke(records, writes, &rules))
}

/// Stores a rule. Any change revokes its tokens; the result is their number.
///
/// # Errors
/// Its conditions or its lifetime are invalid, its provider does not exist, or there are too many.
pub fn set_rule(
    records: &Records,
    writes: &mut Transaction,
    name: &str,
    rule: &SsoRule,
) -> Result<usize, SsoError> {
    let provider = providers(records)
        .into_iter()
        .find(|it| it.name == rule.provider);
    check_rule(
        rule,
        &provider.ok_or(SsoError::Unknown("provider"))?.settings,
    )?;
    let mut others = rules(records);
    if others.remove(name).as_ref() == Some(rule) {
        return Ok(0);
    }
    require(
        others.len() < limits::RULES,
        "the cluster has too many rules; remove one",
    )?;
    let rule = serde_json::to_string(rule).expect("a rule is plain data");
    writes.put(name, &RuleRecord { rule });
    Ok(revoke(records, writes, &[name.to_owned()]))
}

fn check_rule(rule: &SsoRule, provider: &SsoProvider) -> Result<(), SsoError> {
    let most = limits::LIFETIME_MAX.as_secs();
    require(
        rule.ttl_seconds.is_none_or(|it| it <= most),
        &format!("a rule's tokens last at most {} hours", most / 3600),
    )?;
    pattern::check(rule)?;
    let Some(audience) = &rule.audience else {
        require(
            provider.client_id.is_some(),
            "the provider has no client id, so its rules are for pipelines and need an audience",
        )?;
        return require(
            rule.subject.is_some() || !rule.claims.is_empty(),
            "a rule needs a subject or a claim",
        );
    };
    require(
        !audience.is_empty() && provider.clients().all(|it| it != audience),
        "a pipeline's audience must not be empty or the provider's client id",
    )?;
    // Every customer of GitHub and GitLab can get a token with any audience, and with a subject
    // that starts with `repo:` or `project_path:`.
    let start = rule.subject.as_deref().and_then(|it| it.split('*').next());
    require(
        !matches!(start, None | Some("" | "repo:" | "project_path:")),
        "a pipeline's rule needs a subject that names its owner before any `*`",
    )
}

/// Removes a rule, and returns the number of revoked tokens.
///
/// # Errors
/// It does not exist.
pub fn remove_rule(
    records: &Records,
    writes: &mut Transaction,
    name: &str,
) -> Result<usize, SsoError> {
    records
        .get::<RuleRecord>(name)
        .ok_or(SsoError::Unknown("rule"))?;
    writes.delete::<RuleRecord>(name);
    Ok(revoke(records, writes, &[name.to_owned()]))
}

/// Stores the token of a sign-in, and deletes the expired ones. This is the safe moment to do so: a master whose
/// clock is far ahead accepts no ID token.
///
/// # Errors
/// The rule or the cluster has too many tokens.
pub fn add_token(
    records: &Records,
    writes: &mut Transaction,
    new: &ApiTokenRecord,
) -> Result<(), SsoError> {
    require(
        records.get::<ApiTokenRecord>(&new.id).is_none(),
        "the token's id is taken; sign in again",
    )?;
    let (mut ended, mut valid): (Vec<_>, Vec<_>) =
        tokens(records).partition(|it| it.expires <= Some(new.created));
    if valid.iter().filter(|it| it.name == new.name).count() >= limits::TOKENS_PER_NAME {
        valid.sort_by_key(|it| (it.name != new.name, it.created));
        ended.push(valid.remove(0));
    }
    let of_rule = valid
        .iter()
        .filter(|it| it.sso_rule == new.sso_rule)
        .count();
    if of_rule >= limits::TOKENS_PER_RULE || valid.len() >= limits::TOKENS {
        return Err(SsoError::Busy("unexpired tokens from single sign-on"));
    }
    for token in ended {
        writes.delete::<ApiTokenRecord>(&token.id);
    }
    writes.put(&new.id, new);
    Ok(())
}

fn tokens(records: &Records) -> impl Iterator<Item = ApiTokenRecord> {
    let all = records.list::<ApiTokenRecord>().map(|(_, token)| token);
    all.filter(|it| it.sso_rule.is_some())
}

fn rules_of(records: &Records, provider: &str) -> Vec<String> {
    let mut all = rules(records);
    all.retain(|_, rule| rule.provider == provider);
    all.into_keys().collect()
}

fn revoke(records: &Records, writes: &mut Transaction, rules: &[String]) -> usize {
    let mut count = 0;
    for token in tokens(records) {
        if token.sso_rule.is_some_and(|it| rules.contains(&it)) {
            writes.delete::<ApiTokenRecord>(&token.id);
            count += 1;
        }
    }
    count
}
