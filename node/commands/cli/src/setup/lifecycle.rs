//! The `shoal cluster` commands for certificates, evictions and key rotations.

use std::io::IsTerminal;
use std::time::Instant;

use clap::Subcommand;
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::lifecycle::{
    CONFINE_IMAGES_PATH, CaStatus, ClusterStatus, ConfineImages, ENFORCE_PATH, Enforce, NODES_PATH,
    NodeEntry, NodeList, NodeTrust, ROTATE_CA_PATH, ROTATE_GOSSIP_KEY_PATH, STATUS_PATH,
    evict_path,
};

use crate::limits::{ROTATION_POLL, ROTATION_WAIT};
use crate::list::confirm;
use crate::members::some_of;
use crate::output::ask;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows, printable, report};
use crate::response::{parse, read, to_json};
use crate::review::ReviewFlags;

/// The subcommands.
#[derive(Clone, Debug, Subcommand)]
pub enum LifecycleCommand {
    /// Show the CA, the gossip key, and whether TLS is enforced.
    Status,
    /// List the nodes and whether the cluster trusts them.
    Nodes,
    /// Revoke a node permanently, replace its tasks and rotate the gossip key.
    ///
    /// A master is removed from the quorum first, and the CA is rotated too. To add the machine again, run
    /// `shoal reset` on it and join with a new token.
    Evict {
        /// The node's name or id.
        node: String,
        /// Do not ask for confirmation at a terminal.
        #[arg(long)]
        yes: bool,
        /// What to do about its consequences.
        #[command(flatten)]
        review: ReviewFlags,
    },
    /// Replace the CA and all certificates. Tasks keep running; join tokens become invalid, except enrollment tokens.
    RotateCa,
    /// Replace the gossip key.
    RotateGossipKey,
    /// End a migration to TLS: refuse plaintext and callers without a token, permanently.
    Enforce {
        /// Lock out live members that do not use a certificate.
        #[arg(long)]
        force: bool,
    },
    /// Give every task with an image Docker's capabilities, seccomp filter and device rules.
    ///
    /// A change restarts nothing, and applies to each task at its next start.
    ConfineImages {
        /// The new value.
        #[arg(value_parser = ["on", "off"])]
        state: String,
    },
}

const COLUMNS: [ColumnOf<NodeEntry>; 6] = [
    ColumnOf::new("NAME", |row| row.name.clone()),
    ColumnOf::new("ID", |row| row.id.clone()),
    ColumnOf::new("ROLES", |row| row.roles.clone()),
    ColumnOf::new("TRUST", |row| optional(to_json(&row.trust).as_str())),
    ColumnOf::new("STATUS", |row| row.status.clone()),
    ColumnOf::new("SITE", |row| optional(row.site.as_ref())),
];

/// Runs one of the commands.
///
/// # Errors
/// The API refuses, or the operator does not confirm.
pub fn run(client: &Client, form: OutputForm, command: &LifecycleCommand) -> Result<(), Failure> {
    let empty = Value::Object(serde_json::Map::new());
    match command {
        LifecycleCommand::Status => {
            let status = parse(client.get(STATUS_PATH)?)?;
            confirm(form, &to_json(&status), &describe(&status))
        }
        LifecycleCommand::Nodes => {
            let document = client.get(NODES_PATH)?;
            print_rows(
                form,
                &document,
                &read::<NodeList>(&document)?.nodes,
                &COLUMNS,
            )
        }
        LifecycleCommand::Evict { node, yes, review } => {
            let client = &review.accept.confirm(client);
            if review.ends(client, form, &evict_path(node), &empty)? {
                return Ok(());
            }
            if !yes && std::io::stdin().is_terminal() {
                let node = printable(node);
                let question = format!(
                    "Evict {node} permanently, stop its tasks and lose its volumes? Type yes: "
                );
                ask::ask(&question, "yes")?;
            }
            let node = parse(client.post(&evict_path(node), &empty)?)?;
            confirm(form, &to_json(&node), &describe_eviction(&node))
        }
        LifecycleCommand::RotateCa => {
            let status: ClusterStatus = parse(client.post(ROTATE_CA_PATH, &empty)?)?;
            let line = format!(
                "the CA is now {}\nnodes are renewing their certificates; all join tokens are revoked, except enrollment tokens\n",
                describe_ca(&status.ca)
            );
            confirm(form, &to_json(&status), &line)
        }
        LifecycleCommand::RotateGossipKey => {
            let status = after_rotation(client, client.post(ROTATE_GOSSIP_KEY_PATH, &empty)?)?;
            let line = format!("the gossip key is now {}\n", describe_key(&status));
            confirm(form, &to_json(&status), &line)
        }
        LifecycleCommand::ConfineImages { state } => {
            let body = to_json(&ConfineImages {
                enabled: state == "on",
            });
            let line =
                format!("confine-images is {state}; it applies to each task at its next start\n");
            confirm(form, &client.post(CONFINE_IMAGES_PATH, &body)?, &line)
        }
        LifecycleCommand::Enforce { force } => {
            let body = to_json(&Enforce { force: *force });
            let status = after_rotation(client, client.post(ENFORCE_PATH, &body)?)?;
            let key = describe_key(&status);
            let line = format!("TLS and tokens are enforced; the gossip key is {key}\n");
            confirm(form, &to_json(&status), &line)
        }
    }
}

