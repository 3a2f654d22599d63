//! Reads the ledger of a stopped node, and checks whether its masters are still running.

use std::path::Path;
use std::time::Duration;

use shoal_api::{ClusterId, Feature, Incarnation, Timestamp};
use shoal_cli::output::say;
use shoal_cli::response::read;
use shoal_client::client::Client;
use shoal_client::target::Target;
use shoal_disk::{DataDirectory, recover};
use shoal_host::clock;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_host::progress::Sign;
use shoal_master::State;
use shoal_master::incarnation::{self, Replayed};
use shoal_quorum::Recovered;
use shoal_v1::quorum::Quorum;

/// A stopped master's data directory, locked so that the node cannot start meanwhile.
#[derive(Debug)]
pub struct AtRest {
    /// The directory.
    pub directory: DataDirectory,
    /// Its log.
    pub recovered: Recovered,
    /// The state after replaying the log.
    pub replayed: Replayed,
}

/// Waits until no other attempt can get this incarnation number. Otherwise a second attempt within
/// the same minute would mistake the first one's incarnation for its own.
pub fn settle(life: Incarnation) {
    let Some(end) = incarnation::settled(life, clock::calendar()) else {
        return;
    };
    let left = |now: Timestamp| end.as_nanos().saturating_sub(now.as_nanos());
    let wait = Duration::from_nanos(u64::try_from(left(clock::calendar())).unwrap_or(0));
    let seconds = wait.as_secs() + 1;
    say(format_args!("incarnation {} starts in {seconds} s", life.0));
    std::thread::sleep(wait);
}

impl AtRest {
    /// Locks and reads a data directory.
    ///
    /// # Errors
    /// The node is running, the directory is not a master's, or it is damaged or from a newer
    /// release.
    pub fn read(folder: &Path) -> Result<AtRest, Failure> {
        let directory = DataDirectory::hold(folder).map_err(|error| failed(&error))?;
        let sign = Sign::of("reading the log");
        let recovered = recover(&directory.master()).map_err(|error| failed(&error))?;
        let nothing = || {
            let error = format!(
                "{} holds no ledger: this node was never a master of a cluster",
                folder.display()
            );
            Failure::new(
                Exit::Failed,
                error,
                "choose the data directory of another master",
            )
        };
        let recovered = recovered.ok_or_else(nothing)?;
        let id = directory.identity().raft;
        let replayed = incarnation::replay(&recovered, id).map_err(|error| failed(&error))?;
        drop(sign);
        if replayed.state.charter.identity().is_none() {
            return Err(nothing());
        }
        Ok(AtRest {
            directory,
            recovered,
            replayed,
        })
    }
}

/// A human-readable count of a ledger's agents, frameworks and tasks.
pub fn contents(state: &State) -> String {
    let agents = state.offers.agents().count();
    let frameworks = state.offers.frameworks().count();
    let tasks = state.offers.tasks().filter(|task| task.row.holds()).count();
    format!("{agents} agents, {frameworks} frameworks, {tasks} tasks that have not ended")
}

/// The step that a restored ledger below format level 3 needs, as a line; otherwise nothing.
pub fn finalize_note(state: &State) -> String {
    if state.level().supports(Feature::RestoreRecovery) {
        return String::new();
    }
    format!(
        "The backup has format level {}. An agent whose reservations or volumes changed after it may reconnect \
         only after `shoal upgrade finalize`.\n",
        state.level()
    )
}

/// The state of one of the ledger's masters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    /// It knows a leader, so the cluster is running.
    Led,
    /// It runs, and knows no leader.
    Leaderless,
    /// No node of this cluster responds at its address.
    Silent,
}

/// Asks a master whether the cluster is running.
///
/// # Errors
/// A TLS node runs there and cannot be asked. It may have a leader.
fn life_of(cluster: ClusterId, http: &str) -> Result<Life, Failure> {
    let ask = |client: Client| client.get("/shoal/v1/quorum?stale=ok");
    let document = match Client::new(http).and_then(ask) {
        Ok(document) => document,
        Err(failure) if failure.code == ErrorCode::NeedsTls => {
            let answer = Target::at(format!("https://{http}")).client().and_then(ask);
            answer.map_err(|failure| {
                let why = format!("a node runs at {http} and may have a leader: {}", failure.error);
                let hint = "nothing was changed; pass that cluster's admin.toml with --context, or stop the node";
                Failure::new(Exit::Failed, why, hint)
            })?
        }
        Err(_) => return Ok(Life::Silent),
    };
    let quorum: Quorum = read(&document).unwrap_or_default();
    if quorum.cluster != Some(cluster.to_string()) {
        return Ok(Life::Silent);
    }
    Ok(match quorum.leader {
        Some(_) => Life::Led,
        None => Life::Leaderless,
    })
}

/// A master's name, its API address and its state.
pub type Asked = (String, String, Life);

/// Queries masters, given by name and address, and fails if the cluster is running.
///
/// # Errors
/// One of them knows a leader.
pub fn refuse_living(
    cluster: ClusterId,
    masters: Vec<(String, String)>,
) -> Result<Vec<Asked>, Failure> {
    let mut asked = Vec::new();
    for (name, http) in masters {
        match life_of(cluster, &http)? {
            Life::Led => {
                return Err(Failure::new(
                    Exit::Failed,
                    format!("cluster {cluster} is running: master {name} at {http} has a leader"),
                    "nothing was changed; to replace those masters, stop them first",
                ));
            }
            life @ (Life::Leaderless | Life::Silent) => asked.push((name, http, life)),
        }
    }
    Ok(asked)
}

/// How long ago a time was, in human-readable form.
pub fn ago(then: Timestamp, now: Timestamp) -> String {
    let seconds = now.as_nanos().saturating_sub(then.as_nanos()) / 1_000_000_000;
    match seconds {
        i64::MIN..0 => "in the future, by this machine's clock".to_owned(),
        0..120 => format!("{seconds} s ago"),
        120..7_200 => format!("{} min ago", seconds / 60),
        7_200..172_800 => format!("{} h ago", seconds / 3_600),
        172_800.. => format!("{} days ago", seconds / 86_400),
    }
}

/// A failure whose message already includes the remedy.
pub fn failed(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, error.to_string(), "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_read_by_people() {
        let at = |seconds: i64| Timestamp::from_nanos(seconds * 1_000_000_000);
        assert_eq!(ago(at(10), at(69)), "59 s ago");
        assert_eq!(ago(at(0), at(600)), "10 min ago");
        assert_eq!(ago(at(0), at(86_400)), "24 h ago");
        assert_eq!(ago(at(0), at(864_000)), "10 days ago");
        assert!(ago(at(10), at(0)).contains("future"));
    }
}
