//! The table of all keys. Each flag, file key, environment variable, default, unit, range and
//! description is generated from it, so they cannot disagree.

pub mod file;
pub mod flags;
pub mod layers;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use layers::Layers;
use shoal_agent_shell::settings::docker::{DockerClient, DockerSocket};
use shoal_agent_shell::settings::gpus::Gpu;
use shoal_agent_shell::settings::isolation::{
    HostPath, Listed, SandboxAccess, SysctlPattern, UserName,
};
use shoal_agent_shell::settings::network::{Folders, NetworkName, Subnet, TunnelPort};
use shoal_agent_shell::settings::storage::{Fraction, LogSize, MachineLog, Size, Span};
use shoal_api::agent::HostPort;
use shoal_api::isolation::CapabilitySet;
use shoal_api::zone::Zone;
use shoal_api::{FaultDomain, Name};
use shoal_auth::credentials::Realm;
use shoal_gossip_shell::handlers::HandlerSpec;
use shoal_gossip_shell::keyring;
use shoal_host::roles::NodeRole;
use shoal_host::telemetry::log::{LogFilter, LogFormat};
use shoal_images::Place;
use shoal_kv::Scope;
use shoal_membership::Label;
use shoal_telemetry::settings::{ExtraLabels, HttpUrl, SyslogUrl};

use crate::api_addresses::ApiAddresses;
use crate::attributes::Attributes;
use crate::backup_count::BackupCount;
use crate::dev_user::DevUser;
use crate::given_tags::GivenTags;
use crate::gossip::{Few, GossipProfile, Millis};
use crate::http_hosts::HttpHosts;
use crate::images::{PlainRegistries, Providers};
use crate::key::Bind;
use crate::key::{
    AclsSource, CredentialsFile, Encryption, FilePath, GossipKey, Interfaces, JoinFile, Key,
    KeyFile, LimitsSource, NotifyFile, Percent, QuorumSize, Reload, RemovalLimit, Seconds,
    ServerUrl, Setting, Standard,
};
use crate::kv_values::{FrameSize, NodePath, SessionTimeout, WriteRate};
use crate::problem::Problem;
use crate::raft_profile::RaftProfile;
use crate::resource_names::ResourceNames;
use crate::resources::ConfiguredResources;
use crate::shell_line::ShellLine;
use crate::site_name::SiteName;
use crate::upgrade_keys::UpgradeKeys;

