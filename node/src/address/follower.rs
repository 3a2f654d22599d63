//! Decides whether a running node keeps its address.

use std::net::IpAddr;

use shoal_config::bind::Matches;
use tokio::time::Instant;

use crate::limits::ADDRESS_GRACE;

/// What the node does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The node still has its address.
    Stay,
    /// The address is gone. The node keeps its sockets, which work again if the address returns.
    Wait,
    /// The node restarts at this address.
    Move(IpAddr),
}

/// Moves to a new address at once. An address that the interface already had, such as a virtual IP or an IPv6
/// address, must not attract the node during a short loss of its lease, so it counts only after [`ADDRESS_GRACE`].
#[derive(Debug)]
pub struct Follower {
    current: IpAddr,
    /// The interface's addresses when it last had `current`.
    known: Vec<IpAddr>,
    /// The time since which only a different address has been available.
    replaced: Option<Instant>,
}

impl Follower {
    /// Creates a follower for a node that runs at `current`.
    pub fn new(current: IpAddr) -> Follower {
        Follower {
            current,
            known: Vec::new(),
            replaced: None,
        }
    }

    /// Decides the next step from the addresses that currently match `bind`.
    pub fn step(&mut self, now: Instant, found: Matches) -> Step {
        if found.preferred.contains(&self.current) {
            (self.known, self.replaced) = (found.all, None);
            return Step::Stay;
        }
        let Some(&next) = found.preferred.first() else {
            self.replaced = None;
            return Step::Wait;
        };
        let is_fallback = self.known.contains(&next) || (self.current.is_ipv4() && next.is_ipv6());
        match is_fallback && now < *self.replaced.get_or_insert(now) + ADDRESS_GRACE {
            true => Step::Wait,
            false => Step::Move(next),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_new_address_or_a_long_loss_moves_the_node() {
        let [own, other, new, ipv6] =
            ["10.0.0.1", "10.0.0.2", "10.0.0.3", "fd00::1"].map(|it| it.parse::<IpAddr>().unwrap());
        let (mut follower, start) = (Follower::new(own), Instant::now());
        for (seconds, all, expected) in [
            (0, vec![own, other], Step::Stay),
            (1, vec![], Step::Wait),
            (900, vec![ipv6], Step::Wait),
            (901, vec![other], Step::Wait),
            (902, vec![other, own], Step::Stay),
            (1000, vec![other], Step::Wait),
            (1030, vec![other], Step::Move(other)),
            (1031, vec![own], Step::Stay),
            (1032, vec![new], Step::Move(new)),
        ] {
            let found = Matches {
                preferred: all.clone(),
                all,
            };
            let now = start + Duration::from_secs(seconds);
            assert_eq!(follower.step(now, found), expected, "at {seconds} s");
        }
    }
}
