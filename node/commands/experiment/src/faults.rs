//! The API calls for faults, and their text.

use std::sync::mpsc;

use shoal_cli::output::{ColumnOf, optional, printable, table};
use shoal_cli::response::{read, to_json};
use shoal_client::client::Client;
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::chaos::{FAULTS_PATH, Fault, FaultSpec, HALT_PATH, Halted};
use shoal_v1::session::Session;

use crate::limits;

pub(crate) fn path(name: &str) -> String {
    format!("{FAULTS_PATH}/{}", encode(name))
}

/// A name that no other fault has.
pub(crate) fn random_name(stem: &str) -> String {
    format!("{stem}-{:06x}", shoal_host::entropy::bits() & 0xff_ffff)
}

/// A client for all masters, because a fault may hit the one that the user named.
pub(crate) fn with_all_masters(client: &Client) -> Result<Client, Failure> {
    let session: Session = read(&client.get("/shoal/v1/session")?)?;
    let addresses = session
        .masters
        .iter()
        .filter_map(|it| parse_host_port(it.url.split_once("://")?.1).ok());
    Ok(client.widened(addresses, limits::INJECT_RESPONSE))
}

/// The command that ends a fault. It names all masters if the fault may hit the only one that the client knows.
pub(crate) fn halt_command(client: &Client, spec: &FaultSpec) -> Result<String, Failure> {
    let addresses = |client: &Client| {
        Vec::from_iter(
            client
                .each(limits::HALT_RESPONSE)
                .iter()
                .map(Client::first_address),
        )
    };
    Ok(
        match spec.target.is_master() && addresses(client).len() == 1 {
            true => format!(
                "shoal chaos halt --addr {}",
                addresses(&with_all_masters(client)?).join(",")
            ),
            false => "shoal chaos halt".to_owned(),
        },
    )
}

pub(crate) fn inject(
    client: &Client,
    name: &str,
    spec: &FaultSpec,
    is_dry_run: bool,
) -> Result<Fault, Failure> {
    let path = format!("{}?dry_run={is_dry_run}", path(name));
    read(&client.send("PUT", &path, Some(&to_json(spec)))?)
}

/// Asks all the client's masters at once, because some may be paused. A node is unreached if none has reached it.
pub(crate) fn halt(client: &Client, name: Option<&str>) -> Result<Halted, Failure> {
    let (sender, responses) = mpsc::channel();
    for master in client.each(limits::HALT_RESPONSE) {
        let (method, path) = name.map_or(("POST", HALT_PATH.to_owned()), |name| {
            ("DELETE", path(name))
        });
        let sender = sender.clone();
        std::thread::spawn(move || {
            sender.send(
                master
                    .send(method, &path, None)
                    .and_then(|it| read::<Halted>(&it)),
            )
        });
    }
    drop(sender);
    let (mut merged, mut failure) = (None::<Halted>, None);
    // A response without faults is not final: that master may lag behind, or another master may
    // have just halted the fault.
    let mut deadline = None::<std::time::Instant>;
    while let Some(response) = match deadline {
        Some(at) => responses
            .recv_timeout(at.saturating_duration_since(std::time::Instant::now()))
            .ok(),
        None => responses.recv().ok(),
    } {
        match response {
            Ok(halted) if halted.faults.is_empty() => drop(merged.get_or_insert(halted)),
            Ok(halted) if halted.unreached.is_empty() => return Ok(halted),
            Ok(halted) => match merged.as_mut().filter(|it| !it.faults.is_empty()) {
                Some(merged) => merged
                    .unreached
                    .retain(|node| halted.unreached.contains(node)),
                None => merged = Some(halted),
            },
            Err(error) if error.exit == Exit::NoMaster => drop(failure.get_or_insert(error)),
            Err(error) => failure = Some(error),
        }
        deadline = deadline.or(merged
            .as_ref()
            .map(|_| std::time::Instant::now() + limits::HALT_RESPONSE * 2 / 3));
    }
    merged.ok_or_else(|| {
        let mut failure = failure.expect("a client has an address");
        if failure.hint.is_empty() || failure.exit == Exit::NoMaster {
            failure.hint = "pass another master with --addr, or run `shoal chaos halt --data DIR` on the affected machine".to_owned();
        }
        failure
    })
}

pub(crate) fn unreached(nodes: &[String]) -> String {
    format!(
        "no confirmation from {}; the fault ends there at its time limit",
        nodes.join(", ")
    )
}

/// Every node and task that a fault hits.
pub(crate) fn targets(fault: &Fault) -> String {
    let mut text = String::new();
    for node in &fault.nodes {
        text += &format!("  {}\n", printable(&node.name));
        text.extend(
            node.tasks
                .iter()
                .map(|task| format!("    {}\n", printable(task))),
        );
    }
    text
}

/// What a dry run prints.
pub(crate) fn planned(fault: &Fault) -> String {
    let spec = &fault.spec;
    let (limit, seed) = (spec.time_limit(), optional(spec.seed));
    format!(
        "`{} {}` for {limit} with seed {seed} would hit:\n{}",
        spec.action,
        spec.target,
        targets(fault)
    )
}

pub(crate) fn list(faults: &[Fault]) -> String {
    const COLUMNS: [ColumnOf<Fault>; 5] = [
        ColumnOf::new("NAME", |row| row.name.clone()),
        ColumnOf::new("STATE", |row| row.state.clone()),
        ColumnOf::new("LEFT", |row| {
            let left = row.expires - shoal_host::clock::calendar().as_seconds();
            shoal_spec::model::Duration::from_seconds(left.max(0.0).ceil()).to_string()
        }),
        ColumnOf::new("BY", |row| optional(row.caller.as_ref())),
        ColumnOf::new("FAULT", Fault::to_string),
    ];
    match faults.is_empty() {
        true => "no fault is active\n".to_owned(),
        false => table(faults, &COLUMNS),
    }
}
