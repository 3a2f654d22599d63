//! Reads the ledger with or without a leader, and commits records.

use http::StatusCode;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Refused, Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_serve_core::{listing, responses};
use tokio::time::timeout;

use crate::limits;

/// The records that this master has applied.
pub(crate) fn applied(api: &Api) -> Records {
    api.board.watch_records().borrow().records.clone()
}

/// The current ledger.
pub(crate) async fn current(master: &Mailbox) -> Result<View, Box<Reply>> {
    let view = listing::read(master, "no leader can be reached").await;
    view.map_err(|why| {
        Box::new(reply::unchanged(
            why,
            "`shoal chaos halt` works without a leader",
        ))
    })
}

/// The current ledger, or without a quorum this master's copy, whose `leader` is then `None`.
pub(crate) async fn best_view(master: &Mailbox) -> Result<View, Box<Reply>> {
    if let Ok(Ok(view)) = timeout(limits::PROBE_READ, current(master)).await {
        return Ok(view);
    }
    match master.ask(Request::ReadStale).await {
        Answer::State(view) => Ok(View {
            leader: None,
            ..view
        }),
        _ => Err(Box::new(reply::unchanged(
            "this master cannot read its ledger",
            "",
        ))),
    }
}

/// Returns false if another transaction came first.
pub(crate) async fn commit(master: &Mailbox, transaction: Transaction) -> Result<bool, Box<Reply>> {
    match master.ask(Request::ChangeRecords(transaction)).await {
        Answer::Refused(Refused::Conflict) => Ok(false),
        Answer::Refused(refused @ Refused::NeedsLevel(_)) => {
            Err(responses::refused(StatusCode::CONFLICT, &refused, "").into())
        }
        Answer::Refused(refused) => {
            Err(responses::refused(responses::status_of(&refused), &refused, "").into())
        }
        _ => Ok(true),
    }
}
