//! The terminal, IPC namespace and seccomp profile of a task. All of them need format level 2.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::feature::Feature;
use crate::base::level::FormatLevel;
use crate::workload::container::isolation::SystemCalls;
use crate::workload::service::ServiceSpec;
use crate::workload::task::demands::find_demand;
use crate::workload::task::secret::Secret;
use crate::workload::task::{Demand, TaskSpec};

/// The size of a pseudo-terminal. Source: Mesos, `TTYInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terminal {
    /// Its height in lines.
    pub rows: u16,
    /// Its width in characters.
    pub columns: u16,
}

impl Default for Terminal {
    fn default() -> Terminal {
        Terminal {
            rows: 24,
            columns: 80,
        }
    }
}

/// Which IPC namespace and `/dev/shm` a task uses. Sizes are in MiB, and default to half of the host's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ipc {
    /// Its own.
    Private(Option<u32>),
    /// Those of the host.
    Host,
    /// Those of its pod, which all containers with this mode share.
    Pod(Option<u32>),
}

impl Ipc {
    /// Resolves the mode of a pod's container, for which [`Ipc::Host`] was read from `SHARE_PARENT`.
    pub fn inherit(demands: &mut Vec<Demand>, pod: Option<Ipc>) {
        let resolved = match (Ipc::among(demands), pod) {
            (Some(Ipc::Private(_) | Ipc::Pod(_)), _) | (None, None) => return,
            (Some(Ipc::Host) | None, Some(Ipc::Host)) => Ipc::Host,
            (Some(Ipc::Host) | None, Some(Ipc::Private(size) | Ipc::Pod(size))) => Ipc::Pod(size),
            (Some(Ipc::Host), None) => Ipc::Pod(None),
        };
        demands.retain(|demand| !matches!(demand, Demand::Ipc(_)));
        demands.push(Demand::Ipc(resolved));
    }

    /// The mode that these demands set.
    pub fn among(demands: &[Demand]) -> Option<Ipc> {
        find_demand!(demands, Ipc).copied()
    }
}

impl Demand {
    /// Selects a seccomp profile. The name `default` stands for the agent's built-in filter.
    ///
    /// # Errors
    /// The name is not a file name.
    pub fn seccomp_profile(name: &str) -> Result<Demand, &'static str> {
        match name {
            "default" => Ok(Demand::SystemCalls(SystemCalls::Ordinary)),
            _ if matches!(name, "" | "." | "..") || name.contains(['/', '\0']) => {
                Err("must be the name of a file in the agent's seccomp_config_dir")
            }
            _ => Ok(Demand::SeccompProfile(Arc::from(name))),
        }
    }

    /// The lowest level at which masters and agents can decode it.
    pub fn required_level(&self) -> FormatLevel {
        match self {
            Demand::Terminal(_)
            | Demand::Ipc(_)
            | Demand::SeccompProfile(_)
            | Demand::Lifecycle(_) => Feature::TaskOptions.level(),
            Demand::Site(_) | Demand::SiteTask(_) | Demand::Lane(_) | Demand::LaneTask(_) => {
                Feature::Sites.level()
            }
            Demand::Container(all) => all
                .iter()
                .map(|it| it.required_level())
                .fold(Feature::Containers.level(), Ord::max),
            Demand::Role(_)
            | Demand::Constraints(_)
            | Demand::NamedVolumes(_)
            | Demand::PrivateNetworks(_)
            | Demand::Fallback(_) => Feature::Containers.level(),
            Demand::Supervision(rule) => rule.required_level(),
            Demand::Secrets(all) if all.iter().any(Secret::needs_level_2) => {
                Feature::Secrets.level()
            }
            Demand::HealthCheck(_)
            | Demand::Check(_)
            | Demand::CompletionTime(_)
            | Demand::Uris(_)
            | Demand::Limits(_)
            | Demand::Host(_)
            | Demand::Shared(_)
            | Demand::Framework(_)
            | Demand::ResourceLimits(_)
            | Demand::Capabilities(_)
            | Demand::SystemCalls(_)
            | Demand::Mounts(_)
            | Demand::NoNetwork
            | Demand::Kept(_)
            | Demand::Image(_)
            | Demand::Networks(_)
            | Demand::Hostname(_)
            | Demand::Pin(_)
            | Demand::Run(_)
            | Demand::Secrets(_)
            | Demand::Apart
            | Demand::Restart(_) => FormatLevel::FIRST,
        }
    }
}

fn highest_level<'a>(demands: impl Iterator<Item = &'a Demand>) -> FormatLevel {
    let levels = demands.map(Demand::required_level);
    levels.max().unwrap_or_default()
}

impl ServiceSpec {
    /// The lowest level at which masters can decode its tasks and agents can run them.
    pub fn task_level(&self) -> FormatLevel {
        let containers = || self.containers().iter().flat_map(|one| &one.demands);
        // An older agent would report each container to its site, and give each a loopback of its own.
        let is_one_unit = self.is_pod()
            && (self.site().is_some() || containers().any(|it| *it == Demand::NoNetwork));
        let least = if is_one_unit {
            Feature::Containers.level()
        } else {
            self.volume_level()
        };
        let own = self.demands.iter().filter(|it| !it.is_for_masters());
        highest_level(own.chain(containers())).max(least)
    }
}

impl TaskSpec {
    /// The lowest level at which masters and agents can decode its demands.
    pub fn demands_level(&self) -> FormatLevel {
        highest_level(self.demands.iter())
    }

    /// Its pseudo-terminal, if it has one.
    pub fn terminal(&self) -> Option<Terminal> {
        find_demand!(self.demands, Terminal).copied()
    }

    /// Its IPC mode, if it sets one.
    pub fn ipc(&self) -> Option<Ipc> {
        Ipc::among(&self.demands)
    }

    /// The file name of its seccomp profile, if it has one.
    pub fn seccomp_profile(&self) -> Option<&str> {
        find_demand!(self.demands, SeccompProfile).map(Arc::as_ref)
    }
}
