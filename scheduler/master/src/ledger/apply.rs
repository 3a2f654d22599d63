//! Dispatches one command to its module, and applies the rules that span modules: the claims of an accept, the
//! reactions of the built-in frameworks, and the effects of a master's restart.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::Filters;
use shoal_api::{Bug, Index, NodeId};
use shoal_builtin::{RunsCommand, ServicesCommand};
use shoal_ledger::{Admission, Header, StateHash};
use shoal_offers::{AgentOrder, Context, DisconnectCause, OffersCommand, Refusal};

use super::built_in::{Claims, RUNS_STREAM, runs_framework, targets_built_in};
use super::compat::level1;
use super::events::offers::{EventSink, Summary};
use super::events::{Event, EventKind};
use super::incarnation::last_run;
use super::metadata::{CharterChange, CharterCommand};
use super::state::{AppliedCommand, LedgerCommand, Outcome, State};
use super::volumes::named::names_volumes;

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

/// Applies one command across modules.
pub(crate) struct Applier<'a> {
    pub(crate) state: &'a mut State,
    index: Index,
    position: u32,
    pub(crate) header: &'a Header,
    pub(crate) applied: &'a mut AppliedCommand,
    events: &'a mut Vec<Event>,
    /// Whether services are left in [`State::unsettled`] for the next command.
    pub(crate) defers: bool,
}

impl Applier<'_> {
    fn apply(&mut self, command: Option<LedgerCommand>) -> Outcome {
        let mut before = self.state.queued();
        if let Some(
            LedgerCommand::Offers(OffersCommand::Accepted { .. }) | LedgerCommand::Placed(_),
        ) = command
        {
            before.job_queue = None;
        }
        let mut ticks = false;
        let links = command.as_ref().is_some_and(names_volumes);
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
                let before = self.state.level();
                self.state.format.raise(level);
                // This changes nothing in a ledger whose instances have indexes.
                if !level1::counts_instances(self.state.level()) {
                    self.state.services.assign_all_indexes(level);
                }
                self.begin_directories(before);
                self.state.jobs.adopt_default_delivery(before, level);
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
        self.deliver_to_built_in();
        self.sync_run_demand(before.runs);
        // A service whose delay is over waits as if it were new.
        self.sync_service_demand(before.services, ticks);
        self.sync_job_demand(before.jobs, before.job_queue);
    }

    pub(crate) fn emit(&mut self, what: EventKind) {
        let wall = Some(self.header.wall);
        self.events.push(Event { wall, what });
    }

    /// Applies a command to the offers module, and records its effects and events.
    pub(crate) fn offers(
        &mut self,
        command: OffersCommand,
    ) -> Result<shoal_offers::Outcome, Refusal> {
        let summary = Summary::of(&command, &self.state.offers);
        let from = self.applied.effects.len();
        let context = Context {
            index: self.index,
            position: self.position,
            header: self.header,
            incarnation: self.state.incarnation(),
            origin: self.state.origin(),
            bugs: self.state.bugs,
        };
        let effects = &mut self.applied.effects;
        let result = self.state.offers.apply(&context, command, effects);
        let mut sink = EventSink {
            wall: self.header.wall,
            events: &mut *self.events,
        };
        summary.emit(&result, &effects[from..], &self.state.offers, &mut sink);
        result
    }

    pub(crate) fn apply_offers_command(&mut self, mut command: OffersCommand) -> Outcome {
        if targets_built_in(self.header.level(), &command) {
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
            self.release_unused_homes(claims, agent);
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
                    self.emit(EventKind::RunCreated { run, name, count });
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
                self.emit(EventKind::RunKillOrdered { run });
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
                self.emit(EventKind::ClusterFounded);
                self.subscribe(runs_framework(), "shoal runs", RUNS_STREAM);
            }
            CharterChange::Restarted(node) => {
                self.emit(EventKind::MasterRestarted { node: *node });
                self.close_previous_generation(*node);
            }
            CharterChange::LifeBegan(nodes) => {
                self.emit(EventKind::MastersChanged);
                for node in nodes {
                    self.close_previous_generation(*node);
                }
                let incarnation = self.state.incarnation();
                let last = last_run(incarnation);
                self.state.runs.begin_incarnation(last);
                self.fail_waiting_runs();
                (self.state.kv).begin_incarnation(incarnation, &mut self.applied.kv);
                self.state.services.counters.begin_incarnation(last);
                self.begin_recovery(last);
                let now = self.moment();
                self.state.jobs.begin_incarnation(last, now);
            }
            CharterChange::Masters => self.emit(EventKind::MastersChanged),
            CharterChange::Nothing | CharterChange::Ring => {}
        }
        self.enable_regions();
        self.applied.charter = change;
        Outcome::Charter
    }

    /// Closes the sessions and streams of a master's previous generation.
    fn close_previous_generation(&mut self, node: NodeId) {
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

impl State {
    pub(super) fn apply_command(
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
            Admission::Repeat(bytes) if !self.bugs.has(Bug::ApplyRetries) => {
                applied.outcome = postcard::from_bytes(&bytes).ok();
                applied.encoded = bytes;
                None
            }
            Admission::Repeat(_) => Some(false),
            Admission::Stale | Admission::Full => None,
        };
        applied.undecodable = is_new.is_some() && command.is_none();
        let mut applier = Applier {
            state: self,
            index,
            position,
            header,
            applied: &mut applied,
            events,
            defers,
        };
        let Some(is_new) = is_new else {
            if !applier.state.unsettled.is_empty() {
                applier.conclude(applier.state.queued(), false);
            }
            return applied;
        };
        let outcome = applier.apply(command);
        applied.encoded = self.encode(&outcome);
        if is_new {
            self.outcomes
                .record(&header.request, applied.encoded.clone());
        }
        applied.outcome = Some(outcome);
        applied
    }

    fn queued(&self) -> Queued {
        Queued {
            runs: self.runs.queued(),
            services: self.services.counters.last_instance(),
            jobs: self.jobs.queued(),
            job_queue: Some(self.jobs.queue_hash()),
        }
    }
}
