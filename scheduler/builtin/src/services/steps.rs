//! Runs the steps of a deployment: sets the goals of each step, and advances once they are reached.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::iter::{once, successors};
use std::sync::Arc;

use shoal_api::{Instant, ServiceId, ServiceRefusal, ServiceSpec};

use super::order::is_ordered;
use super::row::{Action, ActionKind, Former};
use super::{
    Consequence, Context, Delay, DeploymentRow, GroupChange, GroupWanted, Pace, ServiceChange,
    ServiceRow, Services, Turn, Wanted, level1,
};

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
struct Future<'a> {
    services: &'a Services,
    changed: BTreeMap<&'a ServiceId, Option<&'a ServiceSpec>>,
    groups: BTreeMap<&'a ServiceId, &'a GroupWanted>,
}

impl<'a> Future<'a> {
    fn new(
        services: &'a Services,
        changes: &'a [ServiceChange],
        groups: &'a [GroupChange],
    ) -> Future<'a> {
        let changed = changes.iter().map(|change| {
            let spec = match &change.wanted {
                Wanted::Spec(spec) | Wanted::Kept(spec) => Some(&**spec),
                Wanted::Restart => services.definition(&change.service),
                Wanted::Nothing => None,
            };
            (&change.service, spec)
        });
        let groups = groups.iter().map(|change| (&change.group, &change.wanted));
        Future {
            services,
            changed: changed.collect(),
            groups: groups.collect(),
        }
    }

    fn spec(&self, id: &ServiceId) -> Option<&'a ServiceSpec> {
        match self.changed.get(id) {
            Some(spec) => *spec,
            None => self.services.definition(id),
        }
    }

    /// The services below a path.
    fn below(&self, path: &str) -> Vec<&'a ServiceId> {
        let old = self.services.services_below(path).map(|(id, _)| id);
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
                let row = self.services.group(group);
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
                    None => self
                        .services
                        .services
                        .range(&id..=&id)
                        .next()
                        .map(|(id, _)| id),
                });
                let all = own.into_iter().chain(self.below(path));
                all.map(Node::Service).collect()
            }
        }
    }

    /// Refuses a service and a group at the same path.
    fn check_names(&self) -> Result<(), ServiceRefusal> {
        let there = self.changed.iter().filter(|(_, spec)| spec.is_some());
        for (id, _) in there {
            let mut above = successors(id.parent(), ServiceId::parent);
            if let Some(above) = above.find(|above| self.spec(above).is_some()) {
                return Err(ServiceRefusal::Clash(above));
            }
            if !self.below(id.as_str()).is_empty() {
                return Err(ServiceRefusal::Clash((*id).clone()));
            }
        }
        let groups = self.groups.iter();
        let mut there = groups.filter(|(_, wanted)| matches!(wanted, GroupWanted::There(_)));
        match there.find(|(id, _)| self.spec(id).is_some()) {
            Some((id, _)) => Err(ServiceRefusal::Clash((*id).clone())),
            None => Ok(()),
        }
    }
}

impl Services {
    fn definition(&self, id: &ServiceId) -> Option<&ServiceSpec> {
        self.services.get(id).map(|row| &*row.spec)
    }

    /// Checks that these services and groups, taken alone, have a deployment order.
    ///
    /// # Errors
    /// [`ServiceRefusal::Cycle`] and [`ServiceRefusal::Clash`].
    pub fn check_order(
        changes: &[ServiceChange],
        groups: &[GroupChange],
    ) -> Result<(), ServiceRefusal> {
        Services::default().layers(changes, groups).map(drop)
    }

    /// The services that a service depends on, directly or through others.
    pub fn upstream<'a>(&'a self, id: &'a ServiceId) -> Vec<&'a ServiceId> {
        let future = Future::new(self, &[], &[]);
        let (mut seen, mut next) = (BTreeSet::new(), future.needs(Node::Service(id)));
        while let Some(node) = next.pop() {
            if seen.insert(node) {
                next.extend(future.needs(node));
            }
        }
        let services = seen.into_iter().filter_map(|node| match node {
            Node::Service(other) => (other != id).then_some(other),
            Node::Path(_) => None,
        });
        services.collect()
    }

