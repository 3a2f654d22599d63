//! The ledger module of one-off runs, with one row per run and one per task (*slot*).
//!
//! A slot is placed once: an accept lists the slots that it claims, and is refused unless all of them are waiting.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::secret::Secret;
use shoal_api::task::Demand;
use shoal_api::{
    AgentId, Exit, Role, RunId, RunRefusal, RunSpec, Slot, SlotState, TaskState, Timestamp,
};
use shoal_ledger::{
    Module, ModuleNumber, Row, SectionId, Snapshot, SnapshotError, StateHash, Table, TableNumber,
    Violation, Writer,
};

use crate::fleet::Fleet;
use crate::limits::{ENDED_RUNS, ENDED_SLOTS};
use crate::placement::{Filter, Needs, role_in};

/// A command to this module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunsCommand {
    /// Create a run; its number is the outcome.
    Create(Box<RunSpec>),
    /// Kill a run. Waiting slots end immediately, and the tasks of placed ones are killed.
    Kill(RunId),
    /// Create a run whose tasks receive these secrets. Requires format level 2.
    CreateWithSecrets(Box<RunSpec>, Vec<Secret>),
    /// Create a run with secrets, and with a role or constraints. Requires format level 3.
    CreateWithDemands(Box<RunSpec>, Vec<Secret>, Vec<Demand>),
}

impl RunsCommand {
    /// Creates a run with secrets. It requires format level 3 only if there are demands.
    pub fn create_with(spec: Box<RunSpec>, secrets: Vec<Secret>, demands: Vec<Demand>) -> Self {
        match demands.is_empty() {
            true => RunsCommand::CreateWithSecrets(spec, secrets),
            false => RunsCommand::CreateWithDemands(spec, secrets, demands),
        }
    }
}

/// A run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRow {
    pub spec: Arc<RunSpec>,
    /// By the leader's wall clock.
    pub created: Timestamp,
    /// Slots that have not ended.
    pub unfinished: u32,
    /// Whether a kill was requested.
    pub killed: bool,
}

/// One task of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotRow {
    pub state: SlotState,
}

/// The value of a table that is used as a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark;

/// A counter's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Count(u64);

/// The secrets that the tasks of a run receive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SecretsRow(Vec<Secret>);

/// The role and the constraints of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct DemandsRow(Vec<Demand>);

impl Row for DemandsRow {}
impl Row for RunRow {}
impl Row for SecretsRow {}
impl Row for SlotRow {}
impl Row for Mark {}
impl Row for Count {}

/// The version of all of this module's snapshot sections.
const VERSION: u16 = 2;

const fn section(table: u16) -> SectionId {
    SectionId {
        module: Runs::NUMBER,
        table: TableNumber(table),
    }
}

/// The key of a stored counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Counter {
    /// The last run's number.
    LastRun,
    /// Slots that have not ended.
    Active,
    /// Slots of the finished runs that are retained.
    EndedSlots,
}

/// The module's state. A clone is a snapshot view that shares all rows.
///
/// # Invariants
/// - a slot is in `queue` exactly if its state is `Waiting`;
/// - a run's `unfinished` counts its slots that have not ended; a run with none is in `ended`;
/// - `Active` is the sum of all `unfinished`, `EndedSlots` the count of the slots of ended runs.
#[derive(Clone, Debug)]
pub struct Runs {
    runs: Table<RunId, RunRow>,
    slots: Table<Slot, SlotRow>,
    queue: Table<Slot, Mark>,
    ended: Table<RunId, Mark>,
    counters: Table<Counter, Count>,
    secrets: Table<RunId, SecretsRow>,
    demands: Table<RunId, DemandsRow>,
}

impl Default for Runs {
    fn default() -> Runs {
        Runs {
            runs: Table::new(section(1)),
            slots: Table::new(section(2)),
            queue: Table::new(section(3)),
            ended: Table::new(section(4)),
            counters: Table::new(section(5)),
            secrets: Table::new(section(6)),
            demands: Table::new(section(7)),
        }
    }
}

impl Runs {
    pub fn run(&self, run: RunId) -> Option<&RunRow> {
        self.runs.get(&run)
    }

    /// The secrets that the tasks of a run receive.
    pub fn secrets(&self, run: RunId) -> &[Secret] {
        self.secrets.get(&run).map_or(&[], |row| &row.0)
    }

    /// Attaches secrets to a run that was just created.
    pub fn set_secrets(&mut self, run: RunId, secrets: Vec<Secret>) {
        if !secrets.is_empty() {
            self.secrets.insert(run, SecretsRow(secrets));
        }
    }

    /// The role and the constraints of a run.
    pub fn demands_of(&self, run: RunId) -> &[Demand] {
        self.demands.get(&run).map_or(&[], |row| &row.0)
    }

