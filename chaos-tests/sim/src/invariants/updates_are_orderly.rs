//! Source: Marathon's upgrade strategy, as described in docs/how-to/updates.md. During an update, a
//! service keeps its minimum of healthy instances and stays within its maximum. A service is
//! deployed after its dependencies.
//!
//! Each ledger is compared with the previous one. The bounds are not checked if the service was
//! changed in between, because they may differ, or if an operator ordered a kill.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::ServiceKind;
use shoal_api::{Index, InstanceId, Instant, ServiceId, TaskState};
use shoal_builtin::Services;
use shoal_builtin::services::{ActionKind, Fate, Goal, InstanceRow, Pace, ServiceRow};

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "updates keep their bounds and their order";

#[derive(Clone, Debug, Default)]
pub(super) struct UpdatesAreOrderly {
    last: Option<(Index, Services)>,
    /// The instances that an operator has killed.
    unwanted: BTreeSet<InstanceId>,
    /// The services that were changed during the hold after a restore. Such a change takes effect when the hold ends.
    deferred: BTreeSet<u64>,
}

type Instances<'a> = BTreeMap<InstanceId, &'a InstanceRow>;

impl UpdatesAreOrderly {
    fn look(&mut self, index: Index, time: Instant, services: &Services) -> Result<(), String> {
        in_order(services)?;
        let last = self.last.replace((index, services.clone()));
        // The changes between two non-consecutive ledgers are unknown.
        let Some((_, before)) = last.filter(|(last, _)| last.0 + 1 == index.0) else {
            return Ok(());
        };
        for (id, row) in services.services() {
            let is_same = |old: &&ServiceRow| old.number == row.number && is_unchanged(old, row);
            let Some(old) = before.service(id).filter(is_same) else {
                self.deferred.extend(services.hold().map(|_| row.number));
                continue;
            };
            if services.hold().is_none() && self.deferred.remove(&row.number) {
                continue;
            }
            let was: Instances<'_> = before.instances_of(row.number).collect();
            let is: Instances<'_> = services.instances_of(row.number).collect();
            self.enough_serve(id, (services, row), (&was, &is), time)?;
            if replaces(&old.goal) && replaces(&row.goal) {
                let (_, most) = services.update_bounds(row);
                // A migration may start one extra instance.
                let is_migrating = is.keys().any(|id| services.instances.is_migrating(*id));
                not_too_many(id, most.saturating_add(is_migrating.into()), (&was, &is))?;
            }
        }
        Ok(())
    }

    /// Checks that a healthy instance is killed only if enough others are healthy.
    fn enough_serve(
        &self,
        service: &ServiceId,
        (services, row): (&Services, &ServiceRow),
        (was, is): (&Instances<'_>, &Instances<'_>),
        time: Instant,
    ) -> Result<(), String> {
        let (goal, (least, _)) = (&row.goal, services.update_bounds(row));
        // An instance that returns after it was replaced stops at once: its index is served. So does a second instance
        // of a system service on one agent, which a restore can leave.
        let agent = |one: &InstanceRow| one.placed().map(|placed| placed.agent);
        let is_duplicate = |id: InstanceId, one: &InstanceRow| {
            let index = services
                .index_of(id)
                .filter(|_| !services.instances.is_migrating(id));
            is.iter().any(|(other, twin)| {
                let is_twin = index.is_some() && services.index_of(*other) == index
                    || goal.spec.kind == ServiceKind::Everywhere && agent(twin) == agent(one);
                is_twin && twin.configured == one.configured && stays(twin)
            })
        };
        // Orphans that this entry adopted serve too.
        let adopted = is.iter().filter(|(id, _)| !was.contains_key(id));
        let adopted = adopted.filter(|(_, one)| stays(one) && serves(one, goal, time));
        let (mut left, mut ended) = (adopted.count() as u32, None);
        for (id, before) in was {
            let Some(now) = is.get(id) else {
                // A removed instance may have been healthy until this entry, so it counts.
                left += u32::from(stays(before));
                continue;
            };
            let (served, serves) = (serves(before, goal, time), serves(now, goal, time));
            match (stays(before), stays(now)) {
                (true, false) if self.unwanted.contains(id) => return Ok(()),
                (true, false) if has_lost_its_place(services, goal, *id) => {}
                (true, false) if served && serves && !is_duplicate(*id, now) => ended = Some(id),
                (_, true) => left += u32::from(served || serves),
                (_, false) => {}
            }
        }
        match ended.filter(|_| left < least) {
            None => Ok(()),
            Some(id) => Err(format!(
                "{service}: {id:?} is told to end, and {left} are left that serve, which are less than {least}"
            )),
        }
    }
}

