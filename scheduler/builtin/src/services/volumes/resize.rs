//! Changes the resources and the sized volumes of a home when its service is updated.
//!
//! A volume is identified by its path in the sandbox. Nothing here destroys a volume: after a rollback, a home keeps
//! the volumes that its definition lacks.

use std::collections::BTreeMap;

use shoal_api::operation::Change;
use shoal_api::reservation::{Accepts, DiskSelector, Holding};
use shoal_api::service::ServiceKind;
use shoal_api::{
    AgentId, Amount, FormatLevel, InstanceId, Resource, Resources, ServiceId, ServiceRefusal,
    ServiceSpec, Terms, Value, Volume,
};

use super::reservations::{is_volume, new_volumes, terms_of};
use crate::fleet::Fleet;
use crate::placement::{Filter, Needs, Target};
use crate::services::definitions::has_native_format;
use crate::services::{
    Consequence, Context, ServiceChange, ServiceRow, Services, kept, level2, volume_id,
};

/// The operations that bring a home in line with a definition.
pub(crate) struct Resize {
    pub(crate) changes: Vec<Change>,
    /// The unreserved resources that the operations consume.
    pub(crate) growth: Resources,
    /// What the instance uses. `None` if a volume changes its size, because it can be used only from the next offer.
    pub(crate) launch: Option<Resources>,
}

impl Resize {
    /// Plans the change of a home among an agent's `total` resources. `None` if a volume has no disk that can hold it.
    pub(crate) fn of(
        home: InstanceId,
        spec: &ServiceSpec,
        total: &Resources,
        free: &Resources,
    ) -> Option<Resize> {
        let held = kept(total, home);
        let spare = held.filter(|it| !is_volume(it));
        let volumes = in_use(&held, spec).filter(is_volume);
        let mut launch = spec
            .task
            .resources
            .on_terms(|_| terms_of(home, spec))
            .ok()?;
        let (mut needed, mut resizes) = (launch.clone(), Vec::new());
        for wanted in &spec.holding.volumes {
            let volume = volumes
                .filter(|it| volume_of(it).is_some_and(|it| it.container_path == wanted.path));
            let Some(disk) = volume
                .iter()
                .find_map(|it| Some(it.terms.as_ref()?.without_volume()))
            else {
                continue;
            };
            match (wanted.size.0 - volume.scalar("disk").0, disk.is_whole()) {
                (0, _) | (..0, true) => {}
                (1.., true) => return None,
                (less @ ..0, false) => resizes.push(Change::Shrink {
                    volume,
                    subtract: Amount(-less),
                }),
                (more, false) => {
                    let addition = Resources::scalar_of("disk", Amount(more))
                        .on_terms(|_| disk.clone())
                        .ok()?;
                    needed.add(&addition).ok()?;
                    resizes.push(Change::Grow { volume, addition });
                }
            }
        }
        let ids = (0..).map(|at| volume_id(home, at));
        let ids = ids.filter(|id| held.iter().filter_map(volume_of).all(|it| *it.id != **id));
        let added = new_volumes(
            &missing(&spec.holding, &held),
            &terms_of(home, spec),
            ids,
            free,
        )?;
        needed.add(&undo(&added, Terms::without_volume)?).ok()?;
        launch
            .add(&volumes)
            .and_then(|()| launch.add(&added))
            .ok()?;
        let (more, less) = (excess(&needed, &spare)?, excess(&spare, &needed)?);
        let growth = undo(&more, Terms::without_top)?;
        let launch = resizes.is_empty().then_some(launch);
        let mut changes = Vec::from_iter((!more.is_empty()).then_some(Change::Reserve(more)));
        changes.extend(resizes);
        changes.extend((!added.is_empty()).then_some(Change::Create(added)));
        changes.extend((!less.is_empty()).then_some(Change::Unreserve(less)));
        Some(Resize {
            changes,
            growth,
            launch,
        })
    }
}

fn volume_of(resource: &Resource) -> Option<&Volume> {
    resource.terms.as_ref()?.volume()
}

/// The resources as they were before an operation.
pub(super) fn undo(all: &Resources, step: fn(&Terms) -> Terms) -> Option<Resources> {
    all.on_terms(|one| one.terms.as_deref().map(step).unwrap_or_default())
        .ok()
}

