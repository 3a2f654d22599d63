//! The commands that grant access: tokens, teams and single sign-on.

use clap::Subcommand;
use shoal_cli::output::OutputForm;
use shoal_client::client::Client;
use shoal_host::failure::Failure;

/// Tokens, teams and single sign-on.
#[derive(Clone, Debug, Subcommand)]
pub enum AccessCommand {
    /// Create, list and revoke the API tokens of a secure cluster.
    Token {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::access::tokens::TokenCommand,
    },
    /// Limit the roles, priorities and keys of a prefix.
    Team {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::access::teams::TeamCommand,
    },
    /// Set up single sign-on for people and pipelines.
    Sso {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::access::sso::SsoCommand,
    },
}

impl AccessCommand {
    pub(crate) fn run(&self, client: &Client, form: OutputForm) -> Result<(), Failure> {
        match self {
            AccessCommand::Token { command } => {
                shoal_cli::access::tokens::run(client, form, command)
            }
            AccessCommand::Team { command } => shoal_cli::access::teams::run(client, form, command),
            AccessCommand::Sso { command } => shoal_cli::access::sso::run(client, form, command),
        }
    }
}

pub(crate) const EXAMPLES: &[(&[&str], &[&str])] = &[
    (
        &["token", "create"],
        &[
            "shoal token create ci --role deployer --prefix /shop --context-file ci.toml",
            "shoal token create prometheus --role metrics --no-expiry",
        ],
    ),
    (
        &["team", "set"],
        &["shoal team set /shop --roles shop --max-priority 10 --kv-quota 8MiB"],
    ),
    (&["team", "hostnames"], &["shoal team hostnames"]),
    (&["team", "release"], &["shoal team release example.org"]),
    (
        &["sso", "rule", "test"],
        &[r#"shoal sso rule test --provider corp --claims '{"sub":"1","groups":["shop"]}'"#],
    ),
    (
        &["sso", "provider", "set"],
        &[
            "shoal sso provider set corp --issuer https://id.example.org --client-id shoal",
            "shoal sso provider set gitlab --issuer https://gitlab.example.org",
        ],
    ),
    (
        &["sso", "rule", "set"],
        &[
            "shoal sso rule set staff --provider corp --claim groups=dev --role viewer",
            "shoal sso rule set shop --provider gitlab --audience shoal-prod --role deployer \
             --prefix /shop --subject project_path:shop/web:ref_type:branch:ref:main",
        ],
    ),
    (&["sso", "provider", "list"], &["shoal sso provider list"]),
    (
        &["sso", "provider", "remove"],
        &["shoal sso provider remove corp"],
    ),
    (&["sso", "rule", "list"], &["shoal sso rule list"]),
    (&["sso", "rule", "remove"], &["shoal sso rule remove staff"]),
];
