//! Wires a node of a TLS cluster to its trust store and its security services.

use std::sync::Arc;

use shoal_config::node::NodeConfig;
use shoal_host::failure::{Exit, Failure};
use shoal_host::stop::Stop;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_membership::Key;
use shoal_peer::Connection;
use shoal_pki::TrustStore;
use shoal_security::master::Master;
use shoal_serve_core::state::Api;
use tokio::sync::mpsc;

/// Opens the trust store, if the configuration says `tls`.
pub fn open(config: &mut NodeConfig) -> Result<Option<TrustStore>, Failure> {
    if !config.tls {
        return Ok(None);
    }
    let trust = TrustStore::open(&config.data).map_err(|error| {
        let error = format!("tls is set, but the node has no usable certificate: {error}");
        let hint = "run `shoal cluster init` or `shoal cluster join` on this machine";
        Failure::new(Exit::Usage, error, hint)
    })?;
    let state = trust.current();
    let (wanted, granted) = (config.roles, state.info.identity.roles);
    if wanted.bits() & !granted.bits() != 0 {
        let error = format!("roles is {wanted}, but the node's certificate allows only {granted}");
        let hint = "correct roles, or reset the node and join with a token for those roles";
        return Err(Failure::new(Exit::Usage, error, hint));
    }
    if !state.bundle.authority.permissive {
        let primary = state.bundle.gossip_keys.first();
        config.keys.key = primary.and_then(|key| Some(Key::new(key[..].try_into().ok()?)));
    }
    Ok(Some(trust))
}

/// Starts the services of a master, if it uses TLS.
pub fn start_master(
    api: &Api,
    mailbox: &Mailbox,
    connections: mpsc::Receiver<Connection>,
    stop: &Stop,
) {
    let trust = api.trust.get();
    if let Some((trust, key)) = trust.zip(trust.and_then(TrustStore::cluster_key)) {
        let master = Master {
            mailbox: mailbox.clone(),
            board: Arc::clone(&api.board),
            trust: trust.clone(),
            cluster_key: key.clone(),
        };
        shoal_security::start(master, connections, stop.clone());
    }
}
