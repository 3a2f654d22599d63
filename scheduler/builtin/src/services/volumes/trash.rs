//! Records which volumes of removed services must move to their agent's trash.
//!
//! Removing a service labels its homes. When a labelled home is dismantled, each of its volumes becomes
//! a pending move, which masters resend until the agent confirms it. A home without a label, such as
//! that of an instance killed with `wipe=true`, is deleted immediately.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::trash::{OwnedVolume, VolumeKey, VolumeOwner};
use shoal_api::{AgentId, FormatLevel, InstanceId, Resources, Terms};
use shoal_ledger::{Proto, Row, Table};

use crate::services::compat::level1;
use crate::services::snapshot::tables;
use crate::services::{Services, section};

const LABELS: u16 = 29;
const MOVES: u16 = 30;

/// The stored form of a [`VolumeOwner`].
#[derive(Clone, PartialEq, prost::Message)]
struct TrashLabel {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(uint32, optional, tag = "2")]
    index: Option<u32>,
    #[prost(string, repeated, tag = "3")]
    users: Vec<String>,
    /// Set from level 4. False is not encoded, so earlier hashes hold.
    #[prost(bool, tag = "77")]
    is_diverged: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct TrashMoveRow {
    terms: Arc<Terms>,
    label: Proto<TrashLabel>,
}

impl Row for TrashMoveRow {}

fn label(owner: VolumeOwner, is_diverged: bool) -> Proto<TrashLabel> {
    Proto(TrashLabel {
        service: owner.service,
        index: owner.index,
        users: owner.users,
        is_diverged,
    })
}

/// The volumes that are on their way to a trash. Both tables are empty at format level 1.
#[derive(Clone, Debug)]
pub struct TrashMoves {
    /// Homes of removed services that are not dismantled yet.
    labels: Table<InstanceId, Proto<TrashLabel>>,
    /// Destroyed volumes whose agent has not confirmed the move.
    moves: Table<(AgentId, VolumeKey), TrashMoveRow>,
}

impl Default for TrashMoves {
    fn default() -> TrashMoves {
        TrashMoves {
            labels: Table::new(section(LABELS)),
            moves: Table::new(section(MOVES)),
        }
    }
}

tables!(TrashMoves: labels = LABELS, moves = MOVES);

impl TrashMoves {
    /// Records a move for each destroyed volume of a home, if the home is labelled.
    pub fn destroyed(&mut self, home: InstanceId, agent: AgentId, volumes: &Resources) {
        let Some(label) = self.labels.get(&home) else {
            return;
        };
        for terms in volumes.iter().filter_map(|volume| volume.terms.as_ref()) {
            if let Some(volume) = terms.volume()
                && !self.is_diverged(agent, terms)
            {
                let (terms, label) = (Arc::clone(terms), label.clone());
                let key = (agent, VolumeKey::of(volume));
                self.moves.insert(key, TrashMoveRow { terms, label });
            }
        }
    }

    /// Records the move of one volume.
    pub fn discard(&mut self, agent: AgentId, volume: OwnedVolume) {
        let is_diverged = self.is_diverged(agent, &volume.terms);
        self.record(agent, volume, is_diverged);
    }

    /// Records the move of a copy that a restore or a failover has superseded. It needs level 4.
    pub fn discard_diverged(&mut self, agent: AgentId, volume: OwnedVolume) {
        self.record(agent, volume, true);
    }

    /// Whether the unconfirmed move of a volume is that of diverged data. A later removal does not change this.
    pub fn is_diverged(&self, agent: AgentId, terms: &Terms) -> bool {
        let key = terms.volume().map(VolumeKey::of);
        key.and_then(|key| self.moves.get(&(agent, key)))
            .is_some_and(|row| row.label.0.is_diverged)
    }

    fn record(&mut self, agent: AgentId, volume: OwnedVolume, is_diverged: bool) {
        let OwnedVolume { terms, owner } = volume;
        let label = label(owner, is_diverged);
        if let Some(key) = terms.volume().map(VolumeKey::of) {
            self.moves
                .insert((agent, key), TrashMoveRow { terms, label });
        }
    }

