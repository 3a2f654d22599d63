//! Runs the passes of moves and restores.
//!
//! Each pass first claims an attempt number in the ledger. The ledger accepts only the result of the newest attempt, and
//! the target agent refuses older ones, so the passes of a deposed leader are harmless.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{AgentId, InstanceId, Instant, ServiceId, Timestamp};
use shoal_builtin::ServicesCommand;
pub use shoal_builtin::services::transfers::VolumePair;
use shoal_builtin::services::transfers::{
    Phase, Transfer, begin_pass, pass_failed, pass_succeeded, start,
};
use shoal_master::{Answer, Request, State, View};

use crate::failovers::Failovers;
use crate::limits::{
    CUTOVER_ABSENCE, CUTOVER_STOP, EARLY_PASSES, LEADER_TICK, PASS_RETRY, SHORT_PASS,
};
use crate::snapshots::record::SnapshotRecord;
use crate::{Controller, Inputs, Round};

/// One copy of the differences between a source and a target.
#[derive(Clone, Debug)]
pub struct Pass {
    /// The id of the transfer.
    pub transfer: u64,
    /// No other pass of the transfer has this number.
    pub attempt: u64,
    /// The agent that sends. In a restore it holds the snapshot, and may be the target.
    pub from: AgentId,
    /// The agent that receives.
    pub to: AgentId,
    /// The snapshot, in a restore.
    pub snapshot: Option<String>,
    /// What to copy.
    pub volumes: Vec<VolumePair>,
    /// No task uses the source. The pass must leave a verified and durable copy in the target volumes.
    pub is_final: bool,
    /// The services whose images the target must pull during this pass.
    pub prefetch: Vec<ServiceId>,
}

/// What the shell does.
#[derive(Debug)]
pub enum Effect {
    /// Run a pass, and send a [`Report`].
    Run(Box<Pass>),
    /// Abort the pass of this transfer.
    Abort(u64),
    /// Log that a transfer has ended.
    Ended(Box<Transfer>),
}

/// The result of a pass.
#[derive(Debug)]
pub struct Report {
    /// The id of the transfer.
    pub transfer: u64,
    /// The attempt of the pass.
    pub attempt: u64,
    /// Whether it succeeded.
    pub result: Result<(), String>,
}

/// The controller.
#[derive(Debug, Default)]
pub struct Transfers {
    tracked: BTreeMap<u64, Tracked>,
    failovers: Failovers,
}

/// What the leader knows about the current attempt of a transfer.
#[derive(Debug, Default)]
struct Tracked {
    attempt: u64,
    since: Instant,
    activity: Activity,
    passes: u32,
    /// Since when one of the two agents has had no session.
    absent: Option<Instant>,
    retry_at: Instant,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Activity {
    #[default]
    Idle,
    Running,
    Reported(Result<(), String>),
}

impl Controller for Transfers {
    const INTERVAL: Duration = LEADER_TICK;
    /// The pass to run if the request succeeds.
    type Purpose = Option<Box<Pass>>;
    type Effect = Effect;
    type Report = Report;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let state = &view.state;
        if !self.tracked.is_empty() || shoal_master::transfers::any_active(&state.records) {
            let inputs = Inputs::default().module(&state.services);
            return Some(inputs.module(&state.offers));
        }
        // A failover needs a snapshot, so other clusters run no rounds.
        let has_snapshots = state.records.version::<SnapshotRecord>().0 > 0;
        let inputs = Inputs::default().tables(state.services.definitions_hash());
        (has_snapshots || self.failovers.has_work)
            .then(|| inputs.records::<SnapshotRecord>(&state.records))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (state, now) = (&*round.view.state, round.now);
        let transfers = &state.services.volumes.transfers;
        self.tracked.retain(|id, own| {
            let transfer = transfers.get(*id);
            if own.activity == Activity::Running
                && transfer.is_none_or(|it| it.attempt != own.attempt)
            {
                round.effects.push(Effect::Abort(*id));
            }
            let ended = transfer.filter(|it| !it.phase().is_active());
            round
                .effects
                .extend(ended.map(|it| Effect::Ended(Box::new(it.clone()))));
            transfer.is_some() && ended.is_none()
        });
        if let Some(failover) = self
            .failovers
            .next(state, (now, round.calendar), &mut round.wake)
        {
            (round.requests).push_back((Request::ChangeServices(start(failover)), None));
        }
        for transfer in transfers.active().filter(|it| !it.is_in_doubt) {
            let own = self.tracked.entry(transfer.id).or_default();
            // No pass runs, and so no restore completes, while the source may have a lease.
            own.retry_at = (self
                .failovers
                .lease_end(state, transfer)
                .unwrap_or_default())
            .max(own.retry_at);
            if own.attempt != transfer.attempt {
                (own.attempt, own.since, own.activity) = (transfer.attempt, now, Activity::Idle);
            }
            if let Some((command, pass)) = own.next(transfer, state, now) {
                round
                    .requests
                    .push_back((Request::ChangeServices(command), pass));
            }
            let ends = [own.retry_at, own.since + CUTOVER_STOP].into_iter();
            let ends = ends.chain(own.absent.map(|since| since + CUTOVER_ABSENCE));
            ends.filter(|end| now < *end)
                .for_each(|end| round.wake.at(end));
        }
    }

