//! Fires scheduled jobs, places their runs on responsive agents, and reports launches that may be lost.
//!
//! The jobs module derives the consequences during apply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::job::{Delivery, JobRunId, JobSpec, Overlap};
use shoal_api::member::MemberStatus;
use shoal_api::offer::Offer;
use shoal_api::{AgentId, AgentInfo, FormatLevel, Instant, NodeId, Timestamp};
use shoal_builtin::jobs::{self, Stage};
use shoal_builtin::{JobsCommand, Plan};

use crate::ledger::state::LedgerCommand;
use crate::replication::Replica;
use crate::replication::proposals::Decision;
use crate::sessions::run_starts::REDIALS_WITHIN;

/// The most jobs fired in one pass. The others follow in the next entry. Ours.
const FIRED_AT_ONCE: usize = 1_000;
/// A pass fires no further job once it has computed this many scheduled times, such as after a long outage. Ours.
const TIMES_AT_ONCE: u32 = 10_000;
/// How long after its launch a run is moved at the earliest. It covers a report that its master cannot commit
/// (`sessions::run_starts`), and then one dial that times out after 2 s.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a master may be silent before its agents count as unresponsive. Their reports cannot reach the leader,
/// whatever gossip shows. Ours.
const MASTER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a new leader waits for the status of a run that may have ended during the election. Ours.
const STATUS_GRACE: Duration = Duration::from_secs(5);

/// What this leader has proposed for jobs, and which nodes respond to it.
#[derive(Debug, Default)]
pub(super) struct JobDispatcher {
    /// When this leader took over.
    since: Instant,
    /// The scheduled time of each job whose firing is in flight.
    fired: BTreeMap<u64, Timestamp>,
    /// Runs that were already reported as possibly lost.
    reported_lost: BTreeSet<JobRunId>,
    /// When each other master last responded to this leader.
    answered: BTreeMap<NodeId, Instant>,
    /// Since when each agent with an unconfirmed launch has been unresponsive.
    silent: BTreeMap<AgentId, Instant>,
}

impl JobDispatcher {
    pub(super) fn new(since: Instant) -> JobDispatcher {
        JobDispatcher {
            since,
            ..JobDispatcher::default()
        }
    }

    /// Whether an agent and the master that holds its session are both responsive.
    fn is_responsive(&self, replica: &Replica, agent: AgentId) -> bool {
        let Some(row) = replica.state.offers.agent(agent) else {
            return false;
        };
        // An agent outside gossip, for example behind NAT, is judged by its session alone.
        let answers = |node: NodeId| match replica.members.status(node) {
            Some(MemberStatus::Alive | MemberStatus::Leaving) | None => true,
            Some(MemberStatus::Suspect | MemberStatus::Failed | MemberStatus::Left) => false,
        };
        let master = row.presence.master();
        answers(row.info.node)
            && master
                .is_some_and(|master| answers(master) && self.is_master_responsive(replica, master))
    }

    /// Whether a master has recently responded to this leader.
    fn is_master_responsive(&self, replica: &Replica, master: NodeId) -> bool {
        let last = self.answered.get(&master).copied().unwrap_or(self.since);
        master == replica.config.node || replica.now.since(last) < MASTER_TIMEOUT
    }

    /// Records which masters are active in Raft.
    pub(super) fn track_masters(&mut self, replica: &Replica) {
        let progress = replica.quorum.progress();
        let charter = &replica.state.charter;
        let active = progress.iter().filter(|peer| peer.active);
        let active = active.filter_map(|peer| Some(charter.master(peer.id)?.node));
        self.answered.extend(active.map(|node| (node, replica.now)));
    }

    /// Whether the run that would make a job skip may have ended during the election, and is not reported yet.
    fn awaits_status(&self, replica: &Replica, job: u64, spec: &JobSpec) -> bool {
        let timeout = spec
            .lateness
            .map_or(STATUS_GRACE, |most| STATUS_GRACE.min(most / 2));
        let mut runs = replica.state.jobs.runs_of(job);
        spec.overlap == Overlap::Skip
            && replica.now.since(self.since) < timeout
            && runs.any(|(_, run)| matches!(run.stage, Stage::Placed { .. }) && run.is_blocking())
    }

