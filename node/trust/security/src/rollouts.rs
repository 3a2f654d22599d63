//! The leader's loop that restarts services after a secret has changed. `shoal_secrets::rollout` decides.

use std::convert::Infallible;

use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::{Answer, Request};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records;
use shoal_master_shell::status_cache::Board;
use shoal_secrets::rollout::{self, Pending, Step};
use tokio::time::sleep;

use crate::limits;

/// Runs on every master until it is dropped, and acts while that master leads.
pub async fn run(mailbox: &Mailbox, board: &Board) {
    let mut applied = board.watch_records();
    loop {
        // Most of the time there is no record, and the loop sleeps here.
        let due = applied.wait_for(|it| it.records.list::<Pending>().next().is_some());
        if due.await.is_err() {
            return std::future::pending().await;
        }
        if board.leadership().is_some_and(|it| it.leading) {
            take_steps(mailbox).await;
        }
        sleep(limits::LEADER_TICK).await;
    }
}

/// A step that is refused is repeated at the next tick.
async fn take_steps(mailbox: &Mailbox) {
    // A stale view is safe: a restart names the version of the service that it expects.
    let Answer::State(view) = mailbox.ask(Request::ReadStale).await else {
        return;
    };
    for (service, pending) in view.state.records.list::<Pending>() {
        match rollout::next(&view.state.services, service, &pending) {
            Step::Wait => continue,
            Step::Finish => {}
            Step::Restart(command) => {
                let answer = mailbox.ask(Request::ChangeServices(command)).await;
                if !matches!(answer, Answer::Deployed(_)) {
                    continue;
                }
                tracing::info!(service, "a secret changed; started a rolling restart");
                counter(&catalogue::SECRET_ROLLOUTS, &[]).increment(1);
            }
        }
        let finished = records::update(mailbox, |records, transaction| {
            rollout::finish(records, transaction, service, &pending);
            Ok::<(), Infallible>(())
        });
        if let Err(refused) = finished.await {
            tracing::debug!(service, %refused, "cannot delete the record of a restart");
        }
    }
}
