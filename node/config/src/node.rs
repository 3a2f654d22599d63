//! The complete configuration of a node, with defaults detected and referenced files read.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use shoal_agent::Share;
use shoal_agent_shell::runtime::{ExitReports, Storage};
use shoal_agent_shell::settings::docker::Daemon;
use shoal_agent_shell::settings::isolation::IsolationSettings;
use shoal_agent_shell::settings::network::Networking;
use shoal_api::agent::HostPort;
use shoal_api::isolation::Capabilities;
use shoal_api::member::Tags;
use shoal_api::zone::Zone;
use shoal_api::{Attribute, FaultDomain, Name, Resources};
use shoal_auth::acls::Acls;
use shoal_auth::credentials::{Credentials, Realm};
use shoal_auth::document;
use shoal_auth::rate_limits::RateLimits;
use shoal_gossip_shell::handlers::HandlerSpec;
use shoal_gossip_shell::keyring;
use shoal_gossip_shell::tags::Advertised;
use shoal_host::failure::{Exit, Failure};
use shoal_host::machine::Machine;
use shoal_host::roles::NodeRoles;
use shoal_http::server::CertificateCell;
use shoal_images::Sources;
use shoal_master::RemovalRate;
use shoal_master_shell::drive::settings::MasterSettings;
use shoal_master_shell::notify::Channels;
use shoal_membership::{Label, Profile, Tuning};

use crate::images::Providers;
use crate::kv::KvSettings;
use crate::limits::ACLS_BYTES;
use crate::serf::SerfSettings;
use crate::settings::Settings;
use crate::site_name::SiteName;
use crate::{backups, gossip, gpus, key};

/// A listener: where it binds, and how others reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// The address to bind.
    pub bind: SocketAddr,
    /// The address to advertise.
    pub advertise: HostPort,
}

