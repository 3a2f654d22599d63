//! The lifecycle of a node: opens its resources, wires its components, and shuts them down in
//! order.

use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};

use shoal_agent_shell::metrics::agent::show_agent;
use shoal_agent_shell::runtime::{
    AgentRuntime, Isolation, KeeperProgram, RuntimeConfig, RuntimeError,
};
use shoal_api::member::Member;
use shoal_api::session::SessionRefusal;
use shoal_api::{AgentInfo, ClusterId, Prng, Timestamp};
use shoal_auth::authorize::{Policy, Reach};
use shoal_auth::credentials::Realm;
use shoal_auth::rate_limits::Limiter;
use shoal_config::node::NodeConfig;
use shoal_config::serf::Leave;
use shoal_disk::DataDirectory;
use shoal_disk::Minted;
use shoal_floating::{Departure, Floating};
use shoal_gossip_shell::gossip::memory::{self, Memory};
use shoal_gossip_shell::gossip::{self, Given, Gossip};
use shoal_gossip_shell::handlers::{self, Dialect, Handlers};
use shoal_gossip_shell::keyring::{self, Keys};
use shoal_gossip_shell::{master_tags, tags};
use shoal_host::entropy;
use shoal_host::failure::{Exit, Failure};
use shoal_host::stop::{self, Stop, Stopper};
use shoal_host::{clock, descriptors};
use shoal_master_shell::backups::Backups;
use shoal_master_shell::drive::tunnels::Tunnels;
use shoal_master_shell::drive::{self, MasterParts, Search};
use shoal_master_shell::status_cache::StatusCache;
use shoal_membership::{Config as GossipConfig, NodeTags, Profile};
use shoal_peer::Identity;
use shoal_pki::TrustStore;
use shoal_security::trust::Local;
use shoal_serve_core::lanes;
use shoal_serve_core::state::Api;
use shoal_serve_mesos::agent::relayed;
use shoal_serve_native::routes;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use crate::discovery::{discover, discover_neighbours, whom_to_join};
use crate::isolation::isolation;
use crate::listeners::{Listeners, bind, cannot_listen};
use crate::standing::gossip_over;
use crate::{duplicate, facts, limits, publish, security, uplink};

/// Runs a node until `stop` is set. A keeper that it starts gets `lifeline` as standard input.
/// `reload` receives the gossip and the event handlers, and applies configuration changes until the
/// node stops.
///
/// # Errors
/// The node cannot start, or it failed.
pub async fn run(
    mut config: NodeConfig,
    lifeline: Option<OwnedFd>,
    mut stop: Stop,
    reload: impl FnOnce(Gossip, Handlers, Arc<Keys>),
) -> Result<(), Failure> {
    if shoal_host::trial::is_active() {
        shoal_upgrade::health::report_start();
    }
    descriptors::raise();
    let isolation = isolation(&config)?;
    let trust = security::open(&config)?;
    uplink::adopt_site(&mut config, trust.as_ref())?;
    let found = security::gossip_keys(&config, trust.as_ref())?;
    tokio::select! {
        checked = duplicate::refuse(&config, found.secrecy.clone()) => checked?,
        () = stop.wanted() => return Ok(()),
    }
    let (mut node, handlers) = Node::open(config, isolation, found, trust).await?;
    shoal_host::telemetry::log::file::start(&facts::log_dir(&node.config));
    reload(
        node.gossip.clone(),
        handlers.clone(),
        Arc::clone(&node.keys),
    );
    let for_guards = lifeline.as_ref().and_then(|it| it.try_clone().ok());
    let for_guards = for_guards.map(Arc::new);
    crate::chaos::start(&node.api, &node.config, for_guards.as_ref());
    crate::upgrade::adopt_formats(&node.config.data, &node.me)?;
    crate::upgrade::start(&node.api, &node.me, &node.masters);
    let outcome = node.live(lifeline, stop).await;
    if node.leaving.is_wanted() || outcome.as_ref().is_err_and(|it| it.exit == Exit::Gone) {
        node.floating.stop(Departure::Final).await;
        shoal_dataplane::dismiss(&node.data.agent());
    }
    node.close(&handlers).await;
    outcome
}

