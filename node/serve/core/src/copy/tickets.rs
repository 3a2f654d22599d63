//! The passes that this agent has agreed to send to other agents.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use shoal_client::copy::{Failure, Offer, Ticket};
use shoal_host::entropy;

use crate::limits::{COPY_TICKET, COPY_TICKETS};

/// The unused tickets, each with its expiry. A restart revokes them.
#[derive(Debug, Default)]
pub struct Tickets(Mutex<BTreeMap<Ticket, (Instant, Offer)>>);

impl Tickets {
    /// Issues a ticket for one pass.
    ///
    /// # Errors
    /// Too many tickets are unused.
    pub fn issue(&self, now: Instant, offer: Offer) -> io::Result<Ticket> {
        let (mut valid, ticket) = (self.valid(now), Ticket(entropy::bits()));
        if valid.len() >= COPY_TICKETS {
            return Err(Failure::Unavailable.error("too many copies are waiting; try again"));
        }
        valid.insert(ticket, (now + COPY_TICKET, offer));
        Ok(ticket)
    }

    pub(super) fn redeem(&self, now: Instant, ticket: Ticket) -> Option<Offer> {
        self.valid(now).remove(&ticket).map(|(_, offer)| offer)
    }

    fn valid(&self, now: Instant) -> MutexGuard<'_, BTreeMap<Ticket, (Instant, Offer)>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (expires, _)| now < *expires);
        all
    }
}

#[cfg(test)]
mod tests {
    use shoal_client::copy::{Pass, Source};

    use super::*;

    #[test]
    fn a_ticket_is_valid_once_and_expires() {
        let (tickets, now) = (Tickets::default(), Instant::now());
        let offer = Offer {
            source: Source::Volumes(Vec::new()),
            pass: Pass::Early,
            freeze: None,
        };
        let [first, second] = [(); 2].map(|()| tickets.issue(now, offer.clone()).unwrap());
        assert!(tickets.redeem(now, Ticket(0)).is_none());
        assert!(tickets.redeem(now, first).is_some());
        assert!(tickets.redeem(now, first).is_none());
        assert!(tickets.redeem(now + COPY_TICKET, second).is_none());
    }
}
