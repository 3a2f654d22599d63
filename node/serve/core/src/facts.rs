//! The startup settings of a node, as `/flags` and GET_FLAGS report them.

use shoal_api::FaultDomain;

/// The settings that do not change while the node runs.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The cluster's name; may be empty.
    pub cluster: String,
    /// The node's data directory.
    pub data: std::path::PathBuf,
    /// The keys that may sign its next binary.
    pub upgrade_keys: Vec<String>,
    /// The node's fault domain, if it is configured.
    pub domain: Option<FaultDomain>,
    /// What the masters may do on its machine.
    pub host: HostFacts,
    /// The host names under which browsers may call the node, in lower case; see the key `http_hosts`.
    pub hosts: Vec<String>,
    /// The notification channels in its file.
    pub channels: shoal_master_shell::notify::Channels,
    /// The blast-radius limit of faults, unless it is a third.
    pub chaos_max_percent: Option<u32>,
    /// Whether the node serves the v0 drivers of Mesos.
    pub libprocess: bool,
    /// The size limit of the key-value store in bytes.
    pub kv_quota: u64,
    /// The networks in which it may dial a driver that called from another address.
    pub libprocess_networks: Vec<ipnet::IpNet>,
    /// The flags of a master, sorted by name.
    pub master_flags: Vec<(&'static str, String)>,
    /// The flags of an agent, sorted by name.
    pub agent_flags: Vec<(&'static str, String)>,
}

/// What a machine's own configuration lets the masters do on it. No API changes it.
#[derive(Clone, Debug, Default)]
pub struct HostFacts {
    /// The key `allow_host_access`.
    pub allows_access: bool,
    /// The key `reboot_command`, if `allow_reboot` is set.
    pub reboot_command: Option<String>,
    /// The key `pre_reboot_command`.
    pub pre_reboot_command: Option<String>,
    /// The node's advertised address.
    pub address: Option<std::net::IpAddr>,
}
