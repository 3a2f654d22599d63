//! Reads and changes the ledger's record store from the shell.

use std::sync::Arc;

use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Refused, Request, State};

use crate::drive::mailbox::Mailbox;
use crate::limits;
pub use crate::status_cache::AppliedRecords;

/// The whole ledger, by a linearizable read.
///
/// # Errors
/// There is no quorum.
pub async fn read(master: &Mailbox) -> Result<Arc<State>, Refused> {
    match master.ask(Request::Read).await {
        Answer::State(view) => Ok(view.state),
        other => Err(refusal(other)),
    }
}

/// Runs `change` on the current records and commits what it wrote, again if another writer came first. Nothing is
/// committed if it returns an error or writes nothing.
///
/// # Errors
/// The outer error is the ledger's, and the inner one is that of `change`.
pub async fn update<T, E>(
    master: &Mailbox,
    mut change: impl FnMut(&Records, &mut Transaction) -> Result<T, E>,
) -> Result<Result<T, E>, Refused> {
    // Writers of one master queue, so that only writers on different masters conflict.
    let turn = tokio::time::timeout(limits::HTTP_REQUEST, master.record_writers.lock());
    let _turn = turn.await.map_err(|_| Refused::Busy)?;
    for _ in 0..limits::RECORD_ATTEMPTS {
        let state = read(master).await?;
        let mut transaction = Transaction::new(&state.records);
        let result = change(&state.records, &mut transaction);
        if result.is_err() || transaction.is_empty() {
            return Ok(result);
        }
        match master.ask(Request::ChangeRecords(transaction)).await {
            Answer::Done => return Ok(result),
            Answer::Refused(Refused::Conflict) => {}
            other => return Err(refusal(other)),
        }
    }
    Err(Refused::Busy)
}

fn refusal(answer: Answer) -> Refused {
    match answer {
        Answer::Refused(refused) => refused,
        Answer::Done
        | Answer::State(_)
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_)
        | Answer::Explained(_) => Refused::Unanswered,
    }
}
