//! Prints what happens in a run if `SHOAL_SIM_LOG` is set. The run itself does not change.
//!
//! `SHOAL_SIM_ENTRIES` prints the masters' entries and hashes, from which `chaos-tests/compat` records logs.

use std::fmt::{Arguments, Debug};
use std::sync::LazyLock;

use shoal_api::{Index, Instant};
use shoal_ledger::Entry;
use shoal_master::{LedgerCommand, State};
use shoal_quorum::{Batch, EntryKind};

use super::Cluster;
use crate::network::Host;

static IS_ON: LazyLock<bool> = LazyLock::new(|| std::env::var_os("SHOAL_SIM_LOG").is_some());
static PRINTS_ENTRIES: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("SHOAL_SIM_ENTRIES").is_some());

/// Prints the entries that a master stores. One without commands has no bytes.
#[expect(clippy::print_stdout, reason = "the user has asked for the entries")]
pub(super) fn stored(host: Host, batch: &Batch) {
    for entry in batch.entries.iter().filter(|_| *PRINTS_ENTRIES) {
        let data = entry.data.iter().filter(|_| entry.kind == EntryKind::Data);
        let hex = Vec::from_iter(data.map(|byte| format!("{byte:02x}")));
        println!("stored {} {} {}", host.0, entry.index, hex.concat());
    }
}

/// Prints the state of the first master that has applied an index.
#[expect(clippy::print_stdout, reason = "the user has asked for the entries")]
pub(super) fn applied(host: Host, index: Index, state: &State) {
    if *PRINTS_ENTRIES {
        let (hash, level, incarnation) = (state.hash(), state.level().0, state.incarnation().0);
        println!("applied {} {index} {hash} {level} {incarnation}", host.0);
    }
}

#[expect(clippy::print_stdout, reason = "the user has asked for the log")]
fn print(now: Instant, line: Arguments<'_>) {
    if *IS_ON {
        println!("{now} {line}");
    }
}

/// Prints the commands of an entry that a leader appends.
pub(super) fn commands(now: Instant, entry: &Entry) {
    let commands = entry.commands.iter().filter(|_| *IS_ON);
    for command in commands.filter_map(|it| LedgerCommand::decode(it.module, &it.body)) {
        print(now, format_args!("{command:?}"));
    }
}

impl Cluster {
    /// Prints one line.
    pub(super) fn note(&self, line: Arguments<'_>) {
        print(self.queue.now(), line);
    }

    /// Prints the events of an entry, if this master leads.
    pub(super) fn note_events(&self, host: Host, events: &[impl Debug]) {
        if *IS_ON && self.leader() == Some(host) {
            for event in events {
                self.note(format_args!("{event:?}"));
            }
        }
    }

    /// Prints the agents, services and tasks of the newest ledger.
    pub(super) fn note_ledger(&self) {
        let state = &self.newest.1;
        for agent in state.offers.agents() {
            self.note(format_args!("agent {agent:?}"));
        }
        for (id, row) in state.services.services() {
            let instances = Vec::from_iter(state.services.instances_of(row.number));
            self.note(format_args!("service {id} {instances:?} {row:?}"));
        }
        for task in state.offers.tasks() {
            self.note(format_args!("task {} {:?}", task.key, task.row));
        }
    }
}
