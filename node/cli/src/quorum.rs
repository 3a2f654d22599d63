//! `shoal quorum`: who votes, and what an operator does about it.

use std::path::Path;

use serde_json::Value;
use shoal_client::client::Client;
use shoal_client::limits::CLIENT_LOOK;
use shoal_client::target::Target;
use shoal_disk::DataDirectory;
use shoal_host::address::parse_host_port;
use shoal_host::entropy::mint;
use shoal_host::failure::{Exit, Failure};
use shoal_host::progress::during;

use crate::flags::QuorumCommand;
use crate::list::confirm;
use crate::output::{Column, OutputForm, print_list, printable, text_at};
use crate::{ask, recover};

/// A column whose cell is the text at a pointer.
macro_rules! column {
    ($heading:literal, $pointer:literal) => {
        Column {
            heading: $heading,
            cell: |row| text_at(row, $pointer),
        }
    };
}

/// `shoal quorum`.
///
/// # Errors
/// What the API says.
pub fn run(target: &Target, form: OutputForm, command: &QuorumCommand) -> Result<(), Failure> {
    let client = || target.client();
    match command {
        QuorumCommand::List => {
            let columns = [
                column!("RAFT ID", "/raft_id"),
                column!("NAME", "/name"),
                column!("ROLE", "/role"),
                column!("VOTER", "/voter"),
                column!("PEER", "/peer"),
                column!("STATUS", "/status"),
                Column {
                    heading: "MISSING",
                    cell: |row| match text_at(row, "/missing_seconds") {
                        none if none.is_empty() => none,
                        seconds => format!("{seconds} s"),
                    },
                },
                column!("HAS LOG TO", "/matched"),
            ];
            list(&client()?, form, &columns)
        }
        QuorumCommand::Promote { master } => {
            let body = serde_json::json!({ "master": master });
            let document = client()?.post("/shoal/v1/quorum/promote", &body)?;
            confirm(form, &document, &format!("{master} is now a voter\n"))
        }
        QuorumCommand::Recover {
            data,
            yes_i_lose_data,
        } => recover::run(form, data.path(), *yes_i_lose_data),
        QuorumCommand::Reset { data } => reset(form, data.path()),
        QuorumCommand::Remove { yes, master } => {
            if !yes {
                confirmed(&client()?, master)?;
            }
            let body = serde_json::json!({ "master": master });
            let document = client()?.post("/shoal/v1/quorum/remove", &body)?;
            confirm(form, &document, &format!("removed {master}\n"))
        }
        QuorumCommand::Transfer { master } => {
            let body = serde_json::json!({ "master": master });
            let document = client()?.post("/shoal/v1/quorum/transfer", &body)?;
            let leader = text_at(&document, "/leader");
            confirm(form, &document, &format!("{leader} is now the leader\n"))
        }
    }
}

/// Without a leader it fails, but people are shown what a master knew last: they need it most then.
fn list(client: &Client, form: OutputForm, columns: &[Column]) -> Result<(), Failure> {
    let failure = match quorum(client) {
        Ok(document) => return print_list(form, &document, "masters", columns),
        Err(failure) => failure,
    };
    if failure.exit == Exit::NoMaster
        && let Ok(stale) = client.get("/shoal/v1/quorum?stale=ok")
    {
        print_list(form, &stale, "masters", columns)?;
        let why = "no leader responded: this is one master's last known state";
        let hint = "start the missing masters; if a majority is permanently lost, see `shoal quorum recover --help`";
        return Err(Failure::new(Exit::NoMaster, why, hint));
    }
    Err(failure)
}

/// The quorum as its leader sees it, who alone knows how much of the log the others have; as the master that was
/// asked does if the leader does not answer.
fn quorum(client: &Client) -> Result<Value, Failure> {
    let document = client.get("/shoal/v1/quorum")?;
    // Behind a proxy, the leader's own address has no TLS, and would get the credentials in the clear.
    let leader = leader_to_ask(&document).filter(|_| !client.is_behind_proxy());
    let Some(Ok(leader)) = leader.as_deref().map(parse_host_port) else {
        return Ok(document);
    };
    let asked = client.sibling(leader, CLIENT_LOOK).get("/shoal/v1/quorum");
    Ok(asked.unwrap_or(document))
}

/// Where the leader is, if it is another than the master that gave this answer.
fn leader_to_ask(document: &Value) -> Option<String> {
    let rows = document["masters"].as_array()?;
    if rows.iter().any(|row| row["matched"].is_u64()) {
        return None;
    }
    let leader = rows.iter().find(|row| row["role"] == "leader")?;
    Some(leader["http"].as_str()?.to_owned())
}

/// Asks whoever sits at the terminal.
fn confirmed(client: &Client, master: &str) -> Result<(), Failure> {
    let follows = "it loses its vote permanently, and can return only as a new master";
    ask::need_terminal(&format!("removing master '{master}'"), follows)?;
    let document = client.get("/shoal/v1/quorum")?;
    let mut rows = document["masters"].as_array().into_iter().flatten();
    let meant = rows.find(|row| row["raft_id"] == master || row["name"] == master);
    let what = match meant {
        Some(row) => {
            let (name, id) = (text_at(row, "/name"), text_at(row, "/raft_id"));
            format!("{name} ({id}), which is {}", text_at(row, "/status"))
        }
        None => master.to_owned(),
    };
    let what = printable(&what);
    let question = format!("Remove master {what}? If you confirm, {follows}. Type yes: ");
    ask::ask(&question, "yes")
}

fn reset(form: OutputForm, data: &Path) -> Result<(), Failure> {
    let reset = during("reset: moving the ledger aside", || {
        DataDirectory::reset_master(data, mint)
    });
    let aside = reset.map_err(|error| Failure::new(Exit::Failed, error.to_string(), ""))?;
    let aside = aside.map(|aside| aside.display().to_string());
    let kept = aside.as_deref().map_or(String::new(), |aside| {
        format!("; its old ledger is in {aside}")
    });
    let document = serde_json::json!({ "data": data.display().to_string(), "aside": aside });
    let line = format!("{} will start as a new master{kept}\n", data.display());
    confirm(form, &document, &line)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_leader_is_asked_where_a_follower_answered() {
        let answer = |matched: Value| {
            json!({ "masters": [
                { "role": "follower", "http": "10.0.0.1:5050", "matched": null },
                { "role": "leader", "http": "10.0.0.2:5050", "matched": matched },
            ] })
        };
        assert_eq!(
            leader_to_ask(&answer(Value::Null)).as_deref(),
            Some("10.0.0.2:5050")
        );
        assert_eq!(leader_to_ask(&answer(json!(7))), None);
        assert_eq!(leader_to_ask(&json!({ "masters": [] })), None);
    }
}