/// Whether an instance stops for a reason other than an update or a drain: its agent no longer matches its system service, its
/// shard is removed, or an orphan shows that its volumes were given up after the backup.
pub(super) fn has_lost_its_place(services: &Services, goal: &Goal, id: InstanceId) -> bool {
    let home = services
        .volumes
        .home_of(id)
        .and_then(|home| services.volumes.home(home));
    let mut active = services.indexes.active(id.service);
    let is_unbound = services
        .index_of(id)
        .is_some_and(|own| active.all(|index| index != own));
    // An orphan on such an agent may have an index that now belongs to another agent.
    let is_excluded = || {
        let placed = services.instance(id).and_then(InstanceRow::placed);
        let mut bound = services.indexes.agents(id.service);
        placed.is_some_and(|own| bound.all(|it| it.is_some_and(|agent| agent != own.agent)))
    };
    home.is_some_and(|home| home.doomed)
        || match goal.spec.kind == ServiceKind::Everywhere {
            true => is_unbound || is_excluded(),
            false => is_unbound && goal.spec.has_dense_indexes(),
        }
}

/// Whether a service has the same goal, and was not preempted.
fn is_unchanged(old: &ServiceRow, new: &ServiceRow) -> bool {
    let kept = |goal: &Goal| (goal.configured, goal.instances, goal.pace);
    kept(&old.goal) == kept(&new.goal) && old.goal.spec == new.goal.spec && old.gave == new.gave
}

fn replaces(goal: &Goal) -> bool {
    goal.former.is_some() && goal.pace == Pace::Goes
}

fn stays(instance: &InstanceRow) -> bool {
    let placed = instance.placed();
    placed.is_some_and(|placed| placed.fate == Fate::Stays)
}

/// Whether an instance counts as healthy, even if it is being killed. A new one must have been
/// healthy for a while.
fn serves(instance: &InstanceRow, goal: &Goal, time: Instant) -> bool {
    let Some(placed) = instance.placed() else {
        return false;
    };
    let is_healthy = !placed.checked || placed.healthy == Some(true);
    let is_proved = placed
        .steady
        .is_some_and(|since| since + goal.watch() <= time);
    placed.state == TaskState::Running
        && placed.ready
        && is_healthy
        && (instance.configured != goal.configured || is_proved)
}

/// Checks that an update starts an instance only within the maximum. Unreachable instances can
/// return at any time, which does not count.
fn not_too_many(
    service: &ServiceId,
    most: u32,
    (was, is): (&Instances<'_>, &Instances<'_>),
) -> Result<(), String> {
    let is_lost = |one: &InstanceRow| one.placed().is_some_and(|placed| placed.lost.is_some());
    let there = is.iter().filter(|(id, one)| {
        let was_lost = was.get(*id).is_some_and(|one| is_lost(one));
        !is_lost(one) && !was_lost
    });
    let there = there.count();
    // An adopted orphan is placed from the start.
    let mut waiting = is.iter().filter(|(_, one)| one.placed().is_none());
    let begins = waiting.any(|(id, _)| !was.contains_key(id));
    match begins && there > most as usize {
        false => Ok(()),
        true => Err(format!(
            "{service}: another instance is begun, and {there} are there, which are more than {most}"
        )),
    }
}

