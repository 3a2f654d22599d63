//! Push/pull state sync: two nodes compare hashes of their member tables and exchange the entries that differ.
//!
//! A sync uses its own stream, or a bounded number of datagrams if none can be opened. The next sync repairs what
//! was cut off or lost. `machine::merge` applies the received entries.
//!
//! ```text
//! A: digest (a hash per bucket) ─► B
//! A ◄─ B: entries of the buckets that differ, and a want of A's entries of them
//! A: entries ─► B
//! ```

use std::net::SocketAddr;

use crate::broadcast::Broadcaster;
use crate::limits;
use crate::members::{Row, Table};
use crate::runtime::{Purpose, Runtime, Timer, Via};
use crate::stats::Traffic;
use crate::wire::{kind, proto};

/// Syncs at the short interval that follow a join, or a sync that changed the table.
const QUICK_SYNCS: u32 = 3;

/// Paces the periodic syncs.
#[derive(Debug, Default)]
pub(crate) struct PushPull {
    quick_syncs: u32,
}

impl PushPull {
    /// Starts a sync with a random member, and schedules the next.
    pub fn on_timer(&mut self, rt: &mut Runtime, table: &Table, broadcaster: &Broadcaster) {
        if let Some(other) = table.choose_up(1, &mut rt.rng).first() {
            open(rt, table, broadcaster, other.address());
        }
        let time = if self.quick_syncs > 0 {
            self.quick_syncs -= 1;
            rt.timing.sync_quick
        } else {
            rt.timing.sync_interval(table.living())
        };
        rt.set_timer(Timer::Sync, time);
    }

    /// Switches to the short interval, because the table is probably still incomplete.
    pub fn accelerate(&mut self, rt: &mut Runtime) {
        self.quick_syncs = QUICK_SYNCS;
        let soon = rt.after(rt.timing.sync_quick);
        rt.schedule.hasten(soon, Timer::Sync);
    }
}

/// Starts a sync on a new stream, or with datagrams if none can be opened.
pub(crate) fn open(rt: &mut Runtime, table: &Table, broadcaster: &Broadcaster, to: SocketAddr) {
    let stream = rt.open_stream(to, Purpose::Sync { answered: false });
    send_digest(rt, table, broadcaster, stream.unwrap_or(to.into()));
}

pub(crate) fn send_digest(rt: &mut Runtime, table: &Table, broadcaster: &Broadcaster, to: Via) {
    rt.stats.syncs += 1;
    let buckets = table.digest();
    let mut writer = rt.writer(to.carrier());
    // The event digest goes first, because the initiator closes the stream after the exchange of
    // entries.
    writer.message(kind::EVENT_DIGEST, &broadcaster.digest(false));
    writer.message(kind::DIGEST, &proto::Digest { buckets });
    rt.send(to, Traffic::Sync, writer);
}

pub(crate) fn answer_digest(rt: &mut Runtime, table: &Table, to: Via, theirs: &[u32]) {
    let mut differ = 0_u64;
    for (i, (ours, theirs)) in table.digest().iter().zip(theirs).enumerate() {
        differ |= u64::from(ours != theirs) << i;
    }
    if differ != 0 {
        send_entries(rt, table, to, differ);
    }
    // On a stream, the want also marks the end of the entries.
    if differ != 0 || matches!(to, Via::Stream(..)) {
        rt.send_message(to, kind::WANT, &proto::Want { buckets: differ });
    }
}

pub(crate) fn answer_want(rt: &mut Runtime, table: &Table, to: Via, buckets: u64) {
    if buckets != 0 {
        send_entries(rt, table, to, buckets);
    }
    rt.close_stream(to);
}

/// Sends the entries of the buckets in a bitmap. It starts at a random bucket, so that the size limit
/// does not always cut off the same entries.
fn send_entries(rt: &mut Runtime, table: &Table, to: Via, buckets: u64) {
    let first = rt.rng.below(limits::SYNC_BUCKETS as u64) as usize;
    let turn = |row: &Row| {
        let bucket = Table::bucket(row.member().id);
        (bucket + limits::SYNC_BUCKETS - first) % limits::SYNC_BUCKETS
    };
    let mut rows: Vec<_> = (table.rows())
        .filter(|row| buckets >> Table::bucket(row.member().id) & 1 == 1)
        .collect();
    rows.sort_by_key(|row| turn(row));
    let entries: Vec<_> = (rows.iter())
        .map(|row| proto::Entry::from(&row.entry(rt.now)))
        .collect();
    rt.send_packed(to, kind::ENTRIES, limits::SYNC_REPLY_DATAGRAMS, entries);
}
