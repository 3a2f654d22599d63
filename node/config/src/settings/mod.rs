//! The one table of all keys. Flag, key, variable, default, unit, range and documentation all come
//! from here, so that none of them can say something else than the others.

pub mod file;
pub mod flags;
pub mod layers;

use std::net::SocketAddr;
use std::path::PathBuf;

use layers::Layers;
use shoal_agent_shell::settings::docker::{DockerClient, DockerSocket};
use shoal_agent_shell::settings::gpus::Gpu;
use shoal_agent_shell::settings::isolation::{HostPath, Isolator, SandboxAccess, UserName};
use shoal_agent_shell::settings::network::{Folders, NetworkName, Subnet};
use shoal_agent_shell::settings::storage::{Fraction, LogSize, MachineLog, Size, Span};
use shoal_api::agent::HostPort;
use shoal_api::isolation::CapabilitySet;
use shoal_api::{FaultDomain, Name, Resources};
use shoal_auth::credentials::Realm;
use shoal_gossip_shell::handlers::HandlerSpec;
use shoal_gossip_shell::keyring;
use shoal_host::roles::NodeRole;
use shoal_images::Place;
use shoal_membership::Label;
use shoal_serve_native::dns::zone::Zone;
use shoal_telemetry::log::{LogFilter, LogFormat};

use crate::api_addresses::ApiAddresses;
use crate::attributes::Attributes;
use crate::backup_count::BackupCount;
use crate::given_tags::GivenTags;
use crate::gossip::{Few, GossipProfile, Millis};
use crate::http_hosts::HttpHosts;
use crate::images::{PlainRegistries, Providers};
use crate::key::Bind;
use crate::key::{
    AclsSource, CredentialsFile, Encryption, GossipKey, Interfaces, JoinFile, Key, KeyFile,
    LimitsSource, NotifyFile, Percent, QuorumSize, Reload, RemovalLimit, Seconds, ServerUrl,
    Setting, Standard,
};
use crate::problem::Problem;
use crate::resource_names::ResourceNames;

macro_rules! settings {
    ($($field:ident: $type:ty, $default:ident($text:literal), $reload:ident, $help:literal;)*) => {
        /// What one node is told: a value for every key.
        #[derive(Clone, Debug)]
        pub struct Settings {
            $(#[doc = $help] pub $field: $type,)*
        }

        /// All keys, in the order in which people read them.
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
            /// The values that the layers give.
            ///
            /// # Errors
            /// Everything that was said and cannot be understood.
            pub fn of(layers: &Layers) -> Result<Settings, Vec<Problem>> {
                let mut problems = layers.problems.clone();
                $(let $field: Option<$type> = layers.value(stringify!($field), &mut problems);)*
                match ($($field,)*) {
                    ($(Some($field),)*) if problems.is_empty() => Ok(Settings { $($field),* }),
                    _ => Err(problems),
                }
            }

            /// The texts of every key's value, in the order of [`KEYS`].
            pub fn texts(&self) -> Vec<Vec<String>> {
                vec![$(self.$field.texts()),*]
            }
        }
    };
}

