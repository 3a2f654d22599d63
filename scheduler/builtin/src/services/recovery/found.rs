//! The volumes and host directories that agents report after a restore. Those that the ledger lacks were created after the backup.
//!
//! A task reveals its volumes only while it runs. Without this report, the next user of an idle volume would get a new one.

use shoal_api::trash::VolumeKey;
use shoal_api::{AgentId, InstanceId, Resource, Resources, ServiceId, TaskSpec, Terms};
use shoal_api::{host_paths, named};

use super::reports::home_in;
use crate::Fleet;
use crate::services::row::AgentRef;
use crate::services::volumes::directories::Location;
use crate::services::volumes::reservations::held_by;
use crate::services::{INDEX_VARIABLE, Moment, Services, ServicesCommand, kept};

/// A volume on an agent's disk, as the last task that used it described it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FoundVolume {
    /// The path of its service, or its full name.
    #[prost(string, tag = "1")]
    name: String,
    /// The [`Resource`] of a sized volume, in postcard's encoding. Empty for a named one.
    #[prost(bytes = "vec", tag = "2")]
    resource: Vec<u8>,
    #[prost(uint32, tag = "3")]
    index: u32,
    #[prost(bool, tag = "4")]
    is_pod: bool,
    /// The number of the directory of a named volume.
    #[prost(uint64, tag = "5")]
    created: u64,
    /// The user of the task that had the named volume.
    #[prost(string, tag = "6")]
    user: String,
    /// The id of a volume that no task has described. The other fields are then empty.
    #[prost(string, tag = "7")]
    undescribed: String,
    /// The writable host directories with which an instance of the service was launched. It is then no volume.
    #[prost(string, repeated, tag = "8")]
    directories: Vec<String>,
    /// The number of that instance.
    #[prost(uint64, tag = "9")]
    instance: u64,
}

/// The report of one agent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FoundVolumes {
    #[prost(message, required, tag = "1")]
    agent: AgentRef,
    #[prost(message, repeated, tag = "2")]
    volumes: Vec<FoundVolume>,
}

impl FoundVolume {
    /// A volume with data of which its agent knows only the id.
    pub fn undescribed(id: String) -> FoundVolume {
        FoundVolume {
            undescribed: id,
            ..FoundVolume::default()
        }
    }

    /// The writable host directories of a service's task for which `exists` holds, with the path of that service.
    pub fn of_directories(
        task: &TaskSpec,
        exists: impl Fn(&str) -> bool,
    ) -> Option<(ServiceId, FoundVolume)> {
        let paths = host_paths::written(&task.demands).filter(|it| exists(it));
        let directories = Vec::from_iter(paths.map(str::to_owned));
        if directories.is_empty() || task.is_standby() {
            return None;
        }
        let id = task.id.as_str();
        let service = ServiceId::of_task(id)?;
        let found = FoundVolume {
            name: service.to_string(),
            index: index_of(task).unwrap_or_default(),
            directories,
            instance: InstanceId::parse(id)?.number,
            ..FoundVolume::default()
        };
        Some((service, found))
    }

    /// The id of a sized volume.
    pub fn sized_id(&self) -> Option<String> {
        let resource: Resource = postcard::from_bytes(&self.resource).ok()?;
        Some(resource.terms.as_deref()?.volume()?.id.to_string())
    }

    /// The named volumes of a task, and the sized volumes of its instance among `held`. Each comes with its terms.
    pub fn of_task(task: &TaskSpec, held: &Resources) -> Vec<(Terms, FoundVolume)> {
        // A provisional copy is no volume until its agent reports a write.
        let mounts = task.named_volumes().iter();
        let named = mounts.filter(|it| !task.is_provisional(it)).map(|mount| {
            let volume = FoundVolume {
                name: mount.name.to_string(),
                created: mount.created,
                user: task.user.as_deref().unwrap_or_default().to_owned(),
                ..FoundVolume::default()
            };
            (mount.terms(), volume)
        });
        let id = task.id.as_str();
        let sized = held.iter().filter_map(|resource| {
            let terms = resource.terms.as_deref()?;
            terms.volume().and(held_by([resource]))?;
            let volume = FoundVolume {
                name: ServiceId::of_task(id)?.to_string(),
                resource: postcard::to_vec(resource).ok()?,
                index: index_of(task)?,
                is_pod: InstanceId::container(id).is_some(),
                ..FoundVolume::default()
            };
            Some((terms.clone(), volume))
        });
        // A standby's directory is empty unless a generation names it.
        let all = named.chain(sized).filter(|_| !task.is_standby());
        all.collect()
    }