    /// Attaches a role and constraints to a run that was just created.
    pub fn set_demands(&mut self, run: RunId, demands: Vec<Demand>) {
        self.demands.insert(run, DemandsRow(demands));
    }

    /// The placement filter of a run. Its constraints count the tasks that have not ended.
    pub fn filter<'a>(&'a self, run: RunId, row: &'a RunRow, fleet: &dyn Fleet) -> Filter<'a> {
        let needs = Needs::run(&row.spec, self.demands_of(run));
        let slots = (!needs.constraints.is_empty()).then(|| self.slots_of(run));
        let slots = slots.into_iter().flatten();
        let placed = slots.filter_map(|(_, row)| match row.state {
            SlotState::Placed { agent, .. } => Some(agent),
            SlotState::Waiting | SlotState::Ended { .. } => None,
        });
        Filter::new(needs, fleet, placed)
    }

    /// The runs that have waiting slots, oldest first.
    pub(crate) fn waiting_runs(&self) -> impl Iterator<Item = (RunId, &RunRow)> {
        let from = |run| Some(self.queue.range(Slot { run, number: 0 }..).next()?.0.run);
        let all = std::iter::successors(from(RunId(0)), move |run| from(RunId(run.0 + 1)));
        all.filter_map(|run| Some((run, self.run(run)?)))
    }

    pub(crate) fn waiting_slots(&self, run: RunId) -> impl Iterator<Item = Slot> {
        let slot = |number| Slot { run, number };
        (self.queue.range(slot(0)..=slot(u32::MAX))).map(|(slot, _)| *slot)
    }

    /// The roles of the runs that have waiting slots.
    pub fn roles_waiting(&self) -> BTreeSet<Role> {
        let has_default = (self.waiting_runs()).any(|(run, _)| !self.demands.contains(&run));
        let own = self.demands.iter();
        let own = own.filter(|(run, _)| self.waiting_slots(**run).next().is_some());
        let own = own.map(|(_, row)| role_in(&row.0));
        own.chain(has_default.then(Role::any)).collect()
    }

    /// All retained runs, oldest first.
    pub fn runs(&self) -> impl Iterator<Item = (&RunId, &RunRow)> {
        self.runs.iter()
    }

    pub fn slot(&self, slot: Slot) -> Option<&SlotRow> {
        self.slots.get(&slot)
    }

    /// The slots of one run, in order.
    pub fn slots_of(&self, run: RunId) -> impl Iterator<Item = (&Slot, &SlotRow)> {
        let slot = |number| Slot { run, number };
        self.slots.range(slot(0)..=slot(u32::MAX))
    }

