//! The page of `shoal status` without a name.

use shoal_client::lanes::{LaneRow, Lanes};
use shoal_v1::published::Published;
use shoal_v1::status::{JobSummary, Overview, ServiceSummary};

use crate::limits::STATUS_ROWS;
use crate::output::page::{Page, rollout};

pub(super) fn write(page: &mut Page, overview: &Overview, published: &Published, lanes: &Lanes) {
    let problems = &overview.problems;
    let causes = page.problems(problems);
    more(page, causes, "shoal status -o json");
    if problems.is_empty() {
        page.push("No problems.\n");
    }
    if let Some(nodes) = &overview.nodes {
        page.paragraph();
        let leader = nodes
            .leader
            .as_ref()
            .map_or_else(|| "no leader".to_owned(), |name| format!("leader {name}"));
        page.field(
            "Masters",
            &format!("{}/{} alive, {leader}", nodes.masters_alive, nodes.masters),
        );
        page.field(
            "Agents",
            &format!("{}/{} ready", nodes.agents_ready, nodes.agents),
        );
        for floating in &overview.floating {
            page.field("Floating", &floating.to_string());
        }
    }

    let mut services: Vec<&ServiceSummary> = overview.services.iter().collect();
    services.sort_by_key(|service| {
        matches!(
            service.state.as_str(),
            "healthy" | "suspended" | "completed"
        )
    });
    let rows = services
        .iter()
        .take(STATUS_ROWS)
        .map(|service| service_row(service, published));
    page.table(
        [
            "SERVICE", "STATE", "HEALTHY", "VERSION", "ROLLOUT", "ADDRESS",
        ],
        rows,
    );
    more(page, services.len(), "shoal services");

    let mut jobs: Vec<&JobSummary> = overview.jobs.iter().collect();
    jobs.sort_by_key(|job| !matches!(job.state.as_str(), "failing" | "pending"));
    let rows: Vec<_> = jobs
        .iter()
        .take(STATUS_ROWS)
        .map(|job| job_row(page, job))
        .collect();
    page.table(["JOB", "STATE", "LAST RUN", "NEXT RUN"], rows.into_iter());
    more(page, jobs.len(), "shoal jobs");

    let rows = lanes.lanes.iter().take(STATUS_ROWS).map(lane_row);
    page.table(["LANE", "AGENTS", "SLOTS", "BUSY", "QUEUED"], rows);
    more(page, lanes.lanes.len(), "shoal lanes");
    if !lanes.lanes.is_empty() && !lanes.warnings.is_empty() {
        page.push("These counts are incomplete; `shoal lanes` shows why.\n");
    }

    if services.is_empty() && jobs.is_empty() && lanes.lanes.is_empty() {
        page.paragraph();
        page.push(
            "No services or jobs. `shoal init` writes an example, and `shoal apply` deploys it.\n",
        );
    }
}

fn more(page: &mut Page, count: usize, command: &str) {
    if count > STATUS_ROWS {
        page.push(&format!(
            "and {} more; `{command}` lists all\n",
            count - STATUS_ROWS
        ));
    }
}

fn service_row(service: &ServiceSummary, published: &Published) -> [String; 6] {
    let addresses = published
        .of(&service.service)
        .filter_map(|port| port.addresses.first());
    let unfinished = service
        .rollout
        .as_ref()
        .filter(|rollout| rollout.state != "succeeded");
    [
        service.service.clone(),
        service.state.clone(),
        format!("{}/{}", service.healthy, service.wanted),
        service
            .version
            .map(|number| number.to_string())
            .unwrap_or_default(),
        unfinished
            .map(|one| rollout(one, service.wanted))
            .unwrap_or_default(),
        addresses.map(String::as_str).collect::<Vec<_>>().join(" "),
    ]
}

fn lane_row(lane: &LaneRow) -> [String; 5] {
    [
        lane.name.clone(),
        lane.agents.to_string(),
        lane.slots.to_string(),
        lane.busy.to_string(),
        lane.queued.to_string(),
    ]
}

fn job_row(page: &Page, job: &JobSummary) -> [String; 4] {
    let last = job.last.as_ref();
    let last = last.map(|run| {
        format!(
            "{} {}",
            run.state,
            page.relative(run.ended.unwrap_or(run.due))
        )
    });
    let next = job.next.map(|time| page.relative(time));
    [
        job.job.clone(),
        job.state.clone(),
        last.unwrap_or_default(),
        next.unwrap_or_default(),
    ]
}
