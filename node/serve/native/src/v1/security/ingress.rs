//! `/shoal/v1/ingress`: enables and disables the ingress, and requests renewals.

mod grants;

use std::net::IpAddr;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::Feature;
use shoal_certificates::inventory::{Host, Inventory, Source};
use shoal_certificates::private_ca::PrivateCa;
use shoal_certificates::records::{HostRecord, now};
use shoal_certificates::{account, pem};
use shoal_consequences::Change;
use shoal_http::reply::Reply;
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Refused, State, View};
use shoal_pki::ClusterKey;
use shoal_proxy::exposure::{is_hostname, is_wildcard};
use shoal_proxy::protocol::Selector;
use shoal_proxy::setup::{Acme, Settings};
use shoal_serve_core::publishing;
use shoal_serve_core::route::security::IngressRoute;
use shoal_v1::consequences::Reviewed;
use shoal_v1::ingress::{IngressChange, IngressRenewal};
use shoal_v1::warning::Warning;
use shoal_workload::model::Constraint;

use super::{Call, Outcome, problem, refusal};
use crate::ingress::{describe, stored};
use crate::limits::{INGRESS_RESPONSE_TIMEOUT_MS, INGRESS_SETTINGS_BYTES};

pub(super) async fn ingress(call: &Call<'_>, route: IngressRoute) -> Outcome {
    let mut findings = Vec::new();
    match route {
        IngressRoute::Show => {}
        IngressRoute::Enable => findings = enable_ingress(call, &call.json()?).await?,
        IngressRoute::Renew => renew_certificates(call, &call.json()?).await?,
        IngressRoute::SetIssuer(name) => grants::set_issuer(call, &name).await?,
        IngressRoute::RemoveIssuer(name) => grants::remove_issuer(call, &name).await?,
        IngressRoute::SetWildcard(name) => grants::set_wildcard(call, &name).await?,
        IngressRoute::RemoveWildcard(name) => grants::remove_wildcard(call, &name).await?,
        IngressRoute::Disable => {
            findings = consequences_of(call, &call.view().await?, Settings::default()).await?;
            let disabled = super::update_records(call, |records, writes| {
                if let Some(mut settings) = Settings::of(records) {
                    settings.is_enabled = false;
                    writes.put(Settings::NAME, &settings);
                }
                Ok(())
            });
            disabled.await?;
        }
    }
    let (api, sight) = (Arc::clone(call.api), call.sight());
    call.written(call.view().await?, move |view| {
        let result = describe(&api, &view.state, &sight);
        Reviewed { result, findings }
    })
    .await
}

async fn consequences_of(
    call: &Call<'_>,
    view: &View,
    new: Settings,
) -> Result<Vec<Warning>, Box<Reply>> {
    let change = Change {
        ingress: Some(new),
        ..Change::default()
    };
    call.check(view, change).await
}

async fn enable_ingress(
    call: &Call<'_>,
    change: &IngressChange,
) -> Result<Vec<Warning>, Box<Reply>> {
    let view = call.view().await?;
    let state = &view.state;
    let has_key = call.api.secrets_key().is_some();
    let wanted = |records: &Records| {
        let new = changed(stored(records), change.clone(), call.api.secrets_key())
            .map_err(|why| problem(StatusCode::BAD_REQUEST, why, ""))?;
        check_level(state, Feature::Ingress, &new)?;
        if new.acme.is_some() && !has_key {
            super::trust(call)?;
        }
        publishing::check_ingress(call.api, state, &new)
            .map_err(|it| problem(StatusCode::CONFLICT, it.error, it.hint))?;
        Ok::<_, Box<Reply>>(new)
    };
    let findings = consequences_of(call, &view, wanted(&state.records)?).await?;
    let enabled = super::update_records(call, |records, writes| {
        let (old, new) = (stored(records), wanted(records)?);
        if records.get::<PrivateCa>(PrivateCa::NAME).is_none() {
            create_private_ca(call, writes)?;
        }
        store(records, writes, &old, &new);
        Ok(())
    });
    enabled.await.map(|()| findings)
}

