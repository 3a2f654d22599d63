//! The series of each service.

use shoal_api::TaskState;
use shoal_host::telemetry::metrics::{Samples, catalogue};
use shoal_v1::status::ServiceSummary;

use super::super::Inspector;
use super::{Priority, bounded};

pub(super) fn export(inspector: &Inspector<'_>, samples: &mut Samples) {
    let (services, now) = (&inspector.view.state.services, inspector.view.time);
    let latest = inspector.latest_deployments();
    let visible = services.services();
    let visible = visible.filter(|(id, _)| inspector.seen.service(id));
    let all = visible.map(|(id, row)| {
        let deployment = latest.get(&row.number).copied();
        let summary = inspector.summarize(id, row, deployment);
        (priority(&summary), (row, summary))
    });
    for (row, summary) in bounded("service", all.collect(), samples) {
        let name = summary.service.as_str();
        samples.add(&catalogue::SERVICE_STATE, &[name, &summary.state], 1.0);
        if let Some(rollout) = &summary.rollout {
            let labels = [name, &rollout.state];
            samples.add(&catalogue::SERVICE_ROLLOUT_STATE, &labels, 1.0);
        }
        let placed = services.instances_of(row.number);
        let placed = placed.filter_map(|(_, instance)| instance.placed());
        let running = placed.filter(|placed| placed.state == TaskState::Running);
        let unfinished = latest.get(&row.number).filter(|(_, it)| it.runs());
        let age = unfinished.map_or(0.0, |(_, it)| now.since(it.began).as_secs_f64());
        let is_looping = u8::from(inspector.assessor.is_crash_looping(row, &summary.state));
        for (metric, value) in [
            (&catalogue::SERVICE_DESIRED, summary.wanted.into()),
            (&catalogue::SERVICE_RUNNING, running.count() as f64),
            (&catalogue::SERVICE_HEALTHY, summary.healthy.into()),
            (&catalogue::SERVICE_PENDING, summary.pending.into()),
            (&catalogue::SERVICE_RESTARTS, row.goal.failures.into()),
            (&catalogue::SERVICE_CRASH_LOOPING, is_looping.into()),
            (&catalogue::SERVICE_ROLLOUT_AGE, age),
        ] {
            samples.add(metric, &[name], value);
        }
    }
}

fn priority(summary: &ServiceSummary) -> Priority {
    let rollout = summary.rollout.as_ref();
    match summary.state.as_str() {
        "down" => Priority::Broken,
        "degraded" | "deploying" => Priority::Impaired,
        _ if rollout.is_some_and(|it| it.state != "succeeded") => Priority::Impaired,
        _ => Priority::Fine,
    }
}
