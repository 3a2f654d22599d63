//! Wires a node of a TLS cluster to its trust store and its security services.

use std::path::Path;
use std::sync::Arc;

use shoal_agent_shell::runtime::AgentRuntime;
use shoal_api::{HostPort, Prng};
use shoal_config::node::NodeConfig;
use shoal_gossip_shell::keyring::{Found, Keys, find_managed};
use shoal_host::failure::{Exit, Failure};
use shoal_host::stop::{Stop, Stopper};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_peer::{Connection, Identity};
use shoal_pki::{ClusterKey, TrustStore};
use shoal_security::damage;
use shoal_security::master::Master;
use shoal_security::trust::sync::Syncer;
use shoal_security::trust::{Local, Standing, keyring};
use shoal_serve_core::state::Api;
use tokio::sync::{mpsc, watch};

/// Starts the counters of rare events at zero, so that a rate includes the first event.
pub fn register_metrics() {
    counter(&catalogue::SECRET_ROLLOUTS, &[]).increment(0);
    for (metric, labels) in [
        (&catalogue::PEER_REVOKED, ["evicted", "plain", "hello"]),
        (
            &catalogue::HTTP_TLS_REFUSED,
            ["plain", "handshake", "timeout"],
        ),
        (&catalogue::SECRET_LOADS, ["master", "copy", "none"]),
        (
            &catalogue::SECRET_DELIVERIES,
            ["delivered", "refused", "unavailable"],
        ),
    ] {
        for label in labels {
            counter(metric, &[label]).increment(0);
        }
    }
}

fn node(config: &NodeConfig) -> damage::Node<'_> {
    damage::Node {
        data: &config.data,
        name: &config.name,
        is_master: config.roles.master,
    }
}

/// Returns once a master finds that its cluster key is wrong.
pub async fn wrong_key(config: &NodeConfig, api: &Api) -> Failure {
    match api.trust.get() {
        Some(trust) => {
            node(config)
                .wrong_key(trust, api.board.watch_records())
                .await
        }
        None => std::future::pending().await,
    }
}

/// Opens the trust store, if the configuration says `tls`.
pub fn open(config: &NodeConfig) -> Result<Option<TrustStore>, Failure> {
    if !config.tls {
        return Ok(None);
    }
    let trust = node(config).open_trust()?;
    let state = trust.current();
    let (wanted, granted) = (config.roles, state.info.identity.roles);
    if wanted.bits() & !granted.bits() != 0 {
        let error = format!("roles is {wanted}, but the node's certificate allows only {granted}");
        let hint = "correct roles, or reset the node and join with a token for those roles";
        return Err(Failure::new(Exit::Usage, error, hint));
    }
    Ok(Some(trust))
}

/// Reads the key of the secrets of a development cluster, if the configuration names one.
pub fn dev_secrets_key(config: &NodeConfig) -> Result<Option<ClusterKey>, Failure> {
    let Some(path) = &config.dev_secrets_key_file else {
        return Ok(None);
    };
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
    let key = text.and_then(|text| ClusterKey::parse(&text).map_err(|error| error.to_string()));
    key.map(Some).map_err(|why| {
        let error = format!("cannot read dev_secrets_key_file {}: {why}", path.display());
        Failure::new(
            Exit::Usage,
            error,
            "`shoal dev --clean` creates a new cluster and key",
        )
    })
}

/// Gives the API the node's trust store or development key.
pub fn equip(api: &Api, me: &Identity) {
    if let Some(trust) = &me.trust {
        api.trust.get_or_init(|| trust.clone());
    }
    if let Some(key) = &me.dev_secrets_key {
        api.dev_secrets_key.get_or_init(|| key.clone());
    }
}

/// The gossip keys that the node starts with: those of its bundle, or else the configured ones.
pub fn gossip_keys(config: &NodeConfig, trust: Option<&TrustStore>) -> Result<Found, Failure> {
    let managed = trust.map(|trust| keyring::of(&trust.current().bundle));
    find_managed(&config.data, &config.keys, managed.unwrap_or_default())
}

/// Starts the task that keeps the node's certificate, bundle and gossip keys current, if it uses
/// TLS.
pub fn start_sync(
    config: &NodeConfig,
    me: &Identity,
    masters: &watch::Receiver<Vec<HostPort>>,
    keys: &Arc<Keys>,
    rng: &Prng,
) -> Option<Local> {
    let trust = me.trust.clone()?;
    let local = Local::new(trust.clone(), config.certificate_hosts());
    let syncer = Syncer {
        me: me.clone(),
        local: local.clone(),
        own: (config.roles.master).then(|| config.peer.advertise.clone()),
        // In a remote site, `join` lists other agents of the site, and not masters.
        join: (config.site.as_ref()).map_or_else(|| config.join.clone(), |_| Vec::new()),
        gossiped: masters.clone(),
        rng: rng.child("trust"),
    };
    tokio::spawn(syncer.run());
    tokio::spawn(keyring::follow(trust, Arc::clone(keys)));
    Some(local)
}

/// Returns once the cluster has revoked this node.
pub async fn evicted(local: Option<&Local>) {
    match local {
        Some(local) => local.evicted().await,
        None => std::future::pending().await,
    }
}

/// If the node stops because it was evicted, kills its tasks and returns the reason to exit. The masters have
/// replaced those tasks.
pub async fn leave_if_evicted(
    local: Option<&Local>,
    data: &Path,
    agent: &mut Option<(AgentRuntime, Stopper)>,
    stop: &mut Stop,
) -> Option<Failure> {
    if local?.standing() == Standing::Trusted || stop.is_wanted() {
        return None;
    }
    let error = "this node was evicted from the cluster by `shoal cluster evict`";
    let hint = format!(
        "to add the machine again as a new node, run `shoal reset {}`, then `shoal cluster join` with a new token",
        data.display()
    );
    tracing::error!(hint, "{error}; it kills its tasks and exits");
    if let Some((mut agent, _stopper)) = agent.take() {
        tokio::select! {
            () = agent.evict() => {}
            () = stop.wanted() => {}
        }
    }
    Some(Failure::new(Exit::Gone, error, hint))
}

/// Starts the services of a master, if it uses TLS or a development key.
pub fn start_master(
    api: &Api,
    local: Option<&Local>,
    mailbox: &Mailbox,
    connections: mpsc::Receiver<Connection>,
    stop: &Stop,
) {
    if let Some(local) = local
        && let Some(key) = local.trust().cluster_key()
    {
        let master = Master {
            mailbox: mailbox.clone(),
            board: Arc::clone(&api.board),
            trust: local.trust().clone(),
            cluster_key: key.clone(),
        };
        shoal_security::start(master, local.clone(), connections, stop.clone());
    } else if let Some(key) = api.dev_secrets_key.get() {
        shoal_security::plain_secrets::start(
            mailbox.clone(),
            key.clone(),
            connections,
            stop.clone(),
        );
    }
}