/// The gossip components of a starting node.
struct Started {
    gossip: Gossip,
    changes: mpsc::Receiver<gossip::Change>,
    keys: Arc<Keys>,
}

/// Starts the gossip and its keyring.
fn start_gossip(
    socket: gossip::Socket,
    mut told: GossipConfig,
    found: keyring::Found,
    given: Given,
    config: &NodeConfig,
) -> Result<Started, Failure> {
    told.secrecy = found.secrecy.clone();
    let running = gossip::start(socket, told, given).map_err(|error| refused(&error))?;
    let keys = Arc::new(Keys::new(&config.data, found, running.gossip.clone()));
    tokio::spawn(keyring::cluster::serve(
        running.inner,
        Arc::clone(&keys),
        running.gossip.clone(),
    ));
    tokio::spawn(keyring::follow(running.primary_key, Arc::clone(&keys)));
    Ok(Started {
        gossip: running.gossip,
        changes: running.changes,
        keys,
    })
}

fn start_handlers(config: &NodeConfig, gossip: &Gossip) -> Handlers {
    let dialect = match config.serf.serf_compatible {
        true => Dialect::Serf(config.plain.serf_rpc),
        false => Dialect::Native,
    };
    handlers::start(gossip.clone(), config.event_handlers.clone(), dialect)
}

/// Creates the API state, without this node's master and agent, which have not started yet.
fn new_api(
    config: &NodeConfig,
    isolation: &Isolation,
    started: Timestamp,
    gossip: &Gossip,
    keys: &Arc<Keys>,
    leave: Stopper,
) -> Arc<Api> {
    let board = Arc::new(StatusCache::new(config.http.advertise.clone(), started));
    let tunnels = Tunnels::new(config.peer.advertise.clone());
    let api = Api::new(board, policy(config), facts::of(config, isolation), tunnels);
    let credentials = config.credentials.as_ref();
    let limiter = Limiter::new(config.rate_limits.as_ref());
    let first = credentials.is_none_or(|known| api.credentials.set(Arc::clone(known)).is_ok())
        && api.limiter.set(limiter).is_ok()
        && api.gossip.set(gossip.clone()).is_ok()
        && api.leave.set(leave).is_ok()
        && api.keys.set(Arc::clone(keys)).is_ok();
    assert!(first, "a new API has none of these");
    Arc::new(api)
}

/// Opens the data directory, through which the users of tasks must be able to pass.
fn open_data(config: &NodeConfig) -> Result<DataDirectory, Failure> {
    if config.roles.agent && rustix::process::getuid().is_root() {
        shoal_agent_shell::runtime::access::prepare(&config.data);
    }
    DataDirectory::open(&config.data, Minted::from_entropy(entropy::draw))
        .map_err(Failure::of_storage)
}

/// A node whose listeners are open.
struct Node {
    config: NodeConfig,
    isolation: Arc<Isolation>,
    data: DataDirectory,
    me: Identity,
    rng: Prng,
    api: Arc<Api>,
    gossip: Gossip,
    keys: Arc<Keys>,
    /// Keeps the trust store current, if the node uses TLS.
    local: Option<Local>,
    masters: uplink::Masters,
    floating: Floating,
    changes: Option<mpsc::Receiver<gossip::Change>>,
    peer: Option<TcpListener>,
    zookeeper: Option<shoal_serve_kv::zookeeper::Port>,
    /// Set when the node is asked to leave the cluster.
    leaving: Stop,
    /// Stops the listeners, after everything else.
    listeners: Stopper,
    /// The gossip state that was on disk when the node started.
    memory: Memory,
    /// The task that persists the gossip state. It starts once the node has passed its startup
    /// checks.
    remembering: Option<(Stopper, JoinHandle<()>)>,
    /// The agent runtime, and the handle that stops it.
    agent: Option<(AgentRuntime, Stopper)>,
}

