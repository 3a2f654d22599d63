//! The global flags.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use shoal_cli::output::OutputForm;

/// Turn many machines into one.
#[derive(Debug, Parser)]
#[command(
    name = "shoal",
    version,
    propagate_version = true,
    arg_required_else_help = true
)]
pub struct Flags<C: Subcommand> {
    /// The API of a master: HOST:PORT, or https://HOST:PORT for TLS. Separate several with commas. Overrides the addresses of a context. unix:DIR selects the site agent with that data directory.
    #[arg(
        long,
        global = true,
        env = "SHOAL_ADDR",
        value_name = "ADDR",
        default_value = shoal_client::target::DEFAULT_ADDRESS,
        hide_env_values = true
    )]
    pub addr: String,
    /// The cluster to use: a name from `shoal context list`, or a file such as admin.toml.
    #[arg(
        long,
        global = true,
        env = "SHOAL_CONTEXT",
        value_name = "NAME|FILE",
        hide_env_values = true
    )]
    pub context: Option<String>,
    /// A file with an API token, or `-` for standard input. Overrides SHOAL_TOKEN and the token of a context.
    #[arg(long, global = true, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// The CA certificates, in PEM, that verify an https:// address of --addr.
    #[arg(
        long,
        global = true,
        env = "SHOAL_CA_FILE",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub ca_file: Option<String>,
    /// Authenticate with the principal and secret in this Mesos credential file.
    #[arg(
        long,
        global = true,
        env = "SHOAL_CREDENTIAL",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub credential: Option<String>,
    /// The output format. `--json` is short for `-o json`.
    #[arg(
        short = 'o',
        long = "output",
        global = true,
        value_enum,
        default_value = "table"
    )]
    pub output: OutputForm,
    /// What to do.
    #[command(subcommand)]
    pub command: C,
}
