//! Fires scheduled jobs, places their runs on responsive agents, and reports launches that may be lost.
//!
//! The jobs module derives the consequences during apply.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::job::{Delivery, JobRunId, JobSpec, Overlap};
use shoal_api::member::MemberStatus;
use shoal_api::offer::Offer;
use shoal_api::{AgentId, AgentInfo, FormatLevel, Instant, NodeId, Timestamp};
use shoal_builtin::jobs::{self, Stage};
use shoal_builtin::{JobsCommand, Plan};

use crate::ledger::state::LedgerCommand;
use crate::master::Master;
use crate::replication::proposals::Decision;
use crate::sessions::run_starts::REDIALS_WITHIN;

/// The most jobs fired in one pass. The others follow in the next entry. Ours.
const FIRED_AT_ONCE: usize = 1_000;
/// The most scheduled times computed in one pass, after a long time without a leader. Ours.
const TIMES_AT_ONCE: u32 = 10_000;
/// How long after its launch a run is moved at the earliest. It covers a report that its master cannot commit
/// (`starts.rs`), and then one dial that times out after 2 s.
const SAYS_WITHIN: Duration = Duration::from_secs(4);
/// How long a master may be silent before its agents count as unresponsive. Their reports cannot reach the leader,
/// whatever gossip shows. Ours.
const ANSWERS_WITHIN: Duration = Duration::from_millis(1_500);
/// How long a new leader waits for the status of a run that may have ended during the election. Ours.
const TOLD_WITHIN: Duration = Duration::from_secs(5);

impl Master {
    /// Whether an agent and the master that holds its session are both responsive.
    fn hears(&self, agent: AgentId) -> bool {
        let Some(row) = self.state.offers.agent(agent) else {
            return false;
        };
        // An agent outside gossip, for example behind NAT, is judged by its session alone.
        let answers = |node: NodeId| match self.members.status(node) {
            Some(MemberStatus::Alive | MemberStatus::Leaving) | None => true,
            Some(MemberStatus::Suspect | MemberStatus::Failed | MemberStatus::Left) => false,
        };
        let master = row.presence.master();
        answers(row.info.node)
            && master.is_some_and(|master| answers(master) && self.has_ear_of(master))
    }

    /// Whether a master has recently responded to this leader.
    fn has_ear_of(&self, master: NodeId) -> bool {
        let Some(lead) = self.lead.as_ref().filter(|_| master != self.config.node) else {
            return true;
        };
        let last = lead.answered.get(&master).copied().unwrap_or(lead.since);
        self.now.since(last) < ANSWERS_WITHIN
    }

    /// Records which masters are active in Raft.
    pub(crate) fn hear_masters(&mut self) {
        let progress = self.quorum.progress();
        let charter = &self.state.charter;
        let active = progress.iter().filter(|peer| peer.active);
        let active = active.filter_map(|peer| Some(charter.master(peer.id)?.node));
        if let Some(lead) = &mut self.lead {
            lead.answered.extend(active.map(|node| (node, self.now)));
        }
    }

    /// Whether the run that would make a job skip may have ended during the election, and is not reported yet.
    fn may_be_free(&self, job: u64, spec: &JobSpec) -> bool {
        let Some(lead) = &self.lead else { return false };
        let patience = spec
            .lateness
            .map_or(TOLD_WITHIN, |most| TOLD_WITHIN.min(most / 2));
        let mut runs = self.state.jobs.runs_of(job);
        spec.overlap == Overlap::Skip
            && self.now.since(lead.since) < patience
            && runs.any(|(_, run)| matches!(run.stage, Stage::Placed { .. }) && run.is_in_the_way())
    }

    /// Proposes each due time of a job once per term. Apply ignores duplicates.
    pub(crate) fn fire_jobs(&mut self) {
        let wall = self.wall;
        let Some(lead) = &mut self.lead else { return };
        let due = self.state.jobs.due_at(wall);
        let new = due.filter(|(from, job)| lead.fired.get(job) != Some(from));
        let new: Vec<_> = new.take(FIRED_AT_ONCE).collect();
        let mut times: u32 = 0;
        for (from, job) in new {
            let Some((_, row)) = self.state.jobs.numbered(job) else {
                continue;
            };
            if self.may_be_free(job, &row.spec) {
                continue;
            }
            let Some(found) = self.state.jobs.find_due(job, wall, self.state.level()) else {
                continue;
            };
            times = times.saturating_add(found.times());
            let unheard = match row.spec.delivery {
                Delivery::Once | Delivery::AtLeastOnce => self.unheard(job),
                Delivery::AtMostOnce | Delivery::Local => Vec::new(),
            };
            let command = LedgerCommand::Jobs(JobsCommand::Fire {
                job,
                from,
                found,
                unheard,
            });
            if self.decide(command, Decision::Other).is_none() {
                return;
            }
            if let Some(lead) = &mut self.lead {
                lead.fired.insert(job, from);
            }
            if times >= TIMES_AT_ONCE {
                break;
            }
        }
        if let Some(lead) = &mut self.lead {
            let jobs = &self.state.jobs;
            lead.fired.retain(|job, from| {
                let row = jobs.numbered(*job);
                row.is_some_and(|(_, row)| row.next == Some(*from))
            });
        }
    }

