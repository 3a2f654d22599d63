//! The flags of `shoal cluster init` and `join` in the client-only binary, which passes them to the node as text.

use clap::Args;
use shoal_cli::setup::ssh::{SiteFlag, SshFlags};
use shoal_host::roles::NodeRole;

/// The flags that both commands have.
#[derive(Debug, Args)]
pub(crate) struct RemoteSetup {
    #[command(flatten)]
    pub remote: SshFlags,
    /// The IP address or the interface to listen on [default: the detected interface]
    #[arg(long, value_name = "ADDRESS")]
    bind: Option<String>,
    /// The node's name [default: the host name]
    #[arg(long)]
    name: Option<String>,
    /// The node's roles, separated by commas [default: master,agent for init, agent for join]
    #[arg(long, value_enum, value_delimiter = ',')]
    roles: Vec<NodeRole>,
    /// A minisign public key that may sign binaries for `shoal upgrade apply`; repeatable
    #[arg(long, value_name = "KEY")]
    upgrade_key: Vec<String>,
    /// The port of the API [default: 5050]
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// The port of the agent's API [default: 5051]
    #[arg(long, value_name = "PORT")]
    agent_http_port: Option<u16>,
    /// The port for gossip [default: 7946]
    #[arg(long, value_name = "PORT")]
    gossip_port: Option<u16>,
    /// The peer port of a master [default: 7947]
    #[arg(long, value_name = "PORT")]
    peer_port: Option<u16>,
    // These set up the local machine. They are parsed so that the error can say where to run the command.
    #[arg(long, hide = true)]
    dir: Option<String>,
    #[arg(long, hide = true)]
    config: Option<String>,
    #[arg(long, hide = true)]
    foreground: bool,
}

/// The flags of `join`.
#[derive(Debug, Args)]
pub(crate) struct RemoteJoin {
    #[command(flatten)]
    pub setup: RemoteSetup,
    #[command(flatten)]
    pub site: SiteFlag,
    /// How long to retry while no master answers [default: 60s; no limit for an enrollment token]
    #[arg(long, value_name = "TIME")]
    timeout: Option<String>,
    /// In a remote site, reach the masters through this HTTP proxy
    #[arg(
        long,
        value_name = "URL",
        env = "SHOAL_UPLINK_PROXY",
        hide_env_values = true
    )]
    uplink_proxy: Option<String>,
    /// In a remote site, reach the masters at these addresses, such as a forwarded port
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    masters: Vec<String>,
    #[arg(long, hide = true, conflicts_with = "ssh")]
    on_boot: bool,
    #[arg(long, hide = true, conflicts_with = "ssh")]
    from_boot: bool,
    #[arg(hide = true, conflicts_with = "ssh")]
    token: Option<String>,
    /// A file with an API token
    #[arg(long, value_name = "FILE")]
    token_file: Option<std::path::PathBuf>,
}