    /// The unconfirmed moves on an agent.
    pub fn pending(&self, agent: AgentId) -> impl Iterator<Item = OwnedVolume> {
        self.on(agent).map(|(_, row)| row.volume())
    }

    /// The unconfirmed move of one volume.
    pub fn pending_for(&self, agent: AgentId, volume: VolumeKey) -> Option<OwnedVolume> {
        self.moves.get(&(agent, volume)).map(TrashMoveRow::volume)
    }

    /// Drops the moves on an agent that will never return.
    pub fn forget_agent(&mut self, agent: AgentId) {
        let keys: Vec<_> = self.on(agent).map(|(key, _)| key.clone()).collect();
        for key in &keys {
            self.moves.remove(key);
        }
    }

    /// Whether no move is pending.
    pub fn is_idle(&self) -> bool {
        self.moves.is_empty()
    }

    fn on(&self, agent: AgentId) -> impl Iterator<Item = (&(AgentId, VolumeKey), &TrashMoveRow)> {
        let from = self.moves.range((agent, VolumeKey::default())..);
        from.take_while(move |((at, _), _)| *at == agent)
    }

    pub(crate) fn confirm(&mut self, agent: AgentId, volume: VolumeKey) {
        self.moves.remove(&(agent, volume));
    }

    pub(super) fn unlabel(&mut self, home: InstanceId) {
        self.labels.remove(&home);
    }
}

impl TrashMoveRow {
    fn volume(&self) -> OwnedVolume {
        let Proto(label) = self.label.clone();
        OwnedVolume {
            terms: Arc::clone(&self.terms),
            owner: VolumeOwner {
                service: label.service,
                index: label.index,
                users: label.users,
            },
        }
    }
}

impl Services {
    /// The owner of a home's volumes; `None` once its service is removed with them.
    pub fn owner_of(&self, home: InstanceId) -> Option<VolumeOwner> {
        let (id, row) = self.volume_owner(home.service)?;
        let users = row.spec.users();
        let mut users: Vec<String> = users.map(|user| user.unwrap_or("").to_owned()).collect();
        users.sort_unstable();
        users.dedup();
        Some(VolumeOwner {
            service: id.to_string(),
            index: self.volumes.index_of_home(home),
            users,
        })
    }

    /// Labels the homes of a service that is about to be removed, except those that are already being wiped.
    pub(crate) fn label_for_trash(&mut self, service: u64, level: FormatLevel) {
        if level1::deletes_volumes_on_removal(level) {
            return;
        }
        let homes = self.volumes.live_homes(service);
        let owned = homes.filter_map(|(home, _)| Some((home, self.owner_of(home)?)));
        for (home, owner) in owned.collect::<Vec<_>>() {
            self.volumes.trash.labels.insert(home, label(owner, false));
        }
    }
}

#[cfg(test)]
mod tests {

    use shoal_api::{Amount, Disk, Origin, Reservation, Resource, Role, Value, Volume};
    use shoal_ledger::{Module as _, Snapshot, StateHash, Writer};

    use super::*;
    use crate::services::snapshot::Tables;
    use crate::services::tests::{World, id, spec};
    use crate::services::{HomeRow, Others, ServiceChange, ServicesCommand, Wanted, level2};

    const AGENT: AgentId = AgentId {
        origin: Origin(1),
        number: 0,
    };

    fn volume() -> Volume {
        Volume {
            id: Arc::from("v"),
            principal: None,
            container_path: Arc::from("data"),
            created: 7,
        }
    }