impl Node {
    async fn open(
        config: NodeConfig,
        isolation: Arc<Isolation>,
        found: keyring::Found,
        trust: Option<TrustStore>,
    ) -> Result<(Node, Handlers), Failure> {
        shoal_host::telemetry::metrics::registry();
        let started = clock::calendar();
        let mut data = open_data(&config)?;
        if config.roles.master {
            data.renew_voter(Minted::from_entropy(entropy::draw))
                .map_err(Failure::of_storage)?;
        }
        let audit = config.data.join("audit");
        shoal_auth::audit::start(&audit, config.name.as_str(), config.audit_log_bytes);
        let found = found.keep(&config.data)?;
        introduce_metrics(&config);
        let rng = seeded_rng()?;
        let me = introduce(&config, &data, trust)?;
        let socket = gossip::bind(config.gossip);
        let socket = socket.map_err(|error| cannot_listen("--gossip", config.gossip, &error))?;
        let peer = (config.roles.master).then(|| bind("--peer", config.peer.bind));
        let peer = peer.transpose()?;
        let mut listeners = Listeners::bind(&config, me.trust.as_ref()).await?;
        let zookeeper = listeners.zookeeper.take();
        let memory = Memory::load(&config.data);
        let mut told = gossip_config(&config, &data, &me, started, &rng)?;
        told.clocks = memory.clocks();
        let mut given = memory.tags.clone();
        given.configure(config.tags.clone());
        let Started {
            gossip,
            changes,
            keys,
        } = start_gossip(socket, told, found, given, &config)?;
        let (leave, leaving) = stop::pair();
        let api = new_api(&config, &isolation, started, &gossip, &keys, leave);
        security::equip(&api, &me);
        let listeners = listeners.serve(&config, &api);
        tokio::spawn(show_members(gossip.watch_members(), Arc::clone(&api)));
        let handlers = start_handlers(&config, &gossip);
        let joined = gossip.join(whom_to_join(&config, &memory)).await;
        joined.map_err(|error| refused(&error))?;
        discover(&config, &gossip, &rng);
        tracing::info!(name = %config.name, id = %me.node, generation = me.generation.0,
            roles = %config.roles, "node started");
        let masters = uplink::Masters::watch(&config, &me, &gossip);
        let node = Node {
            local: security::start_sync(&config, &me, &masters.addresses, &keys, &rng),
            masters,
            floating: Floating::new(config.floating_address, config.agent_http.bind.ip()),
            config,
            isolation,
            data,
            me,
            rng,
            api,
            gossip,
            keys,
            changes: Some(changes),
            peer,
            zookeeper,
            leaving,
            listeners,
            memory,
            remembering: None,
            agent: None,
        };
        Ok((node, handlers))
    }

