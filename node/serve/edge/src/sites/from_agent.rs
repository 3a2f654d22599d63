//! The status of a site, from what one of its agents hears.

use shoal_api::{HostPort, Instant, NodeId, Timestamp};
use shoal_auth::authorize::{List, Sight};
use shoal_edge_shell::site::problems::Reports;
use shoal_site::{ProcessView, State, View};
use shoal_v1::sites::{
    FloatingAddress, SiteJob, SiteMember, SiteService, SiteStatus, SiteTask, Uncovered,
};
use shoal_v1::volumes::LostWrites;

/// Describes what the caller may see of a site. `is_connected` says whether the agent has a session.
pub(super) fn describe(view: &View, sight: &Sight, is_connected: bool, now: Instant) -> SiteStatus {
    // The plan does not name the users by which ACLs select services and jobs.
    let sees_work = sight.sees_all(List::ViewFrameworks) && sight.sees_all(List::ViewTasks);
    let members = view.plan.members.iter().zip(&view.members);
    let members = members.map(|(member, seen)| SiteMember {
        name: member.name.clone(),
        address: HostPort::new(&member.host, member.http_port as u16).to_string(),
        state: seen.state.as_str().to_owned(),
        silent_seconds: (seen.silent_since).map(|since| now.since(since).as_secs_f64()),
    });
    let mut members: Vec<_> = members.filter(|_| sight.prefix().is_none()).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let services = view.plan.services.iter().zip(&view.services);
    let services = services.filter(|(plan, _)| sees_work && sight.covers(&plan.id));
    let services = services.map(|(plan, seen)| {
        let mut tasks: Vec<_> = seen.processes.iter().map(|one| task(view, one)).collect();
        tasks.sort_by(|a, b| (a.standby, &a.agent).cmp(&(b.standby, &b.agent)));
        let groups = view
            .volumes
            .iter()
            .filter(|it| it.services.contains(&plan.id));
        SiteService {
            lost_writes: LostWrites::unacknowledged(groups.flat_map(|it| &it.generations)),
            service: plan.id.clone(),
            instances: seen.wanted,
            overridden: describe_override(seen.overridden.as_ref(), &mut tasks),
            standby: plan.standby,
            takeover_after_seconds: seen.takeover_after.as_secs_f64(),
            published: plan.published.iter().map(|one| one.port as u16).collect(),
            tasks,
        }
    });
    let sees_job = |name: &str| sees_work && sight.covers_name(name);
    let jobs = view.jobs.iter().filter(|job| sees_job(&job.name));
    let jobs = jobs.map(|job| SiteJob {
        job: job.name.clone(),
        agents: job.holders.iter().map(|node| name(view, *node)).collect(),
        last_due: job.taken.map(Timestamp::as_seconds),
    });
    let gaps = view.coverage().into_iter();
    let gaps = gaps.filter(|gap| sees_work && sight.covers(&gap.service));
    let uncovered = gaps.map(|gap| Uncovered {
        agent: name(view, gap.node),
        missing: gap.wanted - gap.remaining,
        lacks_agents: gap.lacks_members,
        service: gap.service,
    });
    let status = SiteStatus {
        name: view.plan.site.clone(),
        settings: super::settings::describe(view.plan.settings.clone().unwrap_or_default()),
        state: if is_connected {
            "connected"
        } else {
            "disconnected"
        }
        .to_owned(),
        floating: None,
        seen_by: Some(name(view, view.node)),
        members,
        services: services.collect(),
        jobs: jobs.collect(),
        uncovered: uncovered.collect(),
        ..SiteStatus::default()
    };
    super::verdict::complete(status, &view.plan, &Reports::of_view(view), sees_job)
}

/// The floating address of the answering agent.
pub(super) fn floating(view: &View, report: &shoal_proxy::floating::Report) -> FloatingAddress {
    let own = name(view, view.node);
    FloatingAddress {
        address: std::net::Ipv4Addr::from(report.address).to_string(),
        holder: report.holder.map(|node| name(view, node.into())),
        problems: report
            .problem
            .iter()
            .map(|it| format!("{own}: {it}"))
            .collect(),
    }
}

/// Describes an override, and marks the instances that it has stopped.
pub(super) fn describe_override(
    known: Option<&shoal_api::overrides::Override>,
    tasks: &mut [SiteTask],
) -> Option<shoal_v1::sites::SiteOverride> {
    let known = known?;
    for task in tasks
        .iter_mut()
        .filter(|it| known.is_suspended && !it.standby)
    {
        if !matches!(task.state.as_str(), "healthy" | "unreachable") {
            "suspended".clone_into(&mut task.state);
        }
    }
    Some(shoal_v1::sites::SiteOverride {
        state: known.state().to_owned(),
        by: known.by.clone(),
        at: Timestamp::from_nanos(known.at).as_seconds(),
    })
}

fn name(view: &View, node: NodeId) -> String {
    let member = view.members.iter().find(|member| member.node == node);
    member.map_or_else(|| node.to_string(), |member| member.name.clone())
}

fn task(view: &View, process: &ProcessView) -> SiteTask {
    let state = match (process.state, process.is_standby) {
        (State::Healthy, _) if !process.is_routed => "unreachable",
        (State::Healthy, true) => "serving",
        (state, _) => state.as_str(),
    };
    let ports = process.ports.iter();
    let addresses = ports.map(|(_, port)| HostPort::new(&process.host, *port).to_string());
    SiteTask {
        id: process.task.clone(),
        agent: name(view, process.node),
        standby: process.is_standby,
        lease_wait: Some(process.lease_wait.clone()).filter(|it| !it.is_empty()),
        state: state.to_owned(),
        addresses: addresses.collect(),
    }
}
