//! The page of `shoal status NAME`.

use shoal_v1::placement::Placement;
use shoal_v1::published::Published;
use shoal_v1::status::{Detail, InstanceStatus, JobStatus, RunStatus, ServiceStatus};
use shoal_v1::traffic::ServiceTraffic;
use shoal_v1::volumes::VolumeProtection;

use crate::output::page::{Page, rollout, span};
use crate::output::placement;
use crate::output::printable;

pub(super) fn write(
    page: &mut Page,
    detail: &Detail,
    published: &Published,
    traffic: Option<&ServiceTraffic>,
) {
    page.problems(&detail.problems);
    if let Some(status) = &detail.service {
        service(page, status, published, traffic);
    }
    if let Some(status) = &detail.job {
        job(page, status);
    }
}

fn service(
    page: &mut Page,
    status: &ServiceStatus,
    published: &Published,
    traffic: Option<&ServiceTraffic>,
) {
    let summary = &status.summary;
    page.paragraph();
    page.field("Service", &summary.service);
    let mut state = format!(
        "{}, {}/{} instances healthy",
        summary.state, summary.healthy, summary.wanted
    );
    if summary.pending > 0 {
        state += &format!(", {} pending", summary.pending);
    }
    page.field("State", &state);
    status.urls.iter().for_each(|url| page.field("URL", url));
    addresses(page, published);
    if let Some(traffic) = traffic {
        page.field("Traffic", &describe_traffic(traffic));
    }
    let number = summary
        .version
        .map(|number| format!("{number}, "))
        .unwrap_or_default();
    page.field(
        "Version",
        &format!("{number}applied {}", page.moment(status.changed)),
    );
    if let Some(latest) = &summary.rollout {
        page.field("Rollout", &rollout(latest, summary.wanted));
    }
    status.volumes.iter().for_each(|it| protection(page, it));
    if let Some(seconds) = status.backoff_seconds {
        page.field(
            "Backoff",
            &format!("the next instance starts in {}", span(seconds.ceil())),
        );
    }
    let rows = Vec::from_iter(status.instances.iter().map(|one| instance_row(page, one)));
    page.table(
        ["INDEX", "STATE", "AGENT", "ADDRESS", "UPTIME", "NOTE"],
        rows.into_iter(),
    );
    if status.unlisted > 0 {
        let id = printable(&summary.service);
        page.push(&format!(
            "and {} more; `shoal ps {id}` lists all\n",
            status.unlisted
        ));
    }
    blocked(page, status.placement.as_ref());
    let failures = status.failures.iter();
    let rows: Vec<_> = failures
        .map(|one| {
            [
                page.relative(one.time),
                one.state.clone(),
                one.message.clone(),
            ]
        })
        .collect();
    page.table(["FAILED", "STATE", "MESSAGE"], rows.into_iter());
}

fn addresses(page: &mut Page, published: &Published) {
    for port in &published.ports {
        let mut addresses = match port.addresses.is_empty() {
            true => format!("no agent listens on port {}", port.port),
            false => port.addresses.join(" "),
        };
        if let more @ 1.. = (port.agents as usize).saturating_sub(port.addresses.len()) {
            addresses += &format!(" and {more} more");
        }
        page.field("Address", &format!("{addresses} ({})", port.name));
    }
}

fn describe_traffic(traffic: &ServiceTraffic) -> String {
    let (reporting, agents) = (traffic.reporting_agents, traffic.agents);
    let text = match traffic.p50_seconds.zip(traffic.p99_seconds) {
        Some((p50, p99)) => format!(
            "{:.2} requests/s, {:.1}% errors, p50 {:.1} ms, p99 {:.1} ms in the last minute",
            traffic.requests_per_second,
            traffic.error_rate * 100.0,
            p50 * 1e3,
            p99 * 1e3
        ),
        None if reporting == 0 => "unknown".to_owned(),
        None => "no requests in the last minute".to_owned(),
    };
    match reporting < agents {
        true => format!("{text} ({reporting} of {agents} ingress agents reported)"),
        false => text,
    }
}

fn protection(page: &mut Page, volumes: &VolumeProtection) {
    let index = volumes.index.map(|it| format!(" #{it}"));
    let name = format!("{}{}", volumes.name, index.unwrap_or_default());
    if let Some(copy) = &volumes.last_copy {
        let (age, agent) = (span(copy.age_seconds as f64), &copy.agent);
        let note = if copy.available { "" } else { " (unavailable)" };
        page.field("Snapshot", &format!("{name}: {age} old, on {agent}{note}"));
    }
    let latest = volumes
        .lost
        .iter()
        .filter(|it| !volumes.unacknowledged.contains(it));
    for lost in volumes.unacknowledged.iter().chain(latest) {
        let period = crate::storage::volumes::describe_loss(page, lost);
        page.field("Lost", &format!("{name}: {period}"));
    }
}

fn instance_row(page: &Page, instance: &InstanceStatus) -> [String; 6] {
    let notes = instance.outdated.then_some("old version").into_iter();
    let notes: Vec<&str> = notes.chain(instance.check_failure.as_deref()).collect();
    [
        instance
            .index
            .map(|index| index.to_string())
            .unwrap_or_default(),
        instance.state.clone(),
        instance.agent.clone(),
        instance.addresses.join(" "),
        instance
            .started
            .map(|time| span(page.now - time))
            .unwrap_or_default(),
        notes.join("; "),
    ]
}

fn blocked(page: &mut Page, placement: Option<&Placement>) {
    if let Some(found) = placement.filter(|found| found.feasible == 0) {
        page.paragraph();
        page.push(&placement::describe(found));
    }
}

/// Writes the state, the schedule and the runs of a job.
pub fn job(page: &mut Page, status: &JobStatus) {
    page.paragraph();
    page.field("Job", &status.summary.job);
    page.field("State", &status.summary.state);
    if let Some(site) = &status.site {
        page.field("Site", site);
    }
    match (&status.schedule, &status.timezone) {
        (Some(schedule), Some(zone)) if !zone.is_empty() => {
            page.field("Schedule", &format!("{schedule} ({zone})"))
        }
        (Some(schedule), _) => page.field("Schedule", schedule),
        (None, _) if status.depends_on.is_empty() => {
            page.field("Schedule", "none; start it with `shoal job run`")
        }
        (None, _) => page.field("After", &status.depends_on.join(", ")),
    }
    if let Some(next) = status.summary.next {
        page.field("Next run", &page.moment(next));
    }
    let last = status.summary.last.as_ref();
    let last = last.map(|run| {
        format!(
            "{}, {}",
            run.state,
            page.moment(run.ended.unwrap_or(run.due))
        )
    });
    page.field("Last run", last.as_deref().unwrap_or("never"));
    let rows: Vec<_> = status.runs.iter().map(|run| run_row(page, run)).collect();
    page.table(
        ["DUE", "STATE", "HOST", "DURATION", "MESSAGE"],
        rows.into_iter(),
    );
    blocked(page, status.placement.as_ref());
}

fn run_row(page: &Page, run: &RunStatus) -> [String; 5] {
    let duration = run
        .started
        .map(|started| span(run.ended.unwrap_or(page.now) - started));
    [
        page.relative(run.due),
        match run.duplicate {
            true => format!("{} (duplicate)", run.state),
            false => run.state.clone(),
        },
        run.host.clone().unwrap_or_default(),
        duration.unwrap_or_default(),
        run.message.clone(),
    ]
}
