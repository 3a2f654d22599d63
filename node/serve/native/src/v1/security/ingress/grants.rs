//! Sets and removes the issuers and wildcards of the ingress.

use http::StatusCode;
use http::uri::Authority;
use shoal_api::Feature;
use shoal_auth::prefix::Prefix;
use shoal_certificates::limits::{DNS_WAIT_MAX_MS, DNS_WAIT_MS};
use shoal_certificates::rfc2136::TsigKey;
use shoal_http::reply::Reply;
use shoal_pki::ClusterKey;
use shoal_pki::certificate::is_site;
use shoal_proxy::exposure::{is_hostname, is_wildcard};
use shoal_proxy::setup::Settings;
use shoal_proxy::setup::grants::{Dns01, NamedIssuer, PRIVATE, WildcardGrant};
use shoal_v1::ingress::{IngressChange, IngressWildcard, IssuerDefinition};

use super::{Call, changed_acme, check_level, check_settings, problem, store};
use crate::ingress::stored;
use crate::v1::security;

pub(super) async fn set_issuer(call: &Call<'_>, name: &str) -> Result<(), Box<Reply>> {
    let key = match call.api.secrets_key() {
        Some(key) => key,
        None => security::trust(call)?.1,
    };
    let issuer = issuer(name, call.json()?, key).map_err(invalid)?;
    let changed = change_grants(call, |settings| {
        settings.issuers.insert(name.to_owned(), issuer.clone());
        Ok(())
    });
    changed.await
}

pub(super) async fn remove_issuer(call: &Call<'_>, name: &str) -> Result<(), Box<Reply>> {
    let changed = change_grants(call, |settings| {
        settings
            .issuers
            .remove(name)
            .map(drop)
            .ok_or_else(|| missing("issuer", name))
    });
    changed.await
}

pub(super) async fn set_wildcard(call: &Call<'_>, name: &str) -> Result<(), Box<Reply>> {
    let grant = wildcard(name, call.json()?).map_err(invalid)?;
    let changed = change_grants(call, |settings| {
        let (name, mut grant) = (name.to_ascii_lowercase(), grant.clone());
        // The names that other services have kept under a grant do not prevent its replacement.
        if let Some(old) = settings.wildcards.get(&name) {
            grant.is_reserved = old.is_reserved;
        }
        settings.wildcards.insert(name, grant);
        Ok(())
    });
    changed.await
}

pub(super) async fn remove_wildcard(call: &Call<'_>, name: &str) -> Result<(), Box<Reply>> {
    let changed = change_grants(call, |settings| {
        let removed = settings.wildcards.remove(&name.to_ascii_lowercase());
        removed.map(drop).ok_or_else(|| missing("wildcard", name))
    });
    changed.await
}

/// Refuses a change that takes away what a service or a wildcard uses.
async fn change_grants(
    call: &Call<'_>,
    change: impl Fn(&mut Settings) -> Result<(), Box<Reply>>,
) -> Result<(), Box<Reply>> {
    let state = call.view().await?.state;
    check_level(&state, Feature::Issuers, &Settings::default())?;
    let changed = security::update_records(call, |records, writes| {
        let (old, mut new) = (stored(records), stored(records));
        change(&mut new)?;
        check_level(&state, Feature::Issuers, &new)?;
        check_settings(&new).map_err(invalid)?;
        let of_wildcard = new.wildcards.iter().find_map(|(name, grant)| {
            Some((
                name.clone(),
                new.check_issuer(grant.issuer.as_deref()?, name).err()?,
            ))
        });
        let of_service = state.services.services().find_map(|(id, row)| {
            let why = new.refusal(id, &row.spec)?;
            old.refusal(id, &row.spec)
                .is_none()
                .then(|| (id.to_string(), why))
        });
        if let Some((user, why)) = of_wildcard.or(of_service) {
            let error = format!("{user} would not work after this change: {why}");
            return Err(problem(StatusCode::CONFLICT, error, HINT));
        }
        store(records, writes, &old, &new);
        Ok(())
    });
    changed.await
}

const HINT: &str = "`shoal ingress status` lists the issuers, the wildcards and their host names";

fn invalid(why: String) -> Box<Reply> {
    problem(StatusCode::BAD_REQUEST, why, "")
}

fn missing(kind: &str, name: &str) -> Box<Reply> {
    problem(
        StatusCode::NOT_FOUND,
        format!("{kind} '{name:.253}' does not exist"),
        HINT,
    )
}

fn prefixes(all: &[String]) -> Result<Vec<String>, String> {
    let parsed = all.iter().map(|text| match Prefix::parse(text) {
        Ok(prefix) => Ok(prefix.to_string()),
        Err(_) if text == "/" => Ok(text.clone()),
        Err(_) => Err(format!(
            "the prefix '{text:.100}' is not a path such as /shop, or / for all services"
        )),
    });
    parsed.collect()
}

