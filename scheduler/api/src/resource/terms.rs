//! The metadata of a resource: reservations, disk, volume, and whether it is shared or revocable.
//!
//! Source: Mesos. The API layer validates terms.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::id::{Principal, Role};

/// What distinguishes a resource beyond its name. Amounts combine only on equal terms.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Terms {
    /// The reservation stack. Each role is a descendant of the previous one, and the last may use the resource.
    pub reservations: Vec<Reservation>,
    /// `None` for the root disk without a volume.
    pub disk: Option<Disk>,
    /// Whether it is oversubscribed, and can be reclaimed at any time.
    pub revocable: bool,
    /// Whether several tasks may use it at once: a volume only.
    pub shared: bool,
    /// Its resource provider. `None` for the agent's own resources.
    pub provider: Option<Arc<str>>,
}

/// Labels of a reservation or a disk: sorted.
pub type Labels = Vec<(Arc<str>, Option<Arc<str>>)>;

/// One reservation of a stack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reservation {
    pub kind: ReservationKind,
    /// Never `*`.
    pub role: Role,
    /// Its creator, if known.
    pub principal: Option<Principal>,
    /// Chosen by its creator.
    pub labels: Labels,
}

impl Reservation {
    /// A static reservation.
    pub fn fixed(role: Role) -> Reservation {
        Reservation {
            kind: ReservationKind::Static,
            role,
            principal: None,
            labels: Labels::new(),
        }
    }
}

/// The origin of a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ReservationKind {
    /// The agent's configuration. No operation can remove it.
    Static,
    /// A RESERVE operation. UNRESERVE removes it.
    Dynamic,
}

/// A disk, or a volume on one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Disk {
    /// `None` for the root disk, which holds the agent's data directory.
    pub source: Option<DiskSource>,
    pub volume: Option<Volume>,
}

/// A disk other than the root disk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DiskSource {
    pub kind: DiskKind,
    /// The directory of a PATH or MOUNT disk.
    pub root: Option<Arc<str>>,
    pub id: Option<Arc<str>>,
    /// Set by its provider.
    pub metadata: Labels,
    pub profile: Option<Arc<str>>,
    pub vendor: Option<Arc<str>>,
}

/// How a disk can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DiskKind {
    /// A directory, whose space can be divided.
    Path,
    /// A dedicated file system, which is allocated whole.
    Mount,
    /// A block device.
    Block,
    /// Neither formatted nor mounted.
    Raw,
}

/// A persistent volume: it outlives the tasks that use it.
///
/// Its id is unique per agent and role. Its directory name includes `created`, so it never exposes the data of an
/// earlier volume with the same id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Volume {
    /// Chosen by its creator.
    pub id: Arc<str>,
    /// Its creator, if known.
    pub principal: Option<Principal>,
    /// Where tasks see it: a path in their sandbox.
    pub container_path: Arc<str>,
    /// A unique number that the ledger assigns at creation. 0 in a client's request.
    pub created: u64,
}

impl Terms {
    /// The role of the last reservation.
    pub fn role(&self) -> Option<&Role> {
        self.reservations.last().map(|top| &top.role)
    }

    pub fn volume(&self) -> Option<&Volume> {
        self.disk.as_ref()?.volume.as_ref()
    }

    /// Whether the last reservation is dynamic.
    pub fn is_dynamic(&self) -> bool {
        let top = self.reservations.last();
        top.is_some_and(|top| top.kind == ReservationKind::Dynamic)
    }

    /// Whether it can be offered to `role`: it is unreserved, or reserved for that role or an ancestor.
    pub fn is_for(&self, role: &Role) -> bool {
        match self.role() {
            None => true,
            Some(own) => own == role || is_below(role, own),
        }
    }

    /// Whether it is indivisible: a volume, or a MOUNT, BLOCK or named RAW disk. Source: Mesos.
    pub fn is_whole(&self) -> bool {
        let Some(disk) = &self.disk else {
            return false;
        };
        let whole = disk
            .source
            .as_ref()
            .is_some_and(|source| match source.kind {
                DiskKind::Mount | DiskKind::Block => true,
                DiskKind::Raw => source.id.is_some(),
                DiskKind::Path => false,
            });
        whole || disk.volume.is_some()
    }

    /// A copy without the volume's `created` number, as a client sends it.
    #[must_use]
    pub fn as_written(&self) -> Terms {
        let mut terms = self.clone();
        if let Some(volume) = terms.disk.as_mut().and_then(|disk| disk.volume.as_mut()) {
            volume.created = 0;
        }
        terms
    }

    /// A copy without the volume and the shared flag.
    #[must_use]
    pub fn without_volume(&self) -> Terms {
        let mut terms = self.clone();
        terms.shared = false;
        terms.disk = terms.disk.and_then(|disk| {
            let source = disk.source?;
            Some(Disk {
                source: Some(source),
                volume: None,
            })
        });
        terms
    }

    /// A copy without the last reservation.
    #[must_use]
    pub fn without_top(&self) -> Terms {
        let mut terms = self.clone();
        terms.reservations.pop();
        terms
    }

    /// A copy without the volume and dynamic reservations, as the agent's configuration declares it.
    #[must_use]
    pub fn as_configured(&self) -> Terms {
        let mut terms = self.without_volume();
        terms
            .reservations
            .retain(|r| r.kind == ReservationKind::Static);
        terms
    }
}

/// Whether `role` is a strict descendant of `above`.
pub fn is_below(role: &Role, above: &Role) -> bool {
    let rest = role.as_str().strip_prefix(above.as_str());
    rest.is_some_and(|rest| rest.starts_with('/'))
}

/// As Mesos writes it between name and value.
impl fmt::Display for Terms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.reservations.is_empty() {
            f.write_str("(reservations: [")?;
            for (i, reservation) in self.reservations.iter().enumerate() {
                let comma = if i > 0 { "," } else { "" };
                write!(f, "{comma}{reservation}")?;
            }
            f.write_str("])")?;
        }
        if let Some(disk) = &self.disk {
            write!(f, "[{disk}]")?;
        }
        if self.revocable {
            f.write_str("{REV}")?;
        }
        if self.shared {
            f.write_str("<SHARED>")?;
        }
        Ok(())
    }
}

impl fmt::Display for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ReservationKind::Static => "STATIC",
            ReservationKind::Dynamic => "DYNAMIC",
        };
        write!(f, "({kind},{}", self.role)?;
        if let Some(principal) = &self.principal {
            write!(f, ",{principal}")?;
        }
        if !self.labels.is_empty() {
            f.write_str(",{")?;
            for (i, (key, value)) in self.labels.iter().enumerate() {
                let comma = if i > 0 { ", " } else { "" };
                write!(f, "{comma}{key}")?;
                if let Some(value) = value {
                    write!(f, ": {value}")?;
                }
            }
            f.write_str("}")?;
        }
        f.write_str(")")
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(source) = &self.source {
            write!(f, "{}", source.kind)?;
            if let Some(root) = &source.root {
                write!(f, ":{root}")?;
            }
            if let Some(id) = &source.id {
                write!(f, "({id})")?;
            }
            if self.volume.is_some() {
                f.write_str(",")?;
            }
        }
        match &self.volume {
            Some(volume) => write!(f, "{}:{}", volume.id, volume.container_path),
            None => Ok(()),
        }
    }
}

impl fmt::Display for DiskKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DiskKind::Path => "PATH",
            DiskKind::Mount => "MOUNT",
            DiskKind::Block => "BLOCK",
            DiskKind::Raw => "RAW",
        })
    }
}
