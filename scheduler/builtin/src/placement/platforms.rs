//! Keeps a task off the agents that can run none of the platforms of its image.

use std::sync::Arc;

use shoal_api::container::Settings;
use shoal_api::image::architecture_of;
use shoal_api::{AgentInfo, ServiceSpec};

use super::Obstacle;
use crate::fleet::Fleet;

/// The architectures of each image whose platforms are known. The default excludes no agent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Platforms(Vec<Vec<String>>);

impl Platforms {
    /// Those of a service's images, and the `platform` that another task requests.
    pub fn of(
        service: Option<&ServiceSpec>,
        requested: Option<&str>,
        fleet: &dyn Fleet,
    ) -> Platforms {
        if !fleet.checks_platforms() {
            return Platforms::default();
        }
        let demands = service.into_iter().flat_map(|spec| {
            let containers = spec.containers().iter().map(|it| &it.demands);
            containers.chain([&spec.demands])
        });
        let requested = demands
            .filter_map(|it| Settings::among(it).platform)
            .chain(requested);
        let mut all = service
            .map(|it| fleet.image_architectures(it))
            .unwrap_or_default();
        all.extend(requested.filter_map(architecture_of).map(|it| vec![it]));
        Platforms(all)
    }

    pub fn obstacle(&self, info: &AgentInfo) -> Option<Obstacle> {
        let is_foreign = |image: &&Vec<String>| !image.iter().any(|it| info.runs_architecture(it));
        let image = self.0.iter().find(is_foreign)?;
        Some(Obstacle::Platform(Arc::from(image.join(" or "))))
    }
}
