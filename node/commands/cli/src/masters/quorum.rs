//! `shoal quorum`: lists and changes the voting masters.

use serde_json::Value;
use shoal_client::client::Client;
use shoal_client::limits::CLIENT_LOOK;
use shoal_client::target::Target;
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::quorum::{Quorum, QuorumChange, QuorumChanged, QuorumMaster};

use crate::flags::QuorumCommand;
use crate::list::confirm;
use crate::output::ask;
use crate::output::{ColumnOf, OutputForm, optional, print_rows, printable};
use crate::response::{read, to_json};

const COLUMNS: [ColumnOf<QuorumMaster>; 8] = [
    ColumnOf::new("RAFT ID", |row| row.raft_id.clone()),
    ColumnOf::new("NAME", |row| optional(row.name.as_ref())),
    ColumnOf::new("ROLE", |row| row.role.clone()),
    ColumnOf::new("VOTER", |row| row.voter.to_string()),
    ColumnOf::new("PEER", |row| optional(row.peer.as_ref())),
    ColumnOf::new("STATUS", |row| row.status.clone()),
    ColumnOf::new("MISSING", |row| {
        optional(row.missing_seconds.map(|seconds| format!("{seconds} s")))
    }),
    ColumnOf::new("HAS LOG TO", |row| optional(row.matched)),
];

/// `shoal quorum`. The node's binary runs `recover` and `reset` itself.
///
/// # Errors
/// The API refuses.
pub fn run(target: &Target, form: OutputForm, command: &QuorumCommand) -> Result<(), Failure> {
    let client = || target.client();
    let change = |verb: &str, master: Option<&String>| {
        let body = to_json(&QuorumChange {
            master: master.cloned(),
        });
        client()?.post(&format!("/shoal/v1/quorum/{verb}"), &body)
    };
    match command {
        QuorumCommand::List => list(&client()?, form),
        QuorumCommand::Promote { master } => {
            let document = change("promote", Some(master))?;
            confirm(form, &document, &format!("{master} is now a voter\n"))
        }
        QuorumCommand::Recover { .. } => Err(Failure::needs_node("quorum recover")),
        QuorumCommand::Reset { .. } => Err(Failure::needs_node("quorum reset")),
        QuorumCommand::Remove { yes, master } => {
            if !yes {
                confirmed(&client()?, master)?;
            }
            let document = change("remove", Some(master))?;
            confirm(form, &document, &format!("removed {master}\n"))
        }
        QuorumCommand::Transfer { master } => {
            let document = change("transfer", master.as_ref())?;
            let leader = optional(read::<QuorumChanged>(&document)?.leader);
            confirm(form, &document, &format!("{leader} is now the leader\n"))
        }
    }
}

/// Without a leader this fails, but it still prints a master's last known state to help the
/// diagnosis.
fn list(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let print =
        |document: &Value| print_rows(form, document, &read::<Quorum>(document)?.masters, &COLUMNS);
    let failure = match quorum(client) {
        Ok(document) => return print(&document),
        Err(failure) => failure,
    };
    if failure.exit == Exit::NoMaster
        && let Ok(stale) = client.get("/shoal/v1/quorum?stale=ok")
    {
        print(&stale)?;
        let why = "no leader responded: this is one master's last known state";
        let hint = "start the missing masters; if a majority is permanently lost, see `shoal quorum recover --help`";
        return Err(Failure::new(Exit::NoMaster, why, hint));
    }
    Err(failure)
}

/// Fetches the quorum from the leader, because only the leader knows the replication progress.
/// Falls back to the contacted master's view if the leader does not answer.
fn quorum(client: &Client) -> Result<Value, Failure> {
    let document = client.get("/shoal/v1/quorum")?;
    // Behind a proxy, the leader's own address has no TLS, and would get the credentials in the clear.
    let leader = leader_to_ask(read(&document)?).filter(|_| !client.is_behind_proxy());
    let Some(Ok(leader)) = leader.as_deref().map(parse_host_port) else {
        return Ok(document);
    };
    let asked = client.sibling(leader, CLIENT_LOOK).get("/shoal/v1/quorum");
    Ok(asked.unwrap_or(document))
}

/// The leader's address, unless the leader itself sent this response.
fn leader_to_ask(quorum: Quorum) -> Option<String> {
    if quorum.masters.iter().any(|row| row.matched.is_some()) {
        return None;
    }
    let mut rows = quorum.masters.into_iter();
    rows.find(|row| row.role == "leader")?.http
}

/// Asks the user at the terminal for confirmation.
fn confirmed(client: &Client, master: &str) -> Result<(), Failure> {
    let follows = "it loses its vote permanently, and can return only as a new master";
    ask::need_terminal(&format!("removing master '{master}'"), follows)?;
    let quorum: Quorum = read(&client.get("/shoal/v1/quorum")?)?;
    let mut rows = quorum.masters.into_iter();
    let meant = rows.find(|row| row.raft_id == master || row.name.as_deref() == Some(master));
    let what = match meant {
        Some(row) => format!(
            "{} ({}), which is {}",
            optional(row.name),
            row.raft_id,
            row.status
        ),
        None => master.to_owned(),
    };
    let what = printable(&what);
    let question = format!("Remove master {what}? If you confirm, {follows}. Type yes: ");
    ask::ask(&question, "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_asked_where_a_follower_answered() {
        let master = |role: &str, http: &str, matched| QuorumMaster {
            role: role.to_owned(),
            http: Some(http.to_owned()),
            matched,
            ..QuorumMaster::default()
        };
        let answer = |matched| Quorum {
            masters: vec![
                master("follower", "10.0.0.1:5050", None),
                master("leader", "10.0.0.2:5050", matched),
            ],
            ..Quorum::default()
        };
        assert_eq!(
            leader_to_ask(answer(None)).as_deref(),
            Some("10.0.0.2:5050")
        );
        assert_eq!(leader_to_ask(answer(Some(7))), None);
        assert_eq!(leader_to_ask(Quorum::default()), None);
    }
}
