//! Chooses the master for an exchange that is not a feed.

use std::error::Error;
use std::io;
use std::time::Duration;

use prost::Message;
use shoal_api::{HostPort, Prng};
use shoal_auth::purpose::Purpose;
pub use shoal_feed::Backoff;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::connection::Connection;
use crate::dialer::dial;
use crate::identity::Identity;

/// The addresses and the identity with which a node dials masters for one purpose.
#[derive(Clone, Debug)]
pub struct Masters {
    /// The node.
    pub me: Identity,
    /// Their peer addresses, the preferred one first.
    pub addresses: watch::Receiver<Vec<HostPort>>,
    /// What the connections carry.
    pub purpose: Purpose,
}

impl Masters {
    /// Sends a request to one master after another, each within `limit`, until `accept` takes a response.
    /// A remote site starts with the master that it reached last.
    ///
    /// # Errors
    /// The failure of the last master. Any of them may have acted on the request.
    pub async fn ask<R: Message + Default, T>(
        &self,
        request: &impl Message,
        limit: Duration,
        accept: fn(R) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut addresses = self.addresses.borrow().clone();
        if let Some(uplink) = &self.me.uplink {
            let reached = uplink.last_reached.borrow();
            addresses.sort_by_key(|it| Some(it) != reached.as_ref());
        }
        let mut last = "no master is reachable".to_owned();
        for address in addresses {
            let exchange = async {
                let mut connection = self.dial(&address).await?;
                connection.send(request).await?;
                let response = connection.receive().await?;
                Ok::<T, Box<dyn Error + Send + Sync>>(accept(response)?)
            };
            last = match timeout(limit, exchange).await {
                Ok(Ok(accepted)) => return Ok(accepted),
                Ok(Err(why)) => format!("master {address}: {why}"),
                Err(_) => format!("master {address} did not answer in time"),
            };
        }
        Err(last)
    }

    pub(crate) async fn dial(&self, address: &HostPort) -> io::Result<Connection> {
        dial(&self.me, address, self.purpose)
            .await
            .map_err(io::Error::other)
    }
}

/// A backoff whose jitter differs from that of other nodes.
pub fn backoff(first: Duration, longest: Duration) -> Backoff {
    Backoff::new(first, longest, rng())
}

pub(crate) fn rng() -> Prng {
    Prng::new(shoal_host::entropy::bits() as u64)
}

/// Opens lasting connections to the masters in turn, with a growing pause.
#[derive(Clone, Debug)]
pub struct Dialer {
    masters: Masters,
    backoff: Backoff,
    attempts: usize,
}

impl Dialer {
    /// A dialer whose first attempt is immediate.
    pub fn new(masters: Masters, backoff: Backoff) -> Dialer {
        Dialer {
            masters,
            backoff,
            attempts: 0,
        }
    }

    /// The node that dials.
    pub fn me(&self) -> &Identity {
        &self.masters.me
    }

    /// Opens a connection with its first message. It counts as a failure until [`Dialer::succeeded`].
    ///
    /// # Errors
    /// This master cannot be reached. The next call tries another one.
    pub async fn call(&mut self, first: &impl Message) -> io::Result<Connection> {
        if self.attempts > 0 {
            sleep(self.backoff.pause()).await;
        }
        let turn = self.attempts;
        self.attempts += 1;
        let known = self.masters.addresses.wait_for(|it| !it.is_empty());
        let address = known
            .await
            .map(|all| all[turn % all.len()].clone())
            .map_err(io::Error::other)?;
        let mut connection = self.masters.dial(&address).await?;
        connection.send(first).await?;
        Ok(connection)
    }

    /// Returns to the shortest pause.
    pub fn succeeded(&mut self) {
        self.backoff.reset();
    }
}
