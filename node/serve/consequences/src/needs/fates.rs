//! Predicts what becomes of the services on departing agents. Replacements are placed by the schedulers' own pipeline.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::{ServiceKind, Unreachable};
use shoal_api::{AgentId, InstanceId, ServiceId, ServiceSpec};
use shoal_builtin::services::transfers::Subject;
use shoal_controllers::failovers;
use shoal_controllers::volumes::subjects;
use shoal_master::pins_framework;
use shoal_master::services_framework;
use shoal_v1::placement::Shortfall;
use shoal_workload::Decoded;

use super::{majorities, missing_image, reasons};
use crate::change::Exit;
use crate::data::{copies, losses};
use crate::index::Link;
use crate::outlook::Outlook;
use crate::placement::Cluster;
use crate::placement::plan::Trial;
use crate::report::period;
use crate::world::World;

/// The fewest agents that grant a lease.
const LEASE_AGENTS: u32 = 3;
const RESTORE_OR_REMOVE: &str = "`shoal volumes restore` starts it from a snapshot, `shoal backup restore` from a backup, and `shoal volumes remove` starts it empty";

/// What happens to the instances of one service that are on departing agents.
enum Verdict {
    /// They are not replaced, for this reason and with this remedy.
    Lost(String, &'static str),
    /// This many are replaced, without placement by a master.
    Replaced(u32, String),
    /// Another agent starts it from a snapshot.
    FailsOver(String),
    /// The masters replace them where they fit.
    Placed,
}

/// The outlook of each service that departing agents run, or whose lease they take with them.
pub(crate) fn predict(world: &World<'_>) -> BTreeMap<ServiceId, Outlook> {
    let Some(departure) = &world.change.departure else {
        return BTreeMap::new();
    };
    let (state, fleet, framework) = (world.state, world.state.fleet(), services_framework());
    let tasks = departure
        .agents
        .iter()
        .flat_map(|it| state.offers.held_on(*it));
    let instances = tasks
        .filter(|it| it.key.framework == framework)
        .filter_map(|it| InstanceId::parse(it.key.task.as_str()));
    let mut ids = BTreeSet::from_iter(
        instances.filter_map(|it| Some(state.services.service_of(it)?.0.clone())),
    );
    let leases = majorities::sites(world).into_iter().map(Link::Lease);
    for lease in leases.chain([Link::MasterLease]) {
        ids.extend(
            world
                .all_linked(&lease)
                .iter()
                .filter_map(|it| Some(it.service()?.0.clone())),
        );
    }
    // The planner serves higher priorities first.
    let mut all = Vec::from_iter(ids.iter().filter_map(|id| Some((id, world.spec(id)?))));
    all.sort_by_key(|(_, spec)| Reverse(spec.level()));
    let mut trial = Trial::new(Cluster::of(state).without(&departure.agents), &fleet);
    let outlooks = all.into_iter().filter_map(|own| {
        Some((
            own.0.clone(),
            outlook(world, own, departure.exit, &mut trial)?,
        ))
    });
    let mut outlooks = BTreeMap::from_iter(outlooks);
    if departure.exit.is_permanent() {
        outlooks.extend(released(world));
    }
    outlooks
}

/// The services that wait for the agent with their host directories, and start elsewhere once it is gone.
fn released(world: &World<'_>) -> Vec<(ServiceId, Outlook)> {
    let (services, fleet) = (&world.state.services, world.state.fleet());
    let all = services.services().filter_map(|(id, row)| {
        let waits =
            row.spec.instances > 0 && !row.spec.has_volumes() && world.placed(id).next().is_none();
        let agent = waits.then(|| services.directory_agent(id, &row.spec, &fleet))??;
        world.exit_of(agent)?;
        let outlook = Outlook {
            from: BTreeSet::from([agent]),
            after: row.spec.instances,
            is_replaced: true,
            detail: "it starts on another agent, without its host directory".to_owned(),
            ..Outlook::default()
        };
        Some((id.clone(), outlook))
    });
    all.collect()
}

fn outlook(
    world: &World<'_>,
    (id, spec): (&ServiceId, &ServiceSpec),
    exit: Exit,
    trial: &mut Trial<'_>,
) -> Option<Outlook> {
    let (leaving, kept): (Vec<_>, Vec<_>) = world
        .placed(id)
        .map(|it| it.agent)
        .partition(|it| world.exit_of(*it).is_some());
    let mut own = Outlook {
        from: leaving.iter().copied().collect(),
        before: (leaving.len() + kept.len()) as u32,
        after: kept.len() as u32,
        ..Outlook::default()
    };
    if let Some(why) = without_lease(world, spec, exit).filter(|_| own.before > 0) {
        (own.after, own.detail, own.remedy) = (0, why, "add an agent to the site first");
        return Some(own);
    }
    if spec.supervision().lease.is_some() && own.before > 0 && !majorities::of_masters(world).holds
    {
        let why = "the masters lose their majority, so its lease for `snapshots.failover` expires";
        (own.after, own.detail, own.remedy) = (
            0,
            why.to_owned(),
            "run three masters on machines that do not fail together",
        );
        return Some(own);
    }
    leaving.first()?;
    let verdict = of_data(world, (id, spec), exit, &own.from)
        .unwrap_or_else(|| of_masters(world, (id, spec), exit, leaving.len() as u32));
    match verdict {
        Verdict::Lost(why, remedy) => (own.detail, own.remedy) = (why, remedy),
        Verdict::Replaced(count, how) => {
            (own.after, own.detail) = (own.before.min(own.after + count), how)
        }
        Verdict::FailsOver(how) => {
            (own.after, own.detail, own.is_failover) = (own.before, how, true)
        }
        Verdict::Placed => {
            trial.vacate(spec, leaving.len());
            let wanted = ServiceSpec {
                instances: own.before,
                ..spec.clone()
            };
            (own.after, own.detail) = (own.before, interruption(spec, exit, kept.is_empty()));
            if let Some((Shortfall::Instances { missing, .. }, why)) =
                trial.place(&wanted, &kept, None)
            {
                own.after -= missing;
                own.detail = match spec
                    .site()
                    .filter(|it| majorities::of_site(world, &it.site).remaining == 0)
                {
                    Some(policy) => format!("no agent of site {} remains", policy.site),
                    None => format!("a replacement does not fit ({})", reasons(&why)),
                };
                own.remedy = "add capacity, or change its constraints";
            }
        }
    }
    own.is_replaced = own.after as usize > kept.len();
    Some(own)
}

fn interruption(spec: &ServiceSpec, exit: Exit, is_whole: bool) -> String {
    match (exit, spec.unreachable) {
        (Exit::Drain { migrates: true, .. } | Exit::Reboot, _) if !spec.upgrade.is_strict() => {
            "each replacement starts first".to_owned()
        }
        _ if !is_whole => "the other instances keep serving".to_owned(),
        (Exit::Outage, Unreachable::Replace { inactive, .. }) if !inactive.is_zero() => {
            format!(
                "no instance runs until `unreachable.replace_after` ({}) has passed",
                period(inactive.as_secs())
            )
        }
        _ => "no instance runs until a replacement has started".to_owned(),
    }
}

/// Why the site of an exclusive service will grant no lease.
fn without_lease(world: &World<'_>, spec: &ServiceSpec, exit: Exit) -> Option<String> {
    let site = &spec
        .site()
        .filter(|_| spec.supervision().is_exclusive && exit.ends_agent())?
        .site;
    let majority = majorities::of_site(world, site);
    // A site that has shrunk keeps its earlier voters.
    (majority.remaining * 2 <= majority.total.max(LEASE_AGENTS))
        .then(|| format!("it is exclusive, and site {site} loses its majority"))
}

/// The remaining agents that have an idle standby of a service.
fn standbys(world: &World<'_>, id: &ServiceId) -> u32 {
    let all = world
        .state
        .offers
        .tasks_of_framework(&pins_framework())
        .filter(|task| {
            let (row, spec) = (task.row, &task.row.assignment.spec);
            let is_own = spec
                .site_task()
                .is_some_and(|it| it.is_standby && it.service == *id);
            is_own
                && row.holds()
                && row.kill.is_none()
                && !row.assignment.is_sidecar()
                && world.exit_of(row.assignment.agent).is_none()
        });
    all.count() as u32
}

/// The verdict for a service that its kind or its data ties to the departing agents.
fn of_data(
    world: &World<'_>,
    (id, spec): (&ServiceId, &ServiceSpec),
    exit: Exit,
    from: &BTreeSet<AgentId>,
) -> Option<Verdict> {
    let (state, agents) = (world.state, world.agent_names(from.iter().copied()));
    if spec.kind == ServiceKind::Everywhere {
        return Some(Verdict::Lost(
            "it runs one instance on each agent".to_owned(),
            "",
        ));
    }
    if !spec.has_volumes() {
        let home = state
            .services
            .directory_agent(id, spec, &state.fleet())
            .filter(|it| from.contains(it));
        let remedy = "to move it, copy the directory and set `stay_on_agent` to false";
        return home
            .filter(|_| !exit.is_permanent())
            .map(|_| Verdict::Lost(format!("its host directory is on {agents}"), remedy));
    }
    of_volumes(world, (id, spec), exit, from)
}

/// The takeover of a service from snapshots of all its volumes. In a site it needs a standby.
fn failover(
    world: &World<'_>,
    (id, spec): (&ServiceId, &ServiceSpec),
    volumes: &[(AgentId, Subject)],
) -> Option<Verdict> {
    let newest = |it| copies::snapshots(world, it).map(|it| it.taken).max();
    let taken = volumes.iter().map(|it| newest(&it.1)).min()??;
    let age = period(copies::copy(world, taken, None).age_seconds);
    let (taker, has_taker) = match spec.site() {
        Some(_) => ("a neighbour", standbys(world, id) > 0),
        None => {
            let (agent, subject) = volumes.first()?;
            let is_safe = failovers::target(world.state, subject).is_ok();
            (
                "another agent",
                is_safe && losses::can_move(world, *agent, subject),
            )
        }
    };
    let how =
        format!("{taker} starts it from a snapshot that is {age} old, and later writes are lost");
    has_taker.then_some(Verdict::FailsOver(how))
}

/// The verdict for a service with volumes, or `None` if it starts elsewhere without them.
fn of_volumes(
    world: &World<'_>,
    (id, spec): (&ServiceId, &ServiceSpec),
    exit: Exit,
    from: &BTreeSet<AgentId>,
) -> Option<Verdict> {
    let (state, agents) = (world.state, world.agent_names(from.iter().copied()));
    let subjects = subjects(state, id.as_str()).into_iter();
    let located = subjects.filter_map(|it| Some((state.services.volumes.agent_of(&it)?, it)));
    let volumes = Vec::from_iter(located.filter(|it| from.contains(&it.0)));
    let fails_over = Decoded::of(spec)
        .native()
        .and_then(|it| it.snapshots.as_ref())
        .is_some_and(|it| it.failover);
    let is_abrupt = matches!(exit, Exit::Outage | Exit::Gone);
    if let Some(verdict) = failover(world, (id, spec), &volumes).filter(|_| fails_over && is_abrupt)
    {
        return Some(verdict);
    }
    let why = format!("its volumes are on {agents}");
    let can_move = |(agent, it): &(AgentId, Subject)| losses::can_move(world, *agent, it);
    let moves = exit.moves_volumes() || (exit == Exit::Reboot && fails_over);
    Some(match exit {
        _ if moves && volumes.iter().all(can_move) => Verdict::Replaced(
            u32::MAX / 2,
            "each instance stops briefly while its volumes move".to_owned(),
        ),
        _ if moves => Verdict::Lost(
            format!("{why}, and no other agent can take them"),
            "add capacity, or change its constraints",
        ),
        Exit::Outage if fails_over && spec.site().is_some() => Verdict::Lost(
            format!("{why}, and no remaining agent has a snapshot and a standby"),
            "see `shoal site status`",
        ),
        Exit::Outage => Verdict::Lost(
            why,
            "it starts when the machine returns, or after `shoal volumes restore`",
        ),
        Exit::Reboot => Verdict::Lost(
            why,
            "it starts again after the reboot; `shoal volumes move` moves them first",
        ),
        _ if !exit.is_permanent() => Verdict::Lost(why, "`shoal drain --move-volumes` moves them"),
        // Below level 6, the ledger drops sized volumes with their agent, unless a snapshot can restore them.
        Exit::Gone | Exit::Drain { .. } => {
            let is_dropped = |(_, it): &(AgentId, Subject)| {
                it.home().is_some() && !state.services.volumes.transfers.has_snapshots(it)
            };
            if volumes.iter().all(is_dropped) && !state.level().supports(shoal_api::Feature::Rules6)
            {
                return None;
            }
            Verdict::Lost(why, RESTORE_OR_REMOVE)
        }
    })
}

/// The verdict for `lost` instances of a service that could run elsewhere.
fn of_masters(
    world: &World<'_>,
    (id, spec): (&ServiceId, &ServiceSpec),
    exit: Exit,
    lost: u32,
) -> Verdict {
    // The drain before a reboot still has all masters.
    let has_masters = exit == Exit::Reboot || majorities::of_masters(world).holds;
    let waits = exit == Exit::Outage && spec.unreachable == Unreachable::Wait;
    if let Some(policy) = spec
        .site()
        .filter(|it| it.standby > 0 && exit == Exit::Outage)
    {
        let site = majorities::of_site(world, &policy.site);
        let count = standbys(world, id);
        // With too few standbys, the masters place the replacements if they can.
        let least = if waits || !has_masters { 1 } else { lost };
        if count >= least && site.remaining * 2 >= site.total {
            return Verdict::Replaced(
                count,
                format!(
                    "a standby takes over after {}",
                    period(policy.takeover_after.as_secs())
                ),
            );
        }
    }
    if !has_masters {
        return Verdict::Lost(
            "no master can replace its instances".to_owned(),
            "run three masters on machines that do not fail together",
        );
    }
    if waits {
        return Verdict::Lost(
            "it waits for an unreachable agent".to_owned(),
            "`shoal gone` replaces its instances",
        );
    }
    match missing_image(world, spec) {
        Some(image) => Verdict::Lost(
            format!("no remaining agent stores the loaded image {image}"),
            "run `shoal image load FILE` again",
        ),
        None => Verdict::Placed,
    }
}
