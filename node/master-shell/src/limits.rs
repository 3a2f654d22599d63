//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_host::limits::NODE_END;
pub(crate) use shoal_http::limits::{HTTP_REQUEST, UNREAD};
pub(crate) use shoal_peer::limits::{PEER_BATCH, PEER_HANDSHAKE, PEER_QUEUE};

/// Requests that wait for an agent to open a connection. More: refused. Ours.
pub const TUNNELS: usize = 1024;
/// How long they wait. Ours: an agent may be on its way to another master.
pub const TUNNEL_WAIT: Duration = Duration::from_secs(6);
/// How soon the agent is told again.
pub const TUNNEL_AGAIN: Duration = Duration::from_secs(1);

/// Channels by which a master tells of jobs. More: refused. Ours.
pub const NOTIFY_CHANNELS: usize = 32;
/// How often a leader looks whether there is something to tell. Ours.
pub const NOTIFY_LOOK: Duration = Duration::from_secs(1);
/// What is told in one round. More: it waits in the ledger. Ours.
pub const NOTIFY_AT_ONCE: usize = 100;
/// How long one message may take. Longer: it is tried again. Ours.
pub const NOTIFY_TRY: Duration = Duration::from_secs(10);
/// How long mails to several owners may take together. Ours: they end before [`NOTIFY_TRY`] does, so that whoever
/// has one gets no second one because of others.
pub const NOTIFY_MAILS: Duration = Duration::from_secs(8);
const _: () = assert!(NOTIFY_MAILS.as_secs() < NOTIFY_TRY.as_secs());
/// How long news of a run wait for the end of what it wrote. Ours.
pub const NOTIFY_OUTPUT: Duration = Duration::from_secs(10);
/// How often a leader looks whether runs are over whose output is not known. Ours.
pub const OUTPUT_LOOK: Duration = Duration::from_secs(1);
/// Runs whose output is fetched in one round. More: they wait in the ledger. Ours: what all of them wrote fits in an
/// entry.
pub const OUTPUTS_AT_ONCE: usize = 256;
/// How long an agent may take to answer. Longer: it is asked again. Ours: a master gives up a little earlier.
pub const OUTPUT_TRY: Duration = Duration::from_secs(6);
/// How long it is tried to fetch what a run wrote. Longer: it is only to be had of its agent. Ours.
pub const OUTPUT_KEEP: Duration = Duration::from_secs(60);
/// How long a channel that fails is let be at most. Ours.
pub const NOTIFY_WAIT_MOST: Duration = Duration::from_secs(60);
/// How long something is tried to be told. Longer: it is given up, and the log says so. Ours.
pub const NOTIFY_KEEP: Duration = Duration::from_secs(24 * 3600);

/// Events of the ledger that a master keeps for its readers. The oldest make room. Ours.
pub const EVENTS_KEPT: usize = 65_536;
/// About how many bytes they may take. The oldest make room. Ours.
pub const EVENTS_KEPT_BYTES: usize = 16 * 1024 * 1024;

/// Messages that wait for one agent. More wait only while it reads, as when it comes back and is told all that
/// it should run; beyond the most its session is closed.
pub const AGENT_MESSAGES: Bound = Bound {
    patient: 8 * 1024,
    most: 262_144,
};
/// Room in which a message to an agent is encoded at first. Ours: a launch without much in it fits.
pub const PEER_MESSAGE_BYTES: usize = 256;

/// Things that wait for the master's machine. Full: whoever brings more waits.
pub const MACHINE_QUEUE: usize = 16 * 1024;
/// Things that the machine takes at once, besides the replies of the disk.
pub const MACHINE_BATCH: usize = 2048;
/// Bytes of an entry that takes longer to apply than it takes to tell the other masters of its commit. Ours: about
/// sixteen accepts.
pub const LONG_ENTRY_BYTES: usize = 4 * 1024;
/// Agents that a master has something for at one time, from which on it lets letters gather. Ours.
pub const MANY_AGENTS: usize = 16;
/// For how long after it wrote to so many. Ours: a few entries of a master that is busy.
pub const LETTERS_PAUSE: Duration = Duration::from_millis(20);
/// Letters that gather; more go at once. Ours.
pub const LETTERS_WAITING: usize = 1_024;
/// How long the machine sleeps at most.
pub const MACHINE_SLEEP: Duration = Duration::from_secs(1);
/// Orders that wait for the disk. Full: the machine waits.
pub const DISK_ORDERS: usize = 256;
/// Those that forward commands without being masters. More: not answered.
pub const GUESTS: usize = 16;

/// Broken links that wait to be told. Full: not told, the silence is noticed.
pub const PEER_EVENTS: usize = 64;

/// Words of founders that wait. Full: whoever brings more waits.
pub const BOOTSTRAP_MESSAGES: usize = 64;

/// Voters that `auto_promote` creates. Further masters stay spares. Ours: five survive two failures.
pub const PROMOTE_VOTERS: usize = 5;
/// How often the leader checks its spares for `auto_promote`. Ours.
pub const PROMOTE_INTERVAL: Duration = Duration::from_millis(500);
/// Consecutive checks that a spare must pass before it is promoted. Ours.
pub const PROMOTE_CHECKS: u32 = 4;
/// Entries by which a master may lag and still pass a check. Ours.
pub const PROMOTE_LAG: u64 = 1_000;

/// How often the machine's counters are exported.
pub const EXPORT: Duration = Duration::from_millis(500);

/// How much may wait for the other side of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Bound {
    /// More than this only while the other side goes on taking: a burst is no fault of who reads.
    pub patient: usize,
    /// More than this never.
    pub most: usize,
}
/// The free space that a scheduled backup leaves on its disk, besides twice the size of the previous backup.
pub const BACKUP_HEADROOM_BYTES: u64 = 256 << 20;
/// How long a scheduled backup waits after the master's start or a change of keys.
pub const BACKUP_SETTLE: Duration = Duration::from_secs(10);
/// The pause after a scheduled backup has failed.
pub const BACKUP_RETRY: Duration = Duration::from_secs(60);
/// Attempts to commit a transaction of records while other masters commit theirs.
pub const RECORD_ATTEMPTS: usize = 32;
