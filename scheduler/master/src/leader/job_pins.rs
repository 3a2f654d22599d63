//! Chooses the agents for jobs that run without masters. The jobs module cannot see agents, so the leader decides.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::AgentId;
use shoal_builtin::JobsCommand;
use shoal_builtin::jobs::local::{Candidate, PinOrder};
use shoal_builtin::jobs::site::Agents;

use super::edge::EdgeSupervisor;
use super::scans::Deadlines;
use crate::ledger::state::LedgerCommand;
use crate::replication::Replica;
use crate::replication::proposals::Decision;

/// Proposes the changes to the pins of those jobs. An unreachable agent keeps its pins.
pub(super) fn pin_jobs(replica: &mut Replica, edge: &EdgeSupervisor, deadlines: &mut Deadlines) {
    let lost = edge.lost_site_members(deadlines);
    let (offers, jobs) = (&replica.state.offers, &replica.state.jobs);
    if jobs.locals().next().is_none() {
        return;
    }
    let time = deadlines.ledger_time;
    for (_, pin) in jobs.locals().flat_map(|job| jobs.pins_of(job)) {
        deadlines.wake_at_ledger_time(pin.not_before);
    }
    // Such an agent has yet to report the last runs of its old pin.
    let orphans = replica.state.orphaned_pins();
    let orphans: BTreeSet<_> = orphans.iter().map(|it| it.row.assignment.agent).collect();
    let there = offers.agents().filter(|(id, _)| !orphans.contains(id));
    let there = there.filter_map(|(id, row)| {
        let candidate = Candidate {
            info: &row.info,
            // The agent may have joined while the clock was ahead.
            registered: row.registered.min(replica.wall),
        };
        (row.has_room() && offers.orders(id).is_none()).then_some((id, candidate))
    });
    let there: BTreeMap<AgentId, Candidate<'_>> = there.collect();
    let fleet = replica.state.fleet();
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
        replica
            .state
            .skip_times_of_orphans(&mut order, replica.wall);
        let command = LedgerCommand::Jobs(JobsCommand::Pin(order));
        replica.decide(command, Decision::Other);
    }
}
