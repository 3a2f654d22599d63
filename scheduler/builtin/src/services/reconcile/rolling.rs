//! Decides, per index, which instances to start and which to stop. Changes nothing.
//!
//! Updates and migrations follow one rule. An index that has no instance of its target definition gets one,
//! within the service's maximum. Outdated instances stop as far as the service's minimum allows.

use std::collections::BTreeSet;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, InstanceId};

use super::balance::{Candidate, Rank, VACANT};
use super::{balance, system};
use crate::fleet::Fleet;
use crate::services::instances::indexes::partial::RangeRow;
use crate::services::instances::indexes::{IndexRow, Readiness};
use crate::services::{Goal, Pace};

/// Which definition an instance is started with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Generation {
    Newest,
    Former,
}

/// How far an instance has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    Stopping,
    Pending,
    /// It has a task but is not serving.
    Placed,
    /// It is serving, and is still within the watch time of a new instance.
    Watched,
    Available,
}

/// An instance that is not past `inactiveAfterSeconds`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member {
    pub(super) id: InstanceId,
    pub(super) index: u32,
    pub(super) generation: Generation,
    pub(super) progress: Progress,
    pub(super) is_migrating: bool,
    pub(super) rank: Rank,
    pub(super) agent: Option<AgentId>,
}

impl Member {
    fn candidate<T>(&self, item: T) -> Candidate<T> {
        Candidate {
            rank: self.rank,
            agent: self.agent,
            item,
        }
    }
}

/// What an index should run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    /// Instances of the other generation are outdated.
    Only(Generation),
    /// No instance is outdated. A missing one is started with the newest definition.
    Any,
    /// Running instances stay, and none is started.
    Unchanged,
}

/// An active index with its instances.
#[derive(Debug)]
pub(super) struct Replica<'a> {
    index: u32,
    readiness: Readiness,
    /// The most useful first.
    members: &'a [Member],
    target: Target,
}

impl<'a> Replica<'a> {
    /// Pairs active indexes with their instances. Both are ordered by index.
    pub(crate) fn all(
        rows: impl Iterator<Item = (u32, IndexRow)>,
        mut members: &'a [Member],
    ) -> Vec<Replica<'a>> {
        let replicas = rows.map(|(index, row)| {
            members = &members[members.iter().take_while(|one| one.index < index).count()..];
            let count = members.iter().take_while(|one| one.index == index).count();
            Replica {
                index,
                readiness: row.readiness(),
                members: &members[..count],
                target: Target::Any,
            }
        });
        replicas.collect()
    }

    fn live(&self) -> impl Iterator<Item = &'a Member> + use<'a> {
        let members = self.members.iter();
        members.filter(|one| one.progress != Progress::Stopping)
    }

    /// The index as a candidate for a scale-down or an update, ranked by its most useful instance.
    pub(super) fn candidate(&self) -> Candidate<u32> {
        let vacant = Candidate {
            rank: VACANT,
            agent: None,
            item: self.index,
        };
        let best = self.live().next();
        best.map_or(vacant, |best| best.candidate(self.index))
    }

    /// The progress of its best instance of the newest definition.
    fn newest(&self) -> Option<Progress> {
        let newest = self.live();
        let newest = newest.filter(|one| one.generation == Generation::Newest);
        newest.map(|one| one.progress).max()
    }

    fn is_up_to_date(&self, member: &Member) -> bool {
        match self.target {
            Target::Only(generation) => member.generation == generation,
            Target::Any => true,
            Target::Unchanged => member.progress != Progress::Pending,
        }
    }

    /// The instance that this index keeps.
    fn current(&self) -> Option<&'a Member> {
        let mut live = self.live();
        live.find(|one| self.is_up_to_date(one) && !one.is_migrating)
    }
}

/// The pending instances whose index also has a placed one, such as an orphan that was reported late. In an exclusive
/// service, a launch would add a second writer.
pub(super) fn pending_beside_placed(members: &[Member]) -> impl Iterator<Item = InstanceId> {
    let is_pending = |it: &Member| it.progress == Progress::Pending;
    let indexes = members.chunk_by(|a, b| a.index == b.index);
    let occupied = indexes.filter(move |all| !all.iter().all(is_pending));
    occupied
        .flatten()
        .filter(move |it| is_pending(it))
        .map(|it| it.id)
}

/// The result of one pass.
#[derive(Debug, Default)]
pub(super) struct Actions {
    pub(super) stop: Vec<InstanceId>,
    pub(super) start: Vec<(u32, Generation)>,
}

