//! The status of a site, from the ledger.

use shoal_api::ring::Ring;
use shoal_api::{AgentId, HostPort, NodeId, ServiceId, TaskState};
use shoal_auth::authorize::Sight;
use shoal_builtin::jobs::JobRow;
use shoal_builtin::services::{Fate, ServiceRow};
use shoal_edge_shell::site::problems::Reports;
use shoal_master::{Site, State};
use shoal_offers::AgentRow;
use shoal_proxy::exposure::exposures;
use shoal_serve_core::visibility::sees;
use shoal_site::{Placement, coverage};
use shoal_v1::sites::{SiteJob, SiteMember, SiteService, SiteStatus, SiteTask, Uncovered};
use shoal_v1::volumes::LostWrites;

/// A token with a prefix sees only the sites that have its work.
pub(super) fn is_visible(sight: &Sight, site: &Site<'_>) -> bool {
    sight.prefix().is_none()
        || (site.services.iter()).any(|(id, row)| sight.service(id, &row.spec))
        || site.jobs.iter().any(|(job, row)| sees(sight, job, row))
}

/// The value of [`SiteStatus::state`].
pub(super) fn state_of(site: &Site<'_>) -> &'static str {
    match site.connected() {
        _ if site.members.is_empty() => "empty",
        _ if site.is_dark() => "dark",
        connected if connected < site.members.len() => "degraded",
        _ => "connected",
    }
}

/// Describes what the caller may see of a site.
pub(super) fn describe(
    state: &State,
    hub: &shoal_routes::hub::Hub,
    sight: &Sight,
    name: &str,
    site: &Site<'_>,
) -> SiteStatus {
    let services = (site.services.iter()).filter(|(id, row)| sight.service(id, &row.spec));
    let services = services.map(|(id, row)| service(state, site, id, row));
    let (services, placements): (Vec<_>, Vec<_>) = services.unzip();
    let jobs = site.jobs.iter().filter(|(job, row)| sees(sight, job, row));
    let jobs: Vec<_> = jobs
        .map(|(own, row)| job(state, site, own.as_str(), row))
        .collect();
    let rows = || site.members.iter().map(|(_, row)| *row);
    let members = rows().filter(|_| sight.prefix().is_none());
    let members = members.map(|row| SiteMember {
        name: row.info.name.to_string(),
        address: row.info.http.to_string(),
        state: if row.is_connected() {
            "connected"
        } else {
            "disconnected"
        }
        .to_owned(),
        silent_seconds: None,
    });
    let mut members: Vec<SiteMember> = members.collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let up = rows().filter(|row| row.is_connected() && !site.is_dark());
    let up: Vec<NodeId> = up.map(|row| row.info.node).collect();
    let gaps = coverage(site.members.len(), &up, &placements).into_iter();
    let uncovered = gaps.map(|gap| Uncovered {
        agent: name_of(site, gap.node),
        missing: gap.wanted - gap.remaining,
        lacks_agents: gap.lacks_members,
        service: gap.service,
    });
    let status = SiteStatus {
        name: name.to_owned(),
        state: state_of(site).to_owned(),
        floating: None,
        seen_by: None,
        settings: super::settings::describe(shoal_master::site_settings::of(&state.records, name)),
        members,
        services,
        jobs,
        uncovered: uncovered.collect(),
        ..SiteStatus::default()
    };
    let plan = state.site_plan(name, site);
    super::verdict::complete(
        status,
        &plan,
        &Reports::of_ledger(state, |node| hub.site_faults(node), site, &plan),
        |_| false,
    )
}

fn name_of(site: &Site<'_>, node: NodeId) -> String {
    let member = site.members.iter().find(|(_, row)| row.info.node == node);
    member.map_or_else(|| node.to_string(), |(_, row)| row.info.name.to_string())
}

/// Collects the tasks of one service.
struct Tasks<'a> {
    state: &'a State,
    listed: Vec<SiteTask>,
    placement: Placement,
}

impl Tasks<'_> {
    fn add(&mut self, agent: AgentId, task: SiteTask, ports: impl Iterator<Item = u16>) {
        let Some(row): Option<&AgentRow> = self.state.offers.agent(agent) else {
            return;
        };
        match task.state.as_str() {
            "idle" => self.placement.idle.push(row.info.node),
            "preparing" | "stopping" | "unhealthy" => {}
            _ => self.placement.running.push(row.info.node),
        }
        let addresses = ports.map(|port| HostPort::new(&row.info.http.host, port).to_string());
        self.listed.push(SiteTask {
            lease_wait: shoal_edge_shell::site::lease::of_task(self.state, &task.id)
                .filter(|_| row.is_connected()),
            agent: row.info.name.to_string(),
            state: if row.is_connected() {
                &task.state
            } else {
                "unreachable"
            }
            .to_owned(),
            addresses: addresses.collect(),
            ..task
        });
    }
}

