//! Named volumes: directories on one agent that outlive the services and jobs that share them.
//!
//! A named volume holds no resource. It has [`Terms`] only so that agents locate it like a sized volume.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::workload::task::{Demand, TaskSpec};
use crate::{AgentId, Disk, Reservation, Role, ServiceSpec, Terms, Volume};

/// The container path in the terms of every named volume. No sized volume of a service has it.
pub const PATH: &str = ".";

/// A named volume in one container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedMount {
    /// The volume's full name, such as `/shop/pgdata`.
    pub name: Arc<str>,
    /// Where the task sees it. A relative path is in the sandbox.
    pub at: Arc<str>,
    /// Whether the task cannot write to it.
    pub read_only: bool,
    /// Whether an empty volume stays empty, although the image has files at that path.
    pub no_copy: bool,
    /// [`Binding::created`], which the ledger sets at the launch. It is 0 in a definition.
    pub created: u64,
}

/// The authoritative copy of a named volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Binding {
    /// The agent that has it.
    pub agent: AgentId,
    /// Distinguishes it from earlier directories of the same name.
    pub created: u64,
    /// Whether a move or a restore keeps its users from starting.
    pub is_locked: bool,
}

/// Set in the number of a directory that a transfer has filled. The other bits are the transfer's id.
pub const TRANSFERRED: u64 = 1 << 62;

/// Locates a named volume on its agent. Nothing can be reserved for the role `*`, so no framework can forge these terms.
pub fn terms(name: &str, created: u64) -> Terms {
    let volume = Volume {
        id: name.trim_start_matches('/').replace('/', "+").into(),
        principal: None,
        container_path: PATH.into(),
        created,
    };
    Terms {
        reservations: vec![Reservation::fixed(Role::any())],
        disk: Some(Disk {
            source: None,
            volume: Some(volume),
        }),
        ..Terms::default()
    }
}

/// The named volumes among the demands of one container.
pub fn mounts(demands: &[Demand]) -> &[NamedMount] {
    for demand in demands {
        if let Demand::NamedVolumes(all) = demand {
            return all;
        }
    }
    &[]
}

/// As [`mounts`], for changing them.
pub fn mounts_mut(demands: &mut [Demand]) -> &mut [NamedMount] {
    for demand in demands {
        if let Demand::NamedVolumes(all) = demand {
            return all;
        }
    }
    &mut []
}

impl NamedMount {
    /// Locates the volume of a launched task.
    pub fn terms(&self) -> Terms {
        terms(&self.name, self.created)
    }
}

impl ServiceSpec {
    /// The named volumes of all its containers. A name can repeat.
    pub fn named_volumes(&self) -> impl Iterator<Item = &NamedMount> {
        let containers = self
            .containers()
            .iter()
            .flat_map(|one| mounts(&one.demands));
        mounts(&self.demands).iter().chain(containers)
    }

    /// Whether it has sized or named volumes. Its instances then stay on their agents, and stop before they are replaced.
    pub fn has_volumes(&self) -> bool {
        self.is_resident() || self.named_volumes().next().is_some()
    }
}

impl TaskSpec {
    pub fn named_volumes(&self) -> &[NamedMount] {
        mounts(&self.demands)
    }

    /// Its sized and named volumes.
    pub fn volume_terms(&self) -> impl Iterator<Item = Arc<Terms>> {
        let sized = self.resources.iter().filter_map(|one| one.terms.clone());
        let named = self.named_volumes().iter().map(|one| Arc::new(one.terms()));
        sized.filter(|terms| terms.volume().is_some()).chain(named)
    }
}