    /// The services that a service depends on directly, each with the path that names it.
    pub(super) fn direct_upstream<'a>(
        &'a self,
        id: &'a ServiceId,
    ) -> Vec<(&'a str, &'a ServiceId)> {
        let (future, mut all) = (Future::new(self, &[], &[]), Vec::new());
        for need in future.needs(Node::Service(id)) {
            for found in future.needs(need) {
                if let (Node::Path(path), Node::Service(other)) = (need, found) {
                    all.push((path, other));
                }
            }
        }
        all
    }

    /// The depth of each changed service in the dependency graph, which determines its deployment step.
    pub(super) fn layers(
        &self,
        changes: &[ServiceChange],
        groups: &[GroupChange],
    ) -> Result<BTreeMap<ServiceId, usize>, ServiceRefusal> {
        let future = Future::new(self, changes, groups);
        future.check_names()?;
        let mut marks: BTreeMap<Node<'_>, Mark> = BTreeMap::new();
        // The flag of a stack entry is set if its dependencies were pushed above it.
        let starts = future.changed.iter().filter(|(_, spec)| spec.is_some());
        let starts = starts.map(|(id, _)| Node::Service(id));
        let groups = future.groups.keys().map(|id| Node::Path(id.as_str()));
        let mut visits: Vec<(Node<'_>, bool)> =
            starts.chain(groups).map(|node| (node, false)).collect();
        while let Some((node, is_ready)) = visits.pop() {
            if !is_ready && marks.contains_key(&node) {
                continue;
            }
            let needs = future.needs(node);
            if is_ready {
                let before = needs.iter().map(|need| match (node, marks.get(need)) {
                    // Its gate orders it within the step of its last dependency.
                    (Node::Service(id), Some(Mark::Layer(layer)))
                        if future.spec(id).is_some_and(is_ordered) =>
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

    /// Begins the actions of the current step, except those that wait at a gate.
    pub(super) fn begin_step(&mut self, number: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        let row = self.deployments.get(&number);
        for action in row.map_or(&[][..], DeploymentRow::step).to_vec() {
            if action.kind == ActionKind::Stop {
                self.stop_lingering(number, &action, out);
            } else if action.kind != ActionKind::Start
                && !self.await_dependencies(number, &action)
                && !self.close_gate(number, &action, now)
            {
                self.begin_action(number, &action, now, out);
            }
        }
    }

    /// Makes the newest definition of a service its goal.
    pub(super) fn begin_action(
        &mut self,
        number: u64,
        action: &Action,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let row = self.deployments.get(&number);
        let is_judged = row.is_some_and(|row| row.undoes.is_none());
        self.reset_outcomes(action, now.time);
        let instances = self
            .numbered(action.number)
            .map_or(0, |row| self.unfinished(row));
        self.services.update(&action.service, |row| {
            if row.number == action.number {
                aim(row, action.kind, instances, now.time);
            }
        });
        if !level1::counts_instances(now.level) {
            self.sync_agents(action.number, now, out);
        }
        self.services.update(&action.service, |row| {
            let first = first_stop(row, action.kind).filter(|_| is_judged);
            if let Some(first) = first.filter(|_| row.number == action.number) {
                row.goal.pace = Pace::Upto(first);
            }
        });
        self.begin_verification(number, action, now);
        self.remind_of_limit(action.number);
        self.keep(action.number, now, out);
    }

    /// Advances a deployment past all steps that are done.
    pub(super) fn advance(&mut self, number: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        loop {
            self.release_dependents(number, now, out);
            let row = self.deployments.get(&number);
            let Some(row) = row.filter(|row| row.runs() && row.paused.is_none()) else {
                return;
            };
            if row.steps.len() <= row.current as usize {
                self.succeed(number, now, out);
                return;
            }
            // The last service is placed last, so a reverse scan of a large step finds an unfinished action soonest.
            let mut step = row.step().iter().rev();
            if !step.all(|action| self.is_done(action, now)) {
                return;
            }
            let told = self.deployments.update(&number, |row| {
                let (told, step) = (row.tell(number, Turn::StepDone), row.step().to_vec());
                row.current += 1;
                (told, step)
            });
            let Some((told, step)) = told else { return };
            out.push(told);
            for action in step {
                self.finish_action(&action, now, out);
            }
            self.begin_step(number, now, out);
        }
    }

    /// Drops the definition that a finished action replaced.
    fn finish_action(&mut self, action: &Action, now: Context<'_>, out: &mut Vec<Consequence>) {
        self.end_verification(action.number, *now);
        let row = self.services.get(&action.service);
        if row.is_none_or(|row| row.number != action.number) {
            return;
        }
        if level1::counts_instances(now.level) {
            self.services
                .update(&action.service, |row| row.goal.former = None);
        } else if action.kind != ActionKind::Start {
            self.complete_release(&action.service);
            self.finish_update(&action.service);
            self.sync_agents(action.number, now, out);
            self.keep(action.number, now, out);
        }
    }

    /// Advances the deployments that wait for this service.
    pub(super) fn advance_with(
        &mut self,
        service: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let waiting = self.deployments.iter().filter(|(_, row)| {
            let mut step = row.step().iter();
            step.any(|action| {
                action.number == service && (self.is_done(action, now) || self.is_awaited(service))
            })
        });
        let waiting: Vec<u64> = waiting.map(|(number, _)| *number).collect();
        for number in waiting {
            self.advance(number, now, out);
        }
    }

    pub(super) fn is_done(&self, action: &Action, now: Context<'_>) -> bool {
        match action.kind {
            ActionKind::Start => true,
            ActionKind::Stop => self.is_stopped(action.number, *now),
            ActionKind::Scale | ActionKind::Restart => {
                let row = self.services.get(&action.service);
                row.filter(|row| row.number == action.number)
                    .is_none_or(|row| {
                        !self.gates.contains(&row.number) && self.is_reached(row, now)
                    })
            }
        }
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
    let told = format!("{service} needs {path}, which needs it");
    ServiceRefusal::Cycle(Arc::from(told))
}

/// Makes the newest definition the goal, and selects the former definition.
fn aim(row: &mut ServiceRow, kind: ActionKind, instances: u32, now: Instant) {
    let old = &row.goal;
    let former = match kind {
        ActionKind::Restart => {
            let last = (old.instances > 0).then(|| {
                Arc::new(Former {
                    spec: Arc::clone(&old.spec),
                    version: old.version,
                    configured: old.configured,
                })
            });
            // A goal that was never reached is no rollback target.
            let both = match old.goes_back() {
                true => [last, old.former.clone()],
                false => [old.former.clone(), last],
            };
            let mut both = both.into_iter().flatten();
            both.find(|former| former.configured != row.configured)
        }
        ActionKind::Start | ActionKind::Stop | ActionKind::Scale => old.former.clone(),
    };
    if kind == ActionKind::Restart {
        row.delay = Delay::default();
    }
    row.goal = super::Goal {
        spec: Arc::clone(&row.spec),
        version: row.version,
        configured: row.configured,
        instances,
        pace: Pace::Goes,
        former: former.filter(|former| former.configured != row.configured),
        failures: 0,
        since: now,
    };
}

/// The size of the first canary step or batch. A new or scaled service has none, as there is nothing to compare with.
/// Neither has a rollback, whose target is known to work.
fn first_stop(row: &ServiceRow, kind: ActionKind) -> Option<u32> {
    let is_update = row.goal.former.is_some() && !row.goal.goes_back();
    let replaces = kind == ActionKind::Restart && is_update && !row.goal.spec.is_indexed_batch();
    let trial = &row.goal.spec.trial;
    trial.next_after(0, row.goal.instances).filter(|_| replaces)
}