    /// Runs the agent and the master until the node is stopped or one of them fails.
    async fn live(&mut self, lifeline: Option<OwnedFd>, mut stop: Stop) -> Result<(), Failure> {
        let mut leaving = self.leaving.clone();
        tokio::select! {
            result = self.refuse_strangers() => result?,
            () = stop.wanted() => return Ok(()),
            () = leaving.wanted() => return Ok(()),
        }
        self.data
            .record_address(self.config.gossip_advertise)
            .map_err(Failure::of_storage)?;
        self.remember();
        if self.config.roles.agent {
            self.start_agent(lifeline)?;
            crate::local_control::start(&self.config, &self.api, &self.me, &self.masters, &stop);
        }
        let is_needed = self.config.roles.master || self.config.roles.agent;
        let was_member = !self.memory.addresses().is_empty();
        let over = gossip_over(self.gossip.watch_state(), is_needed, was_member);
        tokio::spawn(crate::systemd::supervise(Arc::clone(&self.api)));
        let mut agent = self.agent.take();
        let stop_tasks = agent.as_ref().map(|(own, _)| own.prepare_power_off());
        let changes = self.changes.take().expect("a node lives once");
        let (master_stopper, master_stop) = stop::pair();
        let peer = self.peer.take();
        let is_master = peer.is_some();
        let mut master_ended = !is_master;
        let (local, data) = (self.local.clone(), self.config.data.clone());
        let (agent_directory, api) = (self.data.agent(), Arc::clone(&self.api));
        let master = async {
            match peer {
                Some(peer) => self.live_as_master(peer, changes, master_stop).await,
                None => {
                    drain(changes).await;
                    std::future::pending().await
                }
            }
        };
        tokio::pin!(master);
        let outcome = tokio::select! {
            failure = over => Err(failure),
            result = ended(&mut agent, is_master.then_some(agent_directory.as_path())) => {
                agent = None;
                result.map_err(|error| agent_ended(&error))
            }
            result = &mut master => {
                master_ended = true;
                result
            }
            () = crate::shutdown::wait(&mut stop, stop_tasks) => Ok(()),
            () = leaving.wanted() => Ok(()),
            () = security::evicted(local.as_ref()) => Ok(()),
        };
        let evicted = security::leave_if_evicted(local.as_ref(), &data, &mut agent, &mut stop);
        let outcome = evicted.await.map_or(outcome, Err);
        shoal_serve_core::usage::close(&api.usage).await;
        // Stop the agent first, so that the local master still learns that the agent will return.
        if let Some((agent, stopper)) = &mut agent {
            stopper.stop();
            let ended = tokio::time::timeout(limits::NODE_END, agent.ended()).await;
            if !matches!(ended, Ok(Ok(()))) {
                tracing::warn!(?ended, "the agent did not shut down cleanly");
            }
        }
        master_stopper.stop();
        match master_ended {
            true => outcome,
            false => outcome.and(master.await),
        }
    }

    /// Starts to persist the gossip state. This must follow the startup checks: a rejected start
    /// has seen members of another cluster, which the next start must not join.
    fn remember(&mut self) {
        let (stopper, stopped) = stop::pair();
        let (gossip, folder) = (self.gossip.clone(), self.config.data.clone());
        let remembering = memory::keep(gossip, folder, self.memory.clone(), stopped);
        self.remembering = Some((stopper, tokio::spawn(remembering)));
    }

    /// Joins or bootstraps the cluster, then runs the master until the node is stopped.
    async fn live_as_master(
        &mut self,
        peer: TcpListener,
        changes: mpsc::Receiver<gossip::Change>,
        mut stop: Stop,
    ) -> Result<(), Failure> {
        let (accepted, mut connections) = mpsc::channel(limits::PEER_HANDSHAKES);
        // The listener stops with this master, when `_listening` is dropped.
        let (_listening, listen) = stop::pair();
        let (me, policy) = (self.me.clone(), self.api.policy.clone());
        let relay = Some(uplink::relay(&self.config, &self.api));
        tokio::spawn(shoal_peer::serve(peer, me, policy, relay, accepted, listen));
        let search = Search {
            bootstrap_expect: self.config.bootstrap_expect,
            me: &self.me,
            data: &self.data,
            gossip: &self.gossip,
            connections: &mut connections,
        };
        let found = tokio::select! {
            found = drive::found(search) => found?,
            () = stop.wanted() => return Ok(()),
        };
        let cluster = found.cluster;
        // Set only once. The data directory rejects another cluster's id.
        let _known = self.me.cluster.set(cluster);
        let (security, for_security) = mpsc::channel(limits::PEER_HANDSHAKES);
        let (ingress, for_ingress) = mpsc::channel(shoal_routes::limits::ROUTES_ARRIVALS);
        let (upgrades, for_upgrades) = mpsc::channel(limits::PEER_HANDSHAKES);
        let parts = MasterParts {
            settings: self.config.master_settings(),
            me: &self.me,
            seed: self.rng.child("master").next_u64(),
            found,
            data: &mut self.data,
            board: Arc::clone(&self.api.board),
            connections,
            changes,
            gossip: self.gossip.clone(),
            tunnels: self.api.tunnels.clone(),
            security,
            routes: routes::start(&self.api, &stop),
            ingress,
            upgrades,
        };
        let running = drive::start(parts)?;
        let backup_error = self.start_backups(cluster, &running.mailbox, &stop);
        if self.api.master.set(running.mailbox.clone()).is_err() {
            unreachable!("a node has one master");
        }
        self.start_master_tasks(&running.mailbox, &stop);
        shoal_upgrade::service::start(&self.api, &running.mailbox, for_upgrades, &stop);
        shoal_serve_native::ingress::start(&self.api, &running.mailbox, for_ingress, &stop);
        shoal_serve_kv::zookeeper::start(self.zookeeper.take(), &self.api, &running.mailbox, &stop)
            .map_err(|error| refused(&error))?;
        let local = self.local.as_ref();
        security::start_master(&self.api, local, &running.mailbox, for_security, &stop);
        let (advertised, started) = (self.config.advertised(), self.api.board.started());
        let tags = tags::of(&advertised, self.me.raft, Some(cluster), started);
        let tags = tags.map_err(|error| refused(&error))?;
        let (gossip, board) = (self.gossip.clone(), &self.api.board);
        let (disk, crashed) = (board.watch_disk_full(), board.watch_failing_controllers());
        let stalled = board.watch_stalled_voters();
        let publish = master_tags::publish(gossip, tags, disk, backup_error, crashed, stalled);
        tokio::spawn(publish);
        tokio::select! {
            ended = running.until_stopped(&self.config.data, stop) => ended,
            failure = security::wrong_key(&self.config, &self.api) => Err(failure),
        }
    }