    /// Proposes each due time of a job once per term. Apply ignores duplicates.
    pub(super) fn fire_jobs(&mut self, replica: &mut Replica) {
        let wall = replica.wall;
        let due = replica.state.jobs.due_at(wall);
        let new = due.filter(|(from, job)| self.fired.get(job) != Some(from));
        let new: Vec<_> = new.take(FIRED_AT_ONCE).collect();
        let mut times: u32 = 0;
        for (from, job) in new {
            let jobs = &replica.state.jobs;
            let Some((_, row)) = jobs.numbered(job) else {
                continue;
            };
            if self.awaits_status(replica, job, &row.spec) {
                continue;
            }
            let Some(found) = jobs.find_due(job, wall, replica.state.level()) else {
                continue;
            };
            times = times.saturating_add(found.times());
            let unheard = match row.spec.delivery {
                Delivery::Once | Delivery::AtLeastOnce => self.unheard(replica, job),
                Delivery::AtMostOnce | Delivery::Local => Vec::new(),
            };
            let command = LedgerCommand::Jobs(JobsCommand::Fire {
                job,
                from,
                found,
                unheard,
            });
            if replica.decide(command, Decision::Other).is_none() {
                return;
            }
            self.fired.insert(job, from);
            if times >= TIMES_AT_ONCE {
                break;
            }
        }
        let jobs = &replica.state.jobs;
        self.fired.retain(|job, from| {
            let row = jobs.numbered(*job);
            row.is_some_and(|(_, row)| row.next == Some(*from))
        });
    }

    /// The runs of a job on unresponsive agents.
    fn unheard(&self, replica: &Replica, job: u64) -> Vec<JobRunId> {
        let runs = replica.state.jobs.runs_of(job);
        let placed = runs.filter(|(_, run)| match run.stage {
            Stage::Placed { agent, .. } => !self.is_responsive(replica, agent),
            Stage::Paused | Stage::Behind | Stage::Waiting => false,
        });
        placed.map(|(id, _)| id).collect()
    }

    /// Reports unconfirmed launches on agents that have stayed unresponsive.
    pub(super) fn report_lost_launches(&mut self, replica: &mut Replica) {
        let wall = replica.wall;
        let is_old = |staged: Timestamp| shoal_builtin::has_elapsed(staged, LAUNCH_TIMEOUT, wall);
        let sent: Vec<_> = replica.state.jobs.sent().collect();
        let mut unheard = BTreeSet::from_iter(sent.iter().map(|(_, _, agent)| *agent));
        unheard.retain(|agent| !self.is_responsive(replica, *agent));
        let now = replica.now;
        self.silent.retain(|agent, _| unheard.contains(agent));
        for agent in unheard {
            self.silent.entry(agent).or_insert(now);
        }
        let is_lost = |agent: &AgentId| {
            let since = self.silent.get(agent);
            since.is_some_and(|since| now.since(*since) >= REDIALS_WITHIN)
        };
        let silent = sent
            .iter()
            .filter(|(_, staged, agent)| is_old(*staged) && is_lost(agent));
        let silent: Vec<JobRunId> = silent.map(|(id, _, _)| *id).collect();
        let jobs = &replica.state.jobs;
        self.reported_lost.retain(|id| jobs.run(*id).is_some());
        let new = silent
            .into_iter()
            .filter(|id| self.reported_lost.insert(*id));
        let new: Vec<JobRunId> = new.collect();
        if !new.is_empty() {
            let command = LedgerCommand::Jobs(JobsCommand::Doubt(new.clone()));
            if replica.decide(command, Decision::Other).is_none() {
                // Too many commands are pending, so the next check retries.
                self.reported_lost.retain(|id| !new.contains(id));
            }
        }
    }

    /// Places the pending runs, using only the offers of responsive agents.
    pub(super) fn plan_jobs(&self, replica: &Replica, offers: &[Offer]) -> Plan<JobRunId> {
        let heard = offers
            .iter()
            .filter(|offer| self.is_responsive(replica, offer.agent));
        let level_of = |agent: &AgentInfo| {
            // An agent of a remote site is not in the masters' gossip.
            let process = replica.members.process(agent.node);
            let process = process.filter(|_| !agent.is_confined());
            process.map_or(FormatLevel::of_agent(&agent.version), |process| {
                process.level
            })
        };
        jobs::place(&replica.state.jobs, &replica.state.fleet(), heard, level_of)
    }

    /// When the next job is due.
    pub(super) fn next_job(&self, replica: &Replica) -> Option<Instant> {
        let (at, job) = replica.state.jobs.next_time()?;
        // An overdue job is retried at the next regular wakeup.
        let wait = u64::try_from(at.as_nanos().saturating_sub(replica.wall.as_nanos())).ok()?;
        let is_ahead = wait > 0 && self.fired.get(&job) != Some(&at);
        is_ahead.then(|| replica.now + Duration::from_nanos(wait))
    }
}

/// Resumes the schedules that a clock which was ahead has moved into the future.
pub(super) fn rewind_jobs(replica: &mut Replica) {
    let rewinds = replica.state.jobs.find_rewinds(replica.wall);
    for rewind in Vec::from_iter(rewinds.take(FIRED_AT_ONCE)) {
        let command = JobsCommand::Rewind(shoal_ledger::Proto(rewind));
        replica.decide(LedgerCommand::Jobs(command), Decision::Other);
    }
}