macro_rules! settings {
    ($($field:ident: $type:ty, $default:ident($text:literal), $reload:ident, $help:literal;)*) => {
        /// The settings of one node: a value for every key.
        #[derive(Clone, Debug)]
        pub struct Settings {
            $(#[doc = $help] pub $field: $type,)*
        }

        /// All keys, in the order of the documentation.
        pub const KEYS: &[Key] = &[$(Key {
            name: stringify!($field),
            shape: <$type as Setting>::SHAPE,
            range: <$type as Setting>::RANGE,
            placeholder: <$type as Setting>::PLACEHOLDER,
            default: Standard::$default($text),
            reload: Reload::$reload,
            secret: <$type as Setting>::SECRET,
            help: $help,
        }),*];

        impl Settings {
            /// Parses the values of the layers.
            ///
            /// # Errors
            /// All invalid values.
            pub fn of(layers: &Layers) -> Result<Settings, Vec<Problem>> {
                let mut problems = layers.problems.clone();
                $(let $field: Option<$type> = layers.value(stringify!($field), &mut problems);)*
                match ($($field,)*) {
                    ($(Some($field),)*) if problems.is_empty() => Ok(Settings { $($field),* }),
                    _ => Err(problems),
                }
            }

            /// The strings of every key's value, in the order of [`KEYS`].
            pub fn texts(&self) -> Vec<Vec<String>> {
                vec![$(self.$field.texts()),*]
            }
        }
    };
}

settings! {
    name: Option<Name>, Unset("the machine's host name"), Restart,
        "the node's name, which must be unique among live nodes";
    data: PathBuf, Value("shoal-data"), Restart,
        "the directory for all state that must survive a restart";
    roles: Vec<NodeRole>, Unset("a plain member"), Restart,
        "the node's roles";
    join: Vec<HostPort>, Unset("none"), Live,
        "gossip addresses of members to join through; one live member is enough";
    join_file: Option<JoinFile>, Unset("none"), Restart,
        "a file with gossip addresses to join through, read again whenever it changes";
    mdns: Interfaces, Unset("none"), Restart,
        "interfaces on which to discover members of the same cluster, and announce this node, by multicast DNS";
    site_discovery: bool, Value("true"), Restart,
        "whether an agent searches for missing members of its site by multicast DNS, on the interface of its gossip address; needs encrypted gossip";
    site: Option<SiteName>, Unset("the site in the node's certificate, if any"), Restart,
        "the remote site of this node, which then gossips only within that site, dials masters by address, and runs only work that names the site";
    masters: Vec<HostPort>, Unset("those in the trust bundle, with `tls`"), Restart,
        "the peer addresses of masters, for a node in a remote site; one is enough: the node learns the others, and reaches them through these if it must";
    uplink_proxy: Option<shoal_peer::Proxy>, Unset("none"), Restart,
        "the HTTP proxy through which a node in a remote site reaches the masters, with `CONNECT`";
    bind: Option<Bind>, Unset("loopback"), Restart,
        "the address to listen on and advertise, for each of `gossip`, `peer`, `http` and `agent_http` that is not set, and for each listener written as `:PORT`";
    gossip: SocketAddr, Value("127.0.0.1:7946"), Restart,
        "the listen address for gossip, UDP and TCP";
    peer: SocketAddr, Value("127.0.0.1:7947"), Restart,
        "the listen address for connections from masters and agents";
    http: ApiAddresses, Value("127.0.0.1:5050"), Restart,
        "the listen addresses of the API; each serves all routes, and the first is advertised";
    agent_http: SocketAddr, Value("127.0.0.1:5051"), Restart,
        "the listen address of the agent API, on an agent";
    publish_extra_address: Option<IpAddr>, Unset("only the address of `agent_http`"), Restart,
        "a second address on which an agent accepts connections to published ports, such as a public one";
    floating_address: Option<std::net::Ipv4Addr>, Unset("that of the agent's site, if any"), Restart,
        "an unused address of the LAN for published ports and the ingress; one healthy agent among those with the same value holds it";
    dns: Option<SocketAddr>, Unset("DNS is disabled"), Restart,
        "the listen address of the DNS server for services, members and tasks, UDP and TCP; only masters resolve services and tasks";
    dns_domain: Zone, Value("shoal"), Restart,
        "the domain of the DNS names";
    zookeeper: Option<SocketAddr>, Unset("the port is closed"), Restart,
        "the listen address for ZooKeeper clients, on a master; set it on every master";
    zookeeper_tls: bool, Value("false"), Restart,
        "whether the `zookeeper` port uses TLS, with the certificate of the API; needs `tls`";
    zookeeper_tls_address: Option<SocketAddr>, Unset("the port is closed"), Restart,
        "the listen address for ZooKeeper clients with TLS, beside `zookeeper` or in its place; needs `tls`";
    zookeeper_max_frame: FrameSize, Value("1048575B"), Restart,
        "the size limit of a ZooKeeper request, like `jute.maxbuffer`; must be the same on every master";
    zookeeper_max_session_timeout: SessionTimeout, Value("40secs"), Restart,
        "the longest timeout of a ZooKeeper session; a longer one is lowered";
    zookeeper_anonymous: Vec<Scope>, Unset("nothing with `tls`, `credentials` or `acls`, and otherwise everything"), Restart,
        "the subtrees that ZooKeeper clients may read or write without an API token";
    zookeeper_serversets: NodePath, Value("/serversets"), Restart,
        "the node below which services announce their serversets; must be the same on every master";
    kv_quota: Size, Value("512MB"), Restart,
        "the size limit of the coordination store; must be the same on every master";
    kv_write_rate: WriteRate, Value("50000"), Restart,
        "the writes per second that this master accepts for the coordination store, over HTTP and again from ZooKeeper clients; each kilobyte counts as a further write";
    libprocess: bool, Value("false"), Restart,
        "whether to serve the v0 scheduler and executor drivers of Mesos; the node opens a connection back to each driver";
    libprocess_networks: Vec<ipnet::IpNet>, Unset("only the address that a driver called from"), Restart,
        "further networks in which the node may dial a v0 driver";
    advertise_gossip: Option<SocketAddr>, Unset("`gossip`"), Restart,
        "the gossip address that is advertised to other nodes";
    advertise_peer: Option<HostPort>, Unset("`peer`"), Restart,
        "the peer address that is advertised to other nodes";
    advertise_http: Option<HostPort>, Unset("the first address of `http`"), Restart,
        "the API address that is advertised to nodes and clients";
    advertise_agent_http: Option<HostPort>, Unset("`agent_http`"), Restart,
        "the agent API address that is advertised to nodes and clients";
    bootstrap_expect: Option<QuorumSize>, Unset("do not bootstrap"), Restart,
        "bootstrap a new cluster when this many masters see each other; needed only at the first start";
    chaos_max_percent: Option<Percent>, Unset("a third"), Restart,
        "the blast-radius limit: the percentage of a service's instances, of a site's agents and of all agents that may be down after a fault; set it on every master";
    raft_profile: RaftProfile, Value("standard"), Restart,
        "how soon a leader that hangs or loses power is replaced: `standard` after 0.8 to 1.6 s; `lan` after 0.2 to 0.4 s, for masters with SSDs in one LAN; must be the same on every master";
    auto_promote: bool, Value("false"), Restart,
        "whether the leader promotes spare masters to voters, keeping an odd number of at most 5; set it on every master";
    replace_dead: Seconds, Value("600"), Restart,
        "how long a master must be dead before a caught-up spare replaces it automatically";
    offer_timeout: Option<Seconds>, Unset("never"), Restart,
        "the time after which an unanswered offer is rescinded, so that its resources can be offered again";
    fair_sharing_excluded_resource_names: ResourceNames, Unset("none"), Restart,
        "resources that are ignored when fair shares are computed, such as the scarce `gpus`; must be the same on every master";
    agent_removal_rate_limit: Option<RemovalLimit>, Unset("no limit"), Restart,
        "the maximum rate at which agents with an expired lease are marked unreachable and their tasks are replaced";
    rate_limits: Option<LimitsSource>, Unset("no limits"), Restart,
        "the calls per second and the queued calls that this master allows frameworks, by principal; a framework that overflows its queue gets an ERROR event";
    credentials: Option<CredentialsFile>, Unset("no authentication"), Restart,
        "the credentials that may call the API, with HTTP Basic authentication; `/health`, `/version` and `/redirect` need none";
    authenticate: Vec<Realm>, Unset("all but `executors`, if `credentials` is set"), Restart,
        "the realms that require authentication: framework calls, reads and writes; with `executors`, framework executors must send the token from their agent";
    acls: Option<AclsSource>, Unset("every caller may do everything"), Restart,
        "the access control lists, in Mesos format, that authorize actions and filter what callers see; must be the same on every master";
    notify: Option<NotifyFile>, Unset("no notifications"), Restart,
        "the destinations for notifications: webhooks, chat, email and programs; must be the same on every master";
    prometheus: Option<ServerUrl>, Unset("autoscaling queries are unavailable"), Restart,
        "the Prometheus server that evaluates autoscaling queries; must be the same on every master";
    dns_hook: Option<PathBuf>, Unset("DNS-01 needs RFC 2136"), Restart,
        "the program that adds and deletes the TXT records of ACME challenges; must be the same on every master";
    resources: Option<ConfiguredResources>, Unset("detected"), Restart,
        "the resources that the agent offers; it detects each of `cpus`, `mem`, `disk` and `ports` that is not named, and `disk:0` or `ports:0` offers none";
    isolation: Option<Vec<Listed>>, Unset("`cgroups/cpu`, `cgroups/mem`, `cgroups/pids`, `linux/nnp` and `filesystem/linux`, where the machine supports them"), Restart,
        "the isolators that confine the agent's tasks; the agent does not start if one that is listed is unavailable";
    effective_capabilities: Option<CapabilitySet>, Unset("those of the task's user"), Restart,
        "the Linux capabilities of tasks that request none; needs `linux/capabilities` in `isolation`";
    bounding_capabilities: Option<CapabilitySet>, Unset("all"), Restart,
        "the maximum Linux capabilities of tasks; needs `linux/capabilities` in `isolation`";
    switch_user: bool, Value("true"), Restart,
        "whether tasks run as the user that they name; if false, every task runs as the agent's user";
    default_user: Option<UserName>, Unset("the agent's user"), Restart,
        "the user of tasks that name none, and of their checks, commands and fetches; the agent must be root";
    sandbox_access: SandboxAccess, Value("owner"), Restart,
        "which users of the host can read the sandbox, the logs and the persistent volumes of a task";
    host_paths: Vec<HostPath>, Unset("none"), Restart,
        "the host paths, including everything below them, that tasks may mount as volumes";
    allowed_devices: Vec<HostPath>, Unset("none"), Restart,
        "the devices, or directories of devices, that tasks may list in `devices`; a final `*` matches any suffix";
    allowed_sysctls: Vec<SysctlPattern>, Unset("only the safe ones"), Restart,
        "the further sysctls that tasks may set in their own namespaces";
    allow_privileged: bool, Value("false"), Restart,
        "whether tasks may be privileged without a Docker daemon, add any capability, and set the ulimits `nice` and `rtprio`";
    gpu_devices: Vec<Gpu>, Unset("GPUs are not isolated"), Restart,
        "the GPUs that the agent offers as `gpus`; a task can access only the devices that are allocated to it";
    secrets_dir: Option<PathBuf>, Unset("tasks use only cluster secrets"), Restart,
        "a directory of secrets for tasks whose users may read them; a file takes precedence over the cluster secret of that name";
    seccomp_config_dir: Option<PathBuf>, Unset("only the built-in profile"), Restart,
        "the directory with the seccomp profiles that tasks can select by file name, in Docker's JSON format";
    network_bridge_name: NetworkName, Value("mesos-bridge"), Restart,
        "the name by which tasks select the agent's bridge network, whose addresses are local to the machine";
    network_bridge_subnet: Subnet, Value("172.31.128.0/17"), Restart,
        "the subnet from which each agent on a machine takes up to 2045 addresses for its bridge, avoiding the machine's existing routes";
    network_cni_config_dir: Option<PathBuf>, Unset("only the bridge network"), Restart,
        "the directory with Container Network Interface (CNI) network configurations";
    network_cni_plugins_dir: Folders, Value("/opt/cni/bin:/usr/lib/cni"), Restart,
        "the directories with CNI plugins";
    wireguard_port: TunnelPort, Value("7948"), Restart,
        "the UDP port of the tunnels between agents, open only while private networks need it; with 0 or the gossip port, the agent chooses a free port and keeps it";
    image_providers: Providers, Value("docker"), Restart,
        "the image types that tasks may use; needs `filesystem/linux` in `isolation`";
    docker_registry: Vec<Place>, Value("https://registry-1.docker.io"), Restart,
        "the sources of images, in order: registries or mirrors for Docker Hub names, and directories with archives or OCI layouts for any name";
    docker_config: Option<PathBuf>, Unset("no registry credentials"), Restart,
        "a Docker `config.json` with the agent's registry credentials; read again for each pull";
    docker_certs_dir: PathBuf, Value("/etc/docker/certs.d"), Restart,
        "the directory with registry certificates, as for Docker: `HOST:PORT/*.crt` are trusted, and `*.cert` with `*.key` is a client certificate; read again for each pull";
    docker: Option<DockerClient>, Unset("the built-in runtime runs them, like containers of type MESOS"), Restart,
        "the `docker` command with which the agent runs containers of type DOCKER on a Docker daemon";
    docker_socket: DockerSocket, Value("/var/run/docker.sock"), Restart,
        "the socket of the Docker daemon";
    insecure_registries: PlainRegistries, Unset("only those on loopback"), Restart,
        "registries that may use an unverified certificate or plain HTTP, besides those on loopback";
    task_log_size: LogSize, Value("100MB"), Restart,
        "how much of a task's newest standard output is kept, and likewise of its standard error; a task can override it with the environment variables CONTAINER_LOGGER_MAX_STDOUT_SIZE and CONTAINER_LOGGER_MAX_STDERR_SIZE";
    task_log_forward: Option<MachineLog>, Unset("logs are written only to files"), Restart,
        "the system log to which the agent forwards the standard output and error of tasks";
    forward_otlp: Option<HttpUrl>, Unset("none"), Restart,
        "the OTLP/HTTP receiver to which the agent forwards task logs; the default path is `/v1/logs`";
    forward_otlp_headers_file: Option<FilePath>, Unset("none"), Restart,
        "a file with a `Name: value` header on each line, for `forward_otlp`; read again for each request";
    forward_syslog: Option<SyslogUrl>, Unset("none"), Restart,
        "the syslog server to which the agent forwards task logs, in the format of RFC 5424";
    forward_metrics: Option<HttpUrl>, Unset("none"), Restart,
        "the Prometheus remote write receiver to which the agent forwards its metrics; the default path is `/api/v1/write`";
    forward_metrics_headers_file: Option<FilePath>, Unset("none"), Restart,
        "a file with a `Name: value` header on each line, for `forward_metrics`; read again for each request";
    forward_metrics_interval: Seconds, Value("30"), Restart,
        "the time between two samples of the forwarded metrics";
    forward_labels: ExtraLabels, Unset("none"), Restart,
        "labels that are added to all forwarded logs and metrics";
    forward_buffer_size: Size, Value("256MB"), Restart,
        "the disk space in which each forwarding destination buffers its data, at least 1MB; the oldest data is dropped first";
    forward_ca_file: Option<FilePath>, Unset("only the machine's CA certificates"), Restart,
        "a PEM file with additional CA certificates for the forwarding destinations";
    forward_client_certificate_file: Option<FilePath>, Unset("none"), Restart,
        "a PEM file with the certificate chain and the key that the agent presents to the forwarding destinations";
    task_usage: bool, Value("false"), Restart,
        "whether a task's final status update reports its CPU, memory and disk usage, in a Shoal-specific field of `container_status`";
    task_core_size: Option<Size>, Unset("the agent's own limit"), Restart,
        "the maximum size of a task's core dump; a task that requests more in `rlimit_info` fails";
    fetcher_cache_size: Size, Value("2GB"), Restart,
        "the size of the cache for fetched artifacts; the least recently used are evicted first";
    enforce_container_disk_quota: bool, Value("false"), Restart,
        "whether a task fails when its sandbox exceeds its `disk`";
    gc_delay: Span, Value("1weeks"), Restart,
        "how long the agent keeps the sandbox of a finished task after its last change; the delay shrinks as the disk fills";
    gc_disk_headroom: Fraction, Value("0.1"), Restart,
        "the fraction of the disk that sandbox garbage collection keeps free";
    backup_interval: Span, Value("1hrs"), Restart,
        "how often a master takes a backup; `0secs` turns scheduled backups off";
    backup_keep: BackupCount, Value("48"), Restart,
        "how many of its scheduled backups a master keeps";
    backup_dir: Option<PathBuf>, Unset("`backups` in the data directory"), Restart,
        "where a master keeps its scheduled backups; masters can share it";
    trash_retention: Span, Value("7days"), Restart,
        "how long the agent keeps the volumes of removed services in its trash; a full disk does not shorten this time";
    oversubscribe: Option<Percent>, Unset("no oversubscription"), Restart,
        "how much of the allocated but unused resources the agent offers again, to frameworks with REVOCABLE_RESOURCES; tasks that use them are preempted when the resources are needed";
    attributes: Option<Attributes>, Unset("none"), Restart,
        "the agent's attributes, for placement constraints";
    domain: Option<FaultDomain>, Unset("none"), Restart,
        "the node's fault domain; agents in a different region from the masters are offered only to frameworks with REGION_AWARE";
    cluster: Label, Value("shoal"), Restart,
        "the cluster's label; only nodes with the same label gossip with each other";
    gossip_profile: Option<GossipProfile>, Unset("`local` on a loopback address, else `lan`"), Restart,
        "the timing of failure detection: `lan` probes every second and detects a crash in 3 to 4 s, `wan` probes every 3 s and detects it in about 10 s, `local` probes every 0.5 s and tolerates a busy machine";
    gossip_probe_interval: Option<Millis>, Unset("by profile: 1000, 3000 or 500"), Restart,
        "the interval between this node's probes; a shorter one detects crashes sooner and uses more traffic";
    gossip_probe_timeout: Option<Millis>, Unset("by profile: about 250, 1000 or 150"), Restart,
        "the timeout of each of a probe's three stages, together at most the probe interval; a longer one tolerates slow members";
    gossip_suspicion: Option<Millis>, Unset("by profile: 1100, 5000 or 2000"), Restart,
        "the minimum time that a suspected member has to refute, scaled up above 50 members; a longer one tolerates pauses and detects crashes later";
    gossip_interval: Option<Millis>, Unset("by profile: 200, 500 or 100"), Restart,
        "the interval between gossip rounds while broadcasts are queued; a shorter one spreads them sooner, with fewer in each packet";
    gossip_fanout: Option<Few>, Unset("by profile: 3, 4 or 3"), Restart,
        "the number of members that each gossip round is sent to; a higher one spreads broadcasts sooner and uses more traffic";
    gossip_retransmit: Option<Few>, Unset("8"), Restart,
        "how often each node retransmits a broadcast, per factor of ten in cluster size; a higher value tolerates more packet loss and uses more traffic";
    gossip_sync_interval: Option<Millis>, Unset("by profile: 30000, 60000 or 5000"), Restart,
        "the interval between full state syncs with a random member, scaled up above 32 members; a shorter one repairs missed updates sooner and uses more traffic";
    gossip_reconnect_interval: Option<Millis>, Unset("by profile: 10000, 30000 or 2000"), Restart,
        "the interval between attempts to reconnect to a random failed member; a shorter one heals a partition sooner";
    gossip_keep_failed: Seconds, Value("86400"), Restart,
        "how long a failed member is remembered and retried, at most 10 minutes if it was up for less than a minute; after a longer partition, run `shoal join`";
    gossip_keep_left: Seconds, Value("86400"), Restart,
        "how long a member that left is remembered, at most 10 minutes if it was up for less than a minute; a node that was offline for longer may still list it";
    gossip_encryption: Encryption, Value("required"), Live,
        "the gossip encryption policy: `off` gossips in plaintext, and the two intermediate values are for turning encryption on or off in a running cluster";
    gossip_key: Option<GossipKey>, Unset("`gossip_key_file`"), Live,
        "the gossip key, for a node that has no stored keyring; only its id is ever shown";
    gossip_key_file: Option<KeyFile>, Unset("the node's stored keyring"), Live,
        "a file with gossip keys, the primary key first; a node with a stored keyring adds the new keys for decryption if the file also has a key that it knows";
    insecure: bool, Value("false"), Restart,
        "allow listening on addresses that other machines can reach, without authentication";
    tls: bool, Value("false"), Restart,
        "use the certificate from `shoal cluster init` or `shoal cluster join` on every port, and require API tokens";
    https_certificate: Option<FilePath>, Unset("only the node's certificate"), Live,
        "a PEM certificate chain that the HTTP ports present for the names and addresses in it; needs `tls`, and is read again on SIGHUP";
    https_key: Option<FilePath>, Unset("none"), Live,
        "the PEM private key of `https_certificate`";
    plain_http: Option<SocketAddr>, Unset("none"), Restart,
        "an additional address of the API without TLS, for clients that cannot use it; needs `tls`, and still requires tokens, which travel unencrypted";
    dev_secrets_key_file: Option<PathBuf>, Unset("cluster secrets need `tls`"), Restart,
        "a key that enables cluster secrets without TLS or tokens; set by `shoal dev`, and refused unless the node listens on loopback only";
    chaos: bool, Value("false"), Restart,
        "whether this node accepts the faults of `shoal chaos`";
    supervised: bool, Value("false"), Restart,
        "whether a supervisor such as systemd restarts this node after it is killed; `shoal chaos` kills only such nodes";
    dev_cut_file: Option<PathBuf>, Unset("none"), Restart,
        "a file with the ids of the remote nodes that `shoal dev cut` has cut off; set by `shoal dev`, and refused unless the node gossips on loopback";
    dev_user: Option<DevUser>, Unset("all local users are admitted"), Restart,
        "the only local user besides root that may use this node; set by `shoal dev` when it runs as root";
    require_executor_tokens: bool, Value("true"), Restart,
        "whether, with `tls`, Mesos executors on this machine must send their token; some libraries, such as pymesos, cannot";
    tags: GivenTags, Unset("none"), Live,
        "tags by which other members can select this node; `shoal tags` changes them at runtime";
    serf_rpc: Option<SocketAddr>, Unset("the port is closed"), Restart,
        "the listen address for Serf's RPC clients; the protocol is not encrypted, so any address but loopback needs `insecure`";
    event_handlers: Vec<HandlerSpec>, Unset("none"), Live,
        "scripts to run on membership events, user events and queries, as in Serf";
    replay_events: bool, Value("false"), Restart,
        "whether a new node receives the user events that were sent before it joined";
    rejoin_after_leave: bool, Value("false"), Restart,
        "whether a node that left with `shoal leave` rejoins its previous members when it starts";
    leave_on_terminate: bool, Value("true"), Restart,
        "whether a node announces that it leaves on SIGTERM and SIGPWR; otherwise the other members see it fail";
    skip_leave_on_interrupt: bool, Value("false"), Restart,
        "whether a node stops on SIGINT without announcing it, so that the other members see it fail";
    serf_compatible: bool, Value("false"), Restart,
        "whether, as in Serf, event handlers run in sequence and see no built-in tags, and a leave on a signal is permanent; set by `shoal import serf`";
    http_hosts: HttpHosts, Unset("IP addresses, `localhost` and the node's own names"), Restart,
        "further host names under which browsers may call the HTTP ports; other names are refused to prevent DNS rebinding";
    allow_host_access: bool, Value("false"), Restart,
        "let tokens with `--allow-host` run commands on this agent's machine as the node's user, and connect to its ports; needs `tls`";
    allow_reboot: bool, Value("false"), Restart,
        "let `shoal maintenance reboot` reboot this machine";
    reboot_command: ShellLine, Value("systemctl reboot"), Restart,
        "the command that reboots this machine";
    pre_reboot_command: Option<ShellLine>, Unset("none"), Restart,
        "the command that `shoal maintenance reboot --run-command` runs before it drains this machine, such as a package upgrade";
    upgrade_keys: UpgradeKeys, Unset("`shoal upgrade apply` skips this node"), Restart,
        "the keys that may sign the binaries of `shoal upgrade apply`";
    audit_log_size: Size, Value("64MB"), Restart,
        "the disk space for changes in the node's audit log; refusals get the same again; at least 64KB is used";
    log_level: LogFilter, Value("info"), Live,
        "the log filter";
    log_format: LogFormat, Value("text"), Restart,
        "the format of log lines";
}

impl Default for Settings {
    fn default() -> Settings {
        match Settings::of(&Layers::default()) {
            Ok(settings) => settings,
            Err(problems) => panic!("the defaults are wrong: {problems:?}"),
        }
    }
}

impl Settings {
    /// The settings for the gossip keys.
    pub fn keys(&self) -> keyring::Given {
        keyring::Given {
            policy: self.gossip_encryption.0,
            key: self.gossip_key.as_ref().map(|key| key.0.clone()),
            file: self.gossip_key_file.as_ref().map(|file| file.0.clone()),
        }
    }
}

/// The settings as arguments of `shoal node`. Default values are omitted.
pub fn arguments(settings: &Settings) -> Vec<String> {
    let standard = Settings::default().texts();
    let all = KEYS.iter().zip(settings.texts()).zip(standard);
    all.filter(|((_, texts), standard)| texts != standard)
        .map(|((key, texts), _)| format!("--{}={}", key.flag(), texts.join(",")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_documented_and_its_default_is_legal() {
        let settings = Settings::default();
        for (key, texts) in KEYS.iter().zip(settings.texts()) {
            match key.default {
                Standard::Value(value) => assert_eq!(texts, [value], "{}", key.name),
                Standard::Unset(meaning) => {
                    assert!(texts.is_empty() && !meaning.is_empty(), "{}", key.name);
                }
            }
            assert!(
                !key.help.is_empty() && !key.help.ends_with('.'),
                "{}",
                key.name
            );
            assert_eq!(key.flag().replace('-', "_"), key.name);
        }
        assert!(arguments(&settings).is_empty());
    }

    #[test]
    fn scripts_inherit_no_secret_variable() {
        let secret = KEYS.iter().filter(|key| key.secret);
        let variables: Vec<String> = secret.map(Key::variable).collect();
        assert_eq!(variables, shoal_host::scripts::SECRET_VARIABLES);
    }
}
