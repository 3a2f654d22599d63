//! The ledger's tables and commands, and which of them a run has reached.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};

use serde::de::{self, DeserializeOwned, value::StrDeserializer};
use shoal_builtin::{JobsCommand, RunsCommand, ServicesCommand};
use shoal_ledger::{Entry, SectionId};
use shoal_master::{CharterCommand, LedgerCommand, State};
use shoal_offers::OffersCommand;

/// The commands that are not variants of a serde enum.
const OTHER_COMMANDS: [&str; 15] = [
    "Batch",
    "Drains::Start",
    "Drains::Refresh",
    "Drains::Finish",
    "Drains::Rebalance",
    "Drains::Abandon",
    "Kv::Open",
    "Kv::Attach",
    "Kv::Close",
    "Kv::Expire",
    "Kv::Write",
    "LevelRaised",
    "PinsWanted",
    "Placed",
    "Records",
];

/// For each table and command, whether it was reached. Empty in worlds that do not record this.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// A table is reached when a snapshot with rows of it has been read back.
    tables: BTreeMap<SectionId, bool>,
    commands: BTreeMap<String, bool>,
}

impl Coverage {
    /// Everything that this build has, none of it reached.
    pub fn of_ledger() -> Coverage {
        let commands = variants::<OffersCommand>("Offers")
            .chain(variants::<RunsCommand>("Runs"))
            .chain(variants::<ServicesCommand>("Services"))
            .chain(variants::<JobsCommand>("Jobs"))
            .chain(variants::<CharterCommand>("Charter"))
            .chain(OTHER_COMMANDS.map(str::to_owned));
        let tables = State::default().tables().into_keys();
        Coverage {
            tables: tables.map(|table| (table, false)).collect(),
            commands: commands.map(|name| (name, false)).collect(),
        }
    }

    /// Records the tables of a state that was read back from a snapshot.
    pub fn round_tripped(&mut self, state: &State) {
        for (table, rows) in state.tables() {
            *self.tables.entry(table).or_default() |= rows > 0;
        }
    }

    /// Records the commands of a log entry.
    pub fn logged(&mut self, entry: &Entry) {
        let commands = entry.commands.iter();
        for command in commands.filter_map(|it| LedgerCommand::decode(it.module, &it.body)) {
            self.commands.insert(name(&command), true);
        }
    }

    /// Adds what another run has reached.
    pub fn merge(&mut self, other: &Coverage) {
        for (table, is_reached) in &other.tables {
            *self.tables.entry(*table).or_default() |= is_reached;
        }
        for (command, is_reached) in &other.commands {
            *self.commands.entry(command.clone()).or_default() |= is_reached;
        }
    }

    /// Whether anything was recorded.
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// The tables that never had rows in a snapshot, as `MODULE/TABLE`.
    pub fn missed_tables(&self) -> Vec<String> {
        missed(&self.tables)
    }

    /// The commands that were never logged.
    pub fn missed_commands(&self) -> Vec<String> {
        missed(&self.commands)
    }
}

fn missed<K: ToString>(all: &BTreeMap<K, bool>) -> Vec<String> {
    let missed = all.iter().filter(|(_, is_reached)| !**is_reached);
    missed.map(|(key, _)| key.to_string()).collect()
}

fn name(command: &LedgerCommand) -> String {
    let inner: &dyn Debug = match command {
        LedgerCommand::Offers(inner) => inner,
        LedgerCommand::Runs(inner) => inner,
        LedgerCommand::Services(inner) => inner,
        LedgerCommand::Jobs(inner) => inner,
        LedgerCommand::Charter(inner) => inner,
        LedgerCommand::Drains(inner) => inner,
        LedgerCommand::Kv(inner) => inner,
        LedgerCommand::LevelRaised(_)
        | LedgerCommand::Batch(_)
        | LedgerCommand::Placed(_)
        | LedgerCommand::Records(_)
        | LedgerCommand::PinsWanted(_) => {
            return variant(command);
        }
    };
    format!("{}::{}", variant(command), variant(inner))
}

/// The name of an enum's variant, without formatting its fields.
fn variant(value: &dyn Debug) -> String {
    struct FirstWord(String);
    impl fmt::Write for FirstWord {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.push_str(text);
            Err(fmt::Error)
        }
    }
    let mut word = FirstWord(String::new());
    let _stopped = fmt::write(&mut word, format_args!("{value:?}"));
    word.0
}

/// The variants of an enum, which serde lists when it rejects an unknown one.
fn variants<T: DeserializeOwned>(module: &str) -> impl Iterator<Item = String> {
    let error = T::deserialize(StrDeserializer::<Expected>::new("")).err();
    let names = error.map_or(&[][..], |expected| expected.0);
    assert!(!names.is_empty(), "{module} commands are not an enum");
    names.iter().map(move |name| format!("{module}::{name}"))
}

#[derive(Debug, thiserror::Error)]
#[error("expected one of {0:?}")]
struct Expected(&'static [&'static str]);

impl de::Error for Expected {
    fn custom<T: fmt::Display>(_: T) -> Expected {
        Expected(&[])
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Expected {
        Expected(expected)
    }
}