impl Actions {
    /// Keeps old instances that are not serving while a new one is still being evaluated. They may recover, and the
    /// update may fail. Without such a new instance they stop, because it may need their resources.
    pub(super) fn keep_until_replaced(&mut self, members: &[Member]) {
        let new = || {
            members
                .iter()
                .filter(|it| it.generation == Generation::Newest)
        };
        if !new().any(|it| matches!(it.progress, Progress::Placed | Progress::Watched)) {
            return;
        }
        let available = new().filter(|it| it.progress == Progress::Available);
        let replaced = BTreeSet::from_iter(available.map(|it| it.index));
        let kept = members.iter().filter(|it| {
            (it.generation, it.progress) == (Generation::Former, Progress::Placed)
                && !replaced.contains(&it.index)
        });
        let kept = BTreeSet::from_iter(kept.map(|it| it.id));
        self.stop.retain(|id| !kept.contains(id));
    }
}

/// One pass over the indexes of a service.
pub(super) struct Rollout<'a> {
    pub(super) goal: &'a Goal,
    pub(super) range: Option<&'a RangeRow>,
    pub(super) fleet: &'a dyn Fleet,
    /// The number of instances, including stopping ones and those of indexes that are not active.
    pub(super) total: usize,
    /// The starts that wait for the backoff of their index, or that its restart limit forbids.
    pub(super) delayed: BTreeSet<(u32, Generation)>,
    /// The serving instances whose replacement needs an agent that takes no new tasks.
    pub(super) stranded: BTreeSet<InstanceId>,
    /// Whether the single instance stays with its host directories, or with those of a carry-over.
    pub(super) hands_over_directories: bool,
}

