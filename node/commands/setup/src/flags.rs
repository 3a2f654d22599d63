//! The flags that describe the node on this machine.

use std::path::PathBuf;

use clap::{Args, value_parser};
use shoal_api::Name;
use shoal_config::bind::Bind;
use shoal_config::key::node_name;
use shoal_host::roles::NodeRole;

/// The flags that `init` and `join` share.
#[derive(Clone, Debug, Default, Args)]
pub struct SetupFlags {
    /// The IP address or the interface to listen on [default: the detected interface]
    #[arg(long, value_name = "ADDRESS", value_parser = Bind::parse)]
    pub bind: Option<Bind>,
    /// The node's name [default: the host name]
    #[arg(long, value_parser = node_name)]
    pub name: Option<Name>,
    /// The node's roles, separated by commas [default: master,agent for init, the token's roles for join]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub roles: Vec<NodeRole>,
    /// Keep all files under this directory, instead of /etc/shoal and /var/lib/shoal, and use no systemd service
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// The existing configuration file of this node, if it is not in the standard place [env: SHOAL_CONFIG]
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// A minisign public key that may sign binaries for `shoal upgrade apply`; repeatable
    #[arg(long, value_name = "KEY", value_parser = shoal_config::upgrade_keys::parse)]
    pub upgrade_key: Vec<String>,
    /// Run the node in this terminal
    #[arg(long)]
    pub foreground: bool,
    /// The port of the API [default: 5050]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub http_port: Option<u16>,
    /// The port of the agent's API [default: 5051]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub agent_http_port: Option<u16>,
    /// The port for gossip [default: 7946]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub gossip_port: Option<u16>,
    /// The peer port of a master [default: 7947]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub peer_port: Option<u16>,
    /// The flag of the same name, which only `join` has.
    #[arg(skip)]
    pub uplink_proxy: Option<String>,
    /// The flag of the same name, which only `join` has.
    #[arg(skip)]
    pub masters: Vec<shoal_api::HostPort>,
}

impl SetupFlags {
    /// The key of each listener, with the port that was given for it.
    pub(crate) fn ports(&self) -> [(&'static str, Option<u16>); 4] {
        [
            ("http", self.http_port),
            ("agent_http", self.agent_http_port),
            ("gossip", self.gossip_port),
            ("peer", self.peer_port),
        ]
    }
}