/// The resources of a home, without the volumes that the definition lacks.
pub(crate) fn in_use(held: &Resources, spec: &ServiceSpec) -> Resources {
    let is_listed = |own: &Volume| {
        spec.holding
            .volumes
            .iter()
            .any(|it| it.path == own.container_path)
    };
    held.filter(|it| volume_of(it).is_none_or(is_listed))
}

fn selector(holding: &Holding, at: usize) -> Option<&DiskSelector> {
    holding.disk_selectors().get(at)?.as_ref()
}

/// The volumes that a home does not have yet.
fn missing(holding: &Holding, held: &Resources) -> Holding {
    let all = holding.volumes.iter().enumerate();
    let new = all.filter(|(_, own)| {
        held.iter()
            .filter_map(volume_of)
            .all(|it| it.container_path != own.path)
    });
    let (volumes, disks) = new
        .map(|(at, own)| (own.clone(), selector(holding, at).cloned()))
        .unzip();
    Holding {
        role: holding.role.clone(),
        accepts: Accepts::Disks(disks),
        volumes,
    }
}

/// The amounts by which `one` exceeds `other` on the same terms.
fn excess(one: &Resources, other: &Resources) -> Option<Resources> {
    let amounts = one.iter().filter_map(|own| {
        let [one, other] =
            [one, other].map(|all| all.filter(|it| it.terms == own.terms).scalar(&own.name).0);
        (one > other).then(|| Resource {
            value: Value::Scalar(Amount(one - other)),
            ..own.clone()
        })
    });
    Resources::from_list(amounts).ok()
}

/// Whether this kind of update may change a home at all. Marathon's API keeps its rule that a home is fixed.
pub(crate) fn can_follow(old: &ServiceSpec, new: &ServiceSpec, level: FormatLevel) -> bool {
    let has_same_volumes = old.holding == new.holding;
    let may_resize = has_native_format(old)
        || has_native_format(new)
        || (has_same_volumes && old.is_pod() != new.is_pod());
    (has_same_volumes && old.task.resources == new.task.resources)
        || (may_resize && !level2::fixes_containers(level))
}

impl Services {
    /// Refuses a user's change that would lose data, or stop an instance that could not start again.
    pub(crate) fn check_volumes(
        &self,
        changes: &[ServiceChange],
        now: Context<'_>,
    ) -> Result<(), ServiceRefusal> {
        if level2::fixes_containers(now.level) {
            return Ok(());
        }
        for change in changes {
            let row = self.service(&change.service);
            self.volumes.check_constraints(row, change, now)?;
            self.check_adoption(change, now)?;
        }
        let mut free = BTreeMap::new();
        for change in changes {
            let (service, wanted) = (&change.service, &change.wanted);
            let Some(new) = wanted.spec() else { continue };
            let refusal = |why| {
                ServiceRefusal::Volume(
                    format!("service '{service}' has persistent volumes, and {why}").into(),
                )
            };
            let row = self.service(service);
            self.volumes.check_named(row, new, now).map_err(refusal)?;
            if let Some(row) = row.filter(|row| row.spec.has_volumes() || new.has_volumes()) {
                self.check_data(service, row, new).map_err(refusal)?;
                self.check_room(row, new, now.fleet, &mut free)
                    .map_err(refusal)?;
            }
        }
        Ok(())
    }

    /// Refuses a new service that could not use the volumes of the stopped one at its path.
    fn check_adoption(
        &self,
        change: &ServiceChange,
        now: Context<'_>,
    ) -> Result<(), ServiceRefusal> {
        let id = &change.service;
        let Some((row, new)) = self.volumes.stopped.get(id).zip(change.wanted.spec()) else {
            return Ok(());
        };
        let excluded = self.volumes.check_constraints(Some(row), change, now);
        let checked = excluded
            .map_err(|_| {
                "the new constraints exclude their agent; apply the earlier ones".to_owned()
            })
            .and_then(|()| self.volumes.check_named(Some(row), new, now))
            .and_then(|()| self.check_data(id, row, new));
        checked.map_err(|why| {
            let message = format!(
                "service '{id}' was stopped and has kept its sized volumes, and {why}. To start without them, run \
                 `shoal volumes remove {id}`"
            );
            ServiceRefusal::Volume(message.into())
        })
    }

