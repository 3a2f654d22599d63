//! `shoal status` on the leader's ledger: its causes are consistent under faults, and a converged cluster is healthy.

use shoal_api::Timestamp;
use shoal_auth::authorize::Sight;
use shoal_master::View;
use shoal_status::conditions::{self, Condition};
use shoal_status::{Inspector, Observed};
use shoal_v1::status::{Object, Problem};

use crate::cluster::Cluster;
use crate::invariants::Fact;

/// The conditions that record an earlier event, and wait for an operator or for a day to pass. Some jobs of the workload
/// always exit with an error.
const RECORDS_OF_FAULTS: &[Condition] = &[
    conditions::JOB_FAILED,
    conditions::ROLLOUT_FAILED,
    conditions::PROJECT_INCOMPLETE,
    conditions::VOLUME_DIVERGED,
    conditions::VOLUME_WRITES_LOST,
    conditions::VOLUME_LOSS_UNACKNOWLEDGED,
];

impl Cluster {
    pub(super) fn dated_view(&self) -> Option<(View, Timestamp)> {
        let leader = self.leader()?;
        let view = self.masters[leader.0].machine.as_ref()?.view();
        Some((view, self.hosts.calendar(leader, self.queue.now())))
    }

    /// The first problem that the end of the faults should have cleared.
    pub(super) fn unexplained_problem(&self) -> Option<String> {
        let (view, now) = self.dated_view()?;
        let problems = Inspector::new(&view, &Sight::default(), Observed::at(now)).problems();
        let is_record = |it: &Problem| RECORDS_OF_FAULTS.iter().any(|one| one.name == it.condition);
        let first = problems.into_iter().find(|it| !is_record(it))?;
        Some(format!(
            "the status reports {}: {}",
            first.id, first.message
        ))
    }

    /// Checks the status at this moment.
    pub(super) fn check_status(&mut self) {
        if let Some(what) = self
            .dated_view()
            .and_then(|(view, now)| inconsistency(&view, now))
        {
            self.tell(&Fact::Unsettled(what));
        }
    }
}

/// Every cause is a listed root, and a service that lacks instances has a problem, also in its own status.
fn inconsistency(view: &View, now: Timestamp) -> Option<String> {
    let sight = Sight::default();
    let inspector = || Inspector::new(view, &sight, Observed::at(now));
    let all = inspector().overview();
    let is_root = |id: &String| {
        all.problems
            .iter()
            .any(|it| it.id == *id && it.cause == *id)
    };
    if let Some(it) = all.problems.iter().find(|it| !is_root(&it.cause)) {
        return Some(format!(
            "the cause of {} is {}, which is no root",
            it.id, it.cause
        ));
    }
    let mut lacking = all
        .services
        .iter()
        .filter(|it| ["down", "degraded"].contains(&&*it.state));
    lacking.find_map(|summary| {
        let (name, object) = (&summary.service, Object::service(&summary.service));
        let own = |problems: &[Problem]| {
            let own = problems
                .iter()
                .filter(|it| it.objects.first() == Some(&object));
            Vec::from_iter(own.map(|it| (it.id.clone(), it.cause.clone())))
        };
        let (listed, shown) = (own(&all.problems), own(&inspector().detail(name)?.problems));
        (listed.is_empty() || listed != shown).then(|| {
            format!(
                "{name} is {}, with the problems {listed:?}; its own status has {shown:?}",
                summary.state
            )
        })
    })
}