/// One node's configuration.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The node's name.
    pub name: Name,
    /// The absolute path of the data directory.
    pub data: PathBuf,
    /// The node's roles.
    pub roles: NodeRoles,
    /// The gossip addresses of the seeds. They are resolved on each use.
    pub join: Vec<HostPort>,
    /// A watched file with more seed addresses.
    pub join_file: Option<PathBuf>,
    /// The interfaces on which members are discovered by multicast DNS.
    pub mdns: Vec<String>,
    /// Whether an agent searches the LAN for missing members of its site.
    pub site_discovery: bool,
    /// Its remote site.
    pub site: Option<SiteName>,
    /// Peer addresses of masters, in a remote site.
    pub masters: Vec<HostPort>,
    /// The proxy through which it dials them.
    pub uplink_proxy: Option<shoal_peer::Proxy>,
    /// The file that lists the nodes that `shoal dev cut` has cut off.
    pub dev_cut_file: Option<PathBuf>,
    /// The listen address of the gossip.
    pub gossip: SocketAddr,
    /// The advertised address of the gossip.
    pub gossip_advertise: SocketAddr,
    /// The peer port.
    pub peer: Listen,
    /// The API.
    pub http: Listen,
    /// Further addresses of the API, which are not advertised.
    pub other_http: Vec<SocketAddr>,
    /// Further host names under which browsers may call the node.
    pub http_hosts: Vec<String>,
    /// What the masters may do on its machine.
    pub host: crate::host_control::HostControl,
    /// The size of each of the two audit logs.
    pub audit_log_bytes: u64,
    /// The optional ports that never use TLS.
    pub plain: PlainPorts,
    /// The file with the key of the secrets of a development cluster.
    pub dev_secrets_key_file: Option<PathBuf>,
    /// Whether executors on this machine must send their token, with `tls`.
    pub require_executor_tokens: bool,
    /// The operator's certificate for the HTTP ports. A reload replaces it.
    pub https_certificate: CertificateCell,
    /// The agent's API; bound on agents only.
    pub agent_http: Listen,
    /// A second address for published ports.
    pub publish_extra_address: Option<std::net::IpAddr>,
    /// The address that one of the agents with the same value holds.
    pub floating_address: Option<std::net::Ipv4Addr>,
    /// The DNS listen address, if DNS is enabled.
    pub dns: Option<SocketAddr>,
    /// The domain that the DNS server serves.
    pub dns_domain: Zone,
    /// The number of masters that bootstrap the cluster. It applies only to a master's first start.
    pub bootstrap_expect: Option<u8>,
    /// Whether the leader promotes spare masters to voters.
    pub auto_promote: bool,
    /// Fault injection.
    pub chaos: Chaos,
    /// The coordination store.
    pub kv: KvSettings,
    /// The step of Raft's clock.
    pub raft_tick: Duration,
    /// Whether the node serves the v0 drivers of Mesos.
    pub libprocess: bool,
    /// The networks in which it may dial a driver that called from another address.
    pub libprocess_networks: Vec<ipnet::IpNet>,
    /// How long a master must be down before a spare replaces it.
    pub replace_dead: Duration,
    /// A master's scheduled backups.
    pub backups: shoal_master_shell::backups::Schedule,
    /// The time after which an unanswered offer is rescinded. `None` means never.
    pub offer_timeout: Option<Duration>,
    /// The resources that are excluded from fair sharing.
    pub unshared: Vec<Arc<str>>,
    /// The maximum rate at which disconnected agents are marked unreachable.
    pub removal_rate: Option<RemovalRate>,
    /// The credentials of API callers. Without them, no authentication is required.
    pub credentials: Option<Arc<Credentials>>,
    /// The ACLs. Without them, everything is allowed.
    pub acls: Option<Arc<Acls>>,
    /// The notification channels for jobs.
    pub notify: Channels,
    /// What the leader's controllers call.
    pub integrations: Integrations,
    /// The rate limits of frameworks.
    pub rate_limits: Option<RateLimits>,
    /// What the agent offers.
    pub resources: Resources,
    /// How the agent isolates its tasks.
    pub isolation: IsolationSettings,
    /// The agent's disk limits and garbage collection.
    pub storage: Storage,
    /// Where its agent forwards task logs and metrics to.
    pub forwarding: Option<shoal_telemetry::settings::Settings>,
    /// Whether the agent reports the resource usage of finished tasks.
    pub ends: ExitReports,
    /// The share of allocated but unused resources that the agent offers again as revocable.
    pub oversubscribe: Option<Share>,
    /// The agent's attributes.
    pub attributes: Vec<Attribute>,
    /// The node's fault domain, if it is configured.
    pub domain: Option<FaultDomain>,
    /// The gossip's label.
    pub cluster: Label,
    /// The timing profile of the gossip. By default, it depends on the node's address.
    pub gossip_profile: Option<Profile>,
    /// Overrides of the profile's values.
    pub gossip_tuning: Tuning,
    /// How long failed members are remembered.
    pub gossip_keep_failed: Duration,
    /// How long members that left are remembered.
    pub gossip_keep_left: Duration,
    /// The node's gossip tags.
    pub tags: Tags,
    /// The scripts that run on membership events, user events and queries.
    pub event_handlers: Vec<HandlerSpec>,
    /// Whether the node receives the user events from before it joined.
    pub replay_events: bool,
    /// How it leaves and rejoins, and whether it follows Serf's rules.
    pub serf: SerfSettings,
    /// The gossip's encryption policy, and the sources of its keys.
    pub keys: keyring::Given,
    /// Whether unauthenticated remote clients may reach the node.
    pub insecure: bool,
    /// Whether it uses its trust store.
    pub tls: bool,
}

/// The operator's servers and programs that controllers call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Integrations {
    /// Evaluates autoscaling queries.
    pub prometheus: Option<http::Uri>,
    /// Publishes the records of DNS-01 challenges.
    pub dns_hook: Option<PathBuf>,
}

impl Integrations {
    fn of(settings: &Settings) -> Integrations {
        Integrations {
            prometheus: settings.prometheus.as_ref().map(|server| server.0.clone()),
            dns_hook: settings.dns_hook.clone(),
        }
    }
}

impl NodeConfig {
    /// The settings of this node's master.
    pub fn master_settings(&self) -> MasterSettings {
        MasterSettings {
            http: self.http.advertise.clone(),
            peer: self.peer.advertise.clone(),
            domain: self.domain.clone(),
            tuning: shoal_master::Tuning {
                replace_dead: self.replace_dead,
                offer_timeout: self.offer_timeout,
                removal_rate: self.removal_rate,
                unshared: self.unshared.clone(),
                kv_quota: self.kv.quota,
                raft_tick: self.raft_tick,
                kv_write_rate: self.kv.write_rate,
                ..shoal_master::Tuning::default()
            },
        }
    }

    /// The settings that this node publishes in its gossip tags.
    pub fn advertised(&self) -> Advertised {
        Advertised {
            roles: self.roles,
            http: self.http.advertise.clone(),
            agent_http: self.agent_http.advertise.clone(),
            peer: self.peer.advertise.clone(),
            domain: self.domain.clone(),
            bootstrap_expect: self.bootstrap_expect,
            tls: self.tls,
            floating_address: self.floating_address,
        }
    }

