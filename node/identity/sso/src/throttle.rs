//! Limits the rate of sign-in requests, which need no token.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::error::SsoError;
use crate::limits::{ADDRESSES, BURST, REQUEST_INTERVAL};

/// For each IPv4 address or IPv6 /64, the time at which its budget is full again.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<BTreeMap<Option<IpAddr>, Instant>>);

impl Throttle {
    /// Counts a request.
    ///
    /// # Errors
    /// The address has used its budget.
    pub fn admit(&self, from: IpAddr, now: Instant) -> Result<(), SsoError> {
        let from = match from.to_canonical() {
            IpAddr::V6(it) => IpAddr::V6(Ipv6Addr::from_bits(it.to_bits() & (u128::MAX << 64))),
            v4 @ IpAddr::V4(_) => v4,
        };
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, full| *full > now);
        let has_own = all.len() < ADDRESSES || all.contains_key(&Some(from));
        let full = all.entry(has_own.then_some(from)).or_insert(now);
        if *full >= now + REQUEST_INTERVAL * BURST {
            return Err(SsoError::Busy("sign-in requests from this address"));
        }
        *full += REQUEST_INTERVAL;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_uses_only_its_own_budget() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        let admits = |from: &str, at| throttle.admit(from.parse().unwrap(), at).is_ok();
        assert!((0..BURST).all(|_| admits("2001:db8::1", now)));
        assert!(!admits("2001:db8::2", now));
        assert!(admits("192.0.2.1", now));
        assert!(admits("2001:db8::2", now + REQUEST_INTERVAL));
    }
}
