//! Preemption: an instance that stays pending evicts tasks of lower priority, if that lets it fit.
//!
//! Only services and runs with a priority take part, and a run never preempts. The leader selects victims with
//! [`make_room`], which writes nothing, and apply validates them again. Preemption places no instance. The freed
//! resources are offered as usual, and withheld only from services of lower priority.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use shoal_api::{
    AgentId, AgentInfo, InstanceId, Instant, Resources, ServiceId, ServiceSpec, Slot, Timestamp,
};

use crate::limits::{PREEMPTION_HOLD, PREEMPTION_LOOKS, PREEMPTION_WAIT};
use crate::services::launch::Definition;
use crate::services::volumes::reserved;
use crate::services::{
    Consequence, Context, Fate, InstanceRow, Moment, Placed, ServiceRow, Services,
};

/// The resource usage of one agent, as preemption sees it.
#[derive(Clone, Debug)]
pub struct Occupancy<'a> {
    pub agent: AgentId,
    pub info: &'a AgentInfo,
    /// Resources that are unallocated, offered, or held by stopping tasks.
    pub free: Resources,
    /// The resources of each instance that is not stopping.
    pub held: BTreeMap<InstanceId, Resources>,
    /// The priority and the resources of each task of a run that has a priority and is not stopping.
    pub runs: Vec<(Slot, i16, Resources)>,
}

/// The victims on one agent that are preempted for an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eviction {
    /// The preemptor.
    pub instance: InstanceId,
    pub agent: AgentId,
    /// The victims among instances.
    pub ended: Vec<InstanceId>,
    /// The victims among the tasks of runs. They are not restarted.
    pub slots: Vec<Slot>,
}

/// A preemption in favour of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomMade {
    /// The preemptor.
    pub instance: InstanceId,
    pub agent: AgentId,
    /// Until this time, while the instance is pending, services of lower priority avoid the agent and this service
    /// preempts nothing more.
    pub until: Instant,
    /// The number of victims.
    pub ended: u32,
    pub at: Timestamp,
}

/// A preemption of a service's instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomGiven {
    /// The preempting service.
    pub to: ServiceId,
    /// The number of victims.
    pub ended: u32,
    pub at: Timestamp,
}

/// A pending instance that may preempt.
type Preemptor<'a> = (&'a ServiceRow, Definition<'a>, InstanceId);

/// A task that may be preempted. At equal priority instances go first, because they are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Victim {
    Instance(InstanceId),
    Slot(Slot),
}

impl Victim {
    /// The youngest goes first.
    fn rank(self) -> (u8, Reverse<u64>) {
        match self {
            Victim::Instance(id) => (0, Reverse(id.number)),
            Victim::Slot(slot) => (1, Reverse(slot.run.0)),
        }
    }
}

/// Selects victims for one instance that has been pending for long enough. `may_have` returns whether the role's quota
/// allows another instance. If it does not, the freed resources would be offered to other roles.
pub fn make_room<'a>(
    services: &Services,
    now: Context<'_>,
    occupancies: impl FnOnce() -> Vec<Occupancy<'a>>,
    may_have: impl Fn(&ServiceSpec) -> bool,
) -> Option<Eviction> {
    let mut preemptors = services.preemptors(*now);
    preemptors.retain(|(_, definition, _)| may_have(definition.spec));
    if preemptors.is_empty() {
        return None;
    }
    let occupancies = occupancies();
    preemptors.into_iter().find_map(|one| {
        let (row, definition, instance) = one;
        let spec = definition.spec;
        let rules = services.filter(row, spec, now);
        let pinned = rules.pinned();
        let instance_on = |agent: AgentId| pinned.get(&agent).copied().unwrap_or(instance);
        let may = |occupancy: &&Occupancy<'_>| {
            rules.allows(
                instance_on(occupancy.agent),
                occupancy.agent,
                occupancy.info,
            )
        };
        let allowed: Vec<&Occupancy<'_>> = occupancies.iter().filter(may).collect();
        // The instance already fits, so preemption would not help.
        if allowed.iter().any(|occupancy| fits(&occupancy.free, one)) {
            return None;
        }
        let found = allowed.into_iter().filter_map(|occupancy| {
            let (cost, all) = services.victims(one, occupancy)?;
            Some((cost, occupancy.agent, all))
        });
        let (_, agent, all) = found.min()?;
        let mut eviction = Eviction {
            instance: instance_on(agent),
            agent,
            ended: Vec::new(),
            slots: Vec::new(),
        };
        for one in all {
            match one {
                Victim::Instance(id) => eviction.ended.push(id),
                Victim::Slot(slot) => eviction.slots.push(slot),
            }
        }
        Some(eviction)
    })
}