    /// The DNS names and IP addresses for the node's certificate.
    pub fn certificate_hosts(&self) -> Vec<String> {
        let mut listeners = vec![&self.http];
        listeners.extend(self.roles.agent.then_some(&self.agent_http));
        listeners.extend(self.roles.master.then_some(&self.peer));
        let advertised = listeners.iter().map(|it| it.advertise.host.to_string());
        let bound = listeners.iter().map(|it| &it.bind).chain(&self.other_http);
        let bound = bound.map(SocketAddr::ip).filter(|ip| !ip.is_unspecified());
        let mut hosts: Vec<String> = advertised.chain(bound.map(|ip| ip.to_string())).collect();
        hosts.push(self.name.to_string());
        hosts.iter_mut().for_each(|it| it.make_ascii_lowercase());
        hosts.sort();
        hosts.dedup();
        hosts
    }

    /// Whether seeds, a seed file or multicast DNS are configured.
    pub fn joins(&self) -> bool {
        !self.join.is_empty() || self.join_file.is_some() || !self.mdns.is_empty()
    }
}

/// The settings of fault injection.
#[derive(Clone, Copy, Debug)]
pub struct Chaos {
    /// Whether the node accepts injected faults.
    pub is_enabled: bool,
    /// Whether a supervisor restarts the node.
    pub is_supervised: bool,
    /// The blast-radius limit, unless it is a third.
    pub max_percent: Option<u32>,
}

impl Chaos {
    fn of(settings: &Settings) -> Chaos {
        Chaos {
            is_enabled: settings.chaos,
            is_supervised: settings.supervised,
            max_percent: (settings.chaos_max_percent).map(|it| it.0.hundredths().into()),
        }
    }
}

impl NodeConfig {
    /// Completes the settings with values that are detected on the machine.
    ///
    /// # Errors
    /// [`Exit::Usage`] with a hint, or [`Exit::Failed`] if detection fails.
    pub fn of(settings: Settings) -> Result<NodeConfig, Failure> {
        let (data, isolation) = (data_directory(&settings)?, holding(&settings));
        Ok(NodeConfig {
            https_certificate: crate::https::read_certificate(&settings)?.into(),
            resources: offered(&settings, &data, &isolation)?,
            backups: backups::schedule(&settings, &data),
            kv: KvSettings::of(&settings),
            chaos: Chaos::of(&settings),
            host: crate::host_control::HostControl::of(&settings),
            integrations: Integrations::of(&settings),
            serf: SerfSettings::of(&settings),
            plain: plain_ports(&settings),
            roles: NodeRoles::of(&settings.roles),
            storage: storage(&settings),
            forwarding: crate::forwarding::read(&settings)?,
            ends: ends(&settings),
            gossip_tuning: tuning(&settings),
            keys: settings.keys(),
            credentials: read_credentials(&settings)?,
            name: settings.name.map_or_else(host_name, Ok)?,
            data,
            join: settings.join,
            join_file: settings.join_file.map(|file| file.0),
            mdns: settings.mdns.0,
            site_discovery: settings.site_discovery,
            site: settings.site,
            masters: settings.masters,
            uplink_proxy: settings.uplink_proxy,
            dev_cut_file: settings.dev_cut_file,
            gossip: settings.gossip,
            gossip_advertise: settings.advertise_gossip.unwrap_or(settings.gossip),
            peer: listen(settings.peer, settings.advertise_peer),
            http: listen(settings.http.primary, settings.advertise_http),
            other_http: settings.http.others,
            dev_secrets_key_file: settings.dev_secrets_key_file,
            require_executor_tokens: settings.require_executor_tokens,
            agent_http: listen(settings.agent_http, settings.advertise_agent_http),
            publish_extra_address: settings.publish_extra_address,
            floating_address: settings.floating_address,
            dns: settings.dns,
            raft_tick: settings.raft_profile.tick(),
            libprocess: settings.libprocess,
            libprocess_networks: settings.libprocess_networks,
            dns_domain: settings.dns_domain,
            bootstrap_expect: settings.bootstrap_expect.map(|size| size.0),
            auto_promote: settings.auto_promote,
            replace_dead: settings.replace_dead.duration(),
            offer_timeout: settings.offer_timeout.map(|seconds| seconds.duration()),
            unshared: settings.fair_sharing_excluded_resource_names.0,
            removal_rate: settings.agent_removal_rate_limit.map(|limit| limit.rate),
            acls: settings.acls.map(|source| read_acls(&source)).transpose()?,
            notify: read_channels(settings.notify)?,
            rate_limits: settings.rate_limits.map(read_limits).transpose()?,
            isolation,
            oversubscribe: settings.oversubscribe.map(|percent| percent.0),
            attributes: settings.attributes.map_or(vec![], |it| it.list().to_vec()),
            domain: settings.domain,
            cluster: settings.cluster,
            gossip_profile: settings.gossip_profile.map(|profile| profile.0),
            gossip_keep_failed: settings.gossip_keep_failed.duration(),
            gossip_keep_left: settings.gossip_keep_left.duration(),
            tags: settings.tags.get().clone(),
            event_handlers: settings.event_handlers,
            replay_events: settings.replay_events,
            insecure: settings.insecure,
            http_hosts: settings.http_hosts.0.clone(),
            audit_log_bytes: settings.audit_log_size.0,
            tls: settings.tls,
        })
    }
}