/// Checks that the later steps of a deployment have not started.
fn in_order(services: &Services) -> Result<(), String> {
    for (id, deployment) in services.deployments.all().filter(|(_, row)| row.runs()) {
        let next = deployment.current as usize + 1;
        for action in deployment.steps.iter().skip(next).flatten() {
            let row = services.service(&action.service);
            let goal = row
                .filter(|row| row.number == action.number)
                .map(|row| &row.goal);
            let begins = matches!(action.kind, ActionKind::Scale | ActionKind::Restart);
            let has_begun =
                goal.is_some_and(|goal| goal.version == deployment.version && goal.instances > 0);
            if begins && has_begun {
                let service = &action.service;
                return Err(format!(
                    "deployment {id} has begun {service} before its step"
                ));
            }
        }
    }
    Ok(())
}

impl Invariant for UpdatesAreOrderly {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Unwanted { instances } = fact {
            self.unwanted.extend(instances.iter().copied());
        }
        if let Fact::Ledger { index, state } = fact {
            // `drains_keep_minimum` checks the instances on draining agents.
            let tasks = state.offers.tasks();
            let draining =
                tasks.filter(|task| state.drains.get(task.row.assignment.agent).is_some());
            self.unwanted
                .extend(draining.filter_map(|task| InstanceId::parse(task.key.task.as_str())));
            return self.look(*index, state.charter.time(), &state.services);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::check::Findings;
    use shoal_api::{AgentId, Origin, Prng, Timestamp};
    use shoal_builtin::ServicesCommand;
    use shoal_builtin::services::{Claim, Moment, Others, Scale, Seen, ServiceChange, Wanted};

    use super::*;
    use crate::cluster::steady_service;

    /// Two healthy instances, both of which are required.
    fn serving(now: Moment) -> (Services, Vec<InstanceId>) {
        let (mut services, mut out) = (Services::default(), Vec::new());
        let service = ServiceId::new("/web").unwrap();
        let spec = steady_service(&mut Prng::new(1), 2);
        let change = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service: service.clone(),
                known: None,
                wanted: Wanted::Spec(Box::new(spec)),
            }],
            groups: Vec::new(),
            others: Others::Respect,
        };
        services
            .apply(now.without_agents(), change, &mut out)
            .unwrap();
        let number = services.service(&service).unwrap().number;
        let all: Vec<InstanceId> = services.instances_of(number).map(|(id, _)| id).collect();
        let (message, host) = (Arc::from(""), Arc::from("10.0.0.1"));
        let agent = AgentId {
            origin: Origin(1),
            number: 0,
        };
        for instance in &all {
            let claim = Claim {
                instance: *instance,
                ports: Vec::new(),
                home: None,
            };
            services.placed(&claim, agent, &host, now, &mut out);
            let seen = Seen {
                reason: None,
                task: &Arc::from(instance.task_id(&service).unwrap().as_str()),
                state: TaskState::Running,
                findings: Findings::default(),
                message: &message,
                networks: &[],
            };
            assert!(services.observe(*instance, &seen, now, &mut out));
            services.reconcile(number, now.without_agents(), &mut out);
        }
        (services, all)
    }

    #[test]
    fn an_end_that_nobody_ordered_is_found() {
        let now = Moment::new(
            Instant::from_nanos(1_000_000_000),
            Timestamp::from_nanos(1_700_000_000_000_000_000),
        );
        let (mut services, all) = serving(now);
        let mut watch = UpdatesAreOrderly::default();
        assert_eq!(watch.look(Index(1), now.time, &services), Ok(()));
        let mut told = watch.clone();
        let instances = &all[..1];
        told.see(&Fact::Unwanted { instances }).unwrap();
        let kill = ServicesCommand::Kill {
            instances: instances.to_vec(),
            scale: Scale::Keep,
        };
        services
            .apply(now.without_agents(), kill, &mut Vec::new())
            .unwrap();
        assert_eq!(told.look(Index(2), now.time, &services), Ok(()));
        let broken = watch.look(Index(2), now.time, &services).unwrap_err();
        assert!(broken.contains("1 are left"), "{broken}");
    }
}