    /// Starts this master's scheduled backups. The returned channel holds the latest backup's
    /// error.
    fn start_backups(
        &self,
        cluster: shoal_api::ClusterId,
        master: &drive::mailbox::Mailbox,
        stop: &Stop,
    ) -> watch::Receiver<Option<String>> {
        let key = self.api.cluster_key().cloned();
        let backups = Backups::new(self.config.backups.clone(), cluster, &self.config.name, key);
        let backups = Arc::clone(self.api.backups.get_or_init(|| Arc::new(backups)));
        let records = self.api.board.watch_records();
        let error = backups.watch_error();
        tokio::spawn(backups.run(master.clone(), records, stop.clone()));
        error
    }

    /// Starts the controllers, and the background tasks that need no leadership.
    fn start_master_tasks(&self, master: &drive::mailbox::Mailbox, stop: &Stop) {
        tokio::spawn(lanes::keep_guarded(Arc::clone(&self.api), master.clone()));
        crate::controllers::start(&self.api, &self.config, self.local.as_ref(), master, stop);
        tokio::spawn(shoal_serve_native::v1::run_offsite_backups(
            Arc::clone(&self.api),
            master.clone(),
            stop.clone(),
        ));
        tokio::spawn(shoal_serve_native::v1::run_image_inspections(
            Arc::clone(&self.api),
            master.clone(),
            stop.clone(),
        ));
        tokio::spawn(shoal_serve_native::v1::watch_providers(
            Arc::clone(&self.api),
            stop.clone(),
        ));
        tokio::spawn(shoal_serve_chaos::janitor::run(
            Arc::clone(&self.api),
            master.clone(),
            stop.clone(),
        ));
    }

    /// Fails if the data belongs to one cluster and the members to another. A node with seeds waits
    /// briefly for members, unless it sees its own cluster at once.
    async fn refuse_strangers(&self) -> Result<(), Failure> {
        let Some(own) = self.data.identity().cluster.filter(|_| self.config.joins()) else {
            return Ok(());
        };
        let mut members = self.gossip.watch_members();
        let look = tokio::time::sleep(limits::STRANGERS);
        tokio::pin!(look);
        loop {
            let list = Arc::clone(&members.borrow_and_update());
            let others = list.iter().filter(|member| member.id != self.me.node);
            let clusters: Vec<ClusterId> = others.filter_map(tags::cluster).collect();
            if clusters.contains(&own) {
                return Ok(());
            }
            tokio::select! {
                Ok(()) = members.changed() => {}
                () = &mut look => return match clusters.first() {
                    None => Ok(()),
                    Some(theirs) => Err(Failure::new(
                        Exit::Failed,
                        format!(
                            "{} belongs to cluster {own}, but its --join leads to cluster {theirs}",
                            self.config.data.display()
                        ),
                        "choose another --data, or --join members of its own cluster",
                    )),
                },
            }
        }
    }

