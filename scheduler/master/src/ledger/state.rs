//! The replicated state, which combines all ledger modules. Every replica applies the same entries to it.
//!
//! This file decodes commands. `apply` deduplicates them, and has the rules that span modules.

use bytes::{Bytes, BytesMut};
use prost::Message;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_api::job::JobRefusal;
use shoal_api::service::Deployed;
use shoal_api::{
    AgentId, Bugs, Epoch, FormatLevel, FrameworkId, Incarnation, Index, NodeId, Origin, RequestId,
    RunId, RunRefusal, ServiceRefusal, StreamId,
};
use shoal_builtin::{Jobs, JobsCommand, Runs, RunsCommand, Services, ServicesCommand};
use shoal_kv::Kv;
use shoal_ledger::hash::append_postcard;
use shoal_ledger::records::{Records, Transaction};
use shoal_ledger::{
    Command, DecodeError, Entry, Module, ModuleNumber, Outcomes, StateHash, Violation,
};
use shoal_offers::{Effect, Offers, OffersCommand, Refusal};

use super::batch::{BATCH_MODULE, Step};
use super::built_in::pins::PINS_MODULE;
use super::built_in::placed::{PLACED_MODULE, Placed};
use super::compat::level1;
use super::drains::{DrainCommand, Drains};
use super::events::Event;
use super::format::Format;
use super::metadata::{Charter, CharterChange, CharterCommand};
use super::refusal::Refused;
use crate::config::MasterInfo;

/// A decoded command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LedgerCommand {
    /// Agents, frameworks, offers, tasks.
    Offers(OffersCommand),
    /// One-off runs.
    Runs(RunsCommand),
    Services(ServicesCommand),
    Jobs(JobsCommand),
    /// Cluster metadata.
    Charter(CharterCommand),
    /// Raises the format level.
    LevelRaised(FormatLevel),
    /// Migrating drains and rebalancing.
    Drains(DrainCommand),
    /// Certificates, tokens and secrets.
    Records(Transaction),
    /// The framework of pins asks for offers in exactly these roles.
    PinsWanted(std::collections::BTreeSet<shoal_api::Role>),
    /// The coordination store.
    Kv(shoal_kv::Action),
    /// Changes that take effect together or not at all.
    Batch(Vec<Step>),
    /// Offers to a built-in framework, and their acceptance.
    Placed(Placed),
}

impl LedgerCommand {
    /// `None` if this version does not know the command.
    pub fn decode(module: ModuleNumber, body: &Bytes) -> Option<LedgerCommand> {
        LedgerCommand::decode_at(FormatLevel::NEWEST, module, body)
    }

    /// Decodes a command by the rules of a level.
    fn decode_at(level: FormatLevel, module: ModuleNumber, body: &Bytes) -> Option<LedgerCommand> {
        let command = match module {
            Offers::NUMBER => OffersCommand::decode(body).ok().map(LedgerCommand::Offers),
            Runs::NUMBER => decoded(level, body).map(LedgerCommand::Runs),
            Services::NUMBER => decoded(level, body).map(LedgerCommand::Services),
            Jobs::NUMBER => decoded(level, body).map(LedgerCommand::Jobs),
            Charter::NUMBER => decoded(level, body).map(LedgerCommand::Charter),
            Format::NUMBER => Format::decode(body).map(LedgerCommand::LevelRaised),
            Drains::NUMBER => DrainCommand::decode(body).map(LedgerCommand::Drains),
            Records::NUMBER => Transaction::decode(body.clone())
                .ok()
                .map(LedgerCommand::Records),
            PINS_MODULE => decoded(level, body).map(LedgerCommand::PinsWanted),
            Kv::NUMBER => shoal_kv::Command::decode(body.clone())
                .ok()?
                .action
                .map(LedgerCommand::Kv),
            BATCH_MODULE => decoded(level, body).map(LedgerCommand::Batch),
            PLACED_MODULE => Placed::decode(body).map(LedgerCommand::Placed),
            ModuleNumber(_) => None,
        };
        // The release of that level cannot decode a newer command, and all replicas must agree.
        command.filter(|command| command.required_level() <= level)
    }

    /// The module's number and the command's bytes.
    pub fn encode(self) -> (ModuleNumber, Bytes) {
        match self {
            LedgerCommand::Offers(command) => (Offers::NUMBER, command.encode()),
            LedgerCommand::Runs(command) => (Runs::NUMBER, encoded(&command)),
            LedgerCommand::Services(command) => (Services::NUMBER, encoded(&command)),
            LedgerCommand::Jobs(command) => (Jobs::NUMBER, encoded(&command)),
            LedgerCommand::Charter(command) => (Charter::NUMBER, encoded(&command)),
            LedgerCommand::LevelRaised(level) => (Format::NUMBER, Format::encode(level)),
            LedgerCommand::Drains(command) => (Drains::NUMBER, command.encode()),
            LedgerCommand::Records(writes) => (Records::NUMBER, writes.encode_to_vec().into()),
            LedgerCommand::PinsWanted(roles) => (PINS_MODULE, encoded(&roles)),
            LedgerCommand::Kv(action) => (Kv::NUMBER, action.into_bytes()),
            LedgerCommand::Batch(steps) => (BATCH_MODULE, encoded(&steps)),
            LedgerCommand::Placed(placed) => (PLACED_MODULE, placed.encode()),
        }
    }
}

