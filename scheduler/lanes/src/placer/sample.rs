//! Chooses the agents to probe: at random, or along the hash ring for a key.

use shoal_api::ring::Ring;
use shoal_api::{NodeId, Prng};

/// How suitable an agent is for a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fitness {
    Good,
    /// Chosen only if too few others are left.
    Stuck,
    Excluded,
}

#[derive(Debug)]
pub(super) struct Sampler {
    rng: Prng,
    workers: Vec<NodeId>,
    /// Built when a key first needs it.
    ring: Option<Ring>,
    /// The agent that took the last task. Its stream is open, so one probe needs no handshake.
    pub recent: Option<NodeId>,
}

impl Sampler {
    pub fn new(rng: Prng) -> Sampler {
        Sampler {
            rng,
            workers: Vec::new(),
            ring: None,
            recent: None,
        }
    }

    pub fn workers(&self) -> &[NodeId] {
        &self.workers
    }

    /// Replaces the agents. Returns whether they changed.
    pub fn set_workers(&mut self, mut workers: Vec<NodeId>) -> bool {
        workers.sort_unstable();
        workers.dedup();
        self.workers.sort_unstable();
        if workers == self.workers {
            return false;
        }
        self.recent.take_if(|node| !workers.contains(node));
        (self.workers, self.ring) = (workers, None);
        true
    }

    /// Up to `count` distinct agents.
    pub fn choose(
        &mut self,
        key: Option<&str>,
        count: usize,
        fitness: impl Fn(NodeId) -> Fitness,
    ) -> Vec<NodeId> {
        let workers = &mut self.workers;
        if let Some(key) = key {
            let ring = (self.ring).get_or_insert_with(|| Ring::new(workers.iter().copied()));
            return best(ring.order(key), count, fitness);
        }
        // A Fisher-Yates shuffle that stops when enough agents are found.
        let shuffled = (0..workers.len()).map(|at| {
            let offset = self.rng.below((workers.len() - at) as u64);
            workers.swap(at, at + usize::try_from(offset).expect("it is an index"));
            workers[at]
        });
        let others = shuffled.filter(|node| Some(*node) != self.recent);
        best(self.recent.into_iter().chain(others), count, fitness)
    }
}

fn best(
    mut candidates: impl Iterator<Item = NodeId>,
    count: usize,
    fitness: impl Fn(NodeId) -> Fitness,
) -> Vec<NodeId> {
    let (mut good, mut stuck) = (Vec::new(), Vec::new());
    while good.len() < count
        && let Some(node) = candidates.next()
    {
        match fitness(node) {
            Fitness::Good => good.push(node),
            Fitness::Stuck => stuck.push(node),
            Fitness::Excluded => {}
        }
    }
    good.into_iter().chain(stuck).take(count).collect()
}