    fn start_agent(&mut self, lifeline: Option<OwnedFd>) -> Result<(), Failure> {
        let (stopper, stopped) = stop::pair();
        let dataplane =
            publish::supervise(&self.config, self.data.agent(), lifeline.as_ref(), &stopped)
                .map_err(|error| refused(&error))?;
        let feed = shoal_proxy::follow::Feed::new(self.masters.addresses.clone());
        let (networks, channels) = shoal_proxy::networks::Client::open(&self.data.agent(), &feed);
        let mut config = self.runtime_config(lifeline);
        crate::forwarding::start(&self.config, &mut config, &self.api, &feed, &stopped)?;
        let site_routes = publish::start(
            &self.config,
            &config,
            &self.gossip,
            &feed,
            &dataplane,
            &self.floating,
            &stopped,
        );
        let agent = AgentRuntime::start(config, self.masters.addresses.clone(), stopped.clone());
        let mut agent = agent.map_err(|error| refused(&error))?;
        shoal_serve_core::usage::start(&self.api.usage, &agent.window);
        shoal_serve_edge::sites::sharing::start(&self.api, &agent.window);
        shoal_serve_edge::sites::snapshots::start(&self.api, &agent.window);
        shoal_serve_edge::sites::control::takeover::start(&self.api, &agent.window);
        agent.compare_clocks(self.gossip.times());
        discover_neighbours(&self.config, &agent.window, &self.gossip, &self.rng);
        self.masters.follow_plans(&agent.window, &self.gossip);
        let sources = publish::sources(&self.me, &agent.window);
        let gossip = &self.gossip;
        publish::route(&agent, channels, &feed, &dataplane, gossip, &stopped);
        publish::float(&self.floating, &self.me, &feed, &agent, gossip, &self.api);
        publish::report_nfs(feed.clone(), &agent);
        publish::report_databases(feed.clone(), &agent);
        publish::follow_session(feed, &agent);
        tokio::spawn(networks.run(sources, stopped));
        shoal_edge_shell::site::agent::start(&agent.window, &self.gossip, site_routes);
        if let Some(tunnels) = agent.tunnels.take() {
            let (api, window) = (Arc::clone(&self.api), agent.window.clone());
            tokio::spawn(relayed::serve(api, window, tunnels));
        }
        tokio::spawn(show_agent(agent.status.clone()));
        let lanes = agent.window.lanes.view.clone();
        tokio::spawn(shoal_edge_shell::lane::worker::announce(
            lanes,
            self.gossip.clone(),
        ));
        if self.api.agent.set(agent.window.clone()).is_err() {
            unreachable!("a node has one agent");
        }
        self.agent = Some((agent, stopper));
        Ok(())
    }

    fn runtime_config(&self, lifeline: Option<OwnedFd>) -> RuntimeConfig {
        let attributes = self.config.agent_attributes();
        let known = self.config.credentials.as_ref();
        let mounts = shoal_host::mounts::current();
        let [network, local] = [true, false].map(|is_network| {
            let own = mounts.iter().filter(|it| it.1.is_network == is_network);
            Vec::from_iter(own.map(|(point, _)| point.as_str()))
        });
        RuntimeConfig {
            data: self.data.agent(),
            info: AgentInfo {
                node: self.me.node,
                name: self.config.name.clone(),
                http: self.config.agent_http.advertise.clone(),
                resources: self.config.resources.clone(),
                attributes,
                version: Arc::from(shoal_host::trial::version()),
            }
            .with_host_pid(self.isolation.permits_host_pid())
            .with_architectures(&shoal_images::architectures())
            .with_mounts(&network, &local),
            lends: self.config.oversubscribe,
            generation: self.me.generation,
            seed: self.rng.child("agent").next_u64(),
            identity: self.me.clone(),
            keeper: KeeperProgram {
                program: shoal_program::path(),
                arguments: vec!["keeper".into()],
                lifeline,
            },
            isolation: Arc::clone(&self.isolation),
            asks_executors: known.is_some_and(|known| known.asks_for(Realm::Executors)),
            ends: self.config.ends,
            storage: self.config.storage.clone(),
            output_observer: None,
        }
    }