/// Does nothing in a cluster without a key.
fn create_private_ca(call: &Call<'_>, writes: &mut Transaction) -> Result<(), Box<Reply>> {
    if let Some(key) = call.api.secrets_key() {
        let ca = PrivateCa::create(key)
            .map_err(|why| problem(StatusCode::INTERNAL_SERVER_ERROR, why, ""))?;
        writes.put(PrivateCa::NAME, &ca);
    }
    Ok(())
}

async fn renew_certificates(call: &Call<'_>, renewal: &IngressRenewal) -> Result<(), Box<Reply>> {
    let Some(inventory) = Inventory::of(&call.view().await?.state, None, now()) else {
        return Err(problem(
            StatusCode::CONFLICT,
            "the ingress is disabled",
            "run `shoal ingress enable`",
        ));
    };
    if call.api.secrets_key().is_none() {
        super::trust(call)?;
    }
    let mut subjects: Vec<&str> = Vec::new();
    for name in &renewal.hostnames {
        let is_issued = |it: &Host| {
            it.name.eq_ignore_ascii_case(name) && !matches!(it.source, Source::Secret(_))
        };
        if !inventory.hosts.iter().any(is_issued) {
            let error = format!("the ingress issues no certificate for '{name:.253}'");
            let hint = "`shoal ingress status` lists the host names; `shoal secret set` replaces a `tls_secret`";
            return Err(problem(StatusCode::NOT_FOUND, error, hint));
        }
        let hosts = inventory.hosts.iter().filter(|it| is_issued(it));
        subjects.extend(hosts.map(|it| it.subject.as_str()));
    }
    let requested = super::update_records(call, |records, writes| {
        if renewal.ca {
            create_private_ca(call, writes)?;
        }
        for (name, mut record) in records.list::<HostRecord>() {
            if subjects.contains(&name) || (renewal.ca && record.is_private()) {
                record.request_renewal();
                writes.put(name, &record);
            }
        }
        Ok(())
    });
    requested.await
}

/// Refuses a feature that the cluster's level lacks, and the settings that masters of that level would drop.
fn check_level(state: &State, feature: Feature, new: &Settings) -> Result<(), Box<Reply>> {
    let (config, issuers) = (&new.setup.config, new.issuers.values());
    let mut servers = new.acme.iter().chain(issuers.clone().map(|it| &it.acme));
    let mut zones = issuers.filter_map(|it| it.dns.as_ref());
    let used = [
        (feature, true),
        (
            Feature::LoadBalancers,
            config.proxy_protocol || config.default_certificate.is_some(),
        ),
        (Feature::RouteRules, new.traefik_labels),
        (
            Feature::ReservedWildcards,
            new.wildcards.values().any(|it| it.is_reserved),
        ),
        (
            Feature::AcmeExtensions,
            servers.any(|it| it.binding.is_some()) || zones.any(|it| it.follows_cname),
        ),
    ];
    let mut missing = used
        .iter()
        .filter(|it| it.1 && !state.level().supports(it.0));
    missing.next().map_or(Ok(()), |(feature, _)| {
        Err(Box::new(refusal(&Refused::NeedsLevel(feature.level()))))
    })
}

