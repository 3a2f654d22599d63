//! The history of one task, in order. It comes from the retained events, and from the task's ledger
//! row for the time before them.

use std::sync::Arc;

use http::StatusCode;
use shoal_api::{AgentId, FrameworkId, OfferId, RunId, Slot, TaskId, TaskKey, Timestamp, UpdateId};
use shoal_http::reply;
use shoal_master::{
    EntryEvents, Event, EventKind, Position, Refused, Reported, State, View, runs_framework,
};
use shoal_offers::{CompletedTask, Report, TaskRow};
use shoal_serve_core::visibility::Seen;
use shoal_v1::timeline::{RecordedStep, TaskFit, TaskTimeline, TimelineEntry, TimelineTask};

use super::events::{object, status};
use super::{Call, Outcome, refusal, runs, task_list};

/// An event and its position.
type Told<'a> = (Position, &'a Event);

/// What the ledger has of a task.
enum Found<'a> {
    /// It has a row.
    Live(&'a TaskKey, &'a TaskRow),
    /// It has ended.
    Ended(&'a CompletedTask),
    /// A slot of a run that waits, or ended before it was placed.
    Slot(Slot),
    /// The ledger never had the task, or has forgotten it.
    Nothing,
}

impl Found<'_> {
    fn key(&self) -> Option<&TaskKey> {
        match self {
            Found::Live(key, _) => Some(key),
            Found::Ended(ended) => Some(&ended.assignment.key),
            Found::Slot(_) | Found::Nothing => None,
        }
    }

    fn agent(&self) -> Option<AgentId> {
        match self {
            Found::Live(_, row) => Some(row.assignment.agent),
            Found::Ended(ended) => Some(ended.assignment.agent),
            Found::Slot(_) | Found::Nothing => None,
        }
    }
}

pub(super) async fn timeline(call: &Call<'_>, name: &str) -> Outcome {
    let task = TaskId::new(name).map_err(|error| {
        let error = error.to_string();
        Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", ""))
    })?;
    let view = call.view().await?;
    // Both steps scan all retained events, which would block an async thread.
    let (board, named) = (Arc::clone(&call.api.board), call.parameter("framework"));
    let (state, wanted, sight) = (Arc::clone(&view.state), task.clone(), call.sight());
    let looked = tokio::task::spawn_blocking(move || {
        let oldest = board.events().oldest();
        let kept = board.events().read(oldest, usize::MAX).unwrap_or_default();
        let framework = match named {
            Some(name) => super::names::framework_named(&state, &sight, &name),
            None => whose(&state, &kept, &wanted),
        }?;
        match is_seen(&Seen::new(&state, &sight), &framework, &wanted) {
            true => Ok((framework, kept, oldest)),
            false => Err(Box::new(refusal(&Refused::NoSuchTask(wanted)))),
        }
    });
    let (framework, kept, oldest) = looked.await.map_err(|_| super::busy())??;
    let write = move |view: &View| {
        let found = find(&view.state, &framework, &task);
        let story = Story {
            state: &view.state,
            framework,
            task,
            found,
            kept: &kept,
            oldest,
        };
        story.document()
    };
    call.written(view, write).await
}

/// Whether the caller sees a task, or the slot of a run that has none.
fn is_seen(seen: &Seen<'_>, framework: &FrameworkId, task: &TaskId) -> bool {
    match Slot::of_task(task).filter(|_| *framework == runs_framework()) {
        Some(slot) => seen.run(slot.run),
        None => seen.task(framework, task.as_str()),
    }
}

/// The framework that owns the named task. It must be unique.
fn whose(
    state: &State,
    kept: &[Arc<EntryEvents>],
    task: &TaskId,
) -> Result<FrameworkId, Box<reply::Reply>> {
    let offers = &state.offers;
    let live = offers.frameworks().map(|(id, _)| id);
    let mut found: Vec<FrameworkId> = live
        .filter(|id| offers.find_task(id, task).is_some())
        .cloned()
        .collect();
    let ended = offers.completed_tasks().map(|ended| &ended.assignment.key);
    found.extend(
        ended
            .filter(|key| key.task == *task)
            .map(|key| key.framework.clone()),
    );
    if super::tasks::slot_named(state, task).is_some() {
        found.push(runs_framework());
    }
    if found.is_empty() {
        let events = kept.iter().flat_map(|entry| &entry.events);
        let about = events.filter(|event| event.what.task() == Some(task.as_str()));
        found.extend(about.filter_map(|event| event.what.framework().cloned()));
    }
    found.sort_unstable();
    found.dedup();
    match found.len() {
        0 => Err(Box::new(refusal(&Refused::NoSuchTask(task.clone())))),
        1 => Ok(found.remove(0)),
        several => {
            let ids: Vec<&str> = found.iter().map(FrameworkId::as_str).collect();
            Err(Box::new(reply::problem(
                StatusCode::CONFLICT,
                format!("{several} frameworks have a task {task}"),
                ids.join(", "),
                "select one as FRAMEWORK/TASK",
            )))
        }
    }
}