/// Waits for the gossip key rotation to finish, and returns the latest status in any case: the change is
/// committed, and it may have locked this client out.
fn after_rotation(client: &Client, status: Value) -> Result<ClusterStatus, Failure> {
    let mut status: ClusterStatus = parse(status)?;
    let findings = status.findings.clone();
    report(findings.clone());
    let deadline = Instant::now() + ROTATION_WAIT;
    while status.gossip_key_rotating && Instant::now() < deadline {
        std::thread::sleep(ROTATION_POLL);
        match client.get(STATUS_PATH) {
            Ok(latest) => status = parse(latest)?,
            Err(_) => break,
        }
    }
    Ok(ClusterStatus { findings, ..status })
}

fn describe(status: &ClusterStatus) -> String {
    let mode = match status.enforced {
        true => "enforced",
        false => "permissive; run `shoal cluster enforce` when every node has a certificate",
    };
    let nodes = format!("{} trusted, {} evicted", status.nodes, status.evicted);
    let mut rows = vec![
        ("trust domain", status.domain.clone()),
        ("TLS", mode.to_owned()),
        ("CA", describe_ca(&status.ca)),
    ];
    let retiring = status.retiring_cas.iter();
    rows.extend(retiring.map(|ca| ("retiring CA", describe_ca(ca))));
    rows.extend([("gossip key", describe_key(status)), ("nodes", nodes)]);
    rows.extend(
        status
            .confine_images
            .then(|| ("images", "confined".to_owned())),
    );
    if !status.without_certificate.is_empty() {
        rows.push(("without TLS", some_of(&status.without_certificate)));
    }
    let line = |(name, value): &(&str, String)| format!("{name:<14}{}\n", printable(value));
    rows.iter().map(line).collect()
}

fn describe_ca(ca: &CaStatus) -> String {
    let expires = calendar(Some(ca.expires as f64));
    let day = expires.split('T').next().unwrap_or_default();
    let (generation, fingerprint) = (ca.generation, printable(&ca.fingerprint));
    format!("generation {generation}, expires {day}, SHA-256 {fingerprint:.16}")
}

fn describe_key(status: &ClusterStatus) -> String {
    let key = status.gossip_key.as_deref();
    let key = printable(key.unwrap_or("as configured on each node"));
    match status.gossip_key_rotating {
        true => format!("{key} (rotation in progress)"),
        false => key,
    }
}

fn describe_eviction(node: &NodeEntry) -> String {
    let name = printable(&format!("{} ({})", node.name, node.id));
    if node.trust == NodeTrust::Evicting {
        return format!(
            "eviction of {name} started: it is revoked when it has left the quorum\n\
             `shoal cluster nodes` on another master shows the progress\n"
        );
    }
    format!("evicted {name}\n")
}
