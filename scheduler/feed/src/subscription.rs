//! What a master has sent on one connection.

use crate::limits::TABLES;
use crate::publisher::Publisher;
use crate::table::Version;
use crate::wire::FeedResponse;

/// For each table, the subscriber's version and whether it has had a response.
#[derive(Clone, Debug)]
pub struct Subscription(Vec<(Version, bool)>);

impl Subscription {
    /// For the versions in the first request.
    pub fn new(versions: &[Version]) -> Subscription {
        Subscription(
            versions
                .iter()
                .take(TABLES)
                .map(|it| (*it, false))
                .collect(),
        )
    }

    /// The response that is due for a table, which then counts as sent.
    ///
    /// Versions have no order. To keep the subscriber from going back in time, `publisher` must reflect a linearizable
    /// read that began after the connection opened.
    pub fn poll(&mut self, table: u32, publisher: &Publisher) -> Option<FeedResponse> {
        let current = (publisher.table().version(), true);
        let sent = std::mem::replace(self.0.get_mut(table as usize)?, current);
        (sent != current).then(|| FeedResponse {
            table,
            update: publisher.update(sent.0),
        })
    }
}
