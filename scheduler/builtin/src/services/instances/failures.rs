//! Remembers on which agents the instances of a service keep failing, so that replacements prefer other agents.
//!
//! The comparison is relative. A version that fails everywhere avoids no agent, and an instance that fits only on a
//! failing agent runs there. The restart backoff is computed in `status`.

use std::collections::BTreeMap;

use shoal_api::{AgentId, Bug, Instant, Timestamp};
use shoal_ledger::{Proto, Table};

use crate::limits::{FAILING_AGENTS, FAILURE_MEMORY, FAILURE_STABLE};
use crate::services::row::AgentRef;
use crate::services::snapshot::tables;
use crate::services::{InstanceRow, Moment, ServiceRow, level2, section};

/// The recent failures of one service, the latest last.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct FailuresRow {
    #[prost(message, repeated, tag = "1")]
    streaks: Vec<Streak>,
}

/// The consecutive failures of one definition on one agent.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Streak {
    #[prost(message, required, tag = "1")]
    agent: AgentRef,
    #[prost(int64, tag = "2")]
    configured: i64,
    #[prost(uint32, tag = "3")]
    count: u32,
    /// The ledger time of the last one, in nanoseconds.
    #[prost(uint64, tag = "4")]
    at: u64,
}

impl Streak {
    fn is_recent(&self, now: Instant) -> bool {
        now < Instant::from_nanos(self.at) + FAILURE_MEMORY
    }
}

/// The recent failures of one definition, by agent.
#[derive(Clone, Debug, Default)]
pub struct AgentFailures(pub(crate) BTreeMap<AgentId, u32>);

impl AgentFailures {
    /// The number of recent failures on an agent.
    pub fn on(&self, agent: AgentId) -> u32 {
        self.0.get(&agent).copied().unwrap_or(0)
    }

    /// Whether an instance should prefer `other`: `other` has n failures, and `agent` has at least 2n + 2.
    pub fn is_worse(&self, agent: AgentId, other: AgentId) -> bool {
        self.on(agent) / 2 > self.on(other)
    }
}

/// The recent failures of instances, by service number. Empty below format level 3.
#[derive(Clone, Debug)]
pub struct Failures {
    rows: Table<u64, Proto<FailuresRow>>,
}

impl Default for Failures {
    fn default() -> Failures {
        Failures {
            rows: Table::new(section(50)),
        }
    }
}

tables!(Failures: rows = 50);

impl Failures {
    /// The recent failures of a definition of a service.
    pub fn by_agent(&self, service: u64, configured: Timestamp, now: Instant) -> AgentFailures {
        let streaks = self.streaks(service).iter();
        let own = streaks.filter(|it| it.configured == configured.as_nanos() && it.is_recent(now));
        AgentFailures(own.map(|it| (it.agent.into(), it.count)).collect())
    }

    /// Counts the failure of an instance against its agent.
    pub(crate) fn record(&mut self, row: &ServiceRow, instance: &InstanceRow, now: Moment) {
        let service = row.number;
        let is_counted = row.goal.definition(instance.configured).is_movable()
            && !level2::ignores_failing_agents(now.level)
            && !now.bugs.has(Bug::ForgetFailingAgents);
        let Some(placed) = instance.placed().filter(|_| is_counted) else {
            return;
        };
        let was_stable = placed
            .started
            .is_some_and(|it| it + FAILURE_STABLE <= now.wall);
        let earlier = self
            .by_agent(service, instance.configured, now.time)
            .on(placed.agent);
        let new = Streak {
            agent: placed.agent.into(),
            configured: instance.configured.as_nanos(),
            count: if was_stable {
                1
            } else {
                earlier.saturating_add(1)
            },
            at: now.time.as_nanos(),
        };
        let mut streaks = self.streaks(service).to_vec();
        streaks.retain(|it| {
            it.is_recent(now.time) && (it.agent, it.configured) != (new.agent, new.configured)
        });
        streaks.push(new);
        streaks.drain(..streaks.len().saturating_sub(FAILING_AGENTS));
        self.rows.insert(service, Proto(FailuresRow { streaks }));
    }

    pub(crate) fn remove_service(&mut self, service: u64) {
        self.rows.remove(&service);
    }

    fn streaks(&self, service: u64) -> &[Streak] {
        self.rows.get(&service).map_or(&[], |row| &row.0.streaks)
    }
}
