//! The flags of `shoal dev`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::Resources;
use shoal_cli::flags::quorum_size;
use shoal_config::key::ServerUrl;

/// `shoal dev`.
#[derive(Args, Clone, Debug)]
pub struct DevFlags {
    /// Also deploy a web service and a cron job; starts 3 masters and 3 agents by default.
    #[arg(long)]
    pub demo: bool,
    /// How many masters: 1, 3 or 5.
    #[arg(long, value_name = "N", default_value = "1", default_value_if("demo", "true", "3"), value_parser = quorum_size)]
    pub masters: u8,
    /// How many agents.
    #[arg(long, value_name = "N", default_value = "1", default_value_if("demo", "true", "3"), value_parser = clap::value_parser!(u8).range(0..=100))]
    pub agents: u8,
    /// Where the first master serves the API; the other ports and addresses follow it.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:5050")]
    pub http: SocketAddr,
    /// Where the nodes keep their data; `.shoal/dev-PORT` by default.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Remove the data of an earlier cluster first.
    #[arg(long)]
    pub clean: bool,
    /// Where people are told of jobs, as for `shoal node`.
    #[arg(long, value_name = "FILE")]
    pub notify: Option<PathBuf>,
    /// Where Prometheus is asked by services that scale themselves, as for `shoal node`.
    #[arg(long, value_name = "URL", value_parser = ServerUrl::parse)]
    pub prometheus: Option<ServerUrl>,
    /// What each agent offers; by default they share the machine.
    #[arg(long, value_parser = resources)]
    pub resources: Option<Resources>,
    /// By what the agents hold tasks, as for `shoal node`.
    #[arg(long, value_name = "ISOLATOR", value_delimiter = ',', value_parser = Isolator::parse)]
    pub isolation: Vec<Isolator>,
    /// Whether tasks run as the user that they name, as for `shoal node`.
    #[arg(long, value_name = "BOOL", default_value_t = true, action = clap::ArgAction::Set)]
    pub switch_user: bool,
    /// Enforce TLS and tokens, for benchmarks and tests; `admin.toml` in the data directory is the context.
    #[arg(long, hide = true, conflicts_with = "demo")]
    pub tls: bool,
}

fn resources(text: &str) -> Result<Resources, String> {
    Resources::parse(text).map_err(|error| error.to_string())
}
