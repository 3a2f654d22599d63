//! The size limits that a cluster can outgrow without any request being refused.

use crate::conditions::{Condition, SIZE_LIMIT};
use shoal_certificates::delivery::largest_table;
use shoal_certificates::limits::TABLE_BYTES;
use shoal_controllers::snapshots::inventory::InventoryRecord;
use shoal_controllers::volumes::known_agent;
use shoal_master::limits::SITE_MEMBERS;
use shoal_master::{Site, State};
use shoal_master_shell::limits::SNAPSHOT_BYTES;
use shoal_v1::status::{Object, Problem, Severity};

use super::{Inspector, problem};
use crate::limits::{CERTIFICATES_WARNING_PERCENT, SNAPSHOT_WARNING_PERCENT};

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let state = &inspector.view.state;
    let mut all = Vec::from_iter(large_snapshot(inspector.observed.snapshot_bytes));
    let sites = inspector.sites().iter();
    all.extend(sites.filter_map(|(name, site)| large_site(state, name, site)));
    all.extend(full_trashes(state));
    all.extend((inspector.inventory()).and_then(|it| large_certificates(largest_table(state, it))));
    all
}

fn of_kind(kind: &'static str) -> Condition {
    Condition { kind, ..SIZE_LIMIT }
}

/// A warning from `percent` of the limit, and an error beyond the limit.
fn severity(bytes: usize, limit: usize, percent: usize) -> Option<Severity> {
    match bytes > limit {
        true => Some(Severity::Error),
        false => (bytes * 100 >= limit * percent).then_some(Severity::Warning),
    }
}

fn large_snapshot(bytes: usize) -> Option<Problem> {
    let severity = severity(bytes, SNAPSHOT_BYTES, SNAPSHOT_WARNING_PERCENT)?;
    let (used, limit) = (bytes >> 20, SNAPSHOT_BYTES >> 20);
    let message = format!(
        "the ledger's latest snapshot uses {used} of {limit} MiB: beyond the limit, a new or lagging master cannot \
         catch up; remove unused services, jobs or key-value data"
    );
    let next = "shoal services".to_owned();
    Some(problem(severity, of_kind("masters"), message, next))
}

/// A site's plan prefers the agents that have its work, so idle agents beyond the limit do no harm.
fn large_site(state: &State, name: &str, site: &Site<'_>) -> Option<Problem> {
    if site.members.len() <= SITE_MEMBERS {
        return None;
    }
    let busy = site.members.iter().filter(|(agent, _)| {
        let mut tasks = state.offers.tasks_of_agent(*agent);
        tasks.any(|task| task.row.assignment.spec.site().is_some())
    });
    too_many_agents(name, busy.count())
}

fn too_many_agents(site: &str, busy: usize) -> Option<Problem> {
    (busy > SITE_MEMBERS).then(|| {
        let message = format!(
            "site {site} has tasks on {busy} agents, but only {SITE_MEMBERS} take part in takeovers; split the site"
        );
        let next = format!("shoal site status {site}");
        problem(Severity::Warning, of_kind("site"), message, next).about(Object::site(site))
    })
}

fn large_certificates(bytes: usize) -> Option<Problem> {
    let severity = severity(bytes, TABLE_BYTES, CERTIFICATES_WARNING_PERCENT)?;
    let (used, limit) = (bytes >> 20, TABLE_BYTES >> 20);
    let message = format!(
        "the certificates and password files of the ingress use {used} of {limit} MiB: beyond the limit, agents \
         receive no renewals or other changes; remove host names, or use wildcard certificates"
    );
    let next = "shoal ingress status".to_owned();
    Some(problem(severity, of_kind("certificate"), message, next))
}

fn full_trashes(state: &State) -> impl Iterator<Item = Problem> {
    let records = state.records.list::<InventoryRecord>();
    records.filter_map(|(agent, record)| {
        let limit = record.notices.trash_limit?;
        let agent = known_agent(state, agent.parse().ok()?)?;
        let message = format!(
            "the trash of agent {agent} is at or near its limit of {limit} entries: beyond it, the oldest are purged \
             before they expire; make room with `shoal trash purge`"
        );
        let next = "shoal trash list".to_owned();
        Some(problem(Severity::Warning, of_kind("agents"), message, next).about(Object::agent(&agent)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_reported_from_half_of_its_limit() {
        let severity = |bytes| large_snapshot(bytes).map(|it| it.severity);
        assert_eq!(severity((2 << 30) - 1), None);
        assert_eq!(severity(2 << 30), Some(Severity::Warning));
        assert_eq!(severity(4 << 30), Some(Severity::Warning));
        assert_eq!(severity((4 << 30) + 1), Some(Severity::Error));
    }

    #[test]
    fn a_site_is_reported_from_its_33rd_busy_agent() {
        assert!(too_many_agents("a", 32).is_none());
        let message = too_many_agents("a", 33).unwrap().message;
        assert!(message.starts_with("site a has tasks on 33 agents, but only 32 "));
    }

    #[test]
    fn certificates_are_reported_before_they_cannot_be_sent() {
        let severity = |bytes| large_certificates(bytes).map(|it| it.severity);
        assert_eq!(severity(14 << 20), None);
        assert_eq!(severity(15 << 20), Some(Severity::Warning));
        assert_eq!(severity((16 << 20) + 1), Some(Severity::Error));
    }
}