/// The optional ports that never use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlainPorts {
    /// An address of the API without TLS.
    pub http: Option<SocketAddr>,
    /// The address for Serf's RPC clients.
    pub serf_rpc: Option<SocketAddr>,
    /// The only local user besides root that may use the ports of a development cluster.
    pub dev_user: Option<u32>,
}

fn plain_ports(settings: &Settings) -> PlainPorts {
    PlainPorts {
        http: settings.plain_http,
        serf_rpc: settings.serf_rpc,
        dev_user: settings.dev_user.map(|it| it.0),
    }
}

fn data_directory(settings: &Settings) -> Result<PathBuf, Failure> {
    std::path::absolute(&settings.data).map_err(|error| {
        let why = format!("invalid data {}: {error}", settings.data.display());
        Failure::new(Exit::Usage, why, "")
    })
}

/// The configured resources, which an agent completes with those of the machine.
fn offered(
    settings: &Settings,
    data: &Path,
    isolation: &IsolationSettings,
) -> Result<Resources, Failure> {
    let configured = settings.resources.clone();
    if !NodeRoles::of(&settings.roles).agent {
        return Ok(configured.unwrap_or_default().into_amounts());
    }
    let resources = match configured {
        Some(mut configured) => {
            if !configured.is_complete() {
                configured.complete(&detect(data)?.share(0, 1));
            }
            configured.into_amounts()
        }
        None => detect(data)?.offer(0, 1),
    };
    let resources =
        shoal_api::host_ports::exclude(resources, own_ports(settings)).ok_or_else(|| {
            let error = "the reserved `host_ports` include a port of this node or of `ports`";
            Failure::new(
                Exit::Usage,
                error,
                "remove that port from `host_ports` in `resources`",
            )
        })?;
    gpus::offered(resources, &isolation.gpus)
}

/// The ports on which the node listens.
fn own_ports(settings: &Settings) -> Vec<u16> {
    let optional = [
        settings.dns,
        settings.zookeeper,
        settings.zookeeper_tls_address,
        settings.plain_http,
        settings.serf_rpc,
    ];
    let all = optional.into_iter().flatten().chain(settings.http.all());
    let all = all.chain([settings.gossip, settings.peer, settings.agent_http]);
    all.map(|it| it.port())
        .chain([settings.wireguard_port.0])
        .collect()
}

fn holding(settings: &Settings) -> IsolationSettings {
    IsolationSettings {
        isolators: settings.isolation.clone(),
        capabilities: Capabilities {
            effective: settings.effective_capabilities,
            bounding: settings.bounding_capabilities,
        },
        ignores_users: !settings.switch_user,
        default_user: settings.default_user.clone(),
        sandbox_access: settings.sandbox_access,
        core_bytes: settings.task_core_size.map(|size| size.0),
        host_paths: settings.host_paths.clone(),
        host_access: shoal_agent_shell::settings::isolation::HostAccess {
            privileged: settings.allow_privileged,
            devices: settings.allowed_devices.clone(),
            sysctls: settings.allowed_sysctls.clone(),
        },
        gpus: settings.gpu_devices.clone(),
        secrets: settings.secrets_dir.clone(),
        seccomp_profiles: settings.seccomp_config_dir.clone(),
        networks: Networking {
            bridge: settings.network_bridge_name.clone(),
            subnet: settings.network_bridge_subnet,
            configs: settings.network_cni_config_dir.clone(),
            plugins: settings.network_cni_plugins_dir.clone(),
            wireguard_port: crate::network::tunnel_port(
                settings.wireguard_port,
                settings.gossip.port(),
            ),
        },
        images: match settings.image_providers {
            Providers::Docker => Some(Sources {
                places: settings.docker_registry.clone(),
                logins: settings.docker_config.clone(),
                insecure: settings.insecure_registries.0.clone(),
                certificates: settings.docker_certs_dir.clone(),
            }),
            Providers::Nobody => None,
        },
        daemon: settings.docker.clone().map(|client| Daemon {
            client,
            socket: settings.docker_socket.clone(),
            logins: settings.docker_config.clone(),
        }),
    }
}