/// The enabled settings after a change, or why they are invalid.
fn changed(
    mut settings: Settings,
    change: IngressChange,
    key: Option<&ClusterKey>,
) -> Result<Settings, String> {
    settings.is_enabled = true;
    settings.acme = changed_acme(settings.acme, &change, key)?;
    settings.proxy_as_client = change.proxy_as_client.unwrap_or(settings.proxy_as_client);
    settings.traefik_labels = change.traefik_labels.unwrap_or(settings.traefik_labels);
    if let Some(on) = change.on {
        settings.on = on.iter().map(|it| selector(it)).collect::<Result<_, _>>()?;
    }
    let setup = &mut settings.setup;
    setup.http_port = change.http_port.map_or(setup.http_port, u32::from);
    setup.https_port = change.https_port.map_or(setup.https_port, u32::from);
    if setup.http_port == setup.https_port {
        return Err(format!(
            "the HTTP port and the HTTPS port cannot both be {}",
            setup.http_port
        ));
    }
    if change
        .response_timeout_ms
        .is_some_and(|it| !(1..=INGRESS_RESPONSE_TIMEOUT_MS).contains(&it))
    {
        return Err("the response timeout must be between 1ms and 24h".to_owned());
    }
    let config = &mut setup.config;
    config.max_body_bytes = change.max_body_bytes.or(config.max_body_bytes);
    config.response_timeout_ms = change.response_timeout_ms.or(config.response_timeout_ms);
    if let Some(proxies) = change.trusted_proxies {
        let is_invalid =
            |it: &&String| it.parse::<IpAddr>().is_err() && it.parse::<ipnet::IpNet>().is_err();
        if let Some(text) = proxies.iter().find(is_invalid) {
            return Err(format!(
                "the trusted proxy '{text:.100}' is not an IP address or a range such as 10.0.0.0/24"
            ));
        }
        config.trusted_proxies = proxies;
    }
    config.proxy_protocol = change.proxy_protocol.unwrap_or(config.proxy_protocol);
    if config.proxy_protocol && config.trusted_proxies.is_empty() {
        return Err(
            "the PROXY protocol needs trusted proxies: list them, or turn it off".to_owned(),
        );
    }
    if let Some(name) = change.default_certificate {
        if !(name.is_empty() || is_hostname(&name) || is_wildcard(&name)) {
            return Err(format!(
                "the default certificate '{name:.253}' is not a host name"
            ));
        }
        config.default_certificate = (!name.is_empty()).then(|| name.to_ascii_lowercase());
    }
    check_settings(&settings)?;
    Ok(settings)
}

fn check_settings(settings: &Settings) -> Result<(), String> {
    let uses_http = settings.acme.is_some() || settings.issuers.values().any(|it| it.dns.is_none());
    if settings.setup.http_port == 0 && uses_http {
        return Err("ACME needs an HTTP port for its challenges".to_owned());
    }
    if prost::Message::encoded_len(settings) > INGRESS_SETTINGS_BYTES {
        return Err(format!(
            "the settings of the ingress have more than {INGRESS_SETTINGS_BYTES} bytes"
        ));
    }
    Ok(())
}

/// Writes the settings, and discards the orders and failures of each issuer whose server or challenge has changed.
fn store(records: &Records, writes: &mut Transaction, old: &Settings, new: &Settings) {
    for (name, mut record) in records.list::<HostRecord>() {
        let [before, after] =
            [old, new].map(|it| it.issuer(&record.issuer).map(|it| (it.acme, it.dns)));
        if before != after {
            record.forget_attempts();
            writes.put(name, &record);
        }
    }
    writes.put(Settings::NAME, new);
}

fn selector(text: &str) -> Result<Selector, String> {
    let constraint = serde_json::from_value(text.into())
        .ok()
        .filter(Constraint::is_comparison);
    let selector = constraint.map(|it| Selector { words: it.words() });
    selector.ok_or_else(|| format!("'{text:.100}' is not a comparison with `==`, `!=`, `=~` or `!~`, such as 'edge == true'"))
}

