//! Writes what this master knows about halted and ended faults to the ledger, deletes their records, and exports
//! the metrics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_chaos::Key;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_v1::chaos::FaultAction;
use shoal_v1::experiments::Verdict;
use tokio::time::{sleep, timeout};

use crate::limits::{JANITOR_TICK, KILL_LINGER};
use crate::record::FaultRecord;

/// Runs on every master until it stops.
pub async fn run(api: Arc<Api>, master: Mailbox, mut stop: Stop) {
    for action in FaultAction::ALL {
        counter(&catalogue::CHAOS_FAULTS, &[action.as_str()]).increment(0);
    }
    for verdict in Verdict::ALL {
        counter(&catalogue::CHAOS_EXPERIMENTS, &[verdict.as_str()]).increment(0);
    }
    let mut applied = api.board.watch_records();
    loop {
        let records = applied.borrow_and_update().records.clone();
        export(&api, &records);
        let nodes = records
            .list::<FaultRecord>()
            .flat_map(|(_, record)| record.nodes);
        let keys: BTreeSet<Key> = nodes.map(|node| node.key()).collect();
        api.halts.retain(|key| keys.contains(key));
        if !keys.is_empty() {
            let _without_leader = timeout(JANITOR_TICK, tidy(&api, &master)).await;
        }
        tokio::select! {
            () = sleep(JANITOR_TICK), if !keys.is_empty() => {}
            () = api.halts.changed() => {}
            changed = applied.changed() => if changed.is_err() { return },
            () = stop.wanted() => return,
        }
    }
}

/// All masters may try the same change. The first one commits, and the others have nothing left to do.
async fn tidy(api: &Api, master: &Mailbox) {
    let has_leader = api.board.leadership().is_some_and(|it| it.leader.is_some());
    if has_leader && let Answer::State(view) = master.ask(Request::ReadStale).await {
        let transaction = changes(api, &view);
        if !transaction.is_empty() {
            master.ask(Request::ChangeRecords(transaction)).await;
        }
    }
}

fn changes(api: &Api, view: &View) -> Transaction {
    let records = &view.state.records;
    let mut transaction = Transaction::new(records);
    for (name, mut record) in FaultRecord::all(records, &api.halts) {
        if record.open_nodes().next().is_none() {
            let linger = if record.kills() {
                KILL_LINGER
            } else {
                Duration::ZERO
            };
            record.deadline = record.deadline.min((view.time + linger).as_nanos());
        }
        if record.deadline <= view.time.as_nanos() {
            transaction.delete::<FaultRecord>(&name);
        } else if records.get(&name).as_ref() != Some(&record) {
            transaction.put(&name, &record);
        }
    }
    transaction
}

fn export(api: &Api, records: &Records) {
    let active = FaultRecord::active(records, &api.halts);
    let actions: Vec<_> = active
        .iter()
        .filter_map(|it| Some(it.read_spec()?.action))
        .collect();
    for action in FaultAction::ALL {
        let count = actions.iter().filter(|it| *it == action).count();
        gauge(&catalogue::CHAOS_FAULTS_ACTIVE, &[action.as_str()]).set(count as f64);
    }
}