    /// The home and the resource of a sized volume.
    fn sized(&self) -> Option<(InstanceId, Resources)> {
        let resource: Resource = postcard::from_bytes(&self.resource).ok()?;
        let home = held_by([&resource])?;
        Some((home, Resources::from_list([resource]).ok()?))
    }
}

fn index_of(task: &TaskSpec) -> Option<u32> {
    // An app's own variables follow Shoal's, and a pod's precede them.
    let index = match InstanceId::container(task.id.as_str()) {
        Some(_) => task.environment.get(INDEX_VARIABLE),
        None => task.environment.first(INDEX_VARIABLE),
    };
    index?.parse().ok()
}

impl FoundVolumes {
    /// The command that records an agent's report, and those of its volumes which the ledger lacks.
    pub fn command(agent: AgentId, volumes: Vec<FoundVolume>) -> ServicesCommand {
        let agent = agent.into();
        ServicesCommand::AdoptVolumes(shoal_ledger::Proto(FoundVolumes { agent, volumes }))
    }

    /// The agent that has them.
    pub fn agent(&self) -> AgentId {
        self.agent.into()
    }

    /// The volumes.
    pub fn volumes(&self) -> &[FoundVolume] {
        &self.volumes
    }
}

impl Services {
    /// The id of an undescribed volume, if the ledger lacks it.
    pub fn stray_id<'a>(&self, found: &'a FoundVolume) -> Option<&'a str> {
        let id = found.undescribed.as_str();
        let is_known = id.is_empty()
            || match home_in(id) {
                Some(home) => {
                    self.volumes.home(home).is_some() || !self.recovery.predates_restore(home)
                }
                None => {
                    let name = format!("/{}", id.replace('+', "/"));
                    self.volumes.named.get(&name).is_some()
                }
            };
        (!is_known).then_some(id)
    }

    /// The resources that an agent must regain for a volume, if the ledger lacks it. A named volume or a host directory has none.
    pub fn missing_resources(
        &self,
        agent: AgentId,
        found: &FoundVolume,
        fleet: &dyn Fleet,
    ) -> Option<Resources> {
        let (volumes, info) = (&self.volumes, fleet.agent(agent)?);
        if !found.directories.is_empty() {
            let id = ServiceId::new(&found.name).ok()?;
            let is_missing = found.directories.iter().any(|it| info.is_local_path(it))
                && self.recovery.is_older(found.instance)
                && self.lacks_location(&id, found.instance);
            return is_missing.then(Resources::new);
        }
        let is_removed = |terms: &Terms| {
            let key = terms.volume().map(VolumeKey::of);
            key.is_none_or(|it| volumes.trash.pending_for(agent, it).is_some())
        };
        if found.resource.is_empty() {
            let is_missing = found.undescribed.is_empty()
                && volumes.named.get(&found.name).is_none()
                && !volumes.named.is_full()
                && !is_removed(&named::terms(&found.name, found.created));
            return is_missing.then(Resources::new);
        }
        let (home, resources) = found.sized()?;
        let terms = resources.iter().next()?.terms.as_deref()?;
        let (own, held) = (terms.volume()?, kept(&info.resources, home));
        let mut others = held.iter().filter_map(|it| it.terms.as_ref()?.volume());
        let fits = match volumes.home(home) {
            Some(row) => row.agent == agent && !row.doomed,
            None => (volumes.live_homes(home.service))
                .all(|(other, _)| volumes.index_of_home(other) != Some(found.index)),
        };
        let owner = self.volume_owner(home.service);
        let is_missing = fits
            && others.all(|it| it.id != own.id && it.container_path != own.container_path)
            && self.recovery.predates_restore(home)
            && owner.map_or(!self.recovery.was_removed(home.service), |it| {
                it.0.as_str() == found.name
            })
            && ServiceId::new(&found.name).is_ok()
            && !is_removed(terms);
        is_missing.then(|| resources.clone())
    }

    /// Records a volume whose [missing resources](Services::missing_resources) the agent has regained.
    pub fn adopt_volume(&mut self, agent: AgentId, found: &FoundVolume, now: Moment) {
        if !found.directories.is_empty()
            && let Ok(id) = ServiceId::new(&found.name)
        {
            let location = Location::reported(agent, found.directories.clone(), found.instance);
            return self.adopt_location(&id, found.index, location, now);
        }
        let Some(((home, _), path)) = found.sized().zip(ServiceId::new(&found.name).ok()) else {
            let named = &mut self.volumes.named;
            named.bind(&found.name, agent, found.created, &[&found.user]);
            return;
        };
        if self.volume_owner(home.service).is_none() {
            self.note_service(home.service, &path, found.is_pod);
        }
        if self.volumes.home(home).is_none() {
            self.volumes.add_vacant(home, agent, found.index);
        }
    }
}
