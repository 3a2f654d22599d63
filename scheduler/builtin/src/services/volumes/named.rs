//! Records which agent has each named volume. The master binds a volume when it applies the first launch that uses it.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::container::Settings;
use shoal_api::named::Binding;
use shoal_api::service::ServiceKind;
use shoal_api::trash::{OwnedVolume, VolumeOwner};
use shoal_api::{AgentId, FormatLevel, ServiceRefusal, ServiceSpec, named};
use shoal_ledger::{Proto, Table};

use super::transfers::Subject;
use crate::limits::NAMED_VOLUMES;
use crate::placement::spread::Spread;
use crate::services::compat::level5;
use crate::services::row::AgentRef;
use crate::services::snapshot::tables;
use crate::services::{Context, ServiceRow, Volumes, keeps_layers, section};

const TABLE: u16 = 36;

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct NamedVolumeRow {
    #[prost(message, required, tag = "1")]
    agent: AgentRef,
    #[prost(uint64, tag = "2")]
    created: u64,
    #[prost(bool, tag = "3")]
    is_locked: bool,
    /// The users of the workload that created it, for ACLs.
    #[prost(string, repeated, tag = "4")]
    users: Vec<String>,
    #[prost(bool, tag = "5")]
    was_moved: bool,
    /// The `created` of its first copy.
    #[prost(uint64, tag = "6")]
    origin: u64,
}

impl NamedVolumeRow {
    fn binding(&self) -> Binding {
        Binding {
            agent: self.agent.into(),
            created: self.created,
            is_locked: self.is_locked,
        }
    }
}

/// The named volumes, by their full names. A row outlives its users and its agent. Empty below format level 3.
#[derive(Clone, Debug)]
pub struct NamedVolumes {
    rows: Table<String, Proto<NamedVolumeRow>>,
}

impl Default for NamedVolumes {
    fn default() -> NamedVolumes {
        NamedVolumes {
            rows: Table::new(section(TABLE)),
        }
    }
}

tables!(NamedVolumes: rows = TABLE);

impl NamedVolumes {
    /// Where a volume is.
    pub fn get(&self, name: &str) -> Option<Binding> {
        self.rows.get(&name.to_owned()).map(|row| row.0.binding())
    }

    /// All volumes, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Binding)> {
        self.rows
            .iter()
            .map(|(name, row)| (name.as_str(), row.0.binding()))
    }

    /// Whether a volume was moved or restored to its agent.
    pub(crate) fn was_moved(&self, name: &str) -> bool {
        self.rows
            .get(&name.to_owned())
            .is_some_and(|row| row.0.was_moved)
    }

    /// Distinguishes a volume from earlier ones of the same name. A move or a restore keeps it.
    pub fn origin(&self, name: &str) -> Option<u64> {
        self.rows.get(&name.to_owned()).map(|row| row.0.origin)
    }

    /// Whether the cluster has reached its limit.
    pub fn is_full(&self) -> bool {
        self.rows.len() >= NAMED_VOLUMES
    }

    /// A volume as agents and the trash identify it.
    pub fn owned(&self, name: &str) -> Option<OwnedVolume> {
        let service = name.to_owned();
        let Proto(row) = self.rows.get(&service)?;
        Some(OwnedVolume {
            terms: Arc::new(named::terms(name, row.created)),
            owner: VolumeOwner {
                service,
                index: None,
                users: row.users.clone(),
            },
        })
    }

    /// Records a new volume. Returns false, and changes nothing, if it exists.
    pub fn bind(&mut self, name: &str, agent: AgentId, created: u64, users: &[&str]) -> bool {
        let is_new = self.get(name).is_none();
        if is_new {
            let users = users.iter().map(ToString::to_string).collect();
            let row = NamedVolumeRow {
                agent: agent.into(),
                created,
                is_locked: false,
                was_moved: false,
                origin: created,
                users,
            };
            self.rows.insert(name.to_owned(), Proto(row));
        }
        is_new
    }

    /// Makes another copy the authoritative one.
    pub fn rebind(&mut self, name: &str, agent: AgentId, created: u64) {
        self.rows.update(&name.to_owned(), |row| {
            (row.0.agent, row.0.created) = (agent.into(), created);
            row.0.was_moved = true;
        });
    }

    /// Keeps the users of a volume from starting, or allows them again.
    pub fn set_locked(&mut self, name: &str, is_locked: bool) {
        self.rows
            .update(&name.to_owned(), |row| row.0.is_locked = is_locked);
    }
}