    /// Removes `/db`, destroys the volume of its only home, and returns the pending moves' services.
    fn remove(world: &mut World, doomed: bool) -> Vec<String> {
        world.set(&[("/db", spec(1, 1))]).unwrap();
        let row = world.services.service(&id("/db")).unwrap();
        let change = ServiceChange {
            service: id("/db"),
            known: Some(row.version),
            wanted: Wanted::Nothing,
        };
        let home = InstanceId {
            service: row.number,
            number: 99,
        };
        let row = HomeRow {
            agent: AGENT,
            tenant: None,
            doomed,
        };
        world.services.volumes.homes.insert(home, row);
        let command = ServicesCommand::Change {
            changes: vec![change],
            groups: Vec::new(),
            others: Others::Cancel,
        };
        let applied = world
            .services
            .apply(world.now.with(&world.agents), command, &mut Vec::new());
        applied.unwrap();
        let terms = Terms {
            reservations: vec![Reservation::fixed(Role::new("db").unwrap())],
            disk: Some(Disk {
                source: None,
                volume: Some(volume()),
            }),
            ..Terms::default()
        };
        let disk = Resource::on(Arc::from("disk"), Value::Scalar(Amount(1_000)), terms);
        let volumes = Resources::from_list([disk]).unwrap();
        world
            .services
            .volumes
            .trash
            .destroyed(home, AGENT, &volumes);
        world.services.volumes.remove_home(home);
        let pending = world.services.volumes.trash.pending(AGENT);
        pending.map(|volume| volume.owner.service).collect()
    }

    #[test]
    fn a_move_is_pending_across_snapshots_until_its_agent_confirms_it() {
        let mut world = World::new(0);
        assert_eq!(remove(&mut world, false), ["/db"]);
        let mut writer = Writer::new();
        world.services.write(&mut writer);
        let mut snapshot = Snapshot::open(&writer.finish(world.services.hash())).unwrap();
        world.services = Services::read(&mut snapshot).unwrap();
        let other = AgentId { number: 1, ..AGENT };
        for (agent, left) in [(other, 1), (AGENT, 0)] {
            let volume = VolumeKey::of(&volume());
            let confirmed = ServicesCommand::VolumeTrashed { agent, volume };
            world.apply(confirmed).unwrap();
            assert_eq!(world.services.volumes.trash.pending(AGENT).count(), left);
        }
        assert_eq!(
            Tables::hash_tables(&world.services.volumes.trash),
            StateHash::EMPTY
        );
    }

    /// Every combination of the three tables, as release 0.2 writes it and as this build does.
    #[test]
    fn labels_moves_and_dark_services_survive_a_snapshot() {
        let mut world = World::new(0);
        remove(&mut world, false);
        // Large enough to fill several chunks.
        for (labels, dark) in [0, 1, 40_000].into_iter().zip([1, 200_000, 3]) {
            for has_moves in [false, true] {
                let mut services = world.services.clone();
                if !has_moves {
                    services.volumes.trash.forget_agent(AGENT);
                }
                for number in 0..labels {
                    let home = InstanceId { service: 1, number };
                    services.volumes.trash.labels.insert(home, Proto::default());
                }
                for service in 0..dark {
                    services.sites.mark_dark(service, true);
                }
                let mut released = Writer::new();
                released.alias(level2::DARK, level2::SHARED);
                let at = |level| Writer::new().at_level(FormatLevel(level));
                for mut writer in [released, at(2), at(3)] {
                    let is_shared = writer.level() < FormatLevel(3);
                    services.write(&mut writer);
                    let mut snapshot = Snapshot::open(&writer.finish(services.hash())).unwrap();
                    if is_shared {
                        level2::separate(&mut snapshot);
                    }
                    let read = Services::read(&mut snapshot).unwrap();
                    snapshot.finish(read.hash()).unwrap();
                    assert_eq!(read.sites.dark_services().count() as u64, dark);
                    assert_eq!(read.volumes.trash.labels.len() as u64, labels);
                }
            }
        }
    }

    #[test]
    fn a_wiped_volume_bypasses_the_trash() {
        assert!(remove(&mut World::new(0), true).is_empty());
    }

    #[test]
    fn level_1_has_no_trash() {
        let mut world = World::new(0);
        world.now.level = FormatLevel::FIRST;
        assert!(remove(&mut world, false).is_empty());
    }

    #[test]
    fn a_removal_does_not_let_diverged_data_expire() {
        let mut moves = TrashMoves::default();
        let volume = OwnedVolume {
            terms: shoal_api::named::terms("/db", 1).into(),
            owner: VolumeOwner::default(),
        };
        moves.discard(AGENT, volume.clone());
        assert!(!moves.is_diverged(AGENT, &volume.terms));
        moves.discard_diverged(AGENT, volume.clone());
        moves.discard(AGENT, volume.clone());
        assert!(moves.is_diverged(AGENT, &volume.terms));
    }
}