fn service(
    state: &State,
    site: &Site<'_>,
    id: &ServiceId,
    row: &ServiceRow,
) -> (SiteService, Placement) {
    let placement = Placement {
        is_exclusive: row.goal.spec.supervision().is_exclusive,
        service: id.to_string(),
        wanted: row.goal.instances * u32::from(!state.services.is_suspended_locally(row)),
        running: Vec::new(),
        idle: Vec::new(),
    };
    let mut tasks = Tasks {
        state,
        listed: Vec::new(),
        placement,
    };
    let task = |id: String, standby, state: &str| SiteTask {
        id,
        standby,
        state: state.to_owned(),
        ..SiteTask::default()
    };
    for (instance, one) in state.services.instances_of(row.number) {
        let Some(placed) = one.placed() else { continue };
        let word = match () {
            () if placed.fate == Fate::Ends => "stopping",
            () if placed.serves() && placed.healthy != Some(false) => "healthy",
            () if placed.healthy == Some(false) => "unhealthy",
            () => "starting",
        };
        let own = placed.tasks(instance, id).first().map(ToString::to_string);
        let own = task(own.unwrap_or_default(), false, word);
        tasks.add(placed.agent, own, placed.ports.iter().copied());
    }
    for standby in site.standbys_of(id) {
        let is_checked = standby.row.assignment.spec.health_checks().next().is_some();
        let word = match standby.row.reported {
            TaskState::Staging => "preparing",
            TaskState::Starting => "idle",
            _ if standby.row.findings().healthy == Some(false) => "unhealthy",
            _ if is_checked && standby.row.findings().healthy.is_none() => "starting",
            _ => "serving",
        };
        let (assignment, own) = (&standby.row.assignment, standby.key.task.to_string());
        let ports = (assignment.spec.site_task().into_iter()).flat_map(|own| &own.ports);
        let ports = ports.map(|(_, port)| *port);
        tasks.add(assignment.agent, task(own, true, word), ports);
    }
    // Without `snapshots.failover`, which implies a standby, only root starts a standby with volumes.
    if row.goal.spec.has_volumes() && row.goal.spec.site().is_some_and(|it| it.standby == 0) {
        tasks.placement.idle.clear();
    }
    (tasks.listed).sort_by(|a, b| (a.standby, &a.agent).cmp(&(b.standby, &b.agent)));
    let (policy, overridden) = (row.goal.spec.site(), state.services.override_of(id));
    let exposed = exposures(&row.spec).into_values();
    let service = SiteService {
        lost_writes: lost_writes(state, id),
        service: id.to_string(),
        instances: tasks.placement.wanted,
        overridden: super::from_agent::describe_override(overridden, &mut tasks.listed),
        standby: policy.map_or(0, |policy| policy.standby),
        takeover_after_seconds: policy.map_or(0.0, |policy| policy.takeover_after.as_secs_f64()),
        published: exposed.filter_map(|port| port.publish).collect(),
        tasks: tasks.listed,
    };
    (service, tasks.placement)
}

fn lost_writes(state: &State, id: &ServiceId) -> Vec<LostWrites> {
    let subjects = shoal_controllers::volumes::subjects(state, id.as_str());
    let generations = Vec::from_iter(subjects.iter().filter_map(|it| state.volume_generation(it)));
    LostWrites::unacknowledged(&generations)
}

fn job(state: &State, site: &Site<'_>, name: &str, row: &JobRow) -> SiteJob {
    let pins = (state.jobs.pins_of(row.number)).filter(|(_, pin)| pin.run.is_some());
    let nodes = pins.filter_map(|(agent, _)| Some(state.offers.agent(agent)?.info.node));
    let agents = Ring::new(nodes)
        .order(name)
        .map(|node| name_of(site, node))
        .collect();
    let runs = state.jobs.ended_of(row.number).map(|(_, run)| run);
    let last = runs
        .filter(|run| run.place.is_some())
        .map(|run| run.due)
        .max();
    SiteJob {
        job: name.to_owned(),
        agents,
        last_due: last.map(|due| due.as_seconds()),
    }
}
