//! Deletes the temporary copy of an off-site backup after its restore.

use shoal_ledger::records::Transaction;
use shoal_master::Request;

use super::record::SnapshotRecord;
use super::retention::is_removable;
use super::{Effect, Snapshots, inventory};
use crate::Round;
use crate::grace::Grace;
use crate::limits::SNAPSHOT_CLEANUP;

/// The copies that no restore has used yet. A master records one just before it starts the restore.
#[derive(Debug, Default)]
pub(super) struct TemporaryCopies(Grace<String>);

impl TemporaryCopies {
    /// Returns whether the ledger has any. It runs last in a round, because two transactions would conflict.
    pub fn sweep(&mut self, round: &mut Round<Snapshots>) -> bool {
        let (state, now) = (&round.view.state, round.now);
        let all = state.records.list::<SnapshotRecord>().map(|it| it.1);
        let mut all = Vec::from_iter(all.filter(|it| it.backup.is_some()));
        let exists = !all.is_empty();
        self.0
            .observe(all.iter().map(|it| it.id.clone()), now, SNAPSHOT_CLEANUP);
        self.0.running(now).for_each(|(_, end)| round.wake.at(*end));
        all.retain(|own| {
            let mut transfers = state.services.volumes.transfers.all();
            let was_used = transfers.any(|it| it.snapshot.as_ref() == Some(&own.id));
            is_removable(state, own) && (was_used || self.0.expired(now).any(|it| *it == own.id))
        });
        if !all.is_empty() && round.requests.is_empty() {
            let mut writes = Transaction::new(&state.records);
            inventory::mark_deleted(state, &all, &mut writes);
            all.iter()
                .for_each(|it| writes.delete::<SnapshotRecord>(&it.id));
            round
                .requests
                .push_back((Request::ChangeRecords(writes), None));
            let reachable = all.into_iter().filter(|it| state.has_session(it.agent()));
            round
                .effects
                .extend(reachable.map(|it| Effect::Delete(it.agent(), it.id)));
        }
        exists
    }
}
