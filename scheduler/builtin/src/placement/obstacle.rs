//! The reasons that keep a task off an agent.

use std::sync::Arc;

use shoal_api::Amount;

/// Why an agent accepts no new task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unavailable {
    /// It has no session with a master.
    Disconnected,
    /// Its disk is full or read-only.
    DiskFull,
    /// Its tasks are being moved or stopped.
    Draining,
    /// Its drain has finished.
    Drained,
    /// An operator stopped scheduling on it.
    Cordoned,
    /// Its machine is shutting down.
    ShuttingDown,
}

impl Unavailable {
    /// The words that follow "the agent is".
    pub fn as_str(self) -> &'static str {
        match self {
            Unavailable::Disconnected => "disconnected",
            Unavailable::DiskFull => "out of disk space",
            Unavailable::Draining => "draining",
            Unavailable::Drained => "drained",
            Unavailable::Cordoned => "cordoned",
            Unavailable::ShuttingDown => "shutting down",
        }
    }
}

/// Which of an agent's resources are too few.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All that it has.
    Total,
    /// Those that the reservations leave to the role.
    Role,
    /// Those of the role that no task uses.
    Free,
}

/// Why an agent cannot mount a named volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VolumeState {
    /// Another agent has it.
    Elsewhere,
    /// It is being moved or restored.
    Locked,
    /// Its agent is gone, or down for maintenance.
    Absent,
    /// It is new, and the cluster has reached its limit.
    OverLimit,
    /// It is new, and the agents that joined after the restored backup have time to reconnect.
    Reconnecting,
    /// It is new, and the agent with this name has not reported its volumes since a restore.
    Unreported(Arc<str>),
    /// It is new, and the agent with this name has data under this id that a restored ledger could not record.
    Unidentified(Arc<str>, Arc<str>),
}

/// One reason, in the order in which reasons are shown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The agent's attributes violate the constraint at this position.
    Mismatch(usize),
    /// The agent is outside the masters' region.
    Remote,
    /// The agent accepts only work that names its site.
    Confined,
    /// The agent is too old to decode the task.
    Outdated,
    /// The agent forbids `pid = "host"`.
    HostPid,
    /// The agent runs none of these architectures of an image.
    Platform(Arc<str>),
    /// The agent has no subnet for private networks, and their range has none left.
    NoSubnet,
    /// The agent accepts no new task, so it makes no offers.
    Unavailable(Unavailable),
    /// The other instances leave no room under the constraint at this position.
    Crowded(usize),
    /// The agent has an instance of the system service.
    Occupied,
    /// The instance belongs to another agent, or migrates away from this one.
    AssignedElsewhere,
    /// The agent has less than this amount of a resource.
    Short(Scope, Arc<str>, Amount),
    /// The agent lacks this host port.
    Port(Scope, u16),
    /// A requested range or set is not free.
    ValuesTaken,
    /// No PATH or MOUNT disk matches a volume.
    NoDisk,
    /// The instance's volumes are on another agent.
    VolumesElsewhere,
    /// The agent cannot mount the named volume with this name, or cannot create the sized one at this path.
    NamedVolume(Arc<str>, VolumeState),
    /// The service stays with its host directories, which are on another agent.
    HostDirectory,
    /// The resources are offered to an external framework.
    Offered,
}

impl Obstacle {
    /// Whether it would also apply to an idle cluster.
    pub fn is_permanent(&self) -> bool {
        match self {
            Obstacle::Mismatch(_)
            | Obstacle::Remote
            | Obstacle::Confined
            | Obstacle::Outdated
            | Obstacle::HostPid
            | Obstacle::Platform(_) => true,
            Obstacle::Short(scope, ..) | Obstacle::Port(scope, _) => *scope == Scope::Total,
            Obstacle::Unavailable(_)
            | Obstacle::Crowded(_)
            | Obstacle::Occupied
            | Obstacle::AssignedElsewhere
            | Obstacle::ValuesTaken
            | Obstacle::NoDisk
            | Obstacle::VolumesElsewhere
            | Obstacle::NamedVolume(..)
            | Obstacle::HostDirectory
            | Obstacle::NoSubnet
            | Obstacle::Offered => false,
        }
    }
}

/// A summary of an agent's obstacles, as Marathon reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A rule excludes the agent.
    Constraint,
    /// Too little of this resource is free. `volumes` are those that the instance must return to.
    Scarce(&'static str),
}

impl Cause {
    /// The first cause in Marathon's order, if there is an obstacle.
    pub fn of(obstacles: &[(Obstacle, Amount)]) -> Option<Cause> {
        let scalars = || (2..).zip(["cpus", "mem", "disk", "gpus"]);
        let ports = (u8::MAX, Cause::Scarce("ports"));
        let causes = obstacles.iter().map(|(obstacle, _)| match obstacle {
            Obstacle::Mismatch(_)
            | Obstacle::Remote
            | Obstacle::Confined
            | Obstacle::Outdated
            | Obstacle::HostPid
            | Obstacle::Platform(_)
            | Obstacle::Unavailable(_)
            | Obstacle::Crowded(_)
            | Obstacle::Occupied
            | Obstacle::AssignedElsewhere
            | Obstacle::HostDirectory
            | Obstacle::NoSubnet
            | Obstacle::Offered => (0, Cause::Constraint),
            Obstacle::VolumesElsewhere | Obstacle::NamedVolume(..) => (1, Cause::Scarce("volumes")),
            Obstacle::NoDisk => (1, Cause::Scarce("disk")),
            Obstacle::Short(_, name, _) => {
                let known = scalars().find(|(_, own)| **own == **name);
                known.map_or(ports, |(rank, name)| (rank, Cause::Scarce(name)))
            }
            Obstacle::Port(..) | Obstacle::ValuesTaken => ports,
        });
        causes.min().map(|(_, cause)| cause)
    }
}
