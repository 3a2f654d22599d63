//! Metrics of event stream clients: their number, why their streams ended, and their gaps.
//!
//! Each stream is written by the module that has its events. The master's state machine counts the
//! streams of frameworks.

use std::sync::Arc;

use metrics::{Counter, Gauge};
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};

/// Which events a client follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Ledger events: `/shoal/v1/events`.
    Ledger,
    /// Ledger events in the format of the Mesos operator API.
    Operator,
    /// Service events in Marathon's format: `/v2/events`.
    Marathon,
    /// Membership events: `/shoal/v1/members/stream`.
    Members,
}

impl Kind {
    const ALL: [(Kind, &'static str); 4] = [
        (Kind::Ledger, "ledger"),
        (Kind::Operator, "operator"),
        (Kind::Marathon, "marathon"),
        (Kind::Members, "members"),
    ];
}

/// Why a stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ended {
    /// All requested events were sent.
    #[error("all requested events were sent")]
    Finished,
    /// The client closed it.
    #[error("its client disconnected")]
    Left,
    /// The client stopped reading.
    #[error("its client stopped reading")]
    Unread,
    /// The client's next event is no longer retained.
    #[error("its client fell behind the retained events")]
    Behind,
    /// The stream limit was reached, and this stream was the oldest.
    #[error("newer streams replaced it")]
    Replaced,
    /// There is no leader, so no events would arrive.
    #[error("this master has no leader")]
    Leaderless,
}

impl Ended {
    const ALL: [(Ended, &'static str); 6] = [
        (Ended::Finished, "finished"),
        (Ended::Left, "left"),
        (Ended::Unread, "unread"),
        (Ended::Behind, "behind"),
        (Ended::Replaced, "replaced"),
        (Ended::Leaderless, "leaderless"),
    ];
}

struct OfKind {
    streams: Gauge,
    closed: [Counter; Ended::ALL.len()],
    gaps: Counter,
}

/// The metric handles for all kinds of streams. Clones share them.
#[derive(Clone)]
pub struct Followers(Arc<[OfKind; Kind::ALL.len()]>);

impl std::fmt::Debug for Followers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Followers")
    }
}

impl Default for Followers {
    fn default() -> Followers {
        Followers::new()
    }
}

impl Followers {
    /// Registers all handles, so that each series exists from startup.
    pub fn new() -> Followers {
        let of = |(_, kind): (Kind, &'static str)| OfKind {
            streams: gauge(&catalogue::EVENT_STREAMS, &[kind]),
            closed: Ended::ALL
                .map(|(_, cause)| counter(&catalogue::EVENT_STREAMS_CLOSED, &[kind, cause])),
            gaps: counter(&catalogue::EVENT_GAPS, &[kind]),
        };
        Followers(Arc::new(Kind::ALL.map(of)))
    }

    fn of(&self, kind: Kind) -> &OfKind {
        let at = Kind::ALL.iter().position(|(one, _)| *one == kind);
        &self.0[at.expect("every kind is listed")]
    }

    /// Counts a new client.
    pub fn begin(&self, kind: Kind) -> Follower {
        self.of(kind).streams.increment(1.0);
        Follower {
            all: self.clone(),
            kind,
        }
    }

    /// Counts a client that was notified of missed events, or that requested events that are not
    /// retained.
    pub fn gap(&self, kind: Kind) {
        self.of(kind).gaps.increment(1);
    }
}

/// A guard that counts one client until it is dropped.
#[derive(Debug)]
pub struct Follower {
    all: Followers,
    kind: Kind,
}

impl Follower {
    /// Counts a gap that was reported to the client.
    pub fn gap(&self) {
        self.all.gap(self.kind);
    }

    /// Records why the stream ended. Falling behind also counts as a gap.
    pub fn end(self, ended: Ended) {
        if ended == Ended::Behind {
            self.gap();
        }
        tracing::debug!(kind = ?self.kind, %ended, "an event stream ended");
        let at = Ended::ALL.iter().position(|(one, _)| *one == ended);
        let at = at.expect("every cause is listed");
        self.all.of(self.kind).closed[at].increment(1);
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.all.of(self.kind).streams.decrement(1.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_host::telemetry::metrics::{Form, registry, render};

    fn shown(sample: &str) -> f64 {
        let text = render(registry(), Form::Text);
        let found = text.lines().find_map(|line| line.strip_prefix(sample));
        let found = found.unwrap_or_else(|| panic!("{sample} is not shown"));
        found.trim().parse().unwrap()
    }

    #[test]
    fn each_stream_counts_from_its_begin_to_its_end() {
        let followers = Followers::new();
        for (_, kind) in Kind::ALL {
            for (_, cause) in Ended::ALL {
                let labels = format!("{{cause=\"{cause}\",kind=\"{kind}\"}}");
                shown(&format!("shoal_event_streams_closed_total{labels}"));
            }
        }
        let streams = "shoal_event_streams{kind=\"operator\"}";
        let closed = "shoal_event_streams_closed_total{cause=\"replaced\",kind=\"operator\"}";
        let gaps = "shoal_event_gaps_total{kind=\"operator\"}";
        let before = (shown(streams), shown(closed), shown(gaps));
        let follower = followers.begin(Kind::Operator);
        follower.gap();
        assert_eq!(shown(streams), before.0 + 1.0);
        follower.end(Ended::Replaced);
        let after = (shown(streams), shown(closed), shown(gaps));
        assert_eq!(after, (before.0, before.1 + 1.0, before.2 + 1.0));
    }
}
