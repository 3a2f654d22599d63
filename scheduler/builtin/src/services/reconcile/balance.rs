//! The order in which instances stop, in a scale-down or an update.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use shoal_api::service::Victim;
use shoal_api::{AgentId, ServiceSpec, TaskState};

use crate::fleet::Fleet;
use crate::placement::spread::groups_of;
use crate::services::{InstanceRow, Stage};

/// How useful an instance is, and then its order by `killSelection`. The lowest rank stops first.
pub(super) type Rank = (u8, Reverse<i64>);

/// The rank of an index that has no instance.
pub(super) const VACANT: Rank = (0, Reverse(0));

/// As in Marathon: pending, unreachable, starting and unhealthy instances stop before those that serve.
pub(crate) fn rank(row: &InstanceRow, spec: &ServiceSpec, serves: bool) -> Rank {
    let Stage::Placed(placed) = &row.stage else {
        return (1, Reverse(0));
    };
    let stage = match (placed.state, serves) {
        (_, true) => 6,
        (TaskState::Unreachable, false) => 2,
        (TaskState::Staging, false) => 3,
        (TaskState::Starting, false) => 4,
        (_, false) => 5,
    };
    let age = placed.staged.as_nanos();
    let age = match spec.victim {
        Victim::Youngest => age,
        Victim::Oldest => -age,
    };
    (stage, Reverse(age))
}

/// An instance or an index that could be stopped.
pub(super) struct Candidate<T> {
    pub(super) rank: Rank,
    pub(super) agent: Option<AgentId>,
    /// Breaks ties: the greatest stops first.
    pub(super) item: T,
}

/// Chooses `count` candidates. Among equally useful ones it takes from the largest GROUP_BY group first, so
/// that the rest stay balanced.
pub(super) fn choose<T: Copy + Ord>(
    mut candidates: Vec<Candidate<T>>,
    count: usize,
    spec: &ServiceSpec,
    fleet: &dyn Fleet,
) -> Vec<T> {
    if count == 0 {
        return Vec::new();
    }
    candidates.sort_unstable_by_key(|one| (one.rank, Reverse(one.item)));
    // Groups are numbered. Candidates with the same stage and groups queue together.
    let (mut numbers, mut sizes) = (BTreeMap::new(), Vec::new());
    let mut queues: BTreeMap<(u8, Vec<usize>), VecDeque<usize>> = BTreeMap::new();
    for (position, one) in candidates.iter().enumerate() {
        let info = one.agent.and_then(|agent| fleet.agent(agent)).into_iter();
        let groups = info.flat_map(|info| groups_of(&spec.task.constraints, info));
        let groups = groups.map(|group| {
            let number = *numbers.entry(group).or_insert(sizes.len());
            sizes.resize(sizes.len().max(number + 1), 0_usize);
            sizes[number] += 1;
            number
        });
        let queue = queues.entry((one.rank.0, groups.collect())).or_default();
        queue.push_back(position);
    }
    let mut chosen = Vec::new();
    while chosen.len() < count {
        let open = queues.iter_mut().filter(|(_, queue)| !queue.is_empty());
        let next = open.min_by_key(|((stage, groups), queue)| {
            let size: usize = groups.iter().map(|group| sizes[*group]).sum();
            (*stage, Reverse(size), queue[0])
        });
        let Some(((_, groups), queue)) = next else {
            break;
        };
        for group in groups {
            sizes[*group] -= 1;
        }
        chosen.extend(queue.pop_front().map(|position| candidates[position].item));
    }
    chosen
}