    /// Leaves the gossip, then closes the listeners.
    async fn close(self, handlers: &Handlers) {
        self.floating.stop(Departure::Restart).await;
        if let Some((stopper, remembering)) = self.remembering {
            stopper.stop();
            let kept = tokio::time::timeout(limits::NODE_END, remembering).await;
            if kept.is_err() {
                tracing::warn!("timed out saving the gossip state");
            }
        }
        let leave = match self.leaving.is_wanted() {
            true => Leave::Permanent,
            false => self.config.serf.leave(crate::shutdown::cause()),
        };
        if leave == Leave::Skipped {
            tracing::info!("stopping without a leave; other members will see this node fail");
        } else if tokio::time::timeout(limits::NODE_END, handlers.leave(&self.gossip))
            .await
            .is_err()
        {
            tracing::warn!("gossip did not shut down cleanly");
        }
        if leave == Leave::Permanent || self.leaving.is_wanted() {
            memory::leave(self.config.data.clone()).await;
            tracing::info!("left the cluster permanently");
        }
        self.listeners.stop();
        let flushed = tokio::task::spawn_blocking(shoal_auth::audit::flush);
        let _late = tokio::time::timeout(limits::NODE_END, flushed).await;
        tracing::info!(name = %self.config.name, "node stopped");
    }
}

/// Waits until the agent stops. Never returns on a node without an agent. If the cluster rejects
/// the agent, a master on the same node keeps running, because the cluster may need it to readmit
/// the agent.
async fn ended(
    agent: &mut Option<(AgentRuntime, Stopper)>,
    beside_master: Option<&std::path::Path>,
) -> Result<(), RuntimeError> {
    let Some((executor, _)) = agent else {
        return std::future::pending().await;
    };
    let result = executor.ended().await;
    if let Some(directory) = beside_master
        && let Err(error @ RuntimeError::Refused(_)) = &result
    {
        *agent = None;
        let Failure { hint, exit, .. } = agent_ended(error);
        if exit == Exit::Gone {
            // Stop the data plane, which would accept connections that it cannot forward.
            shoal_dataplane::dismiss(directory);
        }
        tracing::error!(%error, hint, "the agent has stopped; the master on this node keeps running");
        return std::future::pending().await;
    }
    result
}

/// The hint for an agent that was marked gone.
pub const GONE: &str = "to reuse the machine as a new agent, move the directory `agent` out of its data directory and restart the node";

fn seeded_rng() -> Result<Prng, Failure> {
    let seed = entropy::draw().map_err(|error| refused(&error))?;
    Ok(Prng::new((seed >> 64) as u64 ^ seed as u64))
}

fn introduce_metrics(config: &NodeConfig) {
    shoal_host::telemetry::metrics::introduce(shoal_host::telemetry::metrics::About {
        name: config.name.to_string(),
        roles: config.roles.to_string(),
        data: config.data.clone(),
    });
    security::register_metrics();
    shoal_telemetry::register_metrics();
    shoal_serve_core::review::register_metrics();
    shoal_dataplane::components::register_metrics();
    shoal_edge_shell::lane::placers::register_metrics();
}