fn wildcard(name: &str, wanted: IngressWildcard) -> Result<WildcardGrant, String> {
    if !is_wildcard(name) {
        return Err(format!(
            "'{name:.253}' is not a wildcard such as *.example.org"
        ));
    }
    if let Some(site) = wanted.site.as_ref().filter(|it| !is_site(it)) {
        return Err(format!("'{site:.100}' is not the name of a site"));
    }
    Ok(WildcardGrant {
        prefixes: prefixes(&wanted.prefixes)?,
        issuer: wanted.issuer,
        site: wanted.site,
        is_reserved: true,
    })
}

fn issuer(name: &str, wanted: IssuerDefinition, key: &ClusterKey) -> Result<NamedIssuer, String> {
    if name == PRIVATE || name.contains('.') || !is_hostname(name) {
        return Err(format!(
            "the name of an issuer has up to 63 letters, digits and hyphens, and is not `{PRIVATE}`"
        ));
    }
    let dns = dns(&wanted, key)?;
    let server = IngressChange {
        acme: Some(wanted.acme),
        acme_email: wanted.acme_email,
        acme_ca: wanted.acme_ca,
        acme_eab: wanted.acme_eab,
        ..IngressChange::default()
    };
    Ok(NamedIssuer {
        acme: changed_acme(None, &server, Some(key))?.ok_or("an issuer needs an ACME server")?,
        dns,
        prefixes: prefixes(&wanted.prefixes)?,
    })
}

fn dns(wanted: &IssuerDefinition, key: &ClusterKey) -> Result<Option<Dns01>, String> {
    if wanted.dns_resolver.is_some() && !wanted.dns_follow_cname {
        return Err("a resolver is only used to follow a CNAME".to_owned());
    }
    let (zone, server, tsig_key) = match (
        &wanted.dns_zone,
        &wanted.dns_server,
        &wanted.tsig_key,
        wanted.dns_hook,
    ) {
        (None, None, None, false) if wanted.dns_wait_ms.is_none() && !wanted.dns_follow_cname => {
            return Ok(None);
        }
        (Some(zone), None, None, true) => (zone, None, Vec::new()),
        (Some(zone), Some(server), Some(text), false) => {
            (zone, Some(address(server)?), TsigKey::encrypt(text, key)?)
        }
        _ => {
            return Err(
                "DNS-01 needs a zone, and either the hook or a name server with its TSIG key"
                    .to_owned(),
            );
        }
    };
    let zone = zone.trim_end_matches('.').to_ascii_lowercase();
    if !is_hostname(&zone) {
        return Err(format!("'{zone:.253}' is not a zone such as example.org"));
    }
    let wait_ms = wanted.dns_wait_ms.unwrap_or(DNS_WAIT_MS);
    if wait_ms > DNS_WAIT_MAX_MS {
        return Err(format!(
            "the DNS wait must be at most {} s",
            DNS_WAIT_MAX_MS / 1000
        ));
    }
    Ok(Some(Dns01 {
        zone,
        server,
        tsig_key,
        wait_ms,
        follows_cname: wanted.dns_follow_cname,
        resolver: wanted.dns_resolver.as_deref().map(address).transpose()?,
    }))
}

/// Adds the default port.
fn address(text: &str) -> Result<String, String> {
    match text.parse::<Authority>() {
        Ok(it) if it.host() == text => Ok(format!("{text}:53")),
        Ok(it) if it.port_u16().is_some() && !it.host().is_empty() && !text.contains('@') => {
            Ok(text.to_owned())
        }
        _ => Err(format!(
            "the name server '{text:.100}' is not HOST or HOST:PORT"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_validated_and_its_key_is_encrypted() {
        let read = |fields: &str| {
            let text = format!(r#"{{"acme": "https://ca.test", {fields}}}"#);
            issuer(
                "a",
                serde_json::from_str(&text).unwrap(),
                &ClusterKey::generate(),
            )
        };
        let valid =
            r#""dns_zone": "A.test.", "dns_server": "[::1]", "tsig_key": "hmac-sha256:k:c2VjcmV0""#;
        let dns = read(valid).unwrap().dns.unwrap();
        assert_eq!(
            (&*dns.zone, dns.server.as_deref()),
            ("a.test", Some("[::1]:53"))
        );
        assert!(!String::from_utf8_lossy(&dns.tsig_key).contains("c2VjcmV0"));
        for (old, new, why) in [
            ("A.test", "*.test", "not a zone"),
            ("[::1]", "ns:x", "HOST:PORT"),
            ("sha256", "md5", "ALGORITHM"),
            (r#""[::1]""#, "null", "DNS-01 needs"),
        ] {
            assert!(
                read(&valid.replace(old, new)).unwrap_err().contains(why),
                "{new}"
            );
        }
        assert!(
            read(r#""prefixes": [""]"#)
                .unwrap_err()
                .contains("not a path")
        );
    }
}