fn ends(settings: &Settings) -> ExitReports {
    match settings.task_usage {
        true => ExitReports::Measured,
        false => ExitReports::Plain,
    }
}

fn storage(settings: &Settings) -> Storage {
    Storage {
        log_bytes: settings.task_log_size.0,
        machine_log: settings.task_log_forward.clone(),
        enforces_quota: settings.enforce_container_disk_quota,
        kept: settings.gc_delay.time,
        headroom: settings.gc_disk_headroom.0,
        trash_retention: settings.trash_retention.time,
        fetched_bytes: settings.fetcher_cache_size.0,
    }
}

pub fn read_credentials(settings: &Settings) -> Result<Option<Arc<Credentials>>, Failure> {
    let realms = match &settings.authenticate[..] {
        [] => &Realm::OF_PRINCIPALS[..],
        some => some,
    };
    let file = settings.credentials.as_ref();
    let read = file.map(|file| Credentials::read(&file.0, realms).map(Arc::new));
    read.transpose()
        .map_err(|why| Failure::new(Exit::Usage, format!("credentials: {why}"), ""))
}

pub fn read_channels(file: Option<key::NotifyFile>) -> Result<Channels, Failure> {
    let channels = file.map(|file| Channels::read(&file.0)).transpose();
    channels.map(Option::unwrap_or_default).map_err(|why| {
        let hint = "docs/how-to/notifications.md has a working example";
        Failure::new(Exit::Usage, format!("notify: {why}"), hint)
    })
}

pub fn read_limits(source: key::LimitsSource) -> Result<RateLimits, Failure> {
    RateLimits::parse(&source.0)
        .map_err(|why| Failure::new(Exit::Usage, format!("rate_limits: {why}"), ""))
}

pub fn read_acls(source: &key::AclsSource) -> Result<Arc<Acls>, Failure> {
    let text = document::read(&source.0, ACLS_BYTES);
    let acls = text.and_then(|text| Acls::parse(&text));
    acls.map(Arc::new).map_err(|why| {
        let hint = "docs/how-to/authorization.md has a working example";
        Failure::new(Exit::Usage, format!("acls: {why}"), hint)
    })
}

pub fn tuning(settings: &Settings) -> Tuning {
    let time = |millis: Option<gossip::Millis>| millis.map(gossip::Millis::duration);
    let count = |few: Option<gossip::Few>| few.map(|few| few.0);
    Tuning {
        probe_interval: time(settings.gossip_probe_interval),
        probe_timeout: time(settings.gossip_probe_timeout),
        suspicion: time(settings.gossip_suspicion),
        gossip_interval: time(settings.gossip_interval),
        gossip_fanout: count(settings.gossip_fanout),
        retransmit: count(settings.gossip_retransmit),
        sync_interval: time(settings.gossip_sync_interval),
        reconnect_interval: time(settings.gossip_reconnect_interval),
    }
}

/// Detects the machine's resources.
///
/// # Errors
/// [`Exit::Failed`], naming the key that makes detection unnecessary.
pub fn detect(data: &Path) -> Result<Machine, Failure> {
    Machine::detect(data).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format!("cannot detect this machine's resources: {error}"),
            "set cpus, mem, disk and ports with --resources",
        )
    })
}

/// Resolves a host and port to all its addresses.
///
/// # Errors
/// The name cannot be resolved.
pub fn resolve(address: &HostPort) -> std::io::Result<Vec<SocketAddr>> {
    Ok((&*address.host, address.port).to_socket_addrs()?.collect())
}

pub(crate) fn listen(bind: SocketAddr, advertise: Option<HostPort>) -> Listen {
    Listen {
        bind,
        advertise: advertise.unwrap_or_else(|| HostPort::new(&bind.ip().to_string(), bind.port())),
    }
}

/// The default node name: the machine's host name.
///
/// # Errors
/// [`Exit::Usage`] if the host name is not a valid node name.
pub fn host_name() -> Result<Name, Failure> {
    let uname = rustix::system::uname();
    let text = uname.nodename().to_string_lossy();
    key::node_name(&text).map_err(|error| {
        Failure::new(
            Exit::Usage,
            format!("the host name is not a valid node name: {error}"),
            "set a name with --name",
        )
    })
}