    /// Slots that wait for an offer, oldest run first.
    pub fn waiting(&self) -> impl Iterator<Item = Slot> + '_ {
        self.queue.iter().map(|(slot, _)| *slot)
    }

    /// How many slots wait for an offer.
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Whether any slot waits for an offer.
    pub fn is_waiting(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Begins a new incarnation of the cluster. Runs are numbered above `last`, so that their task ids differ from
    /// those of runs that a restore lost.
    pub fn begin_incarnation(&mut self, last: u64) {
        let last = last.max(self.counter(Counter::LastRun));
        self.set(Counter::LastRun, last);
    }

    /// Creates a run.
    ///
    /// # Errors
    /// [`RunRefusal`]; nothing changed.
    pub fn create(&mut self, wall: Timestamp, spec: RunSpec) -> Result<RunId, RunRefusal> {
        spec.check()?;
        let active = self.counter(Counter::Active);
        if active + u64::from(spec.count) > RunSpec::ACTIVE_MAX {
            return Err(RunRefusal::TooMany(active));
        }
        let run = RunId(self.counter(Counter::LastRun) + 1);
        self.set(Counter::LastRun, run.0);
        self.set(Counter::Active, active + u64::from(spec.count));
        for number in 0..spec.count {
            let slot = Slot { run, number };
            let state = SlotState::Waiting;
            self.slots.insert(slot, SlotRow { state });
            self.queue.insert(slot, Mark);
        }
        let unfinished = spec.count;
        let row = RunRow {
            spec: Arc::new(spec),
            created: wall,
            unfinished,
            killed: false,
        };
        self.runs.insert(run, row);
        Ok(run)
    }

    /// Ends a run's waiting slots, and returns the placed ones for the caller to kill.
    ///
    /// # Errors
    /// [`RunRefusal::NotFound`]; nothing changed.
    pub fn kill(&mut self, wall: Timestamp, run: RunId) -> Result<Vec<Slot>, RunRefusal> {
        if self.runs.update(&run, |row| row.killed = true).is_none() {
            return Err(RunRefusal::NotFound(run));
        }
        let slots = self.slots_of(run);
        let placed = slots.filter(|(_, row)| matches!(row.state, SlotState::Placed { .. }));
        let placed = placed.map(|(slot, _)| *slot).collect();
        for slot in Vec::from_iter(self.waiting_slots(run)) {
            let message = Arc::from("killed before it was placed");
            self.end(slot, None, TaskState::Killed, None, message, wall);
        }
        Ok(placed)
    }

    /// Whether an accept may claim these slots: all are waiting, and none is repeated.
    pub fn can_claim(&self, slots: &[Slot]) -> bool {
        let mut seen: Vec<Slot> = slots.to_vec();
        seen.sort_unstable();
        seen.dedup();
        seen.len() == slots.len() && slots.iter().all(|slot| self.queue.get(slot).is_some())
    }

    /// Records the launch of a claimed slot.
    pub fn placed(&mut self, slot: Slot, agent: AgentId) {
        let was = self.queue.remove(&slot);
        assert!(was.is_some(), "slot {slot:?} is placed without waiting");
        let state = SlotState::Placed {
            agent,
            state: TaskState::Staging,
        };
        self.slots.insert(slot, SlotRow { state });
    }

    /// Handles a status update. It is ignored unless the slot is placed.
    pub fn observe(
        &mut self,
        slot: Slot,
        state: TaskState,
        exit: Option<Exit>,
        message: &Arc<str>,
        wall: Timestamp,
    ) {
        let Some(&SlotState::Placed { agent, .. }) = self.slot(slot).map(|row| &row.state) else {
            return;
        };
        if state.is_terminal() {
            self.end(slot, Some(agent), state, exit, Arc::clone(message), wall);
        } else {
            let state = SlotState::Placed { agent, state };
            self.slots.insert(slot, SlotRow { state });
        }
    }

    /// Fails a slot whose launch was invalid. It is ignored unless the slot is waiting.
    pub fn reject(&mut self, slot: Slot, message: &Arc<str>, wall: Timestamp) {
        if self.queue.contains(&slot) {
            let message = Arc::clone(message);
            self.end(slot, None, TaskState::Error, None, message, wall);
        }
    }

    fn end(
        &mut self,
        slot: Slot,
        agent: Option<AgentId>,
        state: TaskState,
        exit: Option<Exit>,
        message: Arc<str>,
        at: Timestamp,
    ) {
        self.queue.remove(&slot);
        let ended = SlotState::Ended {
            agent,
            state,
            exit,
            message,
            at,
        };
        self.slots.insert(slot, SlotRow { state: ended });
        self.set(Counter::Active, self.counter(Counter::Active) - 1);
        let left = self.runs.update(&slot.run, |row| {
            row.unfinished -= 1;
            (row.unfinished, row.spec.count)
        });
        if let Some((0, count)) = left {
            self.ended.insert(slot.run, Mark);
            let retained = self.counter(Counter::EndedSlots) + u64::from(count);
            self.set(Counter::EndedSlots, retained);
            self.forget_oldest();
        }
    }

    /// Evicts finished runs beyond the retention limits. The newest always stays.
    fn forget_oldest(&mut self) {
        while self.ended.len() > 1
            && (self.ended.len() > ENDED_RUNS || self.counter(Counter::EndedSlots) > ENDED_SLOTS)
        {
            let Some(run) = self.ended.first().map(|(run, _)| *run) else {
                return;
            };
            self.ended.remove(&run);
            self.secrets.remove(&run);
            self.demands.remove(&run);
            if let Some(row) = self.runs.remove(&run) {
                for number in 0..row.spec.count {
                    self.slots.remove(&Slot { run, number });
                }
                let retained = self.counter(Counter::EndedSlots) - u64::from(row.spec.count);
                self.set(Counter::EndedSlots, retained);
            }
        }
    }

    fn counter(&self, counter: Counter) -> u64 {
        self.counters.get(&counter).map_or(0, |count| count.0)
    }

    fn set(&mut self, counter: Counter, value: u64) {
        self.counters.insert(counter, Count(value));
    }
}

impl Module for Runs {
    const NUMBER: ModuleNumber = ModuleNumber(2);

    fn hash(&self) -> StateHash {
        self.runs
            .hash()
            .with(self.slots.hash())
            .with(self.queue.hash())
            .with(self.ended.hash())
            .with(self.counters.hash())
            .with(self.secrets.hash())
            .with(self.demands.hash())
    }

