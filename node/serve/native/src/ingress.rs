//! Starts a master's share of the ingress, and describes its state.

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
use shoal_serve_core::state::Api;
use shoal_v1::ingress::{Ingress, IngressCertificate, IngressFailure};
use shoal_workload::model::Constraint;
use tokio::sync::mpsc;

/// Runs the controller that issues certificates.
pub async fn issue(driver: Driver, api: Arc<Api>) {
    issuer::run(driver, api.secrets_key().cloned()).await;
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

/// The host names with TLS that a caller can see, in alphabetical order.
pub(crate) fn hosts(api: &Api, state: &State, sight: &Sight) -> Vec<Host> {
    let mut hosts = Inventory::of(state, api.secrets_key()).map_or_else(Vec::new, |it| it.hosts);
    hosts.retain(|it| {
        state
            .services
            .service(&it.service)
            .is_some_and(|row| sight.service(&it.service, &row.spec))
    });
    hosts.sort_by(|a, b| a.name.cmp(&b.name));
    hosts
}

/// The number of agents that run the ingress, and their failures. `None` if it is disabled.
pub(crate) fn agents(api: &Api, state: &State) -> Option<(u32, Vec<IngressFailure>)> {
    let (selects, reports) = (
        Settings::of(&state.records)?.filter(state),
        api.routes.failures(),
    );
    let (mut count, mut failures) = (0, Vec::new());
    for (_, row) in state.offers.agents() {
        if (row.is_connected() || row.info.site().is_some()) && selects(&row.info) {
            count += 1;
            let reported = reports.get(&row.info.node).into_iter().flat_map(|it| &**it);
            failures.extend(
                reported
                    .filter(|it| it.service == shoal_proxy::ingress::SERVICE)
                    .map(|it| IngressFailure {
                        agent: row.info.name.to_string(),
                        port: it.port,
                        error: it.error.clone(),
                    }),
            );
        }
    }
    Some((count, failures))
}

pub(crate) fn describe(api: &Api, state: &State, sight: &Sight) -> Ingress {
    let Settings {
        is_enabled,
        setup,
        on,
        acme,
    } = stored(&state.records);
    let (agents, mut failures) = agents(api, state).unwrap_or_default();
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
        ca: state
            .records
            .get(PrivateCa::NAME)
            .map(|it: PrivateCa| it.certificate),
        agents,
        failures,
        certificates: hosts(api, state, sight)
            .into_iter()
            .map(certificate)
            .collect(),
    }
}

fn certificate(host: Host) -> IngressCertificate {
    let (source, retry) = match host.source {
        Source::Private => ("private", None),
        Source::Acme => ("acme", host.record.paused_until(now())),
        Source::Secret(_) => ("secret", None),
    };
    IngressCertificate {
        service: host.service.to_string(),
        source: source.to_owned(),
        state: host.state(now()).to_owned(),
        expires: host
            .served
            .filter(|_| host.is_from_source)
            .map(|(_, it)| it.end as f64),
        retry: retry.filter(|_| host.error.is_some()).map(|it| it as f64),
        error: host.error,
        hostname: host.name,
    }
}
