//! The replicated state, which combines all ledger modules. Every replica applies the same entries to it.
//!
//! This file decodes and deduplicates commands. `apply` has the rules that span modules.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_api::call::Filters;
use shoal_api::job::JobRefusal;
use shoal_api::service::Deployed;
use shoal_api::{
    AgentId, Epoch, FormatLevel, FrameworkId, Incarnation, Index, NodeId, Origin, Plant, Plants,
    RequestId, RunId, RunRefusal, ServiceRefusal, StreamId,
};
use shoal_builtin::{Jobs, JobsCommand, Runs, RunsCommand, Services, ServicesCommand};
use shoal_kv::Kv;
use shoal_ledger::hash::append_postcard;
use shoal_ledger::records::{Records, Transaction};
use shoal_ledger::{
    Admission, Command, DecodeError, Entry, Header, Module, ModuleNumber, Outcomes, StateHash,
    Violation,
};
use shoal_offers::{AgentOrder, Context, DisconnectCause, Effect, Offers, OffersCommand, Refusal};

use crate::batch::{BATCH_MODULE, Step};
use crate::built_in::{Claims, RUNS_STREAM, of_built_in, runs_framework};
use crate::charter::{Charter, CharterChange, CharterCommand};
use crate::config::MasterInfo;
use crate::drains::{DrainCommand, Drains};
use crate::edge::PINS_MODULE;
use crate::event::{Event, What};
use crate::format::Format;
use crate::input::Refused;
use crate::narrate::{Cue, Story};
use crate::placed::{PLACED_MODULE, Placed};
use crate::{level1, life};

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
    pub(crate) plants: Plants,
    /// The buffer for encoding an outcome.
    scratch: Vec<u8>,
    /// The allocation that the next outcomes share.
    room: BytesMut,
    /// Services that wait to be reconciled after a series of status updates. Empty between entries.
    pub(crate) unsettled: std::collections::BTreeMap<u64, shoal_builtin::services::Trigger>,
}

/// The capacity that the encoding buffer keeps. Ours: most outcomes are smaller.
const SCRATCH_BYTES: usize = 4_096;
/// The size of an allocation that outcomes share. It is freed with the last of them. Ours: ten or twenty accepts.
const SHARED_BYTES: usize = 1_024;

/// The queues of the built-in frameworks before a command, to detect new pending work.
#[derive(Clone, Copy, Debug)]
struct Queued {
    runs: usize,
    /// The newest instance. A count would miss one pending instance replacing another.
    services: u64,
    jobs: usize,
    /// Absent before an accept, which cannot add a role to those that wait.
    job_queue: Option<StateHash>,
}

impl State {
    /// An empty state.
    pub fn new(plants: Plants) -> State {
        State {
            plants,
            ..State::default()
        }
    }

    /// The format level of the ledger.
    pub fn level(&self) -> FormatLevel {
        self.format.level()
    }

    fn queued(&self) -> Queued {
        Queued {
            runs: self.runs.queued(),
            services: self.services.newest(),
            jobs: self.jobs.queued(),
            job_queue: Some(self.jobs.queue_hash()),
        }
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

    fn apply_command(
        &mut self,
        (index, position): (Index, u32),
        header: &Header,
        (command, defers): (Option<LedgerCommand>, bool),
        events: &mut Vec<Event>,
    ) -> AppliedCommand {
        let mut applied = AppliedCommand {
            request: header.request,
            outcome: None,
            encoded: Bytes::new(),
            effects: Vec::new(),
            charter: CharterChange::Nothing,
            kv: Vec::new(),
            undecodable: false,
        };
        let is_new = match self.outcomes.admit(header) {
            Admission::Apply => Some(true),
            Admission::Repeat(bytes) if !self.plants.has(Plant::ApplyRetries) => {
                applied.outcome = postcard::from_bytes(&bytes).ok();
                applied.encoded = bytes;
                None
            }
            Admission::Repeat(_) => Some(false),
            Admission::Stale | Admission::Full => None,
        };
        applied.undecodable = is_new.is_some() && command.is_none();
        let mut join = Join {
            state: self,
            index,
            position,
            header,
            applied: &mut applied,
            events,
            defers,
        };
        let Some(is_new) = is_new else {
            if !join.state.unsettled.is_empty() {
                join.conclude(join.state.queued(), false);
            }
            return applied;
        };
        let outcome = join.apply(command);
        applied.encoded = self.encode(&outcome);
        if is_new {
            self.outcomes
                .record(&header.request, applied.encoded.clone());
        }
        applied.outcome = Some(outcome);
        applied
    }

    fn encode(&mut self, outcome: &Outcome) -> Bytes {
        self.scratch.clear();
        append_postcard(outcome, &mut self.scratch);
        let length = self.scratch.len();
        if self.room.capacity() < length {
            self.room = BytesMut::with_capacity(length.max(SHARED_BYTES));
        }
        self.room.extend_from_slice(&self.scratch);
        self.scratch.shrink_to(SCRATCH_BYTES);
        self.room.split().freeze()
    }
}

/// Applies one command across modules.
pub(crate) struct Join<'a> {
    pub(crate) state: &'a mut State,
    index: Index,
    position: u32,
    pub(crate) header: &'a Header,
    pub(crate) applied: &'a mut AppliedCommand,
    events: &'a mut Vec<Event>,
    /// Whether services are left in [`State::unsettled`] for the next command.
    pub(crate) defers: bool,
}

