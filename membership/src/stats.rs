//! Counters that the shell exports as metrics. No protocol decision reads them.

use std::time::Duration;

/// Why a datagram or stream frame was dropped as a whole. Nothing of it took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// Shorter than an envelope.
    Short,
    /// Exceeds the size limit of a datagram or frame.
    Long,
    /// An unsupported envelope version.
    Version,
    /// A flag that this node does not know.
    Flags,
    /// Encrypted with a key that this node does not have.
    Key,
    /// The label of another cluster.
    Label,
    /// A plaintext packet is corrupt.
    Checksum,
    /// The section framing is invalid.
    Sections,
    /// The sender section is missing, repeated or invalid.
    Sender,
    /// A section of a known type has a body that is malformed or out of bounds.
    Body,
    /// Its SWIM packet is malformed.
    Swim,
    /// Valid, but SWIM refused it, such as an indirect probe of its own sender.
    Refused,
    /// This node is the sender.
    Own,
    /// From a superseded generation of a node.
    OldGeneration,
    /// From a node that does not fit the table.
    Full,
    /// This node has left or was superseded.
    Ended,
    /// Plaintext, which the policy rejects.
    Plain,
    /// Authentication failed: the packet is forged, corrupt, or from another cluster.
    Forged,
    /// A replay, or older than the replay window.
    Replayed,
    /// The buffer for packets that arrive before the first sync is full.
    Early,
    /// From an unknown node that did not answer its challenge, or whose address exceeded the rate limit on
    /// new members.
    Unadmitted,
}

impl DropReason {
    /// In order of declaration.
    pub const ALL: [DropReason; 21] = [
        DropReason::Short,
        DropReason::Long,
        DropReason::Version,
        DropReason::Flags,
        DropReason::Key,
        DropReason::Label,
        DropReason::Checksum,
        DropReason::Sections,
        DropReason::Sender,
        DropReason::Body,
        DropReason::Swim,
        DropReason::Refused,
        DropReason::Own,
        DropReason::OldGeneration,
        DropReason::Full,
        DropReason::Ended,
        DropReason::Plain,
        DropReason::Forged,
        DropReason::Replayed,
        DropReason::Early,
        DropReason::Unadmitted,
    ];

    /// The value of the metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            DropReason::Short => "short",
            DropReason::Long => "long",
            DropReason::Version => "version",
            DropReason::Flags => "flags",
            DropReason::Key => "key",
            DropReason::Label => "label",
            DropReason::Checksum => "checksum",
            DropReason::Sections => "sections",
            DropReason::Sender => "sender",
            DropReason::Body => "body",
            DropReason::Swim => "swim",
            DropReason::Refused => "refused",
            DropReason::Own => "own",
            DropReason::OldGeneration => "old_life",
            DropReason::Full => "full",
            DropReason::Ended => "ended",
            DropReason::Plain => "plain",
            DropReason::Forged => "forged",
            DropReason::Replayed => "replayed",
            DropReason::Early => "early",
            DropReason::Unadmitted => "strangers",
        }
    }
}

/// The class of a packet, by its first section after the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    /// Direct and indirect pings, acks and nacks.
    Probe,
    /// Updates and notices that are not piggybacked.
    Gossip,
    /// Witness requests, calls, their answers and rumours.
    Suspicion,
    /// User events, queries, replies and direct datagrams.
    Broadcast,
    /// Joins, and reconnections to failed members.
    Join,
    /// Metadata fetches.
    Meta,
    /// State syncs over datagrams.
    Sync,
    /// All stream frames.
    Stream,
    /// Dropped datagrams.
    Dropped,
}

impl Traffic {
    /// In order of declaration.
    pub const ALL: [Traffic; 9] = [
        Traffic::Probe,
        Traffic::Gossip,
        Traffic::Suspicion,
        Traffic::Broadcast,
        Traffic::Join,
        Traffic::Meta,
        Traffic::Sync,
        Traffic::Stream,
        Traffic::Dropped,
    ];

    /// The value of the metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Traffic::Probe => "probe",
            Traffic::Gossip => "gossip",
            Traffic::Suspicion => "suspicion",
            Traffic::Broadcast => "talk",
            Traffic::Join => "join",
            Traffic::Meta => "meta",
            Traffic::Sync => "sync",
            Traffic::Stream => "stream",
            Traffic::Dropped => "dropped",
        }
    }
}

/// Datagrams or frames, and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    pub packets: u64,
    pub bytes: u64,
}

/// The upper ends of the buckets of [`Stats::trips`], in microseconds; one more bucket has the rest.
pub const TRIP_MICROS: [u64; 10] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 500_000,
];

