//! `shoal networks`: the members, the agents and the address range of private networks.

use clap::Subcommand;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::networks::{
    NetworkAgent, NetworkList, NetworkMember, NetworkRange, PATH, RANGE_PATH,
};

use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional, print_rows};
use crate::response::{read, to_json};

/// `shoal networks`.
#[derive(Clone, Debug, Subcommand)]
pub enum NetworksCommand {
    /// List the services and jobs in each network. This is the default.
    List,
    /// List the subnet, the tunnel and the problems of each agent.
    Agents,
    /// Change the address range. A range that contains the current one keeps all tasks running.
    SetRange {
        /// A private IPv4 network from /12 to /22. Each agent takes a /24.
        #[arg(value_name = "CIDR")]
        range: String,
        /// Change only the range of this remote site.
        #[arg(long)]
        site: Option<String>,
        /// Kill the tasks that have addresses in the old range, if they cannot keep them. Services restart.
        #[arg(long)]
        force: bool,
    },
}

const MEMBERS: [ColumnOf<NetworkMember>; 5] = [
    ColumnOf::new("NETWORK", |row| row.network.clone()),
    ColumnOf::new("WORKLOAD", |row| row.workload.clone()),
    ColumnOf::new("NAMES", |row| row.names.join(",")),
    ColumnOf::new("ADDRESS", |row| row.address.clone()),
    ColumnOf::new("READY", |row| {
        let ready = row.tasks.iter().filter(|it| it.ready).count();
        format!("{ready}/{}", row.tasks.len())
    }),
];

const AGENTS: [ColumnOf<NetworkAgent>; 5] = [
    ColumnOf::new("AGENT", |row| row.agent.clone()),
    ColumnOf::new("SITE", |row| optional(row.site.clone())),
    ColumnOf::new("SUBNET", |row| row.subnet.clone()),
    ColumnOf::new("TUNNEL", |row| optional(row.endpoint.clone())),
    ColumnOf::new("PROBLEMS", |row| {
        optional((!row.problems.is_empty()).then(|| row.problems.join("; ")))
    }),
];

/// Runs `shoal networks`.
///
/// # Errors
/// The API refuses.
pub fn run(
    client: &Client,
    form: OutputForm,
    command: Option<&NetworksCommand>,
) -> Result<(), Failure> {
    match command.cloned() {
        None | Some(NetworksCommand::List) => {
            let document = client.get(PATH)?;
            let NetworkList { members, .. } = read(&document)?;
            print_rows(form, &document, &members, &MEMBERS)
        }
        Some(NetworksCommand::Agents) => {
            let document = client.get(PATH)?;
            let NetworkList { agents, .. } = read(&document)?;
            print_rows(form, &document, &agents, &AGENTS)
        }
        Some(NetworksCommand::SetRange { range, site, force }) => {
            let text = format!("set the range of private networks to {range}\n");
            let change = to_json(&NetworkRange { range, site, force });
            confirm(
                form,
                &client.send("POST", RANGE_PATH, Some(&change))?,
                &text,
            )
        }
    }
}
