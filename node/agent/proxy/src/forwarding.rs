//! Reports an agent's problems with forwarding logs and metrics to the masters, on connections for routes.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::NodeId;
use shoal_peer::{Connection, Identity};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::follow::{self, Masters};
use crate::limits;
use crate::protocol::{Forwarding, Greeting};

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

/// The newest report of each agent on one master. A report lasts as long as its connection.
#[derive(Debug, Default)]
pub struct Reports(watch::Sender<BTreeMap<NodeId, Arc<Forwarding>>>);

impl Reports {
    /// All reports.
    pub fn by_node(&self) -> BTreeMap<NodeId, Arc<Forwarding>> {
        self.0.borrow().clone()
    }

    pub(crate) async fn hold(&self, mut connection: Connection, mut report: Forwarding) {
        for message in [&mut report.failing, &mut report.dropping] {
            let printable = message.chars().filter(|c| !c.is_control());
            *message = printable.take(limits::ROUTES_FAILURE_CHARS).collect();
        }
        let (node, own) = (connection.peer.node, Arc::new(report));
        self.0
            .send_modify(|all| drop(all.insert(node, Arc::clone(&own))));
        drop(connection.reader.next().await);
        self.0
            .send_modify(|all| all.retain(|_, it| !Arc::ptr_eq(it, &own)));
    }
}
