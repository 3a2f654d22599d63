//! Chooses the agents for jobs that run without masters. The jobs module cannot see agents, so the leader decides.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::AgentId;
use shoal_builtin::JobsCommand;
use shoal_builtin::jobs::local::{Candidate, PinOrder};
use shoal_builtin::jobs::site::Agents;

use super::scans::Deadlines;
use crate::ledger::state::LedgerCommand;
use crate::master::Master;
use crate::replication::proposals::Decision;

impl Master {
    /// Proposes the changes to the pins of those jobs. An unreachable agent keeps its pins.
    pub(crate) fn pin_jobs(&mut self, deadlines: &mut Deadlines) {
        let lost = self.lost_site_members(deadlines);
        let (offers, jobs) = (&self.state.offers, &self.state.jobs);
        let Some(lead) = self.lead.as_ref() else {
            return;
        };
        if jobs.locals().next().is_none() {
            return;
        }
        let time = lead.ledger_time(self.now);
        for (_, pin) in jobs.locals().flat_map(|job| jobs.pins_of(job)) {
            deadlines.wake_at_ledger_time(pin.not_before);
        }
        // Such an agent has yet to report the last runs of its old pin.
        let orphans = self.state.orphaned_pins();
        let orphans: BTreeSet<_> = orphans.iter().map(|it| it.row.assignment.agent).collect();
        let there = offers.agents().filter(|(id, _)| !orphans.contains(id));
        let there = there.filter_map(|(id, row)| {
            let candidate = Candidate {
                info: &row.info,
                // The agent may have joined while the clock was ahead.
                registered: row.registered.min(self.wall),
            };
            (row.has_room() && offers.orders(id).is_none()).then_some((id, candidate))
        });
        let there: BTreeMap<AgentId, Candidate<'_>> = there.collect();
        let fleet = self.state.fleet();
        let agents = Agents {
            fleet: &fleet,
            available: &there,
            lost: &lost,
        };
        let orders = jobs.locals().filter_map(|job| match jobs.site_of(job) {
            Some(_) => jobs.choose_holders(job, &agents, time),
            None => jobs.repin(job, &there, &fleet, time),
        });
        let orders: Vec<PinOrder> = orders.collect();
        for mut order in orders {
            self.state.skip_times_of_orphans(&mut order, self.wall);
            let command = LedgerCommand::Jobs(JobsCommand::Pin(order));
            self.decide(command, Decision::Other);
        }
    }
}
