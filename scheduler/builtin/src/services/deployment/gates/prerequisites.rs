//! What only an agent knows about whether an instance can start on it. The prefetch asks it.

use serde::{Deserialize, Serialize};
use shoal_api::container::{Device, Settings};
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::secret::Secret;
use shoal_api::task::Demand;
use shoal_api::{Feature, FormatLevel, ServiceSpec};

use super::prefetch::is_pinned;
use crate::services::definitions::has_native_format;
use crate::services::{ServiceRow, Services};

/// What an agent must have or allow for the containers of a definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Prerequisites {
    /// The secrets. The leader omits those of the cluster from its request, and the others must be files on the agent.
    pub secrets: Vec<Secret>,
    /// The mounts of host paths.
    pub mounts: Vec<Mounted>,
    pub devices: Vec<Device>,
    /// Whether a container is privileged.
    pub is_privileged: bool,
}

impl Prerequisites {
    fn of(spec: &ServiceSpec) -> Prerequisites {
        let main = (!spec.is_pod()).then_some((&spec.task, &spec.demands));
        let containers = spec.containers().iter().map(|it| (&it.task, &it.demands));
        let mut all = Prerequisites::default();
        for (task, demands) in main.into_iter().chain(containers) {
            all.is_privileged |= task.image.iter().any(|it| it.daemon.is_privileged);
            (all.devices).extend(Settings::among(demands).devices.into_iter().cloned());
            for demand in demands {
                if let Demand::Secrets(secrets) = demand {
                    all.secrets.extend_from_slice(secrets);
                } else if let Demand::Mounts(mounts) = demand {
                    all.mounts.extend_from_slice(mounts);
                }
            }
        }
        (all.secrets).retain(|it| !it.is_pull_config() && it.kv_path().is_none());
        all.mounts.retain(|it| matches!(it.what, Mount::Host(_)));
        all
    }
}

impl Services {
    /// What a definition needs of a host, apart from secrets. `None` if that is nothing, or if its jobs could still create it.
    pub fn host_prerequisites(&self, spec: &ServiceSpec) -> Option<Prerequisites> {
        let mut all = Prerequisites::of(spec);
        all.secrets.clear();
        let is_known = || self.definitions.job_dependencies(spec).is_empty();
        (all != Prerequisites::default() && is_known()).then_some(all)
    }

    /// The prerequisites of an update that replaces each instance on its agent. Those of the old definition count too,
    /// because no rollback helps if the agent has lost one since.
    pub(super) fn prerequisites(
        &self,
        row: &ServiceRow,
        level: FormatLevel,
    ) -> Option<Prerequisites> {
        let (old, new) = (&row.goal.spec, &row.spec);
        let is_checked =
            level.supports(Feature::StartChecks) && has_native_format(new) && new.checks_start();
        let stays = || {
            old.task.constraints == new.task.constraints
                && (is_pinned(old) && is_pinned(new)
                    || self.hands_over_directories(row.number, new))
        };
        // The jobs run after the prefetch, and may create a secret or a directory.
        let is_known = is_checked && stays() && self.definitions.job_dependencies(new).is_empty();
        let all = is_known.then(|| Prerequisites::of(new));
        all.filter(|it| *it != Prerequisites::default())
    }
}