impl Rollout<'_> {
    pub(super) fn decide(&self, mut replicas: Vec<Replica<'_>>) -> Actions {
        self.set_targets(&mut replicas);
        Actions {
            stop: self.stops(&replicas),
            start: self.starts(&replicas),
        }
    }

    fn bounds(&self) -> (u32, u32) {
        match self.hands_over_directories {
            true => (0, self.goal.instances),
            false => self.goal.bounds(),
        }
    }

    fn is_system(&self) -> bool {
        self.goal.spec.kind == ServiceKind::Everywhere
    }

    fn set_targets(&self, replicas: &mut [Replica<'_>]) {
        let is_in_range = |index| self.range.is_none_or(|range| range.contains(index));
        let chosen = match self.goal.pace {
            Pace::Upto(count) if count < self.goal.instances => {
                let open = replicas.iter().filter(|one| is_in_range(one.index));
                // A failing canary keeps its turn. Outside an update, a delayed index leaves its turn to another.
                let open = open.filter(|one| {
                    self.goal.former.is_some()
                        || !self.delayed.contains(&(one.index, Generation::Newest))
                });
                Some(self.first_to_update(open, count as usize))
            }
            Pace::Upto(_) | Pace::Goes | Pace::Held => None,
        };
        for replica in replicas {
            let index = replica.index;
            let is_chosen = chosen.as_ref().is_none_or(|set| set.contains(&index));
            replica.target = match (is_in_range(index) && is_chosen, &self.goal.former) {
                _ if replica.readiness == Readiness::Frozen => Target::Unchanged,
                (true, _) if self.goal.pace == Pace::Held => Target::Any,
                (true, _) => Target::Only(Generation::Newest),
                (false, Some(_)) => Target::Only(Generation::Former),
                (false, None) => Target::Unchanged,
            };
        }
    }

    /// The `count` indexes that an update covers up to its next canary step. An index that already runs the newest
    /// definition keeps it.
    fn first_to_update<'r>(
        &self,
        replicas: impl Iterator<Item = &'r Replica<'r>>,
        count: usize,
    ) -> BTreeSet<u32> {
        let (mut chosen, mut pending, mut others) = (BTreeSet::new(), Vec::new(), Vec::new());
        for replica in replicas {
            match replica.newest() {
                Some(progress) if progress > Progress::Pending => {
                    chosen.insert(replica.index);
                }
                _ if replica.readiness != Readiness::Ready => {}
                Some(_) => pending.push(replica.index),
                None => others.push(replica.candidate()),
            }
        }
        pending.truncate(count.saturating_sub(chosen.len()));
        chosen.extend(pending);
        let missing = count.saturating_sub(chosen.len());
        let spec = &self.goal.spec;
        chosen.extend(balance::choose(others, missing, spec, self.fleet));
        chosen
    }

    /// How many available instances may stop at once: those above the minimum healthy count.
    fn spare(&self, replicas: &[Replica<'_>]) -> usize {
        let ready = || {
            let all = replicas.iter();
            all.filter(|one| one.readiness == Readiness::Ready)
        };
        let least = match self.is_system() {
            true => system::minimum_healthy(&self.goal.spec, ready().count()),
            false => self.bounds().0,
        };
        let available = ready().flat_map(|replica| {
            let current = replica.current().map(|one| one.id);
            let is_duplicate = move |one: &Member| {
                replica.is_up_to_date(one) && !one.is_migrating && Some(one.id) != current
            };
            let live = replica.live();
            live.filter(move |one| one.progress == Progress::Available && !is_duplicate(one))
        });
        available.count().saturating_sub(least as usize)
    }

    fn stops(&self, replicas: &[Replica<'_>]) -> Vec<InstanceId> {
        let spec = &self.goal.spec;
        let (mut stop, mut replaced, mut outdated) = (Vec::new(), Vec::new(), Vec::new());
        for replica in replicas {
            let current = replica.current();
            let is_replaced = current.is_some_and(|one| one.progress == Progress::Available);
            let others = replica.live();
            for member in others.filter(|one| current.is_none_or(|kept| kept.id != one.id)) {
                let is_up_to_date = replica.is_up_to_date(member);
                if (is_up_to_date && !member.is_migrating) || member.progress == Progress::Pending {
                    stop.push(member.id);
                } else if replica.readiness != Readiness::Ready
                    || (self.stranded.contains(&member.id) && !is_replaced)
                {
                    // A replacement could not start there.
                } else if member.progress == Progress::Placed
                    || (member.progress == Progress::Watched && is_replaced)
                {
                    stop.push(member.id);
                } else if is_replaced {
                    replaced.push(member.id);
                } else if !is_up_to_date || spec.upgrade.is_strict() || spec.hands_over_export() {
                    outdated.push(member.candidate((current.is_some(), member.id, member.agent)));
                }
            }
        }
        if replaced.is_empty() && outdated.is_empty() {
            return stop;
        }
        let spare = self.spare(replicas);
        replaced.truncate(spare);
        let chosen = balance::choose(outdated, spare - replaced.len(), spec, self.fleet);
        // The readiness of an index can be a second old, so look at the agent again.
        let chosen = chosen.into_iter().filter(|(_, id, agent)| {
            let has_room =
                |agent| system::can_start(self.fleet, agent, (id.service, spec), Some(*id));
            !self.is_system() || agent.is_some_and(has_room)
        });
        stop.extend(replaced);
        stop.extend(chosen.map(|(_, id, _)| id));
        stop
    }

    fn starts(&self, replicas: &[Replica<'_>]) -> Vec<(u32, Generation)> {
        let (goal, spec) = (self.goal, &self.goal.spec);
        let is_in_place = goal.is_replaced_in_place() || self.hands_over_directories;
        let (mut vacant, mut updated, mut migrated) = (Vec::new(), Vec::new(), Vec::new());
        for replica in replicas.iter().filter(|one| one.current().is_none()) {
            let start = match replica.target {
                Target::Only(generation) => (replica.index, generation),
                Target::Any => (replica.index, Generation::Newest),
                Target::Unchanged => continue,
            };
            if self.delayed.contains(&start) {
                continue;
            }
            let mut placed = replica.members.iter();
            if is_in_place && placed.any(|one| one.progress != Progress::Pending) {
                continue;
            }
            match replica.live().find(|one| one.progress >= Progress::Watched) {
                None => vacant.push(start),
                Some(one) if one.is_migrating => migrated.push(start),
                Some(_) => updated.push((replica.candidate().rank, start)),
            }
        }
        updated.sort_by_key(|(rank, _)| *rank);
        let is_strict = spec.upgrade.is_strict();
        let is_updating = goal.former.is_some() && goal.pace != Pace::Held;
        let most = self.bounds().1 as usize;
        // A migration may start one extra instance even if updates may not.
        let most_moving = most.max(goal.instances as usize + usize::from(!is_strict));
        let most_vacant = match !self.is_system() && (is_updating || is_strict) {
            true => most,
            false => usize::MAX,
        };
        let updated = updated.into_iter().map(|(_, start)| start).collect();
        let mut start = Vec::new();
        for (wanted, most) in [
            (vacant, most_vacant),
            (migrated, most_moving),
            (updated, most),
        ] {
            let room = most.saturating_sub(self.total + start.len());
            start.extend(wanted.into_iter().take(room));
        }
        start
    }
}
