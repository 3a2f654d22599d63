//! Remembers the name servers that did not respond.
//!
//! Such a server keeps its place in the order, because it may know names that the next one lacks. It only gets less time
//! before the next one is asked too.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits;

/// A server, and the task's namespace from which it is queried, if any.
pub type Server = (SocketAddr, Option<String>);

/// When each silent server last had the full time to respond.
#[derive(Debug, Default)]
pub struct SilentServers(BTreeMap<Server, Instant>);

impl SilentServers {
    /// How long a query waits for this server alone.
    pub fn head_start(&mut self, server: &Server, now: Instant) -> Duration {
        match self.0.get_mut(server) {
            Some(tried) if now < *tried + limits::SILENT_SERVER_RETRY => {
                return limits::SILENT_SERVER_WAIT;
            }
            Some(tried) => *tried = now,
            None => {}
        }
        limits::FORWARDED_WAIT
    }

    pub fn missed(&mut self, server: &Server, now: Instant) {
        self.0.entry(server.clone()).or_insert(now);
        if self.0.len() > limits::SILENT_SERVERS {
            self.0.clear();
        }
    }

    pub fn responded(&mut self, server: &Server) {
        self.0.remove(server);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{FORWARDED_WAIT, SILENT_SERVER_RETRY, SILENT_SERVER_WAIT};

    #[test]
    fn a_silent_server_delays_one_query_per_interval() {
        let (mut all, now) = (SilentServers::default(), Instant::now());
        let (server, later) = (
            (SocketAddr::from(([127, 0, 0, 1], 53)), None),
            now + SILENT_SERVER_RETRY,
        );
        all.missed(&server, now);
        let waits = [now, later, later].map(|at| all.head_start(&server, at));
        assert_eq!(
            waits,
            [SILENT_SERVER_WAIT, FORWARDED_WAIT, SILENT_SERVER_WAIT]
        );
        all.responded(&server);
        assert_eq!(all.head_start(&server, later), FORWARDED_WAIT);
    }
}
