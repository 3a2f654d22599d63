//! Delivers events to subscribers, and query replies to their callers.

use std::collections::BTreeMap;

use shoal_api::member::MemberEvent;
use shoal_membership::{Query, QueryEnd, QueryToken, Reply, UserEvent};
use tokio::sync::{broadcast, mpsc};

use crate::limits;

/// A member event, user event or query that this node has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notification {
    /// The list of members changed.
    Member(MemberEvent),
    /// A user event.
    Event(UserEvent),
    /// A query that this node may answer. Internal queries are not included.
    Query(Query),
}

/// An item in the result stream of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryUpdate {
    /// An acknowledgement or an answer.
    Reply(Reply),
    /// The query has ended. This is the last item.
    End(QueryEnd),
}

/// This node's open queries, by token.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    askers: BTreeMap<QueryToken, mpsc::Sender<QueryUpdate>>,
    last: u64,
}

impl Waiting {
    /// Registers a query and returns its token.
    pub fn add(&mut self, asker: mpsc::Sender<QueryUpdate>) -> QueryToken {
        self.last += 1;
        let token = QueryToken(self.last);
        self.askers.insert(token, asker);
        token
    }

    /// Forwards a reply. Returns false if it was dropped because the caller's queue is full. A
    /// closed queue does not count.
    pub fn reply(&self, token: QueryToken, reply: Reply) -> bool {
        let Some(asker) = self.askers.get(&token) else {
            return true;
        };
        let sent = asker.try_send(QueryUpdate::Reply(reply));
        !matches!(sent, Err(mpsc::error::TrySendError::Full(_)))
    }

    /// Ends a query. A caller whose queue is full misses `End`, but sees the channel close.
    pub fn end(&mut self, token: QueryToken, end: QueryEnd) {
        if let Some(asker) = self.askers.remove(&token) {
            let _closes = asker.try_send(QueryUpdate::End(end));
        }
    }
}

/// Creates the broadcast channel. A lagging subscriber learns how many notifications it missed.
pub(super) fn notifications() -> broadcast::Sender<Notification> {
    broadcast::channel(limits::NOTIFICATIONS).0
}