fn find<'a>(state: &'a State, framework: &FrameworkId, task: &TaskId) -> Found<'a> {
    if let Some(live) = state.offers.find_task(framework, task) {
        return Found::Live(live.key, live.row);
    }
    let ended = state.offers.completed_tasks().rev().find(|ended| {
        let key = &ended.assignment.key;
        key.framework == *framework && key.task == *task
    });
    if let Some(ended) = ended {
        return Found::Ended(ended);
    }
    match super::tasks::slot_named(state, task) {
        Some(slot) if *framework == runs_framework() => Found::Slot(slot),
        Some(_) | None => Found::Nothing,
    }
}

/// The inputs of a timeline.
struct Story<'a> {
    state: &'a State,
    framework: FrameworkId,
    task: TaskId,
    found: Found<'a>,
    kept: &'a [Arc<EntryEvents>],
    oldest: Position,
}

impl Story<'_> {
    fn document(&self) -> TaskTimeline {
        let state = self.state;
        let events = self.events();
        let launched =
            (events.iter()).any(|(_, event)| matches!(event.what, EventKind::TaskLaunched { .. }));
        let mut timeline = self.of_the_row(&events, launched);
        timeline.extend(events.iter().map(|(at, event)| TimelineEntry::Event {
            event: Box::new(object(*at, event)),
        }));
        let placed = |task| Some(TimelineTask::Task(Box::new(task)));
        let task = match &self.found {
            Found::Live(key, row) => placed(task_list::task(state, key, row)),
            Found::Ended(ended) => placed(task_list::completed(state, ended)),
            Found::Slot(slot) => {
                let row = state.runs.slot(*slot);
                row.map(|row| TimelineTask::Slot(runs::slot(state, &row.state)))
            }
            Found::Nothing => None,
        };
        TaskTimeline {
            id: self.task.to_string(),
            framework: self.framework.to_string(),
            task,
            timeline,
            unacknowledged: self.unacknowledged(),
            waits: self.waits(),
            unknown: self.unknown(launched),
            oldest: self.oldest.to_string(),
        }
    }

    /// The events of this launch of the task id, and those that led to it, in order.
    fn events(&self) -> Vec<Told<'_>> {
        let about = |what: &EventKind| {
            what.task() == Some(self.task.as_str()) && what.framework() == Some(&self.framework)
        };
        let mut own: Vec<Told<'_>> = self.all().filter(|(_, event)| about(&event.what)).collect();
        let launches = |what: &EventKind| matches!(what, EventKind::TaskLaunched { .. });
        if let Some(key) = self.found.key() {
            let this = |(_, event): &Told<'_>| matches!(&event.what, EventKind::TaskLaunched { task, .. } if task == key);
            if let Some(at) = own.iter().position(this) {
                own.drain(..at);
            }
            if let Some(next) = own
                .iter()
                .skip(1)
                .position(|(_, event)| launches(&event.what))
            {
                own.truncate(next + 1);
            }
        }
        let paid = own.first().and_then(|(_, event)| offers_of(&event.what));
        let offers: Vec<OfferId> = paid.map(<[OfferId]>::to_vec).unwrap_or_default();
        let (first, last) = match (own.first(), own.last()) {
            (Some(first), Some(last)) => (first.0, last.0),
            _ => (self.oldest, self.oldest),
        };
        let ended = matches!(self.found, Found::Ended(_));
        let run = self.run();
        let agent = self.found.agent();
        let around = self.all().filter(|(at, event)| {
            let what = &event.what;
            let offered = matches!(what, EventKind::OfferMade(offer) if offers.contains(&offer.id));
            let accepted = matches!(what, EventKind::OffersAccepted { offers: used, .. }
                if !used.is_empty() && at.index == first.index && used[..] == offers[..]);
            let of_run = matches!(what,
                EventKind::RunCreated { run: one, .. } | EventKind::RunKillOrdered { run: one }
                if run == Some(*one));
            let of_agent = what.name().starts_with("agent_")
                && what.agent() == agent
                && *at > first
                && (!ended || *at < last);
            offered || accepted || of_run || of_agent
        });
        let mut all: Vec<Told<'_>> = around.collect();
        all.append(&mut own);
        all.sort_by_key(|(at, _)| *at);
        all
    }

    fn all(&self) -> impl Iterator<Item = Told<'_>> {
        self.kept.iter().flat_map(|entry| {
            entry.events.iter().zip(0..).map(|(event, number)| {
                let index = entry.index;
                (Position { index, number }, event)
            })
        })
    }

    fn run(&self) -> Option<RunId> {
        let slot = Slot::of_task(&self.task)?;
        (self.framework == runs_framework()).then_some(slot.run)
    }

    /// The entries that come from the row, because they are older than the retained events.
    fn of_the_row(&self, events: &[Told<'_>], launched: bool) -> Vec<TimelineEntry> {
        let told = |name: &str| events.iter().any(|(_, event)| event.what.name() == name);
        let mut all = Vec::new();
        if let Some(run) = self.run().and_then(|run| self.state.runs.run(run))
            && !told("run_created")
        {
            all.push((run.created, RecordedStep::RunCreated));
        }
        let statuses: &[Report] = match &self.found {
            Found::Live(_, row) => {
                if !launched {
                    all.push((row.launched, RecordedStep::TaskLaunched));
                }
                if let Some(kill) = row.kill_order().filter(|_| !told("task_kill_ordered")) {
                    all.push((kill.since, RecordedStep::TaskKillOrdered));
                }
                &row.statuses
            }
            Found::Ended(ended) => &ended.statuses,
            Found::Slot(_) | Found::Nothing => &[],
        };
        let seen: Vec<UpdateId> = events
            .iter()
            .filter_map(|(_, event)| reported(&event.what))
            .collect();
        for report in statuses.iter().filter(|report| !seen.contains(&report.id)) {
            all.push((report.timestamp, of_report(report)));
        }
        all.sort_by_key(|(time, _)| *time);
        let entry = |(time, step): (Timestamp, _)| TimelineEntry::Row {
            id: (),
            index: (),
            time: time.as_seconds(),
            step,
        };
        all.into_iter().map(entry).collect()
    }

    /// The states of the updates that the framework has not acknowledged, whether or not they were
    /// sent.
    fn unacknowledged(&self) -> Vec<String> {
        match &self.found {
            Found::Live(_, row) => row
                .pending
                .iter()
                .map(|report| report.state.as_str().to_owned())
                .collect(),
            Found::Ended(_) | Found::Slot(_) | Found::Nothing => Vec::new(),
        }
    }

    /// For a task that waits for an offer: which agents could hold it.
    fn waits(&self) -> Option<TaskFit> {
        let Found::Slot(slot) = self.found else {
            return None;
        };
        let state = self.state;
        let waiting = state
            .runs
            .slot(slot)
            .is_some_and(|row| matches!(row.state, shoal_api::SlotState::Waiting));
        let run = state.runs.run(slot.run).filter(|_| waiting)?;
        let wanted = &run.spec.resources;
        let connected = || state.offers.agents().filter(|(_, row)| row.has_room());
        let large = connected().filter(|(_, row)| row.info.resources.contains(wanted));
        let free = connected().filter(|(_, row)| row.free.contains(wanted));
        Some(TaskFit {
            resources: wanted.to_string(),
            agents: connected().count(),
            large_enough: large.count(),
            free_enough: free.count(),
        })
    }

    /// Messages about the parts of the history that are no longer retained.
    fn unknown(&self, launched: bool) -> Vec<String> {
        let mut unknown = Vec::new();
        let placed = !matches!(self.found, Found::Slot(_));
        if placed && !launched {
            unknown.push(format!(
                "offers, acknowledgements and ledger positions before {}: this master retains no \
                 earlier events",
                self.oldest
            ));
        }
        if !launched && matches!(self.found, Found::Ended(_)) {
            unknown.push("when it was launched, and who requested its termination".to_owned());
        }
        if matches!(self.found, Found::Nothing) {
            unknown.push(
                "its task record: the task was never created, or is no longer retained".to_owned(),
            );
        }
        unknown
    }
}

