//! Bounds of a master.

/// How long a migration waits for capacity before it counts as infeasible. Ours: long enough for a preemption.
pub const PLACEMENT_PATIENCE: std::time::Duration = std::time::Duration::from_secs(15);
/// How long a rebalance of a service may go without a finished move before its other moves are given up. Ours.
pub const MOVE_STALL: std::time::Duration = std::time::Duration::from_secs(600);
/// Moves that one rebalance starts; a further rebalance plans the rest. Ours.
pub const REBALANCE_MOVES: usize = 1_000;
/// Instances for which a drain records why they did not migrate; further ones stop unrecorded. Ours.
pub const UNMOVED_INSTANCES: usize = 1_000;
/// How long a master must have heard of no leader before it believes a stranger that a newer life of the
/// cluster began without it. Many elections, and less than an operator takes to notice. Ours.
pub const ABANDONED: std::time::Duration = std::time::Duration::from_secs(60);
/// Masters that the ledger knows, voters and others. Ours.
pub const MASTERS: usize = 64;
/// Members of the quorum, voters and spares, beyond which the leader adds no further master.
pub const MEMBERS_MOST: usize = 7;
/// Commands of this master that wait for their entry; more are refused as "busy". Ours.
pub const OUTSTANDING: usize = 65_536;
/// Commands that wait to ride with others; more are written at once. Ours.
pub const LAZY: usize = 4_096;
/// Commands in one entry. Ours.
pub const COMMANDS_PER_ENTRY: usize = 4_096;
/// Bytes of commands in one entry, or in one forward to the leader; a longer one travels alone. Ours.
pub const ENTRY_BYTES: usize = 4 << 20;
/// Bytes of one command; a longer one is refused, as no entry could hold it with its header. Ours.
pub const COMMAND_BYTES: usize = shoal_quorum::limits::ENTRY_BYTES - HEADER_BYTES;
/// Bytes of one command that somebody asks for. Ours: what follows from it, such as the accept that has a run of that
/// length launched, is a bit longer, and has to fit as well.
pub const ASKED_BYTES: usize = COMMAND_BYTES - (64 << 10);
/// Bytes that a command's header may take in an entry, amply.
const HEADER_BYTES: usize = 1 << 10;
/// Entries of this leader that are not committed yet; more commands wait. Ours.
pub const ENTRIES_IN_FLIGHT: usize = 64;
/// How long an entry of fewer than [`COMMANDS_WORTH_ENTRY`] commands waits for more while an earlier one
/// is under way. Ours: less than an entry takes under load.
pub const ENTRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(2);
/// So many commands do not wait for company. Ours.
pub const COMMANDS_WORTH_ENTRY: usize = 512;
/// Commands that wait at the leader for room in an entry; more are dropped and retried. Ours.
pub const QUEUED_AT_LEADER: usize = 262_144;
/// Commands in one forward to the leader. Ours.
pub const COMMANDS_PER_FORWARD: usize = 1_024;
/// Framework streams held by one master. Ours.
pub const STREAMS: usize = 10_000;
/// Agent sessions held by one master. Ours.
pub const SESSIONS: usize = 100_000;
/// Reads and file pieces that wait. Ours.
pub const ASKS: usize = 65_536;
/// Recent state hashes that are kept to compare with other masters. Ours.
pub const HASHES: usize = 8_192;
/// Status updates in one command. Ours.
pub const UPDATES_PER_COMMAND: usize = 1_024;
/// Bytes after which a command takes no more updates that executors wrote. Ours.
pub const UPDATE_BYTES_PER_COMMAND: usize = 1 << 20;

const _: () = assert!(COMMAND_BYTES <= shoal_ledger::limits::COMMAND_BODY_BYTES);
const _: () = assert!(ENTRY_BYTES + COMMANDS_PER_ENTRY * HEADER_BYTES <= COMMAND_BYTES);
const _: () = assert!(COMMANDS_WORTH_ENTRY <= COMMANDS_PER_ENTRY);
const _: () = assert!(COMMANDS_PER_FORWARD <= COMMANDS_PER_ENTRY);
const _: () = assert!(COMMANDS_PER_ENTRY * ENTRIES_IN_FLIGHT <= QUEUED_AT_LEADER);
