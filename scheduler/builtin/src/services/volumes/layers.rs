//! Remembers which agent has the writable layer of each index of a service under Docker's rules.
//!
//! A replacement with the same definition prefers that agent, and its launch names the instance whose layer it continues.
//! A service without these rules has rows only during a [carry-over](super::carry).

use std::sync::Arc;

use shoal_api::container::Settings;
use shoal_api::task::Demand;
use shoal_api::{InstanceId, ServiceSpec};
use shoal_ledger::Proto;

use crate::limits::LAYERS_PER_INDEX;
use crate::services::row::AgentRef;
use crate::services::{Goal, Pace, Services, Volumes};

/// The layers of one index, the oldest first: one for each definition since the last successful deployment.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct LayersRow {
    #[prost(message, repeated, tag = "1")]
    layers: Vec<Layer>,
}

/// The last instance that ran a definition at an index.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Layer {
    #[prost(message, required, tag = "1")]
    pub(crate) agent: AgentRef,
    #[prost(uint64, tag = "2")]
    pub(crate) instance: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) config: u64,
    #[prost(uint32, tag = "4")]
    pub(crate) index: u32,
}

/// The name and the demands of each container, in launch order. The main container's name is empty.
pub(crate) fn containers(spec: &ServiceSpec) -> impl Iterator<Item = (&str, &[Demand])> {
    let mut all = spec.containers().iter();
    let main = all.next().map_or(&spec.demands, |it| &it.demands);
    let sidecars = all.map(|it| (&*it.name, &it.demands[..]));
    [("", &main[..])].into_iter().chain(sidecars)
}

/// Whether a container of a definition is under Docker's rules.
pub fn keeps_layers(spec: &ServiceSpec) -> bool {
    containers(spec).any(|(_, demands)| Settings::among(demands).docker_rules)
}

impl Goal {
    /// Whether a replacement needs the files of its stopped predecessor: in a restart, and when a carry-over is undone.
    pub(crate) fn hands_over(&self) -> bool {
        let former = self.former.as_ref().filter(|_| self.pace != Pace::Held);
        former.is_some_and(|it| {
            (it.spec.config == self.spec.config || it.spec.has_volumes()) && keeps_layers(&it.spec)
        })
    }
}

impl Volumes {
    /// The layers of all indexes of a service.
    pub(super) fn layers_of(&self, service: u64) -> impl Iterator<Item = Layer> {
        let rows = self.kept_layers.range((service, 0)..=(service, u32::MAX));
        rows.flat_map(|(_, row)| row.0.layers.iter().copied())
    }

    /// The layer that a pending instance would continue.
    pub(crate) fn predecessor(
        &self,
        service: u64,
        index: Option<u32>,
        config: u64,
    ) -> Option<Layer> {
        let Proto(row) = self.kept_layers.get(&(service, index?))?;
        let mut all = row.layers.iter().copied();
        all.find(|it| it.config == config)
    }

    pub(super) fn remove_layers(&mut self, service: u64) {
        self.kept_layers
            .remove_range(&((service, 0)..(service + 1, 0)));
    }
}

impl Services {
    /// The layer and the definition of a placed instance.
    pub(super) fn layer_of(&self, id: InstanceId) -> Option<(Layer, &ServiceSpec)> {
        let ((service, row), instance) = (self.service_of(id)?, self.instance(id)?);
        let version = self.definitions.version(service, instance.version);
        let spec = version.map_or(row.goal.definition(instance.configured), |it| &it.spec);
        let layer = Layer {
            agent: instance.placed()?.agent.into(),
            instance: id.number,
            config: spec.config,
            index: self.index_of(id)?,
        };
        Some((layer, spec))
    }

    /// Records the layer of an instance that has started, if its agent keeps it.
    pub(crate) fn record_layer(&mut self, id: InstanceId) {
        let is_kept = |spec| keeps_layers(spec) || self.volumes.carry_source(id.service).is_some();
        let Some((new, _)) = self.layer_of(id).filter(|(_, spec)| is_kept(spec)) else {
            return;
        };
        let key = (id.service, new.index);
        let known = self.volumes.kept_layers.get(&key);
        let mut layers = known.map(|row| row.0.layers.clone()).unwrap_or_default();
        match layers.iter_mut().find(|it| it.config == new.config) {
            Some(own) if own.instance > new.instance => {}
            Some(own) => *own = new,
            None => layers.push(new),
        }
        if layers.len() > LAYERS_PER_INDEX {
            // A rollback returns to the first.
            layers.remove(1);
        }
        self.volumes
            .kept_layers
            .insert(key, Proto(LayersRow { layers }));
    }

    /// Forgets the layers that a successful deployment has replaced or scaled away. A scale to 0 forgets nothing.
    pub(crate) fn release_layers(&mut self, deployment: u64) {
        let row = self.deployments.get(&deployment);
        let changed = row.into_iter().flat_map(|row| &row.before);
        let done = changed.filter_map(|(id, _)| {
            let (row, has_finished) = (self.service(id)?, self.finished(id) > 0);
            let is_done = row.goal.former.is_none() && (row.spec.instances > 0 || has_finished);
            is_done.then(|| (row.number, Arc::clone(&row.spec), has_finished))
        });
        for (service, spec, has_finished) in Vec::from_iter(done) {
            self.volumes.finish_carry(service, &spec);
            let kept = Vec::from_iter(self.volumes.layers_of(service).filter(|it| {
                let is_active = has_finished || self.indexes.is_active(service, it.index);
                is_active && it.config == spec.config && keeps_layers(&spec)
            }));
            self.volumes.remove_layers(service);
            for layer in kept {
                let row = LayersRow {
                    layers: vec![layer],
                };
                self.volumes
                    .kept_layers
                    .insert((service, layer.index), Proto(row));
            }
        }
    }
}