/// What an accept claims: slots of runs, or instances of services.
pub fn claim_of<T: Serialize>(rows: &[T]) -> Bytes {
    encoded(&rows)
}

fn decoded<T: DeserializeOwned>(level: FormatLevel, body: &[u8]) -> Option<T> {
    let (command, rest) = postcard::take_from_bytes(body).ok()?;
    (rest.is_empty() || level1::ignores_trailing_bytes(level)).then_some(command)
}

pub(crate) fn encoded<T: Serialize>(value: &T) -> Bytes {
    let mut out = Vec::with_capacity(64);
    append_postcard(value, &mut out);
    Bytes::from(out)
}

/// The result of a command. It is stored in encoded form, to answer a retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Offers(Result<shoal_offers::Outcome, Refusal>),
    RunCreated(Result<RunId, RunRefusal>),
    RunKilled(Result<(), RunRefusal>),
    /// A claimed slot or instance was not pending, so the offers were declined.
    SlotsTaken,
    /// Success, for commands without a result.
    Charter,
    /// This version cannot decode the command.
    Malformed,
    Deployed(Result<Option<Deployed>, ServiceRefusal>),
    JobsChanged(Result<(), JobRefusal>),
    /// Whether a transaction of records was applied.
    RecordsChanged(bool),
    Kv(shoal_ledger::Proto<shoal_kv::Outcome>),
    /// The deployments that a batch started, or why it changed nothing.
    Batch(Result<Vec<Deployed>, Refused>),
}

impl Outcome {
    /// Why the offers module refused the command, if it did.
    pub(crate) fn into_offers_refusal(self) -> Option<Refusal> {
        let Outcome::Offers(result) = self else {
            return None;
        };
        result.err()
    }
}

#[derive(Clone, Debug)]
pub struct AppliedCommand {
    pub request: RequestId,
    /// `None` if the request was not admitted, for example because it is stale.
    pub outcome: Option<Outcome>,
    /// The outcome as stored. Empty if there is none.
    pub encoded: Bytes,
    /// The changes in the offers module.
    pub effects: Vec<Effect>,
    /// The change of the cluster metadata.
    pub charter: CharterChange,
    /// What it changed in the coordination store.
    pub kv: Vec<shoal_kv::Change>,
    /// Whether its body could not be decoded. From level 2 the replica must stop.
    pub undecodable: bool,
}

/// The replicated state. A clone is a snapshot, and copies only a few pointers.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// The cluster and its masters.
    pub charter: Charter,
    /// Agents, frameworks, offers, tasks.
    pub offers: Offers,
    /// One-off runs.
    pub runs: Runs,
    pub services: Services,
    pub jobs: Jobs,
    /// Migrating drains.
    pub drains: Drains,
    /// Certificates, tokens and secrets.
    pub records: Records,
    /// The coordination store.
    pub kv: Kv,
    pub(crate) format: Format,
    pub(crate) outcomes: Outcomes,
    pub(crate) bugs: Bugs,
    /// The buffer for encoding an outcome.
    scratch: Vec<u8>,
    /// The allocation that the next outcomes share.
    arena: BytesMut,
    /// Services that wait to be reconciled after a series of status updates. Empty between entries.
    pub(crate) unsettled: std::collections::BTreeMap<u64, shoal_builtin::services::Trigger>,
}

/// The capacity that the encoding buffer keeps. Ours: most outcomes are smaller.
const SCRATCH_BYTES: usize = 4_096;
/// The size of an allocation that outcomes share. It is freed with the last of them. Ours: ten or twenty accepts.
const SHARED_BYTES: usize = 1_024;

impl State {
    /// An empty state.
    pub fn new(bugs: Bugs) -> State {
        State {
            bugs,
            ..State::default()
        }
    }

    /// The format level of the ledger.
    pub fn level(&self) -> FormatLevel {
        self.format.level()
    }

    /// The hash of all modules.
    pub fn hash(&self) -> StateHash {
        self.charter
            .hash()
            .with(self.offers.hash())
            .with(self.runs.hash())
            .with(self.services.hash())
            .with(self.jobs.hash())
            .with(self.format.hash())
            .with(self.drains.hash())
            .with(self.records.hash())
            .with(self.kv.hash())
            .with(self.outcomes.hash())
    }

    /// Covers everything except the coordination store, the ledger's clock and the stored outcomes.
    pub(crate) fn scheduling_hash(&self) -> StateHash {
        self.charter
            .hash_without_clock()
            .with(self.offers.hash())
            .with(self.runs.hash())
            .with(self.services.hash())
            .with(self.jobs.hash())
            .with(self.format.hash())
            .with(self.drains.hash())
            .with(self.records.hash())
    }

