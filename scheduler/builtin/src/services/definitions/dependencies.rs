//! The dependency graph of services and groups, which orders deployments and removals.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::iter::{once, successors};
use std::sync::Arc;

use shoal_api::dependencies::Edge;
use shoal_api::job::JobName;
use shoal_api::{FormatLevel, ServiceId, ServiceRefusal, ServiceSpec};

use super::has_native_format;
use crate::services::compat::level3;
use crate::services::{Definitions, GroupChange, GroupWanted, ServiceChange, Services, Wanted};

/// A node of the dependency graph. A service depends on paths, and a path on the services at or below it, so a
/// dependency between two groups needs only a linear number of edges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Node<'a> {
    Service(&'a ServiceId),
    Path(&'a str),
}

impl fmt::Display for Node<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Node::Service(id) => id.fmt(f),
            Node::Path(path) => f.write_str(path),
        }
    }
}

/// The state of a node in the depth-first search: on the stack, or finished with its depth.
#[derive(Clone, Copy)]
enum Mark {
    Open,
    Layer(usize),
}

/// The dependency graph of services and groups as it would be after a change.
struct Graph<'a> {
    current: &'a Definitions,
    changed: BTreeMap<&'a ServiceId, Option<&'a ServiceSpec>>,
    groups: BTreeMap<&'a ServiceId, &'a GroupWanted>,
}

impl<'a> Graph<'a> {
    fn new(
        current: &'a Definitions,
        changes: &'a [ServiceChange],
        groups: &'a [GroupChange],
    ) -> Graph<'a> {
        let changed = changes.iter().map(|change| {
            let spec = match &change.wanted {
                Wanted::Spec(spec) | Wanted::Kept(spec) => Some(&**spec),
                Wanted::Restart => current.spec(&change.service),
                Wanted::Nothing | Wanted::Stopped => None,
            };
            (&change.service, spec)
        });
        let groups = groups.iter().map(|change| (&change.group, &change.wanted));
        Graph {
            current,
            changed: changed.collect(),
            groups: groups.collect(),
        }
    }

    fn spec(&self, id: &ServiceId) -> Option<&'a ServiceSpec> {
        match self.changed.get(id) {
            Some(spec) => *spec,
            None => self.current.spec(id),
        }
    }

    /// The services below a path.
    fn below(&self, path: &str) -> Vec<&'a ServiceId> {
        let old = self.current.services_below(path).map(|(id, _)| id);
        let old = old.filter(|id| !self.changed.contains_key(id));
        let new = self.changed.range::<ServiceId, _>(ServiceId::below(path));
        let new = new.filter(|(_, spec)| spec.is_some());
        old.chain(new.map(|(id, _)| *id)).collect()
    }

    fn dependencies_of(&self, group: &ServiceId) -> &'a [Arc<str>] {
        match self.groups.get(group) {
            Some(GroupWanted::There(needs)) => needs,
            Some(GroupWanted::Nothing) => &[],
            None => {
                let row = self.current.group(group);
                row.map_or(&[][..], |row| &row.dependencies)
            }
        }
    }

    /// The edges of a node: the dependencies of a service and of its groups, or the services of a path.
    fn needs(&self, node: Node<'a>) -> Vec<Node<'a>> {
        match node {
            Node::Service(id) => {
                let own = self.spec(id).map_or(&[][..], |spec| &spec.dependencies);
                let groups = successors(id.parent(), ServiceId::parent);
                let groups = groups.flat_map(|group| self.dependencies_of(&group));
                own.iter()
                    .chain(groups)
                    .map(|path| Node::Path(path))
                    .collect()
            }
            Node::Path(path) => {
                let own = ServiceId::new(path).ok();
                let own = own.and_then(|id| match self.changed.get_key_value(&id) {
                    Some((id, spec)) => spec.is_some().then_some(*id),
                    None => Some(self.current.services.range(&id..=&id).next()?.0),
                });
                let all = own.into_iter().chain(self.below(path));
                all.map(Node::Service).collect()
            }
        }
    }

    /// Refuses a service and a group at the same path.
    fn check_names(&self) -> Result<(), ServiceRefusal> {
        let present = self.changed.iter().filter(|(_, spec)| spec.is_some());
        for (id, _) in present {
            let mut above = successors(id.parent(), ServiceId::parent);
            if let Some(above) = above.find(|above| self.spec(above).is_some()) {
                return Err(ServiceRefusal::Clash(above));
            }
            if !self.below(id.as_str()).is_empty() {
                return Err(ServiceRefusal::Clash((*id).clone()));
            }
        }
        let groups = self.groups.iter();
        let mut present = groups.filter(|(_, wanted)| matches!(wanted, GroupWanted::There(_)));
        match present.find(|(id, _)| self.spec(id).is_some()) {
            Some((id, _)) => Err(ServiceRefusal::Clash((*id).clone())),
            None => Ok(()),
        }
    }
}

impl Definitions {
    fn spec(&self, id: &ServiceId) -> Option<&ServiceSpec> {
        self.services.get(id).map(|row| &*row.spec)
    }

    /// The services that a service depends on, directly or through others.
    pub fn upstream<'a>(&'a self, id: &'a ServiceId) -> Vec<&'a ServiceId> {
        let graph = Graph::new(self, &[], &[]);
        let (mut seen, mut next) = (BTreeSet::new(), graph.needs(Node::Service(id)));
        while let Some(node) = next.pop() {
            if seen.insert(node) {
                next.extend(graph.needs(node));
            }
        }
        let services = seen.into_iter().filter_map(|node| match node {
            Node::Service(other) => (other != id).then_some(other),
            Node::Path(_) => None,
        });
        services.collect()
    }

