//! Decides what a snapshot contains, and which agent stores it.

use std::collections::BTreeSet;

use shoal_api::site_volumes::Rank;
use shoal_api::trash::OwnedVolume;
use shoal_api::{AgentId, Feature};
use shoal_builtin::services::transfers::Subject;
use shoal_master::State;

use super::record::{Part, SnapshotRecord};
use super::retention::Retention;
use crate::limits::VOLUME_SNAPSHOTS;
use crate::volumes::{agent_name, settled_agent};

/// A snapshot to take.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The agent of the volumes.
    pub source: AgentId,
    /// That agent's name.
    pub source_name: String,
    /// The agent that will store it.
    pub holder: AgentId,
    /// At least one.
    pub volumes: Vec<OwnedVolume>,
    /// One for each volume.
    pub parts: Vec<Part>,
    /// The snapshots to keep.
    pub retention: Retention,
    /// The generation of the volumes and the snapshot's serial number, from level 4.
    pub position: Option<(Rank, u64)>,
}

impl Plan {
    /// Plans a snapshot of a subject and of all that move with it.
    ///
    /// # Errors
    /// Why it cannot be taken now.
    pub fn of(state: &State, subject: &Subject) -> Result<Plan, String> {
        let (source, group) = (settled_agent(state, subject)?, state.moves_with(subject));
        let (parts, volumes) = contents(state, &group);
        let (retention, all) = (Retention::of(state, &group), SnapshotRecord::all(state));
        let own = Vec::from_iter(all.iter().filter(|it| it.covers(subject)));
        if all.len() >= VOLUME_SNAPSHOTS && own.len() < retention.newest as usize {
            return Err(format!(
                "the cluster has {VOLUME_SNAPSHOTS} snapshots; delete some, or lower `snapshots.keep`"
            ));
        }
        let holder = choose_holder(state, source, own.last().map(|it| it.agent()))?;
        if volumes.is_empty() {
            return Err("the volumes do not exist yet".to_owned());
        }
        let position = (state.level().supports(Feature::VolumeGenerations)).then(|| {
            let generations = group.iter().filter_map(|it| state.volume_generation(it));
            let rank = generations.map(|it| it.rank()).max().unwrap_or_default();
            let related = all
                .iter()
                .filter(|it| it.subjects().any(|own| group.contains(&own)));
            let last = related.map(|it| it.serial).max().unwrap_or(0);
            (rank, last.saturating_add(1))
        });
        Ok(Plan {
            position,
            source,
            source_name: agent_name(state, source),
            holder,
            volumes,
            parts,
            retention,
        })
    }

    /// The record of the snapshot, without what only the copy determines.
    pub fn record(&self) -> SnapshotRecord {
        let ranks = self.position.iter().flat_map(|it| <[u64; 3]>::from(it.0));
        SnapshotRecord {
            holder: self.holder.to_string(),
            parts: self.parts.clone(),
            generation: ranks.collect(),
            serial: self.position.map_or(0, |it| it.1),
            lacks_policy: self.retention.lacks_policy,
            ..SnapshotRecord::default()
        }
    }

    /// The name under which the holder groups the snapshots of these volumes.
    pub fn series(&self) -> &str {
        &self.parts[0].subject
    }
}

/// The volumes of a group, and their descriptions in a snapshot.
pub fn contents(state: &State, group: &BTreeSet<Subject>) -> (Vec<Part>, Vec<OwnedVolume>) {
    let (mut parts, mut volumes) = (Vec::new(), Vec::new());
    for one in group {
        for volume in state.services.volumes_of(one, &state.fleet()) {
            let origin = state.services.volumes.named.origin(&one.key());
            parts.push(Part {
                origin,
                ..Part::of(one, &volume)
            });
            volumes.push(volume);
        }
    }
    (parts, volumes)
}

/// Another agent in the site of `source`, or outside all sites like it. The `previous` one needs only the difference.
fn choose_holder(
    state: &State,
    source: AgentId,
    previous: Option<AgentId>,
) -> Result<AgentId, String> {
    let own = &state.offers.agent(source).ok_or("the agent is gone")?.info;
    let others = state.offers.agents().filter(|(id, row)| {
        *id != source
            && row.has_room()
            && row.info.site() == own.site()
            && row.info.supports(Feature::VolumeCopies)
    });
    let best = others.max_by_key(|(id, row)| {
        // Spreads the snapshots of different agents over equal candidates.
        let spread = (id.number > source.number, std::cmp::Reverse(id.number));
        let is_elsewhere = row.info.http.host != own.http.host;
        // A drain usually precedes a reboot, which is not worth a full copy elsewhere.
        let is_cordoned = (state.offers.orders(*id)).is_some_and(|it| it.drain.is_none());
        (
            is_elsewhere,
            !is_cordoned,
            Some(*id) == previous,
            row.info.resources.scalar("disk").0.max(1).ilog2(),
            spread,
        )
    });
    best.map(|(id, _)| id).ok_or_else(|| {
        let place = own.site().map(|site| format!(" in site {site}")).unwrap_or_default();
        format!("no other agent{place} can store it; connect or upgrade one, or use `shoal volumes export`")
    })
}