    /// Caches the hashes of the rows that changed since the last entry, which [`State::hash`] would otherwise
    /// recompute. A row is hashed once, however many commands of an entry change it.
    pub fn hash_changed(&mut self) {
        self.offers.hash_changed();
        self.outcomes.hash_changed();
    }

    /// Checks all invariants, which reads every row.
    ///
    /// # Errors
    /// The first [`Violation`].
    pub fn check(&self) -> Result<(), Violation> {
        self.charter.check()?;
        self.offers.check()?;
        self.runs.check()?;
        self.services.check()?;
        self.jobs.check()?;
        self.format.check()?;
        self.check_drains()?;
        self.records.check()?;
        self.kv.check()?;
        self.outcomes.check()
    }

    /// The prefix of ids, where Mesos uses its master id.
    pub fn origin(&self) -> Origin {
        self.charter
            .identity()
            .map(|identity| identity.origin())
            .unwrap_or_default()
    }

    /// It rises with each restore or forced recovery.
    pub fn incarnation(&self) -> Incarnation {
        self.charter
            .identity()
            .map(|identity| identity.incarnation)
            .unwrap_or_default()
    }

    /// The outcome of a request, if it is still stored.
    pub fn outcome_of(&self, request: RequestId) -> Option<Outcome> {
        postcard::from_bytes(self.encoded_outcome_of(&request)?).ok()
    }

    /// The same in encoded form.
    pub fn encoded_outcome_of(&self, request: &RequestId) -> Option<&Bytes> {
        self.outcomes.get(request)
    }

    /// The agents whose sessions a node's master holds.
    pub fn sessions_of(&self, node: NodeId) -> Vec<(AgentId, Epoch)> {
        self.offers
            .agents()
            .filter(|(_, row)| row.presence.master() == Some(node))
            .map(|(agent, row)| (agent, row.epoch))
            .collect()
    }

    /// The master that holds an agent's session.
    pub(crate) fn session_holder(&self, agent: AgentId) -> Option<&MasterInfo> {
        let node = self.offers.agent(agent)?.presence.master()?;
        self.charter.master_on(node)
    }

    /// The subscriptions that a node's master holds.
    pub fn streams_of(&self, node: NodeId) -> Vec<(FrameworkId, StreamId)> {
        self.offers
            .streams_of(node)
            .map(|(framework, stream, _)| (framework.clone(), stream))
            .collect()
    }

    /// Applies one entry.
    ///
    /// # Errors
    /// The entry cannot be read by this version, and this replica must stop. Nothing changed, unless the
    /// error is [`DecodeError::UnknownCommand`].
    pub fn apply(
        &mut self,
        index: Index,
        data: &Bytes,
    ) -> Result<Vec<AppliedCommand>, DecodeError> {
        let entry = Entry::decode(data)?;
        let mut events = Vec::new();
        let mut applied = Vec::with_capacity(entry.commands.len());
        let mut commands = (0..).zip(entry.commands).peekable();
        while let Some((position, command)) = commands.next() {
            events.clear();
            let module = command.module;
            let following = commands.peek().map(|(_, command)| command);
            let next = self.apply_next((index, position), command, following, &mut events);
            if next.undecodable && !level1::skips_undecodable_commands(self.level()) {
                let command = position as usize;
                return Err(DecodeError::UnknownCommand { command, module });
            }
            applied.push(next);
        }
        self.hash_changed();
        Ok(applied)
    }

    /// Applies the next command of an entry, and appends its events. `following` is the command after it in that entry.
    pub fn apply_next(
        &mut self,
        at: (Index, u32),
        command: Command,
        following: Option<&Command>,
        events: &mut Vec<Event>,
    ) -> AppliedCommand {
        // Reconciling a service reads all of its instances, which is too much work for each agent.
        let is_status =
            |it: &Command| it.module == Offers::NUMBER && OffersCommand::is_status(&it.body);
        let defers = !level1::reconciles_after_each_agent(self.level())
            && is_status(&command)
            && following.is_some_and(is_status);
        let mut header = command.header;
        header.time = self.charter.advance(header.time);
        let level = self.level();
        // Only the command that raises the level has a header above the ledger's level.
        let decoded =
            LedgerCommand::decode_at(level.max(header.level()), command.module, &command.body);
        header.version = level.0;
        self.apply_command(at, &header, (decoded, defers), events)
    }

    pub(super) fn encode(&mut self, outcome: &Outcome) -> Bytes {
        self.scratch.clear();
        append_postcard(outcome, &mut self.scratch);
        let length = self.scratch.len();
        if self.arena.capacity() < length {
            self.arena = BytesMut::with_capacity(length.max(SHARED_BYTES));
        }
        self.arena.extend_from_slice(&self.scratch);
        self.scratch.shrink_to(SCRATCH_BYTES);
        self.arena.split().freeze()
    }
}
