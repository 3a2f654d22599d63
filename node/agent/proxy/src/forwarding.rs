//! Reports an agent's problems with forwarding logs and metrics to the masters, on connections for routes.

use shoal_peer::{Connection, Identity};
use tokio::task::JoinSet;

use crate::follow::{self, Masters};
use crate::limits;
use crate::protocol::{Forwarding, Greeting};
use crate::reports::Reports;

/// Keeps every master informed until the future is dropped. Without a problem it dials none.
pub async fn report(me: &Identity, masters: &mut Masters, problems: Forwarding) {
    let has_problems = problems != Forwarding::default();
    let greeting = Greeting {
        forwarding: Some(problems),
        ..Greeting::default()
    };
    loop {
        let (all, mut reports) = (masters.borrow_and_update().clone(), JoinSet::new());
        for master in all.into_iter().filter(|_| has_problems) {
            reports.spawn(follow::hold_report(me.clone(), master, greeting.clone()));
        }
        if masters.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Stores a report on a master for as long as its connection is open.
pub(crate) async fn hold_report(
    reports: &Reports<Forwarding>,
    mut connection: Connection,
    mut report: Forwarding,
) {
    for message in [&mut report.failing, &mut report.dropping] {
        let printable = message.chars().filter(|c| !c.is_control());
        *message = printable.take(limits::ROUTES_FAILURE_CHARS).collect();
    }
    let (node, closed) = (connection.peer.node, connection.reader.next());
    reports.hold(node, report, closed).await;
}
