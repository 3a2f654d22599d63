//! `shoal kv`.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use crate::list::confirm;
use crate::output::{
    ColumnOf, OutputForm, calendar, print_json, print_line, print_rows, printable,
};
use crate::response::to_json;
use clap::Subcommand;
use serde::Serialize;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_kv::limits::VALUE_BYTES;
use shoal_v1::kv::{KvDelete, KvNode, KvPut, KvValue, KvWritten};

use crate::kv::acl::AclCommand;
use crate::kv::api::{self, Query, absolute};
use crate::kv::limits;
use crate::kv::user::UserCommand;

/// What to do in the coordination store.
#[derive(Clone, Debug, Subcommand)]
pub enum KvCommand {
    /// Print a value; with `-o json`, also its version.
    Get {
        /// The node.
        #[arg(value_parser = absolute)]
        path: String,
    },
    /// Set a value, and create the node and its ancestors if they are missing.
    Put {
        /// The node.
        #[arg(value_parser = absolute)]
        path: String,
        /// The value, or `-` to read it from standard input.
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Fail unless the node has this version.
        #[arg(long, value_name = "N")]
        if_version: Option<i32>,
        /// Fail if the node exists.
        #[arg(long, conflicts_with = "if_version")]
        if_absent: bool,
    },
    /// List the children of a node.
    List {
        /// The node.
        #[arg(value_parser = absolute, default_value = "/")]
        path: String,
        /// List all descendants.
        #[arg(short, long)]
        recursive: bool,
    },
    /// Delete a node.
    Delete {
        /// The node.
        #[arg(value_parser = absolute)]
        path: String,
        /// Fail unless the node has this version.
        #[arg(long, value_name = "N")]
        if_version: Option<i32>,
        /// Delete its descendants too.
        #[arg(short, long)]
        recursive: bool,
    },
    /// Print a node, and then a line for each change; changes in quick succession can merge.
    Watch {
        /// The node, which need not exist.
        #[arg(value_parser = absolute)]
        path: String,
        /// Watch its descendants too.
        #[arg(short, long)]
        recursive: bool,
    },
    /// Show and repair the ZooKeeper ACLs of nodes.
    #[command(subcommand)]
    Acl(AclCommand),
    /// Manage the SASL users of the ZooKeeper port.
    #[command(subcommand)]
    User(UserCommand),
}

pub(super) fn missing(path: &str) -> Failure {
    Failure::new(
        Exit::NotFound,
        format!("node {path} does not exist"),
        "`shoal kv list --recursive` lists all nodes",
    )
}

impl KvCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// The API refuses, or the node does not exist.
    pub fn run(&self, client: &Client, form: OutputForm) -> Result<(), Failure> {
        match self.clone() {
            KvCommand::Acl(command) => command.run(client, form),
            KvCommand::User(command) => command.run(client, form),
            KvCommand::Get { path } => get(client, form, &path),
            KvCommand::Put {
                path,
                value,
                if_version,
                if_absent,
            } => {
                let put = KvPut {
                    path,
                    value: Some(read_value(value)?),
                    if_version,
                    if_absent,
                    session: None,
                };
                let written: KvWritten = api::post(client, "put", &put)?;
                confirm(
                    form,
                    &to_json(&written),
                    &format!("{} has version {}\n", put.path, written.version),
                )
            }
            KvCommand::List { path, recursive } => {
                list(client, form, &path, if recursive { u32::MAX } else { 1 })
            }
            KvCommand::Delete {
                path,
                if_version,
                recursive,
            } => {
                let delete = KvDelete {
                    path,
                    if_version,
                    recursive,
                };
                api::post::<()>(client, "delete", &delete)?;
                confirm(
                    form,
                    &to_json(&delete),
                    &format!("deleted {}\n", delete.path),
                )
            }
            KvCommand::Watch { path, recursive } => {
                let depth = if recursive { u32::MAX } else { 0 };
                watch(
                    client,
                    form,
                    Query {
                        depth,
                        ..Query::node(&path)
                    },
                )
            }
        }
    }
}