impl Join<'_> {
    fn apply(&mut self, command: Option<LedgerCommand>) -> Outcome {
        let mut before = self.state.queued();
        if let Some(
            LedgerCommand::Offers(OffersCommand::Accepted { .. }) | LedgerCommand::Placed(_),
        ) = command
        {
            before.job_queue = None;
        }
        let mut ticks = false;
        let links = command.as_ref().is_some_and(crate::named::names_volumes);
        let outcome = match command {
            Some(LedgerCommand::Offers(command)) => self.apply_offers_command(command),
            Some(LedgerCommand::Placed(placed)) => self.apply_placed(placed),
            Some(LedgerCommand::Runs(command)) => self.apply_runs(command),
            Some(LedgerCommand::Services(command)) => {
                ticks = matches!(
                    command,
                    ServicesCommand::Tick
                        | ServicesCommand::EndDelay(_)
                        | ServicesCommand::Steer { .. }
                );
                self.apply_services(command)
            }
            Some(LedgerCommand::Jobs(command)) => self.apply_jobs(command),
            Some(LedgerCommand::Batch(steps)) => self.apply_batch(steps),
            Some(LedgerCommand::Drains(command)) => self.apply_drains(command),
            Some(LedgerCommand::Records(writes)) => {
                Outcome::RecordsChanged(self.state.records.apply(writes))
            }
            Some(LedgerCommand::Kv(action)) => {
                let at = (self.state.incarnation(), self.header.wall);
                Outcome::Kv(shoal_ledger::Proto(self.state.kv.apply(
                    action,
                    at,
                    &mut self.applied.kv,
                )))
            }
            Some(LedgerCommand::PinsWanted(roles)) => self.want_pins(roles),
            Some(LedgerCommand::Charter(command)) => self.apply_charter(command),
            Some(LedgerCommand::LevelRaised(level)) => {
                self.state.format.raise(level);
                // This changes nothing in a ledger whose instances have indexes.
                if !level1::counts_instances(self.state.level()) {
                    self.state.services.assign_all_indexes(level);
                }
                self.recheck_pins();
                self.state.claim_all_hostnames();
                Outcome::Charter
            }
            None => Outcome::Malformed,
        };
        if links {
            self.link_volumes();
        }
        self.conclude(before, ticks);
        outcome
    }

    /// Lets the built-in frameworks react to the command.
    fn conclude(&mut self, before: Queued, ticks: bool) {
        self.subscribe_for_orphans();
        self.answer_for_built_in();
        self.follow_runs(before.runs);
        // A service whose delay is over waits as if it were new.
        self.follow_services(before.services, ticks);
        self.follow_jobs(before.jobs, before.job_queue);
    }

    pub(crate) fn tell(&mut self, what: What) {
        let wall = Some(self.header.wall);
        self.events.push(Event { wall, what });
    }

    /// Applies a command to the offers module, and records its effects and events.
    pub(crate) fn offers(
        &mut self,
        command: OffersCommand,
    ) -> Result<shoal_offers::Outcome, Refusal> {
        let cue = Cue::of(&command, &self.state.offers);
        let from = self.applied.effects.len();
        let context = Context {
            index: self.index,
            position: self.position,
            header: self.header,
            incarnation: self.state.incarnation(),
            origin: self.state.origin(),
            plants: self.state.plants,
        };
        let effects = &mut self.applied.effects;
        let result = self.state.offers.apply(&context, command, effects);
        let mut story = Story {
            wall: self.header.wall,
            events: &mut *self.events,
        };
        cue.tell(&result, &effects[from..], &self.state.offers, &mut story);
        result
    }

    pub(crate) fn apply_offers_command(&mut self, mut command: OffersCommand) -> Outcome {
        if of_built_in(self.header.level(), &command) {
            let why = "the built-in framework is the cluster's own";
            return Outcome::Offers(Err(Refusal::InvalidFramework(Arc::from(why))));
        }
        if let OffersCommand::AgentOrdered(AgentOrder::Reactivate { agent }) = command
            && self.state.drains.get(agent).is_some()
        {
            return self.cancel_drain(agent);
        }
        self.note_job_kill(&command);
        let has_volumes = self.locate_volumes(&mut command);
        let (OffersCommand::Accepted {
            claim: Some(claim),
            framework,
            stream,
            offers,
            ..
        }
        | OffersCommand::Operated {
            claim: Some(claim),
            framework,
            stream,
            offers,
            ..
        }) = &command
        else {
            return Outcome::Offers(self.offers(command));
        };
        let claims = Claims::read(framework, claim);
        let can_claim = match &claims {
            Claims::Slots(slots) => self.state.runs.can_claim(slots),
            Claims::Instances(instances) => self.can_claim_instances(instances),
            Claims::Runs(runs) => self.state.jobs.can_claim(runs),
        };
        if !can_claim || !has_volumes {
            let offers = offers
                .iter()
                .filter_map(|offer| offer.as_ref().ok().copied())
                .collect();
            let back = OffersCommand::Declined {
                framework: framework.clone(),
                stream: *stream,
                offers,
                filters: Filters {
                    refuse: Duration::ZERO,
                },
            };
            // A refusal means that the offers are already rescinded.
            let _ = self.offers(back);
            return Outcome::SlotsTaken;
        }
        let makes = matches!(command, OffersCommand::Operated { .. });
        let offer = offers.first().and_then(|offer| offer.as_ref().ok());
        let offer = offer.filter(|_| makes).copied();
        let row = offer.and_then(|offer| self.state.offers.offer(offer));
        let made_on = row.map(|row| row.offer.agent);
        let result = self.offers(command);
        if let Ok(shoal_offers::Outcome::Accepted { launched, .. }) = &result {
            self.place_launched(&claims, launched);
        }
        if let (Claims::Instances(claims), Some(agent)) = (&claims, made_on) {
            self.leave_no_home(claims, agent);
        }
        Outcome::Offers(result)
    }

    fn apply_runs(&mut self, command: RunsCommand) -> Outcome {
        let wall = self.header.wall;
        match command {
            RunsCommand::Create(spec) => {
                let (name, count) = (Arc::clone(&spec.name), spec.count);
                let created = self.state.runs.create(wall, *spec);
                if let Ok(run) = created {
                    self.tell(What::RunCreated { run, name, count });
                }
                Outcome::RunCreated(created)
            }
            RunsCommand::CreateWithSecrets(spec, secrets) => {
                let outcome = self.apply_runs(RunsCommand::Create(spec));
                if let Outcome::RunCreated(Ok(run)) = outcome {
                    self.state.runs.set_secrets(run, secrets);
                }
                outcome
            }
            RunsCommand::CreateWithDemands(spec, secrets, demands) => {
                let outcome = self.apply_runs(RunsCommand::CreateWithSecrets(spec, secrets));
                if let Outcome::RunCreated(Ok(run)) = outcome {
                    self.state.runs.set_demands(run, demands);
                    self.enable_regions();
                }
                outcome
            }
            RunsCommand::Kill(run) => {
                let placed = match self.state.runs.kill(wall, run) {
                    Ok(placed) => placed,
                    Err(refusal) => return Outcome::RunKilled(Err(refusal)),
                };
                self.tell(What::RunKillOrdered { run });
                for slot in placed {
                    self.end_slot(slot);
                }
                Outcome::RunKilled(Ok(()))
            }
        }
    }

    fn apply_charter(&mut self, command: CharterCommand) -> Outcome {
        let change = self.state.charter.apply(command);
        match &change {
            CharterChange::Founded => {
                self.tell(What::ClusterFounded);
                self.subscribe(runs_framework(), "shoal runs", RUNS_STREAM);
            }
            CharterChange::Restarted(node) => {
                self.tell(What::MasterRestarted { node: *node });
                self.end_older_life(*node);
            }
            CharterChange::LifeBegan(nodes) => {
                self.tell(What::MastersChanged);
                for node in nodes {
                    self.end_older_life(*node);
                }
                let incarnation = self.state.incarnation();
                let last = life::last_run(incarnation);
                self.state.runs.begin_life(last);
                self.fail_waiting_runs();
                (self.state.kv).begin_incarnation(incarnation, &mut self.applied.kv);
                self.state.services.begin_life(last);
                self.begin_recovery(last);
                let now = self.moment();
                self.state.jobs.begin_life(last, now);
            }
            CharterChange::Masters => self.tell(What::MastersChanged),
            CharterChange::Nothing | CharterChange::Ring => {}
        }
        self.enable_regions();
        self.applied.charter = change;
        Outcome::Charter
    }

    /// Closes the sessions and streams of a master's previous generation.
    fn end_older_life(&mut self, node: NodeId) {
        for (agent, epoch) in self.state.sessions_of(node) {
            // A refusal means that the session is already closed.
            let _ = self.offers(OffersCommand::SessionClosed {
                agent,
                epoch,
                restarting: None,
            });
        }
        for (framework, stream) in self.state.streams_of(node) {
            let cause = DisconnectCause::HolderDied;
            let _ = self.offers(OffersCommand::Disconnected {
                framework,
                stream,
                cause,
            });
        }
    }
}
