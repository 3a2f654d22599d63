//! Starts a master's share of the ingress, and describes its state.

use std::path::PathBuf;
use std::sync::Arc;

use shoal_auth::authorize::Sight;
use shoal_certificates::inventory::{Host, Inventory, Source};
use shoal_certificates::private_ca::PrivateCa;
use shoal_certificates::records::now;
use shoal_certificates::{Master, delivery, issuer};
use shoal_host::stop::Stop;
use shoal_ledger::records::Records;
use shoal_master::State;
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_peer::Connection;
use shoal_proxy::setup::Settings;
use shoal_proxy::setup::grants::{NamedIssuer, WildcardGrant};
use shoal_serve_core::state::Api;
use shoal_status::AgentReports;
use shoal_status::ingress::{agents, hosts};
use shoal_v1::ingress::{Ingress, IngressCertificate, IngressIssuer, IngressWildcard};
use shoal_workload::model::Constraint;
use tokio::sync::mpsc;

/// Runs the controller that issues certificates.
pub async fn issue(driver: Driver, api: Arc<Api>, dns_hook: Option<PathBuf>) {
    issuer::run(driver, api.secrets_key().cloned(), dns_hook).await;
}

/// Serves the connections of agents until `stop` is set.
pub fn start(api: &Api, mailbox: &Mailbox, connections: mpsc::Receiver<Connection>, stop: &Stop) {
    let master = Master {
        mailbox: mailbox.clone(),
        board: Arc::clone(&api.board),
        key: api.secrets_key().cloned(),
        trusts_unverified: api.dev_secrets_key.get().is_some(),
        stop: stop.clone(),
    };
    tokio::spawn(delivery::run(master, connections));
}

/// The stored settings, enabled or not, or else the defaults.
pub(crate) fn stored(records: &Records) -> Settings {
    let mut defaults = Settings::default();
    (defaults.setup.http_port, defaults.setup.https_port) = (80, 443);
    records.get(Settings::NAME).unwrap_or(defaults)
}

pub(crate) fn describe(api: &Api, state: &State, sight: &Sight) -> Ingress {
    let Settings {
        is_enabled,
        setup,
        on,
        acme,
        issuers,
        wildcards,
        proxy_as_client,
        traefik_labels,
    } = stored(&state.records);
    let (agents, mut failures) =
        agents(&AgentReports::of(&api.routes, state), state).unwrap_or_default();
    failures.retain(|_| sight.prefix().is_none());
    let on = on.iter().filter_map(|it| Constraint::from_words(&it.words));
    Ingress {
        enabled: is_enabled,
        http_port: setup.http_port,
        https_port: setup.https_port,
        on: on.map(|it| it.to_string()).collect(),
        acme: acme.map(|it| it.directory),
        max_body_bytes: setup.config.max_body_bytes,
        response_timeout_ms: setup.config.response_timeout_ms,
        trusted_proxies: setup.config.trusted_proxies,
        proxy_protocol: setup.config.proxy_protocol,
        proxy_as_client,
        default_certificate: setup.config.default_certificate,
        traefik_labels,
        ca: state
            .records
            .get(PrivateCa::NAME)
            .map(|it: PrivateCa| it.certificate),
        agents,
        failures,
        issuers: issuers
            .into_iter()
            .filter_map(|(name, it)| Some((name, issuer(it, sight)?)))
            .collect(),
        wildcards: wildcards
            .into_iter()
            .filter_map(|(name, it)| Some((name, wildcard(it, sight)?)))
            .collect(),
        certificates: hosts(
            Inventory::of(state, api.secrets_key(), now()).as_ref(),
            state,
            sight,
        )
        .into_iter()
        .map(certificate)
        .collect(),
    }
}

/// The granted prefixes that overlap the caller's. `None` if the grant is only for other teams.
fn visible(mut prefixes: Vec<String>, sight: &Sight) -> Option<Vec<String>> {
    let Some(own) = sight.prefix() else {
        return Some(prefixes);
    };
    prefixes.retain(|it| it == "/" || own.covers(it) || own.is_below(it));
    (!prefixes.is_empty()).then_some(prefixes)
}

fn issuer(issuer: NamedIssuer, sight: &Sight) -> Option<IngressIssuer> {
    let challenge = match &issuer.dns {
        None => "http",
        Some(dns) if dns.server.is_some() => "rfc2136",
        Some(_) => "hook",
    };
    Some(IngressIssuer {
        acme: issuer.acme.directory,
        challenge: challenge.to_owned(),
        dns_zone: issuer.dns.map(|it| it.zone),
        prefixes: visible(issuer.prefixes, sight)?,
    })
}

fn wildcard(grant: WildcardGrant, sight: &Sight) -> Option<IngressWildcard> {
    Some(IngressWildcard {
        prefixes: visible(grant.prefixes, sight)?,
        issuer: grant.issuer,
        site: grant.site,
        reserved: true,
    })
}

fn certificate(host: &Host) -> IngressCertificate {
    let (source, retry) = match host.source {
        Source::Private => ("private", None),
        Source::Acme => ("acme", host.record.paused_until(now())),
        Source::Secret(_) => ("secret", None),
    };
    IngressCertificate {
        service: host
            .service
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        source: source.to_owned(),
        state: host.state(now()).to_owned(),
        expires: host
            .served
            .as_ref()
            .filter(|_| host.is_from_source)
            .map(|(_, it)| it.end as f64),
        retry: retry.filter(|_| host.error.is_some()).map(|it| it as f64),
        error: host.error.clone(),
        issuer: host.issuer.clone(),
        wildcard: (host.subject != host.name).then(|| host.subject.clone()),
        hostname: host.name.clone(),
    }
}
