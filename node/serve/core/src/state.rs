//! The state that all HTTP handlers share.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use shoal_agent_shell::runtime::AgentHandle;
use shoal_auth::authorize::Policy;
use shoal_auth::credentials::Credentials;
use shoal_auth::rate_limits::Limiter;
use shoal_edge_shell::lane::placers::Placers;
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::keyring::Keys;
use shoal_host::stop::Stopper;
use shoal_master_shell::backups::Backups;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::drive::tunnels::Tunnels;
use shoal_master_shell::metrics::Cluster;
use shoal_master_shell::status_cache::StatusCache;
use shoal_pki::{ClusterKey, TrustStore};
use shoal_routes::hub::Hub;
use tokio::sync::{Notify, Semaphore};

use crate::authenticator::Authenticator;
use crate::copy::Worker;
use crate::facts::Facts;
use crate::{counters, followers, limits, lines, streams};

/// What all handlers share.
#[derive(Debug)]
pub struct Api {
    /// The cache of the state machines' latest status.
    pub board: Arc<StatusCache>,
    /// The authorization policy.
    pub policy: Policy,
    /// This node's master, once it has started.
    pub master: OnceLock<Mailbox>,
    /// The scheduled backups of that master.
    pub backups: OnceLock<Arc<Backups>>,
    /// This node's gossip, once it has started.
    pub gossip: OnceLock<Gossip>,
    /// Makes this node leave the cluster and stop.
    pub leave: OnceLock<Stopper>,
    /// This node's agent, once it has started.
    pub agent: OnceLock<AgentHandle>,
    copies: OnceLock<Arc<Worker>>,
    /// The gossip keys, once the gossip has started.
    pub keys: OnceLock<Arc<Keys>>,
    /// The node's certificate and bundle, if it uses TLS. Set before anything is served.
    pub trust: OnceLock<TrustStore>,
    /// The key of the secrets of a development cluster. Set before anything is served.
    pub dev_secrets_key: OnceLock<ClusterKey>,
    /// The node's startup settings.
    pub facts: Facts,
    /// Slots for listings that are being written or sent.
    pub listings: Arc<Semaphore>,
    /// Slots for the files of the editor that are being planned.
    pub file_plans: Arc<Semaphore>,
    /// The queues that coalesce requests for the same long listing.
    pub lines: lines::Lines,
    /// Slots for clients of the event streams.
    pub event_clients: Arc<Semaphore>,
    /// The open event streams of the Mesos operator API.
    pub operator_streams: streams::Seats,
    /// The metrics of event stream clients.
    pub followers: followers::Followers,
    /// Slots for metrics scrapes.
    pub scrapes: Arc<Semaphore>,
    /// Slots for file downloads.
    pub downloads: Arc<Semaphore>,
    /// Slots for commands in the tasks of this node's agent.
    pub exec_sessions: Arc<Semaphore>,
    pub counters: counters::Counters,
    /// The credentials of callers, if authentication is required. Set before anything is served.
    pub credentials: OnceLock<Arc<Credentials>>,
    /// Throttles and counts failed authentications.
    pub authenticator: Authenticator,
    /// Enforces the rate limits of frameworks.
    pub limiter: OnceLock<Limiter>,
    /// The handles that close the framework streams on this node.
    pub ends: streams::Ends,
    pub cluster: OnceLock<Cluster>,
    /// The usage history of this node's agent. It is set before `agent`.
    pub usage: OnceLock<crate::usage::Recorder>,
    /// The tunnels to agents.
    pub tunnels: Tunnels,
    /// The images that agents wait for before they have a task.
    pub image_requests: crate::images::Requests,
    findings: std::sync::Mutex<crate::images::Findings>,
    /// The routes of published ports, and the agents that cannot publish them.
    pub routes: Arc<Hub>,
    /// Which workloads share networks, volumes and other objects.
    pub links: std::sync::Mutex<shoal_consequences::Index>,
    /// The placers of the lane tasks that were submitted to this node.
    pub placers: Placers,
    /// This node's fault injector, once it has started.
    pub chaos: OnceLock<Arc<shoal_chaos::Injector>>,
    /// The faults that were halted at this master, or whose end was reported to it.
    pub halts: shoal_chaos::Halts,
    /// The sessions of v0 drivers, if they are served. Their type is in `serve/libprocess`, which depends on this crate.
    pub libprocess: OnceLock<Box<dyn Any + Send + Sync>>,
    /// The caches of single sign-on. Their type is in `serve/native`.
    pub sso: OnceLock<Box<dyn Any + Send + Sync>>,
    /// Notified when a v0 driver has lost its subscription. This master then takes a new number below `/mesos`.
    pub dropped_drivers: Notify,
}