/// Whether two definitions have the same constraints and named volumes.
fn has_same_agents(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.task.constraints == new.task.constraints && old.named_volumes().eq(new.named_volumes())
}

/// Refuses a definition whose instances would share an anonymous volume.
fn check_anonymous(spec: &ServiceSpec, level: FormatLevel) -> Result<(), String> {
    let mut all = spec
        .containers()
        .iter()
        .map(|it| &it.demands)
        .chain([&spec.demands]);
    let is_replicated = spec.instances > 1 || matches!(spec.kind, ServiceKind::Scaled(_));
    if is_replicated && all.any(|it| Settings::among(it).anonymous_volumes) {
        let key = match keeps_layers(spec) || level5::carries_only_compose(level) {
            true => "`deploy.replicas` in the Compose file",
            false => "`instances` in its file",
        };
        return Err(format!(
            "several instances cannot share an anonymous volume; set {key} and apply it, which gives each instance a temporary directory"
        ));
    }
    Ok(())
}

impl Volumes {
    /// Moves a volume to its agent's trash. The caller has checked that no service, job or task uses it.
    pub(crate) fn remove_named(&mut self, name: &str) -> Result<(), ServiceRefusal> {
        let refuse = |why| {
            Err(ServiceRefusal::Volume(
                format!("volume {name} {why}").into(),
            ))
        };
        let Some((binding, volume)) = self.named.get(name).zip(self.named.owned(name)) else {
            return refuse("does not exist");
        };
        if binding.is_locked {
            return refuse("is being moved or restored; wait until that has finished");
        }
        self.named.rows.remove(&name.to_owned());
        let subject = Subject::Named(name.to_owned());
        self.transfers.forget(&subject);
        self.generations.remove(&subject.key());
        debug_assert_eq!(self.violation(), None);
        self.trash.discard(binding.agent, volume);
        Ok(())
    }

    /// Checks that one agent has all volumes of a definition with named volumes, and satisfies its constraints.
    pub(super) fn check_named(
        &self,
        row: Option<&ServiceRow>,
        new: &ServiceSpec,
        now: Context<'_>,
    ) -> Result<(), String> {
        check_anonymous(new, now.level)?;
        let fleet = now.fleet;
        if new.named_volumes().next().is_none()
            || row.is_some_and(|row| has_same_agents(&row.spec, new))
        {
            return Ok(());
        }
        let homes = row.into_iter().flat_map(|row| self.homes_of(row.number));
        let homes = homes.filter(|(_, home)| !home.doomed);
        let mut agents: BTreeSet<AgentId> = homes.map(|(_, home)| home.agent).collect();
        let spread = Spread::new(&new.task.constraints).in_fleet(fleet);
        for name in new.named_volumes().map(|it| &it.name) {
            let agent = self.named.get(name).map(|it| it.agent);
            agents.extend(agent);
            if let Some(info) = agent
                .and_then(|it| fleet.agent(it))
                .filter(|it| !spread.allows(it))
            {
                return Err(format!(
                    "its constraints exclude agent {}, which has the volume {name}; change them, or move the volume \
                     with `shoal volumes move SERVICE --to AGENT --ignore-constraints`",
                    info.name
                ));
            }
        }
        match agents.len() {
            0 | 1 => Ok(()),
            count => Err(format!(
                "they are on {count} agents, but a named volume needs them on one; use `shoal volumes move`"
            )),
        }
    }
}
