//! A master's end of a feed connection.

use std::io;

use metrics::{Counter, Gauge};
use shoal_feed::{Publisher, Subscription, Version};
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};

use super::legacy::is_legacy;
use crate::connection::Connection;

/// Sends one agent the updates that it lacks.
#[derive(Debug)]
pub struct Sender {
    /// The caller reads the agent's requests from it.
    pub connection: Connection,
    subscription: Subscription,
    open: Gauge,
    differences: Counter,
    copies: Counter,
}

impl Sender {
    /// For an agent that holds these versions.
    pub fn new(connection: Connection, versions: &[Version]) -> Sender {
        let purpose = connection.purpose.label();
        let open = gauge(&catalogue::PEER_CONNECTIONS, &[purpose]);
        open.increment(1.0);
        let [differences, copies] = ["difference", "full"].map(|kind| {
            let updates = counter(&catalogue::FEED_UPDATES, &[purpose, kind]);
            updates.increment(0);
            updates
        });
        Sender {
            connection,
            subscription: Subscription::new(versions),
            open,
            differences,
            copies,
        }
    }

    /// Updates the agent's table at a position, if it follows that table and is not current. Not safe to cancel.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn update(&mut self, table: u32, publisher: &Publisher) -> io::Result<()> {
        let Some(response) = self.subscription.poll(table, publisher) else {
            return Ok(());
        };
        if is_legacy(&self.connection) {
            self.copies.increment(1);
            let mut frames = vec![publisher.table().bytes().clone()];
            return self.connection.writer.write(&mut frames).await;
        }
        match response.update.base {
            Some(_) => self.differences.increment(1),
            None => self.copies.increment(1),
        }
        self.connection.send(&response).await
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.open.decrement(1.0);
    }
}
