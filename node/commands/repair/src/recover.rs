//! `shoal quorum recover`: forms a single-master quorum from a survivor's disk after a majority of
//! masters is lost.
//!
//! The recovery is one record at the end of the log (`Recovered::force_alone`). Nothing changes
//! until that record is durable.

use std::fmt::Write as _;
use std::io::{self, BufRead, IsTerminal, Write as _};
use std::path::Path;

use serde_json::{Value, json};
use shoal_api::Incarnation;
use shoal_cli::list::confirm;
use shoal_cli::output::{OutputForm, say};
use shoal_disk::append;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_host::progress::during;
use shoal_master::{Identity, MasterInfo, incarnation};

use crate::offline::{Asked, AtRest, Life, ago, contents, failed, refuse_living, settle};

/// The information that the operator sees before confirming.
struct Plan {
    rest: AtRest,
    identity: Identity,
    life: Incarnation,
    /// The name that the operator must type to confirm.
    name: String,
    others: Vec<Asked>,
    nameless: usize,
}

/// Shows what would be lost, asks for confirmation, and recovers.
///
/// # Errors
/// Recovery is not needed, not possible or not confirmed. Nothing has changed.
pub fn run(form: OutputForm, data: &Path, sure: bool) -> Result<(), Failure> {
    let plan = Plan::make(AtRest::read(data)?)?;
    say(plan.text().trim_end());
    if !sure {
        ask(&plan.name)?;
    }
    settle(plan.life);
    let wall = clock::calendar();
    let id = plan.rest.directory.identity().raft;
    let entry = incarnation::entry(plan.life, Some(id), wall);
    let batch = plan.rest.recovered.force_alone(id, entry);
    let batch = batch.map_err(|error| failed(&error))?;
    let forced = during("recover: writing the log", || {
        append(&plan.rest.directory.master(), &batch)
    });
    forced.map_err(|error| failed(&error))?;
    confirm(form, &plan.document(), &plan.next_steps(data))
}

impl Plan {
    fn make(rest: AtRest) -> Result<Plan, Failure> {
        let id = rest.directory.identity().raft;
        let replayed = &rest.replayed;
        let identity = replayed.state.charter.identity();
        let identity = identity.expect("a ledger at rest has an identity");
        let membership = &replayed.survey.membership;
        if membership.removed.contains(&id) || !membership.contains(id) {
            return Err(Failure::new(
                Exit::Failed,
                "this master was removed from the quorum, so its ledger cannot be used",
                "choose the data directory of a master that was still in the quorum",
            ));
        }
        if membership.voters == [id] && !membership.is_joint() {
            return Err(Failure::new(
                Exit::Failed,
                "this master is the only voter of its quorum: there is nothing to recover",
                "start it as usual",
            ));
        }
        let masters: Vec<MasterInfo> = replayed.state.charter.masters().cloned().collect();
        let others = masters
            .iter()
            .filter(|info| info.raft != id && membership.contains(info.raft))
            .map(|info| (info.name.to_string(), info.http.to_string()));
        let others = refuse_living(identity.cluster, others.collect())?;
        let own = masters.iter().find(|info| info.raft == id);
        Ok(Plan {
            name: own.map_or_else(|| id.to_string(), |info| info.name.to_string()),
            life: incarnation::next(identity.incarnation, clock::calendar()),
            nameless: membership.members().len() - 1 - others.len(),
            identity,
            others,
            rest,
        })
    }

    fn text(&self) -> String {
        let replayed = &self.rest.replayed;
        let survey = &replayed.survey;
        let written = replayed.written.map_or_else(
            || "at an unknown time before the last snapshot".to_owned(),
            |written| ago(written, clock::calendar()),
        );
        let mut text = format!(
            "This forces a quorum of one from the ledger of master {} on this disk.\n\ncluster     {}, \
             incarnation {}, then incarnation {}\nlast entry  {} of term {}, written {written}; known to be \
             committed up to {}\nledger      {}\n",
            self.name,
            self.identity.cluster,
            self.identity.incarnation.0,
            self.life.0,
            survey.last,
            survey.term,
            survey.committed,
            contents(&replayed.state),
        );
        for (name, http, life) in &self.others {
            let is = match life {
                Life::Silent => "does not answer",
                Life::Leaderless => "RUNS, without a leader",
                Life::Led => "has a leader",
            };
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "removes     {name} at {http}, which {is}");
        }
        if self.nameless > 0 {
            let _ = writeln!(text, "removes     {} more without a name", self.nameless);
        }
        if self
            .others
            .iter()
            .any(|(_, _, life)| *life == Life::Leaderless)
        {
            text.push_str(
                "\nSome of them are running. If the missing masters' disks are intact, start those masters \
                 instead, and nothing is lost.\n",
            );
        }
        text.push_str(
            "\nWrites that the other masters acknowledged after this last entry are lost. Their ledgers must \
             never be used again: a master that returns with one halts. Tasks keep running, and are recovered \
             when their agents reconnect. Tasks that were accepted but never launched are dropped.\n",
        );
        text
    }

    fn next_steps(&self, data: &Path) -> String {
        format!(
            "\n{} is a quorum of one, in incarnation {}.\n1. Start this node as before, with --data {}.\n2. On \
             each other master, run `shoal quorum reset DIR` or use an empty directory; then start it with \
             --join.\n3. `shoal quorum list` shows them as learners; `shoal quorum promote NAME` makes each a \
             voter.\n",
            self.name,
            self.life.0,
            data.display()
        )
    }

    fn document(&self) -> Value {
        let survey = &self.rest.replayed.survey;
        let given_up = self.others.iter().map(|(name, _, _)| name.as_str());
        json!({
            "master": self.name,
            "cluster": self.identity.cluster.to_string(),
            "incarnation_before": self.identity.incarnation.0,
            "incarnation": self.life.0,
            "last_index": survey.last.0,
            "term": survey.term.0,
            "committed_index": survey.committed.0,
            "given_up": given_up.collect::<Vec<_>>(),
        })
    }
}

/// Asks the operator to type the master's name.
fn ask(name: &str) -> Result<(), Failure> {
    let unsure = || {
        Failure::new(
            Exit::Usage,
            "not confirmed: nothing was changed",
            "type the master's name at the prompt, or pass --yes-i-lose-data",
        )
    };
    if !io::stdin().is_terminal() {
        return Err(unsure());
    }
    let question = format!("\nType the name of this master, {name}, to continue:");
    let mut line = String::new();
    // If the prompt cannot be shown, the recovery counts as not confirmed.
    let read = io::stderr()
        .write_all(question.as_bytes())
        .and_then(|()| io::stderr().flush())
        .and_then(|()| io::stdin().lock().read_line(&mut line));
    match read {
        Ok(_) if line.trim() == name => Ok(()),
        Ok(_) | Err(_) => Err(unsure()),
    }
}
