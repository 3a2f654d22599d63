//! Stops native services before the dependencies that the same deployment removes.
//!
//! All rows are removed at once. The instances of a dependency *linger* until its step begins, or the deployment is
//! cancelled. The order of starts is in `gates`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use shoal_api::dependencies::Edge;
use shoal_api::{FormatLevel, ServiceId, ServiceSpec};

use super::{Action, ActionKind, Consequence, ServiceChange, Services, Wanted};

pub(super) fn is_ordered(spec: &ServiceSpec) -> bool {
    spec.supervision().ordered.is_some()
}

/// A definition in Marathon's format keeps Marathon's rules, in which dependencies order only deployments.
fn stops_in_order(spec: &ServiceSpec) -> bool {
    is_ordered(spec)
        || spec
            .definition
            .starts_with(crate::extension::WORKLOAD_PREFIX.as_bytes())
}

impl Services {
    /// The direct and indirect dependencies by which agents order a service. One-shots do not run again after a reboot,
    /// so only their own dependencies count.
    pub fn dependency_edges(&self, id: &ServiceId) -> Vec<Edge> {
        if !self.service(id).is_some_and(|it| stops_in_order(&it.spec)) {
            return Vec::new();
        }
        let rules = |id: &ServiceId| {
            self.service(id)
                .map(|it| it.spec.supervision())
                .unwrap_or_default()
        };
        let (mut found, mut next) = (BTreeMap::<&ServiceId, bool>::new(), vec![id]);
        while let Some(one) = next.pop() {
            let starts = rules(one).ordered.unwrap_or_default();
            for (path, other) in self.direct_upstream(one) {
                if !found.contains_key(other) {
                    next.push(other);
                }
                *found.entry(other).or_insert(true) &= starts.iter().any(|it| **it == *path);
            }
        }
        found.retain(|other, _| *other != id && !rules(other).is_oneshot);
        let edges = found.into_iter().map(|(other, is_start_enough)| Edge {
            dependent: id.to_string(),
            dependency: other.to_string(),
            is_start_enough,
        });
        edges.collect()
    }

    /// For each removed service, the length of the longest chain of dependents that stop before it.
    pub(super) fn stop_layers(
        &self,
        changes: &[ServiceChange],
        level: FormatLevel,
    ) -> BTreeMap<ServiceId, usize> {
        let removed = changes.iter().filter(|it| it.wanted == Wanted::Nothing);
        let removed =
            removed.filter_map(|it| Some((&it.service, &self.service(&it.service)?.spec)));
        // A site's agents follow its plan, which has no removed service.
        let removed = removed.filter(|(_, spec)| spec.site().is_none());
        let mut layers = BTreeMap::from_iter(removed.clone().map(|(id, _)| (id.clone(), 0)));
        let dependents = removed
            .filter(|(_, spec)| stops_in_order(spec) && !super::level3::stops_all_at_once(level));
        let mut dependents = Vec::from_iter(dependents.map(|(id, _)| (id, self.upstream(id))));
        // A service has more upstream services than each of its dependencies, so this order is topological.
        dependents.sort_by_key(|(_, upstream)| Reverse(upstream.len()));
        for (id, upstream) in dependents {
            let next: usize = layers[id] + 1;
            for other in upstream {
                layers
                    .entry(other.clone())
                    .and_modify(|it| *it = next.max(*it));
            }
        }
        layers
    }

    /// The removed services whose instances run until their dependents have stopped.
    pub fn lingering(&self) -> impl Iterator<Item = (&ServiceId, &ServiceSpec)> {
        self.deployments().flat_map(|(_, row)| {
            let later = row.steps.iter().skip(row.current as usize + 1).flatten();
            later
                .take_while(|it| it.kind == ActionKind::Stop)
                .filter_map(|action| {
                    let (id, spec) = row.before.iter().find(|(id, _)| *id == action.service)?;
                    Some((id, spec.as_deref()?))
                })
        })
    }

    /// Stops the instances of a removed service whose step begins. Those of the first step stop with their row.
    pub(super) fn stop_lingering(
        &mut self,
        deployment: u64,
        action: &Action,
        out: &mut Vec<Consequence>,
    ) {
        if self
            .deployments
            .get(&deployment)
            .is_some_and(|it| it.current > 0)
        {
            self.stop_removed(&action.service, action.number, out);
        }
    }

    /// Stops all lingering instances of a deployment that is cancelled.
    pub(super) fn stop_all_lingering(&mut self, deployment: u64, out: &mut Vec<Consequence>) {
        let row = self.deployments.get(&deployment).into_iter();
        let later = row.flat_map(|row| row.steps.iter().skip(row.current as usize + 1).flatten());
        for action in Vec::from_iter(later.filter(|it| it.kind == ActionKind::Stop).cloned()) {
            self.stop_removed(&action.service, action.number, out);
        }
    }

    /// Stops the instances of a service that has no row.
    pub(super) fn stop_removed(
        &mut self,
        path: &ServiceId,
        number: u64,
        out: &mut Vec<Consequence>,
    ) {
        for id in Vec::from_iter(self.instances_of(number).map(|(id, _)| id)) {
            let placed = self.instances.get(&id).and_then(|row| row.placed());
            let tasks = placed.into_iter().flat_map(|placed| placed.tasks(id, path));
            out.extend(tasks.map(|task| Consequence::Kill(task, None)));
            self.instances.update(&id, |row| row.stage.end());
        }
    }
}

#[cfg(test)]
mod tests;