fn fits(free: &Resources, (_, definition, instance): Preemptor<'_>) -> bool {
    reserved::fit(free, definition.spec, instance).is_some()
}

/// The placement of an instance that is not stopping.
fn stays(row: &InstanceRow) -> Option<&Placed> {
    row.placed().filter(|placed| placed.fate == Fate::Stays)
}

impl Services {
    /// One instance of each definition that may preempt, highest priority first. If there are more than
    /// [`PREEMPTION_LOOKS`], the selection rotates every second.
    fn preemptors(&self, now: Moment) -> Vec<Preemptor<'_>> {
        let definitions = self
            .pending_definitions(now.time)
            .filter(|(_, row, definition)| {
                let spec = definition.spec;
                spec.priority.is_some()
                    && !spec.is_resident()
                    && self.held_agent(row, now.time).is_none()
            });
        let mut all: Vec<Preemptor<'_>> = definitions
            .filter_map(|(_, row, definition)| {
                let mut waiting = self.instances_of(row.number).filter(|(_, one)| {
                    one.configured == definition.configured && has_waited(one, now.wall)
                });
                waiting.next().map(|(id, _)| (row, definition, id))
            })
            .collect();
        all.sort_by_key(|(_, definition, _)| Reverse(definition.spec.level()));
        if all.len() > PREEMPTION_LOOKS {
            let second = now.time.since(Instant::ZERO).as_secs() as usize;
            let first = second.wrapping_mul(PREEMPTION_LOOKS) % all.len();
            all.rotate_left(first);
            all.truncate(PREEMPTION_LOOKS);
        }
        all
    }

    /// The agent that is held for this service after a preemption, until the preemptor is placed or the hold expires.
    fn held_agent(&self, row: &ServiceRow, now: Instant) -> Option<AgentId> {
        let room = row.room.as_ref().filter(|room| room.until > now)?;
        self.instances
            .is_pending(&room.instance)
            .then_some(room.agent)
    }

    /// How many more instances of a service may be preempted.
    fn disruption_budget(&self, service: u64) -> u32 {
        let Some(row) = self.numbered(service) else {
            return 0;
        };
        let Some(priority) = row.goal.spec.priority else {
            return 0;
        };
        let serving = self.instances_of(service);
        let serving = serving.filter(|(_, one)| stays(one).is_some_and(Placed::serves));
        let serving = u32::try_from(serving.count()).unwrap_or(u32::MAX);
        serving.saturating_sub(priority.keep.of(row.goal.instances))
    }

    /// The priority of an instance, if it can be preempted.
    fn evictable(&self, instance: InstanceId) -> Option<i16> {
        let (_, row) = self.service_of(instance)?;
        let spec: &ServiceSpec = &row.goal.spec;
        // The resources of an instance with volumes stay reserved after it stops, so preempting it frees nothing.
        let priority = spec.priority.filter(|_| !spec.is_resident());
        priority.map(|priority| priority.level)
    }

    /// The victims on one agent, and their cost: the highest priority among them, then their number.
    fn victims(
        &self,
        one: Preemptor<'_>,
        occupancy: &Occupancy<'_>,
    ) -> Option<((i16, usize), Vec<Victim>)> {
        let level = one.1.spec.level();
        let instances = occupancy.held.iter().filter_map(|(id, resources)| {
            let own = self.evictable(*id)?;
            Some((own, Victim::Instance(*id), resources))
        });
        let slots = occupancy.runs.iter();
        let slots = slots.map(|(slot, own, resources)| (*own, Victim::Slot(*slot), resources));
        let all = instances.chain(slots).filter(|(own, ..)| *own < level);
        let mut lower: Vec<(i16, Victim, &Resources)> = all.collect();
        lower.sort_by_key(|(own, one, _)| (*own, one.rank()));
        let mut spare: BTreeMap<u64, u32> = BTreeMap::new();
        let (mut free, mut chosen) = (occupancy.free.clone(), Vec::new());
        for (own, victim, resources) in lower {
            if let Victim::Instance(id) = victim {
                let left = spare.entry(id.service);
                let left = left.or_insert_with(|| self.disruption_budget(id.service));
                if *left == 0 {
                    continue;
                }
                *left -= 1;
            }
            if free.add(resources).is_err() {
                continue;
            }
            chosen.push((own, victim, resources));
            if fits(&free, one) {
                break;
            }
        }
        if !fits(&free, one) {
            return None;
        }
        // Reprieve the victims that are not needed, highest priority first.
        for at in (0..chosen.len()).rev() {
            let mut without = free.clone();
            if without.subtract(chosen[at].2).is_ok() && fits(&without, one) {
                free = without;
                chosen.remove(at);
            }
        }
        let highest = chosen.iter().map(|(own, ..)| *own).max()?;
        let mut ended: Vec<Victim> = chosen.into_iter().map(|(_, victim, _)| victim).collect();
        ended.sort_unstable();
        Some(((highest, ended.len()), ended))
    }

    /// Kills all victims, or none if the leader's selection is stale.
    pub(crate) fn evict(
        &mut self,
        eviction: Eviction,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let Eviction {
            instance,
            agent,
            ended,
            slots,
        } = eviction;
        let found = self.service_of(instance);
        let found = found.filter(|(_, row)| {
            row.goal.spec.priority.is_some() && self.held_agent(row, now.time).is_none()
        });
        let (Some((service, row)), true) = (found, self.instances.is_pending(&instance)) else {
            return;
        };
        let (service, level) = (service.clone(), row.goal.spec.level());
        let is_lower = |id: &InstanceId| {
            let placed = self.instance(*id).and_then(stays);
            let own = self.evictable(*id);
            placed.is_some_and(|placed| placed.agent == agent) && own.is_some_and(|own| own < level)
        };
        let mut counts: BTreeMap<u64, u32> = BTreeMap::new();
        for id in &ended {
            *counts.entry(id.service).or_default() += 1;
        }
        let mut all = counts.iter();
        let is_kept = all.any(|(service, count)| self.disruption_budget(*service) < *count);
        let count = ended.len() + slots.len();
        if count == 0 || is_kept || !ended.iter().all(is_lower) {
            return;
        }
        let room = RoomMade {
            instance,
            agent,
            until: now.time + PREEMPTION_HOLD,
            ended: count as u32,
            at: now.wall,
        };
        self.definitions
            .update(&service, |row| row.room = Some(Box::new(room)));
        out.extend(slots.into_iter().map(Consequence::EndSlot));
        for id in ended {
            self.stop(id, out);
        }
        for (number, ended) in counts {
            let Some(other) = self.lookup(number).map(|(id, _)| id.clone()) else {
                continue;
            };
            let given = RoomGiven {
                to: service.clone(),
                ended,
                at: now.wall,
            };
            self.definitions
                .update(&other, |row| row.gave = Some(Box::new(given)));
            self.reconcile(number, now, out);
        }
    }
}