settings! {
    name: Option<Name>, Unset("the machine's host name"), Restart,
        "the node's label, which no other living node may have";
    data: PathBuf, Value("shoal-data"), Restart,
        "the folder for everything that must survive a restart";
    roles: Vec<NodeRole>, Unset("a plain member"), Restart,
        "what the node is";
    join: Vec<HostPort>, Unset("nobody"), Live,
        "gossip addresses of members to join through; any living one will do";
    join_file: Option<JoinFile>, Unset("none"), Restart,
        "a file with gossip addresses to join through, read again whenever it changes";
    mdns: Interfaces, Unset("none"), Restart,
        "interfaces on which to find members of the same cluster by multicast DNS, and to be found";
    bind: Option<Bind>, Unset("loopback"), Restart,
        "the address to listen on and advertise, for each of `gossip`, `peer`, `http` and `agent_http` that is not set";
    gossip: SocketAddr, Value("127.0.0.1:7946"), Restart,
        "where to gossip, UDP and TCP";
    peer: SocketAddr, Value("127.0.0.1:7947"), Restart,
        "where masters and agents talk to this node";
    http: ApiAddresses, Value("127.0.0.1:5050"), Restart,
        "where to serve the API; every address serves all routes, and the first is advertised";
    agent_http: SocketAddr, Value("127.0.0.1:5051"), Restart,
        "where to serve the agent's API, on an agent";
    dns: Option<SocketAddr>, Unset("no names are served"), Restart,
        "where to answer DNS for services, members and tasks, UDP and TCP; services and tasks are known on masters";
    dns_domain: Zone, Value("shoal"), Restart,
        "the domain that names are served in";
    advertise_gossip: Option<SocketAddr>, Unset("`gossip`"), Restart,
        "how others reach the gossip address";
    advertise_peer: Option<HostPort>, Unset("`peer`"), Restart,
        "how others reach the peer address";
    advertise_http: Option<HostPort>, Unset("the first address of `http`"), Restart,
        "how others reach the API";
    advertise_agent_http: Option<HostPort>, Unset("`agent_http`"), Restart,
        "how others reach the agent's API";
    bootstrap_expect: Option<QuorumSize>, Unset("found no cluster"), Restart,
        "found a new cluster once so many masters see each other; needed once, at the first start";
    auto_promote: bool, Value("false"), Restart,
        "whether the leader promotes spare masters to voters, keeping an odd number of at most 5; set it on every master";
    replace_dead: Seconds, Value("600"), Restart,
        "how long a master must be dead until a caught-up spare takes its place by itself";
    offer_timeout: Option<Seconds>, Unset("never"), Restart,
        "after how long an offer that was not answered is taken back, and may be made to others";
    fair_sharing_excluded_resource_names: ResourceNames, Unset("all count"), Restart,
        "resources that do not count for what is fair, such as `gpus`, of which some need much and others none; every master needs the same";
    agent_removal_rate_limit: Option<RemovalLimit>, Unset("as soon as their lease runs out"), Restart,
        "how fast agents that stay away become unreachable at most, and their tasks are replaced";
    rate_limits: Option<LimitsSource>, Unset("nobody is limited"), Restart,
        "how many calls a second frameworks may make by this master, by principal, and how many may wait; who exceeds that is told by an ERROR";
    credentials: Option<CredentialsFile>, Unset("nobody has to prove who they are"), Restart,
        "who may call the API, by HTTP Basic; `/health`, `/version` and `/redirect` are for everybody";
    authenticate: Vec<Realm>, Unset("all but `executors`, if there are credentials"), Restart,
        "what callers must prove who they are for: the calls of frameworks, looking, and changing; with `executors`, those of frameworks need the tokens that their agents give them";
    acls: Option<AclsSource>, Unset("whoever may call may do everything"), Restart,
        "who may do what and see what: the access control lists of Mesos; every master needs the same";
    notify: Option<NotifyFile>, Unset("nobody is told"), Restart,
        "where a master tells people of their jobs: webhooks, chats, mail, programs; every master needs the same";
    prometheus: Option<ServerUrl>, Unset("no query can be asked"), Restart,
        "where a master asks for the queries by which services scale themselves; every master needs the same";
    resources: Option<Resources>, Unset("what the machine has"), Restart,
        "what the agent offers";
    isolation: Option<Vec<Isolator>>, Unset("`cgroups/cpu`, `cgroups/mem`, `cgroups/pids`, `linux/nnp` and `filesystem/linux`, as far as the machine allows it"), Restart,
        "by what the agent holds its tasks to what they asked for; what is named and not possible ends the agent at its start";
    effective_capabilities: Option<CapabilitySet>, Unset("what their users have"), Restart,
        "the rights of root that tasks have which ask for none, by `linux/capabilities` of `isolation`";
    bounding_capabilities: Option<CapabilitySet>, Unset("all"), Restart,
        "the rights of root that tasks may have at most, by `linux/capabilities` of `isolation`";
    switch_user: bool, Value("true"), Restart,
        "whether tasks run as the user that they name; if false, every task runs as the agent's user";
    default_user: Option<UserName>, Unset("the agent's user"), Restart,
        "the user of tasks that name none, and of their checks, commands and fetches; the agent must be root";
    sandbox_access: SandboxAccess, Value("owner"), Restart,
        "which users of the host can read the sandbox, the logs and the persistent volumes of a task";
    host_paths: Vec<HostPath>, Unset("none"), Restart,
        "what of the machine tasks may have as volumes, with all that is below it";
    gpu_devices: Vec<Gpu>, Unset("none that the agent keeps apart"), Restart,
        "the GPUs that the agent offers as `gpus`: a task finds the devices of as many as it has, and nothing at the others";
    secrets_dir: Option<PathBuf>, Unset("tasks use only cluster secrets"), Restart,
        "a directory of secrets for tasks whose users may read them; a file takes precedence over the cluster secret of that name";
    seccomp_config_dir: Option<PathBuf>, Unset("only the built-in profile"), Restart,
        "the directory with the seccomp profiles that tasks can select by file name, in Docker's JSON format";
    network_bridge_name: NetworkName, Value("mesos-bridge"), Restart,
        "what tasks call the agent's own network, a bridge whose addresses only its machine knows";
    network_bridge_subnet: Subnet, Value("172.31.128.0/17"), Restart,
        "out of which each agent of a machine takes up to 2045 addresses for its bridge, where no route of the machine leads";
    network_cni_config_dir: Option<PathBuf>, Unset("tasks have no other networks than the bridge"), Restart,
        "the folder with the configurations of other networks, which plugins of the Container Network Interface make";
    network_cni_plugins_dir: Folders, Value("/opt/cni/bin:/usr/lib/cni"), Restart,
        "where these plugins are";
    image_providers: Providers, Value("docker"), Restart,
        "which images tasks may have, by `filesystem/linux` of `isolation`";
    docker_registry: Vec<Place>, Value("https://registry-1.docker.io"), Restart,
        "the sources of images, in order: registries or mirrors for Docker Hub names, and directories with archives or OCI layouts for any name";
    docker_config: Option<PathBuf>, Unset("the agent has no logins"), Restart,
        "the `config.json` of Docker with the agent's logins to registries; read again for each pull";
    docker_certs_dir: PathBuf, Value("/etc/docker/certs.d"), Restart,
        "the directory with registry certificates, as for Docker: `HOST:PORT/*.crt` are trusted, and `*.cert` with `*.key` is a client certificate; read again for each pull";
    docker: Option<DockerClient>, Unset("the agent runs them itself, as those of type MESOS"), Restart,
        "the command `docker`, by which the agent has a Docker daemon run containers of type DOCKER";
    docker_socket: DockerSocket, Value("/var/run/docker.sock"), Restart,
        "where that daemon listens";
    insecure_registries: PlainRegistries, Unset("those of this machine"), Restart,
        "registries that may use an unverified certificate or plain HTTP, besides those on loopback";
    task_log_size: LogSize, Value("100MB"), Restart,
        "how much is kept of what a task writes to its standard output, and of what it writes to its standard error: the newest; a task may say otherwise by CONTAINER_LOGGER_MAX_STDOUT_SIZE and CONTAINER_LOGGER_MAX_STDERR_SIZE in its environment";
    task_log_forward: Option<MachineLog>, Unset("it is in files only"), Restart,
        "the log of the machine to which the agent sends on what tasks write to their standard output and error";
    task_usage: bool, Value("false"), Restart,
        "whether the last update of a task says what it has used of processors, memory and disks, in a field of `container_status` that Mesos does not have";
    task_core_size: Option<Size>, Unset("what the agent itself may"), Restart,
        "how large a core dump of a task is at most; a task that asks for larger ones by `rlimit_info` fails";
    fetcher_cache_size: Size, Value("2GB"), Restart,
        "how much the agent keeps of what tasks fetch, for later tasks that fetch the same: what was used last";
    enforce_container_disk_quota: bool, Value("false"), Restart,
        "whether a task fails whose sandbox takes more than its `disk`";
    gc_delay: Span, Value("1weeks"), Restart,
        "how long the agent keeps a sandbox after its last change, once the task is over, on an empty disk; the fuller the disk, the shorter";
    gc_disk_headroom: Fraction, Value("0.1"), Restart,
        "how much of the disk is to stay free of old sandboxes";
    backup_interval: Option<Span>, Unset("`1hrs` with `tls`, otherwise no backups"), Restart,
        "how often a master takes a backup; `0secs` turns scheduled backups off";
    backup_keep: BackupCount, Value("48"), Restart,
        "how many of its scheduled backups a master keeps";
    backup_dir: Option<PathBuf>, Unset("`backups` in the data directory"), Restart,
        "where a master keeps its scheduled backups; masters can share it";
    trash_retention: Span, Value("7days"), Restart,
        "how long the agent keeps the volumes of removed services in its trash; when less than `gc_disk_headroom` of the disk is free, the oldest are purged earlier";
    oversubscribe: Option<Percent>, Unset("nothing is lent"), Restart,
        "how much of what tasks hold and do not use the agent offers again, to frameworks with REVOCABLE_RESOURCES; whoever takes it has to go when it is needed";
    attributes: Option<Attributes>, Unset("none"), Restart,
        "what distinguishes the agent for placement";
    domain: Option<FaultDomain>, Unset("nowhere in particular"), Restart,
        "where the node stands; agents in another region than the masters are offered only to frameworks with REGION_AWARE";
    cluster: Label, Value("shoal"), Restart,
        "only nodes with the same label gossip with each other";
    gossip_profile: Option<GossipProfile>, Unset("`local` on a loopback address, else `lan`"), Restart,
        "how patient the gossip is: `lan` probes every second and knows a crash in 3 to 4 s, `wan` every 3 s and in about 10 s, `local` every half second and bears a busy machine";
    gossip_probe_interval: Option<Millis>, Unset("by profile: 1000, 3000 or 500"), Restart,
        "between two probes of this node; shorter finds a crash sooner and costs traffic";
    gossip_probe_timeout: Option<Millis>, Unset("by profile: about 250, 1000 or 150"), Restart,
        "how long each of a probe's three stages waits, together at most the interval; longer forgives slow members";
    gossip_suspicion: Option<Millis>, Unset("by profile: 1100, 5000 or 2000"), Restart,
        "the shortest time a suspect has to refute, among up to 50 members, more among more; longer forgives pauses and tells of a crash later";
    gossip_interval: Option<Millis>, Unset("by profile: 200, 500 or 100"), Restart,
        "between rounds of gossip while there is something to spread; shorter spreads sooner and packs less into a packet";
    gossip_fanout: Option<Few>, Unset("by profile: 3, 4 or 3"), Restart,
        "members that each round of gossip goes to; more spreads sooner and costs traffic";
    gossip_retransmit: Option<Few>, Unset("8"), Restart,
        "how often each node sends a piece of news, per tenfold size of the cluster; more bears more loss and costs traffic";
    gossip_sync_interval: Option<Millis>, Unset("by profile: 30000, 60000 or 5000"), Restart,
        "between full synchronisations with a random member, among up to 32 members, longer among more; shorter mends what gossip missed sooner and costs traffic";
    gossip_reconnect_interval: Option<Millis>, Unset("by profile: 10000, 30000 or 2000"), Restart,
        "between looks for a random failed member; shorter heals a partition sooner";
    gossip_keep_failed: Seconds, Value("86400"), Restart,
        "how long a failed member is remembered and looked for, 10 minutes at most if it lived for less than one; a longer partition must be joined by hand";
    gossip_keep_left: Seconds, Value("86400"), Restart,
        "how long a member that left is remembered, 10 minutes at most if it lived for less than one; who was away for longer may still list it";
    gossip_encryption: Encryption, Value("required"), Live,
        "who must have a key: `off` gossips in plain text, the two between lead there and back";
    gossip_key: Option<GossipKey>, Unset("`gossip_key_file`"), Live,
        "the key of the cluster, for a node that keeps none; shown by its id only";
    gossip_key_file: Option<KeyFile>, Unset("the keys that the node keeps"), Live,
        "a file with keys of the cluster, the one to seal with first; a node that keeps keys already takes those that are new beside one that it knows, to open with";
    insecure: bool, Value("false"), Restart,
        "allow listening on addresses that other machines can reach, without authentication";
    tls: bool, Value("false"), Restart,
        "use the certificate from `shoal cluster init` or `shoal cluster join` on every port, and require API tokens";
    https_certificate: Option<KeyFile>, Unset("only the node's certificate"), Live,
        "a PEM certificate chain that the HTTP ports present for the names and addresses in it; needs `tls`, and is read again on SIGHUP";
    https_key: Option<KeyFile>, Unset("none"), Live,
        "the PEM private key of `https_certificate`";
    plain_http: Option<SocketAddr>, Unset("none"), Restart,
        "an additional address of the API without TLS, for clients that cannot use it; needs `tls`, and still requires tokens, which travel unencrypted";
    require_executor_tokens: bool, Value("true"), Restart,
        "whether, with `tls`, Mesos executors on this machine must send their token; some libraries, such as pymesos, cannot";
    tags: GivenTags, Unset("none"), Live,
        "tags that other members find the node by; `shoal tags` changes them while it runs";
    event_handlers: Vec<HandlerSpec>, Unset("none"), Live,
        "scripts to run on what happens among the members, as Serf runs them";
    replay_events: bool, Value("false"), Restart,
        "whether a new node is told the user events of before it joined";
    rejoin_after_leave: bool, Value("false"), Restart,
        "whether a node that left by `shoal leave` joins those that it knew again at its start";
    http_hosts: HttpHosts, Unset("IP addresses, `localhost` and the node's own names"), Restart,
        "further host names under which browsers may call the HTTP ports; other names are refused to prevent DNS rebinding";
    audit_log_size: Size, Value("64MB"), Restart,
        "the disk space for changes in the node's audit log; refusals get the same again; at least 64KB is used";
    log_level: LogFilter, Value("info"), Live,
        "what is logged";
    log_format: LogFormat, Value("text"), Restart,
        "how a line of the log looks";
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
    /// What they say about keys of the gossip.
    pub fn keys(&self) -> keyring::Given {
        keyring::Given {
            policy: self.gossip_encryption.0,
            key: self.gossip_key.as_ref().map(|key| key.0.clone()),
            file: self.gossip_key_file.as_ref().map(|file| file.0.clone()),
        }
    }
}

/// The values as arguments of a `shoal node` process; what is as by default is left out.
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