    /// Resumes the schedules that a clock which was ahead has moved into the future.
    pub(crate) fn rewind_jobs(&mut self) {
        let rewinds = self.state.jobs.find_rewinds(self.wall).take(FIRED_AT_ONCE);
        for rewind in rewinds.collect::<Vec<_>>() {
            let command = JobsCommand::Rewind(shoal_ledger::Proto(rewind));
            self.decide(LedgerCommand::Jobs(command), Decision::Other);
        }
    }

    /// The runs of a job on unresponsive agents.
    fn unheard(&self, job: u64) -> Vec<JobRunId> {
        let placed = self
            .state
            .jobs
            .runs_of(job)
            .filter(|(_, run)| match run.stage {
                Stage::Placed { agent, .. } => !self.hears(agent),
                Stage::Paused | Stage::Behind | Stage::Waiting => false,
            });
        placed.map(|(id, _)| id).collect()
    }

    /// Reports unconfirmed launches on agents that have stayed unresponsive.
    pub(crate) fn doubt_runs(&mut self) {
        let wall = self.wall;
        let is_old = |staged: Timestamp| shoal_builtin::has_elapsed(staged, SAYS_WITHIN, wall);
        let sent: Vec<_> = self.state.jobs.sent().collect();
        let agents: BTreeSet<AgentId> = sent.iter().map(|(_, _, agent)| *agent).collect();
        let unheard = agents.into_iter().filter(|agent| !self.hears(*agent));
        let unheard: BTreeSet<AgentId> = unheard.collect();
        let now = self.now;
        let Some(lead) = &mut self.lead else { return };
        lead.silent.retain(|agent, _| unheard.contains(agent));
        for agent in unheard {
            lead.silent.entry(agent).or_insert(now);
        }
        let is_lost = |agent: &AgentId| {
            let since = lead.silent.get(agent);
            since.is_some_and(|since| now.since(*since) >= REDIALS_WITHIN)
        };
        let silent = sent
            .iter()
            .filter(|(_, staged, agent)| is_old(*staged) && is_lost(agent));
        let silent: Vec<JobRunId> = silent.map(|(id, _, _)| *id).collect();
        let jobs = &self.state.jobs;
        lead.doubted.retain(|id| jobs.run(*id).is_some());
        let new = silent.into_iter().filter(|id| lead.doubted.insert(*id));
        let new: Vec<JobRunId> = new.collect();
        if !new.is_empty() {
            let command = LedgerCommand::Jobs(JobsCommand::Doubt(new.clone()));
            if self.decide(command, Decision::Other).is_none()
                && let Some(lead) = &mut self.lead
            {
                // Too many commands are pending, so the next check retries.
                lead.doubted.retain(|id| !new.contains(id));
            }
        }
    }

    /// Places the pending runs, using only the offers of responsive agents.
    pub(crate) fn plan_jobs(&self, offers: &[Offer]) -> Plan<JobRunId> {
        let heard = offers.iter().filter(|offer| self.hears(offer.agent));
        let level_of = |agent: &AgentInfo| {
            // An agent of a remote site is not in the masters' gossip.
            let process = self.members.process(agent.node);
            let process = process.filter(|_| !agent.is_confined());
            process.map_or(FormatLevel::of_agent(&agent.version), |process| {
                process.level
            })
        };
        jobs::place(&self.state.jobs, &self.state.fleet(), heard, level_of)
    }

    /// When the next job is due.
    pub(crate) fn next_job(&self) -> Option<Instant> {
        let lead = self.lead.as_ref()?;
        let (at, job) = self.state.jobs.next_time()?;
        // An overdue job is retried at the next regular wakeup.
        let wait = u64::try_from(at.as_nanos().saturating_sub(self.wall.as_nanos())).ok()?;
        let is_ahead = wait > 0 && lead.fired.get(&job) != Some(&at);
        is_ahead.then(|| self.now + Duration::from_nanos(wait))
    }
}