    /// The services that a service depends on directly, each with the path that names it.
    pub(crate) fn direct_upstream<'a>(
        &'a self,
        id: &'a ServiceId,
    ) -> Vec<(&'a str, &'a ServiceId)> {
        let (graph, mut all) = (Graph::new(self, &[], &[]), Vec::new());
        for need in graph.needs(Node::Service(id)) {
            for found in graph.needs(need) {
                if let (Node::Path(path), Node::Service(other)) = (need, found) {
                    all.push((path, other));
                }
            }
        }
        all
    }

    /// The depth of each changed service in the dependency graph, which determines its deployment step.
    pub(crate) fn layers(
        &self,
        changes: &[ServiceChange],
        groups: &[GroupChange],
    ) -> Result<BTreeMap<ServiceId, usize>, ServiceRefusal> {
        let graph = Graph::new(self, changes, groups);
        graph.check_names()?;
        let mut marks: BTreeMap<Node<'_>, Mark> = BTreeMap::new();
        // The flag of a stack entry is set if its dependencies were pushed above it.
        let starts = graph.changed.iter().filter(|(_, spec)| spec.is_some());
        let starts = starts.map(|(id, _)| Node::Service(id));
        let groups = graph.groups.keys().map(|id| Node::Path(id.as_str()));
        let mut visits: Vec<(Node<'_>, bool)> =
            starts.chain(groups).map(|node| (node, false)).collect();
        while let Some((node, is_ready)) = visits.pop() {
            if !is_ready && marks.contains_key(&node) {
                continue;
            }
            let needs = graph.needs(node);
            if is_ready {
                let before = needs.iter().map(|need| match (node, marks.get(need)) {
                    // Its gate orders it within the step of its last dependency.
                    (Node::Service(id), Some(Mark::Layer(layer)))
                        if graph.spec(id).is_some_and(is_ordered) =>
                    {
                        layer.saturating_sub(1)
                    }
                    (Node::Path(_), Some(Mark::Layer(layer))) => layer + 1,
                    (Node::Service(_), Some(Mark::Layer(layer))) => *layer,
                    (_, Some(Mark::Open) | None) => 0,
                });
                let layer = before.max().unwrap_or_default();
                marks.insert(node, Mark::Layer(layer));
                continue;
            }
            marks.insert(node, Mark::Open);
            visits.push((node, true));
            for need in needs {
                match marks.get(&need) {
                    None => visits.push((need, false)),
                    Some(Mark::Open) => return Err(cycle(&visits, need)),
                    Some(Mark::Layer(_)) => {}
                }
            }
        }
        let layers = marks
            .into_iter()
            .filter_map(|(node, mark)| match (node, mark) {
                (Node::Service(id), Mark::Layer(layer)) => Some((id.clone(), layer)),
                (Node::Service(_), Mark::Open) | (Node::Path(_), _) => None,
            });
        Ok(layers.collect())
    }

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
    pub(crate) fn stop_layers(
        &self,
        changes: &[ServiceChange],
        level: FormatLevel,
    ) -> BTreeMap<ServiceId, usize> {
        let removed = changes.iter().filter(|it| it.wanted.is_removal());
        let removed =
            removed.filter_map(|it| Some((&it.service, &self.service(&it.service)?.spec)));
        // A site's agents follow its plan, which has no removed service.
        let removed = removed.filter(|(_, spec)| spec.site().is_none());
        let mut layers = BTreeMap::from_iter(removed.clone().map(|(id, _)| (id.clone(), 0)));
        let dependents =
            removed.filter(|(_, spec)| stops_in_order(spec) && !level3::stops_all_at_once(level));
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

    /// The dependencies of a native service that name no service or group, as names of jobs.
    pub fn job_dependencies(&self, spec: &ServiceSpec) -> Vec<JobName> {
        let is_native = has_native_format(spec);
        let others = spec.dependencies.iter().filter(|path| {
            is_native
                && ServiceId::new(path).is_ok_and(|id| !self.services.contains(&id))
                && self.services_below(path).next().is_none()
        });
        others.filter_map(|path| job_named(path)).collect()
    }
}

impl Services {
    /// Checks that these services and groups, taken alone, have a deployment order.
    ///
    /// # Errors
    /// [`ServiceRefusal::Cycle`] and [`ServiceRefusal::Clash`].
    pub fn check_order(
        changes: &[ServiceChange],
        groups: &[GroupChange],
    ) -> Result<(), ServiceRefusal> {
        Definitions::default().layers(changes, groups).map(drop)
    }
}

/// Describes the cycle that the edge to `need` closes on the search stack.
fn cycle<'a>(visits: &[(Node<'a>, bool)], need: Node<'a>) -> ServiceRefusal {
    let open = visits.iter().rev().filter(|(_, is_open)| *is_open);
    let chain = once(need).chain(open.map(|(node, _)| *node));
    // Services and paths alternate along a cycle.
    let mut chain = chain.skip_while(|node| matches!(node, Node::Service(_)));
    let path = chain.next().unwrap_or(need);
    let service = chain.next().unwrap_or(need);
    let message = format!("{service} needs {path}, which needs it");
    ServiceRefusal::Cycle(Arc::from(message))
}

pub(crate) fn is_ordered(spec: &ServiceSpec) -> bool {
    spec.supervision().ordered.is_some()
}

/// A definition in Marathon's format keeps Marathon's rules, in which dependencies order only deployments.
fn stops_in_order(spec: &ServiceSpec) -> bool {
    is_ordered(spec) || has_native_format(spec)
}

/// The job that a dependency can name. As for the prefix of a token, an underscore stands for a slash.
pub fn job_named(path: &str) -> Option<JobName> {
    JobName::new(&path.trim_start_matches('/').replace('/', "_")).ok()
}
