//! Confirms that an agent answers, before a run that can never move is bound to it.
//!
//! A dead machine keeps its session for seconds. A launch that is sent meanwhile cannot be told from one that started
//! behind a partition, so an `at-most-once` run would be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{AgentId, Instant};

/// How long a run waits for an answer before it tries another agent, and the time between repeated probes. Ours.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// How soon the other agents are offered again while a run waits for an answer. Ours.
pub(super) const OFFER_AGAIN: Duration = Duration::from_millis(250);

/// What is known of an agent. The better candidate for a run is the lesser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    /// It has answered since the last round.
    Answered,
    /// Its probe is on the way.
    Awaited,
    /// It has no probe.
    Unknown,
    /// Its answer is overdue, so it gets no runs.
    Silent,
}

/// The probes of one leader.
///
/// # Invariants
/// - after a round, only agents with a held offer have a probe, so the number of agents bounds them;
/// - an answer is valid for one round.
#[derive(Debug, Default)]
pub(crate) struct Probes {
    /// Each agent's standing, and when its probe is repeated.
    agents: BTreeMap<AgentId, (Standing, Instant)>,
    unsent: BTreeSet<AgentId>,
    /// Whether a standing has changed since the last round.
    has_news: bool,
}

impl Probes {
    pub(super) fn standing(&self, agent: AgentId) -> Standing {
        self.agents.get(&agent).map_or(Standing::Unknown, |it| it.0)
    }

    /// Probes an agent, unless it has a probe.
    pub(super) fn ask(&mut self, agent: AgentId, now: Instant) {
        self.agents.entry(agent).or_insert_with(|| {
            self.unsent.insert(agent);
            (Standing::Awaited, now + PROBE_TIMEOUT)
        });
    }

    /// The agents that the caller must ping.
    pub(crate) fn take_unsent(&mut self) -> BTreeSet<AgentId> {
        std::mem::take(&mut self.unsent)
    }

    pub(crate) fn answered(&mut self, agent: AgentId) {
        if let Some((standing, _)) = self.agents.get_mut(&agent) {
            (*standing, self.has_news) = (Standing::Answered, true);
        }
    }

    /// Repeats the overdue probes. Returns whether a round is due.
    pub(super) fn poll(&mut self, now: Instant) -> bool {
        for (agent, (standing, repeat)) in &mut self.agents {
            if *standing != Standing::Answered && *repeat <= now {
                (*standing, *repeat) = (Standing::Silent, now + PROBE_TIMEOUT);
                self.unsent.insert(*agent);
                self.has_news = true;
            }
        }
        std::mem::take(&mut self.has_news)
    }

    /// Ends a round, and keeps the probes of these agents.
    pub(super) fn retain(&mut self, held: &BTreeSet<AgentId>) {
        self.agents.retain(|agent, _| held.contains(agent));
    }
}