fn introduce(
    config: &NodeConfig,
    data: &DataDirectory,
    trust: Option<TrustStore>,
) -> Result<Identity, Failure> {
    let identity = data.identity();
    let cluster = OnceLock::new();
    if let Some(known) = identity.cluster {
        cluster.set(known).expect("a new cell is empty");
    }
    Ok(Identity {
        node: identity.node,
        generation: identity.generation,
        raft: config.roles.master.then_some(identity.raft),
        roles: config.roles,
        name: config.name.clone(),
        cluster: Arc::new(cluster),
        level: shoal_peer::SharedLevel::new(identity.level),
        trust,
        dev_secrets_key: security::dev_secrets_key(config)?,
        uplink: uplink::open(config, identity.node),
        address: Some(config.gossip.ip()),
    })
}

fn gossip_config(
    config: &NodeConfig,
    data: &DataDirectory,
    me: &Identity,
    started: Timestamp,
    rng: &Prng,
) -> Result<GossipConfig, Failure> {
    let seed = rng.child("gossip").next_u64();
    let mut gossip = GossipConfig::new(
        me.node,
        me.generation,
        config.name.clone(),
        config.gossip_label(),
        config.gossip_advertise,
        seed,
    );
    let tags = tags::of(
        &config.advertised(),
        me.raft,
        data.identity().cluster,
        started,
    );
    // Not from the seeded RNG: nonces must differ even where seeds would not.
    gossip.entropy = entropy::draw().map_err(|error| refused(&error))? as u64;
    let usual = match config.gossip.ip().is_loopback() {
        true => Profile::Local,
        false => Profile::Lan,
    };
    gossip.profile = config.gossip_profile.unwrap_or(usual);
    gossip.tuning = config.gossip_tuning;
    gossip.keep_failed = config.gossip_keep_failed;
    gossip.keep_left = config.gossip_keep_left;
    let own = tags.map_err(|error| usage("invalid tags", &error))?;
    let mut all = config.tags.clone();
    all.extend(own.get().clone());
    NodeTags::new(all).map_err(|error| usage("invalid tags", &error))?;
    gossip.tags = own;
    gossip.replay_events = config.replay_events;
    Ok(gossip)
}

fn policy(config: &NodeConfig) -> Policy {
    let reach = match config.insecure {
        // With TLS, any address may connect: certificates and tokens authorize the caller.
        _ if config.tls => Reach::Insecure,
        true => {
            tracing::warn!(
                "listening without authentication: any client that can reach this node has full control of it"
            );
            Reach::Insecure
        }
        false => Reach::Loopback,
    };
    Policy {
        reach,
        local_user: config.plain.dev_user,
        acls: config.acls.clone(),
    }
}

/// Keeps the status cache's member list in sync with the gossip.
async fn show_members(mut members: watch::Receiver<Arc<[Member]>>, api: Arc<Api>) {
    loop {
        let list = Arc::clone(&members.borrow_and_update());
        api.board.set_members(list);
        if members.changed().await.is_err() {
            return;
        }
    }
}

/// Discards member changes, which only a master uses.
async fn drain(mut changes: mpsc::Receiver<gossip::Change>) {
    while changes.recv().await.is_some() {}
}

fn agent_ended(error: &RuntimeError) -> Failure {
    let hint = match error {
        RuntimeError::Refused(SessionRefusal::OtherCluster { .. }) => {
            "choose another --data, or --join members of its own cluster"
        }
        RuntimeError::Refused(SessionRefusal::ResourcesShrunk(_)) => {
            "start it with its previous --resources, stop its tasks with `shoal drain` or `shoal kill`, \
             then restart it with less; before `shoal upgrade finalize`, also `shoal unreserve` what does not fit"
        }
        RuntimeError::Refused(SessionRefusal::Gone(_)) => GONE,
        RuntimeError::Refused(_)
        | RuntimeError::Folder { .. }
        | RuntimeError::Log(_)
        | RuntimeError::Disk(_)
        | RuntimeError::Broken => "",
    };
    let exit = match error {
        RuntimeError::Refused(SessionRefusal::Gone(_)) => Exit::Gone,
        _ => Exit::Failed,
    };
    Failure::new(exit, error.to_string(), hint)
}

fn refused(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, error.to_string(), "")
}

fn usage(what: &str, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Usage, format!("{what}: {error}"), "")
}