/// Monotonic counters, starting at zero with the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    received: [Volume; Traffic::ALL.len()],
    sent: [Volume; Traffic::ALL.len()],
    /// Members probed.
    pub probes: u64,
    /// Probes that had no answer to the first ping in time.
    pub probes_indirect: u64,
    /// Indirect probes that also used a stream.
    pub probes_by_stream: u64,
    /// Probes that had no answer at all.
    pub probes_failed: u64,
    /// Probes in which only a witness reached the target.
    pub vouched: u64,
    /// A histogram of the round-trip times of direct pings, with the buckets of [`TRIP_MICROS`].
    pub trips: [u64; TRIP_MICROS.len() + 1],
    /// The sum of those times.
    pub trip_micros: u64,
    /// Confirmations of suspicions that this node raised.
    pub confirmations: u64,
    /// Times this node refuted a suspicion or its own death.
    pub refutations: u64,
    /// Dead members that turned out to be alive.
    pub revived: u64,
    /// Attempts to reach a failed member.
    pub reconnects: u64,
    /// Outbound streams requested.
    pub streams: u64,
    /// Outbound streams that ended before the machine closed them.
    pub streams_failed: u64,
    /// Outbound streams not requested, because too many were open.
    pub streams_refused: u64,
    /// Sections of an unknown type, skipped.
    pub sections_skipped: u64,
    /// Updates skipped because the table was full.
    pub updates_skipped: u64,
    /// Unknown members refused by the rate limit.
    pub admissions_refused: u64,
    /// Departed members evicted from a full table.
    pub members_displaced: u64,
    /// Notices dropped from a full queue.
    pub news_dropped: u64,
    /// Seeds ignored because there were too many.
    pub seeds_ignored: u64,
    /// Probes of members that ended in a suspicion.
    pub suspicions: u64,
    /// Suspicions refuted before their timeout.
    pub suspicions_refuted: u64,
    /// Members that this node itself declared dead.
    pub declared: u64,
    /// Times this node took a new identity because its incarnation numbers ran out.
    pub renewals: u64,
    /// Times the machine was woken at least half a probe period late.
    pub stalls: u64,
    /// Metadata requests sent.
    pub pulls: u64,
    /// State syncs started.
    pub syncs: u64,
    /// Batches of sync entries that changed the table.
    pub syncs_with_changes: u64,
    /// Times another live node was seen with this node's name.
    pub name_conflicts: u64,
    /// User events that this node published.
    pub events_published: u64,
    /// New events that were gossiped or published locally.
    pub events_received: u64,
    /// New events that gossip missed and a sync brought.
    pub events_caught_up: u64,
    /// Events not delivered because they precede this node's join.
    pub events_before: u64,
    /// Queries that this node started.
    pub queries_asked: u64,
    /// Distinct queries seen, including local ones.
    pub queries_received: u64,
    /// Queries for this node that it left unanswered, because too many were open.
    pub queries_unanswered: u64,
    /// Answers that this node gave.
    pub answers_sent: u64,
    /// Local answers dropped as late or repeated.
    pub answers_late: u64,
    /// Replies retransmitted for lack of a receipt.
    pub replies_repeated: u64,
    /// Replies relayed for other members.
    pub answers_relayed: u64,
    /// Acknowledgements and answers received for local queries.
    pub replies: u64,
    /// Duplicate replies.
    pub replies_known: u64,
    /// Replies to queries that had ended.
    pub replies_late: u64,
    /// Duplicate broadcasts.
    pub broadcasts_known: u64,
    /// Broadcasts whose Lamport time was too old or implausible.
    pub broadcasts_refused: u64,
    /// Broadcasts dropped from a full queue before they were spread.
    pub broadcasts_dropped: u64,
    dropped: [u64; DropReason::ALL.len()],
}

impl Stats {
    pub fn received(&self, traffic: Traffic) -> Volume {
        self.received[traffic as usize]
    }

    pub fn sent(&self, traffic: Traffic) -> Volume {
        self.sent[traffic as usize]
    }

    /// How many datagrams and frames were given to the machine.
    pub fn received_total(&self) -> u64 {
        self.received.iter().map(|volume| volume.packets).sum()
    }

    pub(crate) fn count_received(&mut self, traffic: Traffic, bytes: usize) {
        let volume = &mut self.received[traffic as usize];
        volume.packets += 1;
        volume.bytes += bytes as u64;
    }

    pub(crate) fn count_sent(&mut self, traffic: Traffic, bytes: usize) {
        let volume = &mut self.sent[traffic as usize];
        volume.packets += 1;
        volume.bytes += bytes as u64;
    }

    pub(crate) fn count_trip(&mut self, trip: Duration) {
        let micros = u64::try_from(trip.as_micros()).unwrap_or(u64::MAX);
        let bucket = TRIP_MICROS.partition_point(|end| *end < micros);
        self.trips[bucket] += 1;
        self.trip_micros = self.trip_micros.saturating_add(micros);
    }

    /// How many datagrams and frames were dropped for `reason`.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.dropped[reason as usize]
    }

    /// How many datagrams and frames were dropped.
    pub fn dropped_total(&self) -> u64 {
        self.dropped.iter().sum()
    }

    pub(crate) fn count_drop(&mut self, reason: DropReason) {
        self.dropped[reason as usize] += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_its_own_counter() {
        let mut stats = Stats::default();
        for (i, reason) in DropReason::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, i, "{}", reason.as_str());
            stats.count_drop(reason);
            assert_eq!(stats.dropped(reason), 1);
        }
        assert_eq!(stats.dropped_total(), DropReason::ALL.len() as u64);
    }
}