impl Api {
    /// The side of this node's agent in copies of volumes. The first call creates it.
    pub fn copies(&self, window: &AgentHandle) -> &Arc<Worker> {
        self.copies
            .get_or_init(|| Arc::new(Worker::new(window.clone(), self.trust.get().cloned())))
    }

    /// Locks the results of image inspections.
    pub fn image_findings(&self) -> std::sync::MutexGuard<'_, crate::images::Findings> {
        self.findings
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// The key that encrypts secrets. Only a master with TLS or of a development cluster has one.
    pub fn secrets_key(&self) -> Option<&ClusterKey> {
        self.dev_secrets_key.get().or_else(|| self.cluster_key())
    }

    /// The cluster key. Only a master with TLS has it.
    pub fn cluster_key(&self) -> Option<&ClusterKey> {
        self.trust.get()?.cluster_key()
    }

    /// The URL scheme that the HTTP ports of all nodes accept. During a migration to TLS, that is `http`.
    pub fn scheme(&self) -> &'static str {
        match self.trust.get() {
            Some(trust) if !trust.current().bundle.authority.permissive => "https",
            Some(_) | None => "http",
        }
    }

    /// Creates the state of a node whose master, if it has one, has not started yet.
    pub fn new(board: Arc<StatusCache>, policy: Policy, facts: Facts, tunnels: Tunnels) -> Api {
        Api {
            board,
            policy,
            master: OnceLock::new(),
            backups: OnceLock::new(),
            gossip: OnceLock::new(),
            leave: OnceLock::new(),
            agent: OnceLock::new(),
            copies: OnceLock::new(),
            keys: OnceLock::new(),
            trust: OnceLock::new(),
            dev_secrets_key: OnceLock::new(),
            facts,
            listings: Arc::new(Semaphore::new(limits::LISTINGS)),
            file_plans: Arc::new(Semaphore::new(limits::FILE_PLANS)),
            lines: lines::Lines::default(),
            event_clients: Arc::new(Semaphore::new(limits::EVENT_CLIENTS)),
            operator_streams: streams::Seats::default(),
            followers: followers::Followers::new(),
            scrapes: Arc::new(Semaphore::new(limits::SCRAPES)),
            downloads: Arc::new(Semaphore::new(limits::DOWNLOADS)),
            exec_sessions: Arc::new(Semaphore::new(shoal_agent_shell::limits::EXEC_COMMANDS)),
            counters: counters::Counters::new(),
            credentials: OnceLock::new(),
            authenticator: Authenticator::new(),
            limiter: OnceLock::new(),
            ends: streams::Ends::default(),
            cluster: OnceLock::new(),
            usage: OnceLock::new(),
            tunnels,
            image_requests: crate::images::Requests::default(),
            findings: std::sync::Mutex::default(),
            routes: Arc::default(),
            links: std::sync::Mutex::default(),
            placers: Placers::default(),
            chaos: OnceLock::new(),
            halts: shoal_chaos::Halts::default(),
            libprocess: OnceLock::new(),
            sso: OnceLock::new(),
            dropped_drivers: Notify::new(),
        }
    }
}