    fn write(&self, writer: &mut Writer) {
        self.runs.write(VERSION, writer);
        self.slots.write(VERSION, writer);
        self.queue.write(VERSION, writer);
        self.ended.write(VERSION, writer);
        self.counters.write(VERSION, writer);
        self.secrets.write_unless_empty(VERSION, writer);
        self.demands.write_unless_empty(VERSION, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Runs, SnapshotError> {
        Ok(Runs {
            runs: Table::read(section(1), VERSION, snapshot)?,
            slots: Table::read(section(2), VERSION, snapshot)?,
            queue: Table::read(section(3), VERSION, snapshot)?,
            ended: Table::read(section(4), VERSION, snapshot)?,
            counters: Table::read(section(5), VERSION, snapshot)?,
            secrets: Table::read_or_empty(section(6), VERSION, snapshot)?,
            demands: Table::read_or_empty(section(7), VERSION, snapshot)?,
        })
    }

    fn check(&self) -> Result<(), Violation> {
        let violation = |invariant, detail| {
            Err(Violation {
                module: Runs::NUMBER,
                invariant,
                detail,
            })
        };
        let (mut active, mut ended_slots) = (0, 0);
        for (run, row) in self.runs.iter() {
            let (mut unfinished, mut slots) = (0, 0);
            for (slot, slot_row) in self.slots_of(*run) {
                slots += 1;
                let waits = slot_row.state == SlotState::Waiting;
                if waits != self.queue.contains(slot) {
                    return violation("waiting slots are queued", format!("{slot:?}"));
                }
                unfinished += u32::from(!matches!(slot_row.state, SlotState::Ended { .. }));
            }
            if slots != row.spec.count || unfinished != row.unfinished {
                return violation("a run counts its slots", format!("run {run}"));
            }
            if (unfinished == 0) != self.ended.contains(run) {
                return violation("runs without open slots have ended", format!("run {run}"));
            }
            active += u64::from(unfinished);
            if unfinished == 0 {
                ended_slots += u64::from(row.spec.count);
            }
        }
        if active != self.counter(Counter::Active)
            || ended_slots != self.counter(Counter::EndedSlots)
        {
            return violation("counters follow rows", format!("{active} {ended_slots}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Command, Resources};

    use super::*;

    fn spec(count: u32) -> RunSpec {
        RunSpec {
            name: Arc::from("sleep"),
            command: Command::Shell(Arc::from("sleep 1")),
            environment: Vec::new(),
            resources: Resources::parse("cpus:0.1;mem:32").unwrap(),
            user: None,
            kill_grace: None,
            count,
            image: None,
            priority: None,
        }
    }

    fn agent() -> AgentId {
        AgentId {
            origin: shoal_api::Origin(1),
            number: 0,
        }
    }

    #[test]
    fn a_slot_is_claimed_once_and_ends_once() {
        let mut runs = Runs::default();
        let wall = Timestamp::from_nanos(1);
        let run = runs.create(wall, spec(2)).unwrap();
        let slots: Vec<Slot> = runs.waiting().collect();
        assert!(runs.can_claim(&slots));
        assert!(!runs.can_claim(&[slots[0], slots[0]]));
        runs.placed(slots[0], agent());
        assert!(!runs.can_claim(&slots));
        let message = Arc::from("");
        runs.observe(slots[0], TaskState::Running, None, &message, wall);
        runs.observe(
            slots[0],
            TaskState::Finished,
            Some(Exit::Code(0)),
            &message,
            wall,
        );
        runs.observe(
            slots[0],
            TaskState::Failed,
            Some(Exit::Code(1)),
            &message,
            wall,
        );
        assert!(matches!(
            runs.slot(slots[0]).unwrap().state,
            SlotState::Ended {
                state: TaskState::Finished,
                ..
            }
        ));
        assert_eq!(runs.kill(wall, run), Ok(vec![]));
        assert_eq!(runs.run(run).unwrap().unfinished, 0);
        runs.check().unwrap();
    }

    #[test]
    fn ended_runs_are_forgotten_beyond_the_bound() {
        let mut runs = Runs::default();
        let wall = Timestamp::from_nanos(1);
        for _ in 0..ENDED_RUNS + 3 {
            let run = runs.create(wall, spec(1)).unwrap();
            runs.kill(wall, run).unwrap();
        }
        assert_eq!(runs.runs().count(), ENDED_RUNS);
        assert!(runs.run(RunId(3)).is_none());
        runs.check().unwrap();
    }

    #[test]
    fn a_snapshot_restores_the_same_hash() {
        let mut runs = Runs::default();
        runs.create(Timestamp::from_nanos(1), spec(100)).unwrap();
        let mut writer = Writer::new();
        runs.write(&mut writer);
        let mut snapshot = Snapshot::open(&writer.finish(runs.hash())).unwrap();
        let back = Runs::read(&mut snapshot).unwrap();
        snapshot.finish(back.hash()).unwrap();
        back.check().unwrap();
    }
}