fn has_waited(row: &InstanceRow, now: Timestamp) -> bool {
    (row.waits_since()).is_some_and(|since| crate::has_elapsed(since, PREEMPTION_WAIT, now))
}

/// The agents that are held after a preemption, each with the preemptor's priority.
#[derive(Debug)]
pub(crate) struct HeldAgents(Vec<(AgentId, i16)>);

impl HeldAgents {
    pub(crate) fn new(services: &Services, now: Instant) -> HeldAgents {
        let held = services.waiting(now).filter_map(|(_, row)| {
            let agent = services.held_agent(row, now)?;
            Some((agent, row.goal.spec.level()))
        });
        HeldAgents(held.collect())
    }

    /// The agents on which room is held for a service of higher priority.
    pub(super) fn closed_to(&self, spec: &ServiceSpec) -> BTreeSet<AgentId> {
        let higher = self.0.iter().filter(|(_, level)| *level > spec.level());
        higher.map(|(agent, _)| *agent).collect()
    }
}

#[cfg(test)]
mod tests {

    use shoal_api::policy::Priority;
    use shoal_api::service::Share;
    use shoal_api::{Role, RunId};

    use super::*;
    use crate::services::ServicesCommand;
    use crate::services::tests::{World, id, spec};

    /// A service with a priority.
    fn with(level: i16, keep: u32, instances: u32, cpus: u32) -> ServiceSpec {
        let mut spec = spec(instances, 1);
        spec.task.resources = Resources::parse(&format!("cpus:{cpus};mem:32")).unwrap();
        spec.priority = Some(Priority {
            level,
            keep: Share::Count(keep),
        });
        spec
    }

    fn select(world: &World) -> Option<Eviction> {
        select_with_runs(world, &[])
    }

    /// Selects victims on a single agent that has only ports free, and also runs `runs`.
    fn select_with_runs(world: &World, runs: &[(Slot, i16, Resources)]) -> Option<Eviction> {
        let (agent, info) = &world.agents.list[0];
        let occupancies = || {
            let held = world.services.instances.iter();
            let held = held.filter(|(_, one)| stays(one).is_some());
            let each = Resources::parse("cpus:1;mem:32").unwrap();
            vec![Occupancy {
                agent: *agent,
                info,
                free: Resources::parse("ports:[31000-31099]").unwrap(),
                held: held.map(|(id, _)| (*id, each.clone())).collect(),
                runs: runs.to_vec(),
            }]
        };
        let may_have = |spec: &ServiceSpec| spec.holding.role == Role::any();
        make_room(
            &world.services,
            world.now.with(&world.agents),
            occupancies,
            may_have,
        )
    }

