//! Presents a master without the feed as one link.
//!
//! Such a master needs a connection for each table and each kind of report. It reads only the first message on each, and
//! sends whole tables.

use std::convert::Infallible;
use std::io;

use bytes::Bytes;
use shoal_api::{Feature, HostPort};
use shoal_feed::client::{Input, LinkId};
use shoal_feed::{FeedRequest, FeedResponse, Table, Update};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::follower::Context;
use crate::connection::Connection;

/// One connection to a master without the feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LegacyStream {
    /// The agent's only message, if the purpose has one.
    pub greeting: Option<Bytes>,
    /// The position of the table that the master sends. `None` for a report.
    pub table: Option<u32>,
}

/// Whether the negotiated protocol lacks the feed.
pub fn is_legacy(connection: &Connection) -> bool {
    !connection.peer.protocol.supports(Feature::Feed)
}

/// Runs until any of the connections ends.
pub(super) async fn carry(
    context: &Context,
    link: LinkId,
    master: &HostPort,
    first: Connection,
    mut requests: watch::Receiver<FeedRequest>,
) -> io::Result<Infallible> {
    let (mut unused, mut tables) = (Some(first), JoinSet::new());
    loop {
        let (mut reports, has_tables) = (JoinSet::new(), !tables.is_empty());
        let streams = (context.legacy)(&requests.borrow_and_update());
        for stream in streams {
            let tasks = match stream.table {
                Some(_) if has_tables => continue,
                Some(_) => &mut tables,
                None => &mut reports,
            };
            tasks.spawn(stream.hold(context.clone(), link, master.clone(), unused.take()));
        }
        tokio::select! {
            changed = requests.changed() => changed.map_err(io::Error::other)?,
            Some(ended) = tables.join_next() => return ended?,
            Some(ended) = reports.join_next() => return ended?,
        }
    }
}

impl LegacyStream {
    async fn hold(
        self,
        context: Context,
        link: LinkId,
        master: HostPort,
        open: Option<Connection>,
    ) -> io::Result<Infallible> {
        let mut connection = match open {
            Some(connection) => connection,
            None => context.masters.dial(&master).await?,
        };
        if !is_legacy(&connection) {
            return Err(io::Error::other("the protocol has changed"));
        }
        if let Some(greeting) = self.greeting {
            connection.writer.write(&mut vec![greeting]).await?;
        }
        let mut frame = match self.table.and(context.first_response) {
            Some(limit) => timeout(limit, connection.reader.next()).await?,
            None => connection.reader.next().await,
        };
        while let Some((table, bytes)) = self.table.zip(frame.map_err(io::Error::other)?) {
            let update = Update::full(&Table::new(bytes));
            let input = Input::Received(link, FeedResponse { table, update });
            context.events.send(input).await.map_err(io::Error::other)?;
            frame = connection.reader.next().await;
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}
