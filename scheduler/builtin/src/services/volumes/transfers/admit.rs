//! Decides whether an agent can take volumes and their users, and whether new constraints would need a move.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::operation::Change;
use shoal_api::reservation::KeptVolume;
use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Amount, Feature, InstanceId, ServiceRefusal, ServiceSpec, Value};

use super::{Start, Subject, Transfer};
use crate::Fleet;
use crate::placement::spread::Spread;
use crate::placement::{ANY_INSTANCE, Affinity, Filter, Needs, Obstacle, Target};
use crate::services::volumes::reservations::NewHome;
use crate::services::{
    Context, ServiceChange, ServiceRow, Services, Volumes, kept, level2, supports_level,
};

impl Volumes {
    /// The homes of a service, each with its agent once the active transfers have finished.
    pub fn destinations(&self, service: u64) -> impl Iterator<Item = (InstanceId, AgentId)> {
        let homes = self.live_homes(service);
        homes.map(|(home, row)| {
            let transfer = self.transfers.running(&Subject::Home(home));
            (home, transfer.map_or(row.agent, Transfer::to))
        })
    }

    /// Refuses a new constraint that excludes the agent of a service's sized volumes.
    pub(crate) fn check_constraints(
        &self,
        row: Option<&ServiceRow>,
        change: &ServiceChange,
        now: Context<'_>,
    ) -> Result<(), ServiceRefusal> {
        let id = &change.service;
        let Some((row, spec)) = row.zip(change.wanted.spec()) else {
            return Ok(());
        };
        let (old, new) = (&row.spec.task.constraints, &spec.task.constraints);
        let is_pinned = spec.is_resident() && spec.kind != ServiceKind::Everywhere;
        if old == new || !is_pinned || level2::lacks_transfers(now.level) {
            return Ok(());
        }
        let is_new = |obstacle| {
            let (Obstacle::Mismatch(at) | Obstacle::Crowded(at)) = obstacle else {
                return false;
            };
            !old.contains(&new[at])
        };
        let mut spread = Spread::new(new).in_fleet(now.fleet);
        for (home, at) in self.live_homes(row.number) {
            let Some(info) = now.fleet.agent(at.agent) else {
                continue;
            };
            let moving = self.transfers.running(&Subject::Home(home));
            let target = moving.and_then(|it| now.fleet.agent(it.to()));
            let mut agents = [info].into_iter().chain(target);
            if let Some(agent) = agents.find(|it| spread.obstacles(it, true).any(is_new)) {
                let (name, index) = (&agent.name, self.index_of_home(home).unwrap_or_default());
                let fix = match moving {
                    Some(_) => "wait until `shoal volumes move` has finished".to_owned(),
                    None => format!(
                        "run `shoal volumes move {id} --index {index} --to AGENT --ignore-constraints`"
                    ),
                };
                let why = format!(
                    "the new constraints of {id} exclude agent {name}, which has its volumes"
                );
                return Err(ServiceRefusal::Volume(
                    format!("{why}; {fix}, then repeat this change").into(),
                ));
            }
            spread.add(info);
        }
        Ok(())
    }
}

impl Services {
    /// The operations that reserve and create the volumes on the target.
    ///
    /// # Errors
    /// Why the target cannot take these subjects and their services.
    pub fn prepare_target(
        &self,
        start: &Start,
        subjects: &BTreeSet<Subject>,
        reclaimable: &shoal_api::Resources,
        fleet: &dyn Fleet,
    ) -> Result<Vec<Change>, String> {
        let target = Target::of(fleet, start.to).filter(|_| fleet.is_schedulable(start.to));
        let mut target = target.ok_or("it is disconnected, cordoned or out of disk space")?;
        target.free.add(reclaimable).map_err(|it| it.to_string())?;
        if !supports_level(target.info, Feature::VolumeCopies.level()) {
            return Err("its version is too old; upgrade it first".to_owned());
        }
        let mut keys = subjects.iter().map(|it| (start.to, it.key()));
        if keys.any(|key| self.volumes.transfers.superseded.contains(&key)) {
            return Err("an older copy has yet to move to its trash; try again".to_owned());
        }
        let mut changes = Vec::new();
        for service in self.services_using(subjects.iter().cloned()) {
            let (id, row) = self.volume_owner(service).ok_or("the service is unknown")?;
            let homes = self.volumes.destinations(service);
            let (moving, staying): (Vec<_>, Vec<_>) =
                homes.partition(|(home, _)| subjects.contains(&Subject::Home(*home)));
            let staying: Vec<AgentId> = staying.into_iter().map(|(_, agent)| agent).collect();
            let fit = |spec: &ServiceSpec, target: &mut Target<'_>| {
                take_room(spec, (start, &staying), target, fleet)
                    .map_err(|why| format!("{id} {why}"))
            };
            for (home, agent) in moving {
                let spec = with_actual_volumes(&row.goal.spec, home, agent, fleet);
                let new_home = NewHome::of(home, &spec, &target.free);
                fit(&spec, &mut target)?;
                let new_home = new_home.ok_or("no free disk matches a volume")?;
                // The fit has taken everything but the PATH and MOUNT disks.
                let disks = new_home.plain.filter(|it| it.terms.is_some());
                target.free.subtract(&disks).map_err(|it| it.to_string())?;
                changes.extend([
                    Change::Reserve(new_home.reserved),
                    Change::Create(new_home.volumes),
                ]);
            }
            if !row.goal.spec.is_resident() {
                (0..row.goal.instances).try_for_each(|_| fit(&row.goal.spec, &mut target))?;
            }
        }
        Ok(changes)
    }
}