    fn answered(&mut self, round: &mut Round<Self>, pass: Option<Box<Pass>>, answer: Answer) {
        if let (Some(pass), Answer::Done) = (pass, answer)
            && let Some(own) = self.tracked.get_mut(&pass.transfer)
        {
            (own.attempt, own.since, own.activity) = (pass.attempt, round.now, Activity::Running);
            own.passes += 1;
            round.effects.push(Effect::Run(pass));
        }
    }

    fn reported(&mut self, report: Report) {
        if let Some(own) = self
            .tracked
            .get_mut(&report.transfer)
            .filter(|it| it.attempt == report.attempt)
        {
            own.activity = Activity::Reported(report.result);
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        self.failovers = Failovers::default();
        std::mem::take(&mut self.tracked)
            .into_keys()
            .map(Effect::Abort)
            .collect()
    }
}

impl Tracked {
    fn next(
        &mut self,
        transfer: &Transfer,
        state: &State,
        now: Instant,
    ) -> Option<(ServicesCommand, Option<Box<Pass>>)> {
        let (id, attempt, phase) = (transfer.id, transfer.attempt, transfer.phase());
        let fail = |why: &str| Some((pass_failed(id, attempt, why), None));
        let away = [transfer.to(), transfer.sender()]
            .into_iter()
            .find(|it| !state.has_session(*it));
        self.absent = away.map(|_| self.absent.unwrap_or(now));
        if let Activity::Reported(Err(why)) = &self.activity {
            self.retry_at = now + PASS_RETRY;
            return fail(why);
        }
        if let Some((agent, since)) = away.zip(self.absent) {
            let why = format!("agent {} is not connected", state.agent_label(agent));
            let is_cutover = phase != Phase::Copying && !transfer.restores_lost();
            let is_news = is_cutover || transfer.error.as_ref() != Some(&why);
            return fail(&why).filter(|_| is_news && since + CUTOVER_ABSENCE <= now);
        }
        if phase == Phase::Stopping {
            return fail("the tasks that use the volumes did not end in time")
                .filter(|_| self.since + CUTOVER_STOP <= now);
        }
        // Another early pass leaves less for the final one, during which the service is down.
        let repeats =
            phase == Phase::Copying && self.passes < EARLY_PASSES && self.since + SHORT_PASS < now;
        match self.activity {
            Activity::Running => None,
            Activity::Idle if now < self.retry_at => None,
            Activity::Reported(_) if !repeats => Some((pass_succeeded(id, attempt), None)),
            Activity::Idle | Activity::Reported(_) => match next_pass(transfer, state) {
                Some(pass) => Some((begin_pass(id, attempt), Some(Box::new(pass)))),
                None => fail("the volumes changed during the copy; start again"),
            },
        }
    }
}

fn next_pass(transfer: &Transfer, state: &State) -> Option<Pass> {
    let (services, is_final) = (&state.services, transfer.phase() == Phase::Finishing);
    let users = services.services_using(transfer.subjects()).into_iter();
    let users =
        users.filter(|_| !transfer.is_in_place() && (!is_final || transfer.restores_lost()));
    let users = users.filter_map(|service| services.service_of(InstanceId { service, number: 0 }));
    Some(Pass {
        transfer: transfer.id,
        attempt: transfer.attempt + 1,
        from: transfer.sender(),
        to: transfer.to(),
        snapshot: transfer.snapshot.clone(),
        volumes: services.volume_pairs(transfer, &state.fleet())?,
        is_final,
        prefetch: users.map(|(id, _)| id.clone()).collect(),
    })
}