    fn count(world: &World, path: &str) -> usize {
        let number = world.services.service(&id(path)).unwrap().number;
        let all = world.services.instances_of(number);
        all.filter(|(_, one)| stays(one).is_some()).count()
    }

    #[test]
    fn the_youngest_instance_of_the_lowest_priority_yields_to_the_preemptor() {
        let mut world = World::new(1);
        world.set(&[("/batch", with(-5, 0, 4, 1))]).unwrap();
        world.set(&[("/other", with(-4, 0, 2, 1))]).unwrap();
        world.set(&[("/plain", spec(1, 1))]).unwrap();
        world.place();
        world.set(&[("/web", with(5, 0, 1, 1))]).unwrap();
        assert_eq!(select(&world), None, "preemption is not due yet");
        world.pass(PREEMPTION_WAIT);
        let eviction = select(&world).unwrap();
        let batch = world.services.service(&id("/batch")).unwrap().number;
        let last = world.services.instances_of(batch).last().unwrap().0;
        assert_eq!(eviction.ended, [last]);
        let order = ServicesCommand::MakeRoom(eviction.clone());
        world.apply(order.clone()).unwrap();
        assert_eq!(count(&world, "/batch"), 3);
        // A repeated eviction kills nothing more.
        world.apply(order).unwrap();
        assert_eq!((count(&world, "/batch"), select(&world)), (3, None));
        // The replacement of the victim is pending too, but must not take the freed resources.
        let placed = world.place();
        assert!(
            placed.len() == 1 && placed[0].starts_with("web"),
            "{placed:?}"
        );
        assert_eq!(world.place().len(), 1);
        let gave = world.services.service(&id("/batch")).unwrap().gave.clone();
        assert_eq!(gave.unwrap().to, id("/web"));
    }

    #[test]
    fn a_service_over_its_quota_cannot_preempt() {
        let mut world = World::new(1);
        world.set(&[("/batch", with(0, 0, 1, 1))]).unwrap();
        world.place();
        let mut web = with(5, 0, 1, 1);
        web.holding.role = Role::new("full").unwrap();
        world.set(&[("/web", web)]).unwrap();
        world.pass(PREEMPTION_WAIT);
        assert_eq!(select(&world), None);
        world.set(&[("/other", with(5, 0, 1, 1))]).unwrap();
        world.pass(PREEMPTION_WAIT);
        assert!(select(&world).is_some());
    }

    #[test]
    fn preemption_must_free_enough_within_the_disruption_budget() {
        let mut world = World::new(1);
        world.set(&[("/batch", with(0, 2, 4, 1))]).unwrap();
        world.set(&[("/equal", with(5, 0, 4, 1))]).unwrap();
        world.place();
        world.set(&[("/web", with(5, 0, 1, 3))]).unwrap();
        world.pass(PREEMPTION_WAIT);
        assert_eq!(select(&world), None, "only two may be preempted");
        world.set(&[("/small", with(6, 0, 1, 2))]).unwrap();
        world.pass(PREEMPTION_WAIT);
        let eviction = select(&world).unwrap();
        assert_eq!(eviction.ended.len(), 2);
        world.apply(ServicesCommand::MakeRoom(eviction)).unwrap();
        assert_eq!((count(&world, "/batch"), count(&world, "/equal")), (2, 4));
    }

    #[test]
    fn instances_are_preempted_before_tasks_of_runs() {
        let mut world = World::new(1);
        world.set(&[("/batch", with(0, 0, 1, 1))]).unwrap();
        world.place();
        world.set(&[("/web", with(5, 0, 1, 2))]).unwrap();
        world.pass(PREEMPTION_WAIT);
        let slots = [1, 2].map(|run| Slot {
            run: RunId(run),
            number: 0,
        });
        let each = Resources::parse("cpus:1;mem:32").unwrap();
        let runs = |level: i16| slots.map(|slot| (slot, level, each.clone()));
        assert_eq!(select_with_runs(&world, &runs(5)), None);
        let eviction = select_with_runs(&world, &runs(0)).unwrap();
        assert_eq!(
            (eviction.ended.len(), &eviction.slots[..]),
            (1, &slots[1..])
        );
        let (mut out, now) = (Vec::new(), world.now);
        world
            .services
            .evict(eviction, now.with(&world.agents), &mut out);
        assert!(out.contains(&Consequence::EndSlot(slots[1])));
    }
}