/// A definition that covers the volumes that a home has. After a rollback they can be more, or larger.
fn with_actual_volumes(
    spec: &ServiceSpec,
    home: InstanceId,
    agent: AgentId,
    fleet: &dyn Fleet,
) -> ServiceSpec {
    let mut spec = spec.clone();
    let kept = fleet.agent(agent).map(|info| kept(&info.resources, home));
    for resource in kept.iter().flatten() {
        let (Some(terms), &Value::Scalar(size)) = (&resource.terms, &resource.value) else {
            continue;
        };
        let Some(path) = terms.volume().map(|it| Arc::clone(&it.container_path)) else {
            continue;
        };
        match spec.holding.volumes.iter_mut().find(|it| it.path == path) {
            Some(_) if terms.without_volume().is_whole() => {}
            Some(volume) => volume.size = volume.size.max(size),
            None => spec.holding.volumes.push(KeptVolume { path, size }),
        }
    }
    spec
}

/// Takes the resources of one instance from the target. `others` are the agents of the service's other instances.
fn take_room(
    spec: &ServiceSpec,
    (start, others): (&Start, &[AgentId]),
    target: &mut Target<'_>,
    fleet: &dyn Fleet,
) -> Result<(), String> {
    let mut filter = Filter::new(Needs::service(spec), fleet, others.iter().copied());
    filter
        .affinities
        .insert(ANY_INSTANCE, Affinity::Only(start.to));
    let obstacles = filter.check(ANY_INSTANCE, target).err().unwrap_or_default();
    if let Some(why) = obstacles.into_iter().find_map(|it| objection(it, start)) {
        return Err(why);
    }
    let fit = filter.needs.fit(&target.free, ANY_INSTANCE);
    target.take(&fit.ok_or("does not fit")?, &mut filter);
    Ok(())
}

fn objection((obstacle, has): (Obstacle, Amount), start: &Start) -> Option<String> {
    Some(match obstacle {
        Obstacle::Mismatch(_) | Obstacle::Crowded(_) | Obstacle::Remote => {
            let why = "has constraints that exclude it; to change them, move with --ignore-constraints first";
            (!start.ignore_constraints).then_some(why)?.to_owned()
        }
        Obstacle::Confined => "does not name the site that the agent is confined to".to_owned(),
        Obstacle::Short(_, name, needed) => {
            format!("needs {name} {needed}, and {has} is available")
        }
        Obstacle::Port(_, port) => format!("needs host port {port}, which is not available"),
        Obstacle::HostPid => "needs `pid = \"host\"`, which the agent forbids".to_owned(),
        Obstacle::Platform(names) => {
            format!("has an image for {names}, which the agent cannot run")
        }
        Obstacle::NoSubnet => {
            "has a private network, and no subnet is left for the agent; see `shoal status`"
                .to_owned()
        }
        Obstacle::NoDisk => "has a volume that no free disk matches".to_owned(),
        Obstacle::VolumesElsewhere | Obstacle::NamedVolume(..) | Obstacle::HostDirectory => {
            return None;
        }
        Obstacle::Outdated
        | Obstacle::Unavailable(_)
        | Obstacle::Occupied
        | Obstacle::AssignedElsewhere
        | Obstacle::ValuesTaken
        | Obstacle::Offered => "cannot run there".to_owned(),
    })
}
