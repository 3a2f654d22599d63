//! The counters of a master.

/// Counters of one master, for the shell to export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Entries applied.
    pub entries: u64,
    /// Commands applied.
    pub commands: u64,
    /// Entries proposed as leader.
    pub proposed: u64,
    /// Requests answered with "unavailable".
    pub unavailable: u64,
    /// Invalid or unauthorized messages from peers.
    pub bad_messages: u64,
    /// Offers made by the leader here.
    pub offers: u64,
    /// Agents whose lease this leader ended.
    pub leases_ended: u64,
    /// Snapshots taken.
    pub images: u64,
    /// Notices sent to streams.
    pub notices: u64,
    /// Commands that this leader dropped because its queue was full.
    pub commands_dropped: u64,
    /// Whether a mass outage has paused the removal of agents.
    pub removal_paused: bool,
    /// Agent sessions held.
    pub sessions: u64,
    /// Framework streams held.
    pub streams: u64,
    /// Members of the quorum that do not vote.
    pub learners: u64,
    /// Voters replaced by a spare or by a new master of the same name while this master led.
    pub voters_replaced: u64,
    /// Commands that this leader refused to propose because it could not decode them.
    pub undecodable_refused: u64,
    /// Committed commands that could not be decoded.
    pub undecodable_committed: u64,
    /// Messages that were not sent because the receiver is too old to decode them.
    pub messages_withheld: u64,
    /// Periodic passes over the services or jobs, including those that derive a site plan.
    pub scans: u64,
}
