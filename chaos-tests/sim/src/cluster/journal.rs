//! Prints what happens in a run if `SHOAL_SIM_LOG` is set. The run itself does not change.

use std::fmt::{Arguments, Debug};
use std::sync::LazyLock;

use shoal_api::Instant;
use shoal_ledger::Entry;
use shoal_master::LedgerCommand;

use super::Cluster;
use crate::network::Host;

static IS_ON: LazyLock<bool> = LazyLock::new(|| std::env::var_os("SHOAL_SIM_LOG").is_some());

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
