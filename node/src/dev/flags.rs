//! The flags of `shoal dev`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use shoal_agent_shell::settings::isolation::Listed;
use shoal_cli::flags::quorum_size;
use shoal_config::key::ServerUrl;
use shoal_config::resources::ConfiguredResources;

/// `shoal dev`.
#[derive(Args, Clone, Debug)]
pub struct DevFlags {
    /// Controls a running cluster instead of starting one.
    #[command(subcommand)]
    pub command: Option<DevCommand>,
    /// Also deploy a web service and a cron job; starts 3 masters and 3 agents by default.
    #[arg(long)]
    pub demo: bool,
    /// The number of masters: 1, 3 or 5.
    #[arg(long, value_name = "N", default_value = "1", default_value_if("demo", "true", "3"), value_parser = quorum_size)]
    pub masters: u8,
    /// The number of agents.
    #[arg(long, value_name = "N", default_value = "1", default_value_if("demo", "true", "3"), value_parser = clap::value_parser!(u8).range(0..=100))]
    pub agents: u8,
    /// The number of remote sites, named site-1, site-2 and so on, each with three agents.
    #[arg(long, value_name = "N", default_value = "0", value_parser = clap::value_parser!(u8).range(0..=20))]
    pub sites: u8,
    /// The API address of the first master; the other ports and addresses are derived from it.
    #[arg(
        long,
        global = true,
        value_name = "ADDR",
        default_value = "127.0.0.1:5050"
    )]
    pub http: SocketAddr,
    /// The data directory [default: .shoal/dev-PORT, or .shoal/demo-PORT].
    #[arg(long, global = true, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Delete the existing cluster first.
    #[arg(long)]
    pub clean: bool,
    /// The configuration of notifications, as for `shoal node`.
    #[arg(long, value_name = "FILE")]
    pub notify: Option<PathBuf>,
    /// The Prometheus server for autoscaling queries, as for `shoal node`.
    #[arg(long, value_name = "URL", value_parser = ServerUrl::parse)]
    pub prometheus: Option<ServerUrl>,
    /// The resources of each agent [default, also for those not named: an equal share of this machine].
    #[arg(long, value_parser = ConfiguredResources::parse_pairs)]
    pub resources: Option<ConfiguredResources>,
    /// The isolators of the agents, as for `shoal node`.
    #[arg(long, value_name = "ISOLATOR", value_delimiter = ',', value_parser = Listed::parse)]
    pub isolation: Vec<Listed>,
    /// Whether tasks run as the user that they name, as for `shoal node`.
    #[arg(long, value_name = "BOOL", default_value_t = true, action = clap::ArgAction::Set)]
    pub switch_user: bool,
    /// Serve ZooKeeper clients on port 2181 of each master. The port moves with --http.
    #[arg(long)]
    pub zookeeper: bool,
    /// Serve Serf's RPC clients at this loopback address. Each further node uses the same port on its own address.
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    pub serf_rpc: Option<SocketAddr>,
    /// Enforce TLS and tokens, for benchmarks and tests; `admin.toml` in the data directory is the context.
    #[arg(long, hide = true, conflicts_with = "demo")]
    pub tls: bool,
}

fn loopback(text: &str) -> Result<SocketAddr, &'static str> {
    let address = text
        .parse::<SocketAddr>()
        .ok()
        .filter(|it| it.ip().is_loopback());
    address.ok_or("expected a loopback address and a port, such as 127.0.0.1:7373")
}

/// A command for a running development cluster.
#[derive(Clone, Debug, Subcommand)]
pub enum DevCommand {
    /// Silently drop all traffic between a site and the masters.
    Cut {
        /// The site, such as site-1.
        site: String,
    },
    /// Restore the traffic between a site and the masters.
    Heal {
        /// The site [default: all sites].
        site: Option<String>,
    },
    /// Kill a node with its keeper and tasks, like a machine that fails.
    Kill {
        /// The node, such as site-1-a or master2.
        node: String,
    },
    /// Start a node that `shoal dev kill` has killed.
    Start {
        /// The node, such as site-1-a or master2.
        node: String,
    },
}
