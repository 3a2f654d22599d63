//! Names the keys that select another result than the default of a Compose service.

use shoal_v1::projects::ProjectPlan;
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::{Instances, Pid};

use super::subject::{Subject, containers, is_same};

/// Adds the notes about the Compose services that have Docker's rules.
pub(super) fn add(all: &[&Subject<'_>], plan: &mut ProjectPlan) {
    let (mut finished, mut early) = (Vec::new(), Vec::new());
    for subject in all {
        let (id, service) = (subject.id, &subject.wanted.service);
        if (subject.deployed).is_some_and(|it| is_same(&it.service, service)) {
            let stays = service.restart.on_apply == Some(false) && !service.oneshot;
            finished
                .extend((stays && subject.agents.iter().any(|it| it.has_finished)).then_some(id));
            continue;
        }
        let is_unchecked = |other: &&Subject<'_>| {
            let name = other.id.trim_start_matches('/');
            service.wait_for_start.iter().any(|it| it == name)
                && other.wanted.service.health.0.iter().any(|it| !it.image)
        };
        early.extend(all.iter().any(is_unchecked).then_some(id));
        let forbidding = subject
            .agents
            .iter()
            .filter(|it| it.is_eligible && !it.permits_host_pid);
        if service.instances == Some(Instances::All)
            && containers(service)
                .values()
                .any(|it| it.pid == Some(Pid::Host))
            && let count @ 1.. = forbidding.count()
        {
            let message = format!(
                "{id} skips {count} of its agents, which forbid `pid: host`; to run everywhere without it, set \
                 `x-shoal.pid: private`"
            );
            plan.add(Warning::note(Code::HostPidForbidden, message).about_service(id));
        }
    }
    if !finished.is_empty() {
        let message = format!(
            "{} exited with 0, and will run again only after a change; to repeat a service at every apply, set \
             `x-shoal.restart.on_apply: true`",
            finished.join(", ")
        );
        plan.add(Warning::note(Code::NotRepeated, message).about_all(Kind::Service, finished));
    }
    if !early.is_empty() {
        let message = format!(
            "{} will not wait for the health check of a dependency, and will start again after failing before it \
             passes; to wait, set `condition: service_healthy` in `depends_on`",
            early.join(", ")
        );
        plan.add(Warning::note(Code::StartOrder, message).about_all(Kind::Service, early));
    }
}
