//! `shoal team`: binds a prefix to its roles, its highest priority and its share of the key-value store.

use clap::Subcommand;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::teams::{
    HOSTNAMES_PATH, HostnameList, HostnameRelease, LIST_PATH, OwnedHostname, RELEASE_PATH, Team,
    TeamChange, TeamList, path,
};

use crate::flags::quota;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional, print_rows};
use crate::response::{read, to_json};

/// `shoal team`.
#[derive(Clone, Debug, Subcommand)]
pub enum TeamCommand {
    /// Create a team, or change the limits that you name.
    Set {
        /// The prefix of the team's tokens, such as /shop.
        prefix: String,
        /// The roles that the team may use, separated by commas. Tokens of other prefixes may not use them.
        #[arg(long, value_delimiter = ',')]
        roles: Option<Vec<String>>,
        /// The highest priority of its services. A new team has 0.
        #[arg(long, value_name = "N")]
        max_priority: Option<u32>,
        /// Its share of the key-value store, such as 8MiB, or `unlimited`.
        #[arg(long, value_name = "SIZE", value_parser = quota)]
        kv_quota: Option<u64>,
        /// The NFS exports that its services and jobs may mount, separated by commas. Replaces the list.
        #[arg(long, value_name = "SERVER:/PATH", value_delimiter = ',')]
        nfs: Option<Vec<String>>,
    },
    /// List the teams, with their use of the key-value store.
    List,
    /// List the host names that services have used, with their owners.
    Hostnames,
    /// Take host names from their owners, so that another team can use them.
    Release {
        /// Names or wildcards, without paths.
        #[arg(required = true)]
        hostnames: Vec<String>,
    },
    /// Remove the limits of a team. Its tokens, workloads and keys stay.
    Remove {
        /// The team's prefix.
        prefix: String,
    },
}

const COLUMNS: [ColumnOf<Team>; 6] = [
    ColumnOf::new("PREFIX", |row| row.prefix.clone()),
    ColumnOf::new("ROLES", |row| {
        optional((!row.roles.is_empty()).then(|| row.roles.join(",")))
    }),
    ColumnOf::new("MAX PRIORITY", |row| row.max_priority.to_string()),
    ColumnOf::new("KV BYTES", |row| row.kv_bytes.to_string()),
    ColumnOf::new("KV QUOTA", |row| optional(row.kv_quota_bytes)),
    ColumnOf::new("NFS", |row| {
        optional((!row.nfs_exports.is_empty()).then(|| row.nfs_exports.join(",")))
    }),
];

const HOSTNAME_COLUMNS: [ColumnOf<OwnedHostname>; 3] = [
    ColumnOf::new("HOST NAME", |row| row.hostname.clone()),
    ColumnOf::new("OWNER", |row| row.owner.clone()),
    ColumnOf::new("IN USE", |row| row.in_use.to_string()),
];

/// Runs `shoal team`.
///
/// # Errors
/// The API refuses.
pub fn run(client: &Client, form: OutputForm, command: &TeamCommand) -> Result<(), Failure> {
    match command.clone() {
        TeamCommand::Set {
            prefix,
            roles,
            max_priority,
            kv_quota,
            nfs,
        } => {
            let [roles, nfs_exports] = [roles, nfs]
                .map(|list| list.map(|all| all.into_iter().filter(|it| !it.is_empty()).collect()));
            let change = to_json(&TeamChange {
                roles,
                max_priority,
                kv_quota_bytes: kv_quota,
                nfs_exports,
            });
            let document = client.send("POST", &path(&prefix, "set"), Some(&change))?;
            print_rows(form, &document, &[read(&document)?], &COLUMNS)
        }
        TeamCommand::List => {
            let document = client.get(LIST_PATH)?;
            let TeamList { teams } = read(&document)?;
            print_rows(form, &document, &teams, &COLUMNS)
        }
        TeamCommand::Hostnames => {
            let document = client.get(HOSTNAMES_PATH)?;
            let HostnameList { hostnames } = read(&document)?;
            print_rows(form, &document, &hostnames, &HOSTNAME_COLUMNS)
        }
        TeamCommand::Release { hostnames } => {
            let mut text = format!("released {}\n", hostnames.join(", "));
            let body = to_json(&HostnameRelease { hostnames });
            let document = client.send("POST", RELEASE_PATH, Some(&body))?;
            for it in read::<HostnameList>(&document)?.hostnames {
                text += &format!("{} now belongs to {}\n", it.hostname, it.owner);
            }
            confirm(form, &document, &text)
        }
        TeamCommand::Remove { prefix } => {
            let document = client.send("POST", &path(&prefix, "remove"), None)?;
            confirm(
                form,
                &document,
                &format!("removed the limits of {prefix}\n"),
            )
        }
    }
}