fn changed_acme(
    old: Option<Acme>,
    change: &IngressChange,
    key: Option<&ClusterKey>,
) -> Result<Option<Acme>, String> {
    let directory = match change
        .acme
        .as_deref()
        .or(old.as_ref().map(|it| &*it.directory))
    {
        None | Some("off") if change.acme_eab.is_some() => {
            return Err("an external account needs an ACME server".to_owned());
        }
        None | Some("off") if change.acme_email.is_none() && change.acme_ca.is_none() => {
            return Ok(None);
        }
        None | Some("off") => {
            return Err("an ACME email address or CA needs an ACME server".to_owned());
        }
        Some("letsencrypt") => "https://acme-v02.api.letsencrypt.org/directory",
        Some("letsencrypt-staging") => "https://acme-staging-v02.api.letsencrypt.org/directory",
        Some(url) => url,
    };
    let url = shoal_http::client::url(directory).ok();
    let url = url.filter(|it| {
        it.scheme() == "https"
            && !it.authority().contains('@')
            && it.as_str().parse::<http::Uri>().is_ok()
    });
    let why = "the ACME server must be `letsencrypt`, `letsencrypt-staging`, `off` or an https:// URL without a password";
    let (directory, old) = (url.ok_or(why)?.to_string(), old.unwrap_or_default());
    let email = change
        .acme_email
        .clone()
        .or(old.email)
        .filter(|it| !it.is_empty());
    let is_address = |text: &str| {
        text.split_once('@')
            .is_some_and(|(user, host)| !user.is_empty() && is_hostname(host))
    };
    if let Some(text) = email.as_ref().filter(|it| !is_address(it)) {
        return Err(format!("'{text:.100}' is not an email address"));
    }
    let ca = match change.acme_ca.as_deref() {
        None => old.ca.filter(|_| old.directory == directory),
        Some("") => None,
        // The file may also hold a private key, which must not be stored.
        Some(text) => {
            let all = pem::certificates(text)
                .map_err(|why| format!("the CA of the ACME server {why}"))?;
            Some(
                all.iter()
                    .map(|it| shoal_pki::certificate::pem(it))
                    .collect(),
            )
        }
    };
    let binding = match &change.acme_eab {
        None => old.binding.filter(|_| old.directory == directory),
        Some(account) if account.id.is_empty() => None,
        Some(account) => Some(account::bind(&account.id, &account.key, key)?),
    };
    Ok(Some(Acme {
        directory,
        binding,
        email,
        ca,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(changes: &[&str]) -> Result<Settings, String> {
        let mut changes = changes
            .iter()
            .map(|it| serde_json::from_str(&format!("{{{it}}}")).unwrap());
        changes.try_fold(stored(&Records::default()), |old, it| {
            changed(old, it, None)
        })
    }

    #[test]
    fn a_change_keeps_the_settings_that_it_does_not_name() {
        let bare = after(&[""]).unwrap();
        assert_eq!(
            (Vec::from_iter(bare.setup.ports()), bare.acme),
            (vec![80, 443], None)
        );
        let first = r#""acme": "https://ca.test/dir", "on": ["edge == true"], "http_port": 81, "max_body_bytes": 0"#;
        assert_eq!(after(&[first, ""]).unwrap(), after(&[first]).unwrap());
        let cleared = after(&[first, r#""acme": "off", "on": []"#]).unwrap();
        assert_eq!(
            (cleared.acme, cleared.on, cleared.setup.http_port),
            (None, Vec::new(), 81)
        );
    }

    #[test]
    fn invalid_settings_are_refused() {
        for (change, why) in [
            (r#""http_port": 443"#, "cannot both be 443"),
            (r#""on": ["unique rack"]"#, "not a comparison"),
            (r#""trusted_proxies": ["10.0.0.0/33"]"#, "not an IP address"),
            (r#""response_timeout_ms": 0"#, "between"),
            (r#""proxy_protocol": true"#, "needs trusted proxies"),
            (r#""default_certificate": "a.test/b""#, "not a host name"),
            (r#""acme_email": "a@b.test""#, "needs an ACME server"),
            (r#""acme": "http://ca.test""#, "https://"),
            (r#""acme": "https://a:b@ca.test""#, "password"),
            (
                r#""acme": "https://ca.test", "http_port": 0"#,
                "needs an HTTP port",
            ),
            (
                r#""acme": "https://ca.test", "acme_email": "ops""#,
                "not an email",
            ),
            (
                r#""acme": "https://ca.test", "acme_ca": "x""#,
                "no certificate",
            ),
        ] {
            assert!(after(&[change]).unwrap_err().contains(why), "{change}");
        }
    }
}