fn read_value(argument: String) -> Result<KvValue, Failure> {
    if argument != "-" {
        return Ok(KvValue::Text(argument));
    }
    let mut bytes = Vec::new();
    let why = match io::stdin()
        .take(VALUE_BYTES as u64 + 1)
        .read_to_end(&mut bytes)
    {
        Ok(..=VALUE_BYTES) => return Ok(KvValue::of(&bytes)),
        Ok(_) => format!("a value has at most {VALUE_BYTES} bytes"),
        Err(error) => format!("cannot read standard input: {error}"),
    };
    Err(Failure::new(Exit::Usage, why, ""))
}

fn get(client: &Client, form: OutputForm, path: &str) -> Result<(), Failure> {
    let node = Query::node(path)
        .list(client, None)?
        .nodes
        .pop()
        .ok_or_else(|| missing(path))?;
    if form == OutputForm::Json {
        return print_json(&to_json(&node));
    }
    // A pipe gets the exact bytes.
    if io::IsTerminal::is_terminal(&io::stdout()) {
        let lines = text(&node).lines().map(printable).collect::<Vec<_>>();
        return print_line(&lines.join("\n")).map(drop);
    }
    let bytes = node
        .value
        .and_then(|value| value.bytes())
        .unwrap_or_default();
    let written = io::stdout()
        .write_all(&bytes)
        .and_then(|()| io::stdout().flush());
    written
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot print the value: {error}"), ""))
}

fn text(node: &KvNode) -> String {
    match &node.value {
        Some(KvValue::Text(text)) => text.clone(),
        Some(KvValue::Base64(_)) => format!("({} bytes)", node.size),
        None => String::new(),
    }
}

fn list(client: &Client, form: OutputForm, path: &str, depth: u32) -> Result<(), Failure> {
    let mut list = Query {
        path,
        depth,
        has_values: false,
    }
    .list(client, None)?;
    if list.nodes.is_empty() && path != shoal_kv::path::ROOT {
        return Err(missing(path));
    }
    list.nodes.retain(|node| node.path != path);
    list.nodes
        .sort_by(|a, b| a.path.split('/').cmp(b.path.split('/')));
    let columns = [
        ColumnOf::<KvNode>::new("PATH", |node| node.path.clone()),
        ColumnOf::new("VERSION", |node| node.version.to_string()),
        ColumnOf::new("BYTES", |node| node.size.to_string()),
        ColumnOf::new("CHILDREN", |node| node.children.to_string()),
        ColumnOf::new("SESSION", |node| {
            node.session.map(|id| id.to_string()).unwrap_or_default()
        }),
        ColumnOf::new("MODIFIED", |node| {
            calendar((node.modified_ms > 0).then_some(node.modified_ms as f64 / 1e3))
        }),
    ];
    print_rows(form, &to_json(&list), &list.nodes, &columns)
}

/// A line of `shoal kv watch -o json`.
#[derive(Serialize)]
struct Event<'a> {
    /// `put` or `delete`.
    event: &'static str,
    node: &'a KvNode,
}

fn watch(client: &Client, form: OutputForm, query: Query<'_>) -> Result<(), Failure> {
    let (mut known, mut revision) = (BTreeMap::<String, KvNode>::new(), None);
    loop {
        let list = match query.list(client, revision) {
            Err(failure) if failure.exit == Exit::NoMaster && revision.is_some() => {
                std::thread::sleep(limits::KV_RETRY);
                continue;
            }
            list => list?,
        };
        revision = Some(list.revision);
        let current =
            BTreeMap::from_iter(list.nodes.into_iter().map(|node| (node.path.clone(), node)));
        let deleted = known
            .values()
            .rev()
            .filter(|node| !current.contains_key(&node.path));
        let is_new = |node: &&KvNode| {
            known
                .get(&node.path)
                .is_none_or(|it| it.modified_zxid != node.modified_zxid)
        };
        let events = deleted
            .map(|node| ("delete", node))
            .chain(current.values().filter(is_new).map(|node| ("put", node)));
        for (event, node) in events {
            let line = match form {
                OutputForm::Json => to_json(&Event { event, node }).to_string(),
                OutputForm::Table if event == "put" => {
                    printable(&format!("put {} {}", node.path, text(node)))
                }
                OutputForm::Table => printable(&format!("delete {}", node.path)),
            };
            if !print_line(&line)? {
                return Ok(());
            }
        }
        known = current;
    }
}