    fn check_data(
        &self,
        id: &ServiceId,
        row: &ServiceRow,
        new: &ServiceSpec,
    ) -> Result<(), String> {
        if self.homes_of(row.number).all(|(_, home)| home.doomed) {
            return Ok(());
        }
        // Only a rollback may drop a volume. Dropping all of them moves the homes to the trash, so only the rollback
        // of an unfinished update may do that.
        let is_rollback = match new.is_resident() {
            true => self
                .versions(id)
                .any(|(_, it)| it.spec.config == new.config),
            false => row
                .goal
                .former
                .as_ref()
                .is_some_and(|it| it.spec.config == new.config),
        };
        let (old, new) = (&row.spec.holding, &new.holding);
        for (at, path) in old.volumes.iter().map(|it| &it.path).enumerate() {
            match new.volumes.iter().position(|it| it.path == *path) {
                None if !is_rollback => {
                    return Err(format!(
                        "this update drops the volume `{path}` with its data; keep it, and to mount it at another absolute \
                         path, set `name = \"{path}\"`"
                    ));
                }
                Some(own) if selector(old, at) != selector(new, own) => {
                    return Err(format!(
                        "the volume `{path}` cannot change its disk; add another volume, and copy the data"
                    ));
                }
                Some(_) if old.role != new.role => {
                    return Err(format!(
                        "they are reserved for the role `{}`; keep that role",
                        old.role
                    ));
                }
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// `free` has what the earlier growth of the same change leaves on each agent.
    fn check_room(
        &self,
        row: &ServiceRow,
        new: &ServiceSpec,
        fleet: &dyn Fleet,
        free: &mut BTreeMap<AgentId, Resources>,
    ) -> Result<(), String> {
        let old = &row.spec;
        let is_same = old.holding == new.holding
            && old.task.resources == new.task.resources
            && old.named_volumes().eq(new.named_volumes());
        // A system service keeps its old instance on an agent without room.
        if is_same
            || !new.has_volumes()
            || new.instances == 0
            || new.kind == ServiceKind::Everywhere
        {
            return Ok(());
        }
        if !old.is_resident() {
            return self.check_any_agent(row, new, fleet);
        }
        for (home, own) in self.homes_of(row.number) {
            let Some(info) = fleet
                .agent(own.agent)
                .filter(|_| own.tenant.is_some() && !own.doomed)
            else {
                continue;
            };
            let (free, agent) = (
                free.entry(own.agent)
                    .or_insert_with(|| fleet.available(own.agent, None)),
                &info.name,
            );
            let resize = Resize::of(home, new, &info.resources, free);
            let resize = resize
                .ok_or_else(|| format!("agent {agent} has no disk that holds their new sizes"))?;
            if free.subtract(&resize.growth).is_err() {
                let lacking = excess(&resize.growth, free).unwrap_or_default();
                return Err(format!(
                    "their agent {agent} lacks {lacking} for this update; free that much there, or run `shoal volumes move`"
                ));
            }
        }
        Ok(())
    }

    /// Checks that an instance without a home could start once the old instances have stopped.
    fn check_any_agent(
        &self,
        row: &ServiceRow,
        new: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Result<(), String> {
        let placed = self
            .instances_of(row.number)
            .filter_map(|(id, it)| Some((it.placed()?.agent, id)));
        let placed: BTreeMap<AgentId, InstanceId> = placed.collect();
        let filter = Filter::new(Needs::service(new), fleet, []);
        let fit = |agent| {
            let info = fleet.agent(agent)?;
            let free = fleet.available(agent, placed.get(&agent).copied());
            filter.fit(
                crate::placement::ANY_INSTANCE,
                &Target { agent, info, free },
            )
        };
        if placed.is_empty() || fleet.agents().into_iter().find_map(fit).is_some() {
            return Ok(());
        }
        let why = "no agent that can mount them has room for the new definition; request less, free resources, or run \
                   `shoal volumes move`";
        Err(why.to_owned())
    }

    /// Moves the homes of a service to the trash when the update that created them is rolled back.
    pub(crate) fn release_homes(
        &mut self,
        change: &ServiceChange,
        level: FormatLevel,
        out: &mut Vec<Consequence>,
    ) {
        let row = self
            .service(&change.service)
            .filter(|row| row.spec.is_resident());
        if let Some(number) = row.map(|row| row.number)
            && change.wanted.spec().is_some_and(|new| !new.is_resident())
        {
            self.label_for_trash(number, level);
            self.volumes.retire_homes(number, out);
        }
    }
}