fn offers_of(what: &EventKind) -> Option<&[OfferId]> {
    let EventKind::TaskLaunched { offers, .. } = what else {
        return None;
    };
    Some(offers)
}

fn reported(what: &EventKind) -> Option<UpdateId> {
    let EventKind::TaskStatus { report, .. } = what else {
        return None;
    };
    report.as_ref().map(|report| report.update)
}

fn of_report(report: &Report) -> RecordedStep {
    let reported = Reported {
        update: report.id,
        source: report.source.clone(),
        reason: report.reason,
        message: Arc::clone(&report.message),
        timestamp: report.timestamp,
        exit: report.exit,
    };
    let status = status(report.state, Some(&reported));
    RecordedStep::TaskStatus { status }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use shoal_api::task::Assignment;
    use shoal_api::{Index, LaunchIndex, Origin, Resources, Role, Source, TaskSpec, TaskState};
    use shoal_ledger::Sealed;
    use shoal_master::KilledBy;
    use shoal_offers::{KillOrder, Standing};

    use super::*;

    const AGENT: AgentId = AgentId {
        origin: Origin(1),
        number: 0,
    };

    fn key() -> TaskKey {
        TaskKey {
            framework: FrameworkId::new("f").unwrap(),
            task: TaskId::new("t").unwrap(),
            launch: LaunchIndex(2),
        }
    }

    fn row() -> TaskRow {
        let spec = TaskSpec {
            id: key().task,
            name: Arc::from("t"),
            resources: Resources::parse("cpus:1").unwrap(),
            command: None,
            environment: shoal_api::Environment::default(),
            user: None,
            kill_grace: None,
            unsupported: None,
            raw: bytes::Bytes::new(),
            demands: shoal_api::Demands::default(),
        };
        let assignment = Assignment {
            key: key(),
            agent: AGENT,
            role: Role::any(),
            spec: Arc::new(spec),
            framework_user: Arc::from(""),
            framework_name: Arc::from("f"),
        };
        let second = |seconds: i64| Timestamp::from_nanos(seconds * 1_000_000_000);
        let running = Report {
            sequence: 1,
            id: UpdateId(7),
            state: TaskState::Running,
            source: Source::Executor,
            reason: None,
            message: Arc::from(""),
            timestamp: second(20),
            exit: None,
        };
        TaskRow {
            assignment: Sealed::new(Arc::new(assignment)),
            reported: TaskState::Running,
            sequence: 1,
            statuses: vec![running.clone()],
            pending: vec![running],
            kill: Some(Box::new(KillOrder {
                grace: None,
                since: second(30),
            })),
            unreachable_since: None,
            standing: Standing::Launched,
            launched: second(10),
        }
    }

    fn told(kept: &[Arc<EntryEvents>]) -> Value {
        let (state, key, row) = (State::default(), key(), row());
        let story = Story {
            state: &state,
            framework: key.framework.clone(),
            task: key.task.clone(),
            found: Found::Live(&key, &row),
            kept,
            oldest: Position {
                index: Index(50),
                number: 0,
            },
        };
        json!(story.document())
    }

    fn kinds(document: &Value) -> Vec<(&str, &str)> {
        let entries = document["timeline"].as_array().unwrap().iter();
        entries
            .map(|entry| {
                let known = entry["known_by"].as_str().unwrap();
                (entry["type"].as_str().unwrap(), known)
            })
            .collect()
    }

    #[test]
    fn what_events_do_not_reach_back_to_is_told_from_the_row() {
        let document = told(&[]);
        let wanted = [
            ("task_launched", "row"),
            ("task_status", "row"),
            ("task_kill_ordered", "row"),
        ];
        assert_eq!(kinds(&document), wanted);
        assert_eq!(document["unacknowledged"], json!(["TASK_RUNNING"]));
        let unknown = document["unknown"][0].as_str().unwrap();
        assert!(unknown.contains("positions before 50.0"), "{unknown}");
    }

    #[test]
    fn events_and_row_are_told_once_and_another_use_of_the_id_is_left_out() {
        let event = |what| Event { wall: None, what };
        let launched = |launch| {
            let task = TaskKey {
                launch: LaunchIndex(launch),
                ..key()
            };
            event(EventKind::TaskLaunched {
                task,
                agent: AGENT,
                offers: Arc::from([]),
            })
        };
        let killed = event(EventKind::TaskKillOrdered {
            task: key(),
            agent: AGENT,
            by: KilledBy::Operator,
            grace: None,
        });
        let kept = EntryEvents {
            index: Index(60),
            events: vec![launched(1), launched(2), killed, launched(3)],
        };
        let document = told(&[Arc::new(kept)]);
        let wanted = [
            ("task_status", "row"),
            ("task_launched", "event"),
            ("task_kill_ordered", "event"),
        ];
        assert_eq!(kinds(&document), wanted);
        assert_eq!(document["timeline"][1]["id"], "60.1");
        assert_eq!(document["unknown"], json!([]));
    }
}
