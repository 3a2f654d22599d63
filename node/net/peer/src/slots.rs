//! Bounds the connections that have not authenticated, without letting idle ones lock the others out.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::limits;

/// The occupied slots by source address, each with the sender whose drop displaces it. The oldest comes first.
type Occupied = BTreeMap<IpAddr, BTreeMap<(Instant, u64), oneshot::Sender<()>>>;

/// The slots of one listener.
#[derive(Debug)]
pub struct Slots {
    free: Arc<Semaphore>,
    occupied: Arc<Mutex<Occupied>>,
    issued: u64,
}

/// One slot, which is freed when it is dropped.
#[derive(Debug)]
pub struct Slot {
    occupied: Arc<Mutex<Occupied>>,
    from: IpAddr,
    key: (Instant, u64),
    displaced: oneshot::Receiver<()>,
    _permit: OwnedSemaphorePermit,
}

fn lock(occupied: &Mutex<Occupied>) -> MutexGuard<'_, Occupied> {
    occupied.lock().unwrap_or_else(PoisonError::into_inner)
}

fn vacate(occupied: &Mutex<Occupied>, from: IpAddr, key: (Instant, u64)) {
    let mut occupied = lock(occupied);
    if let Some(slots) = occupied.get_mut(&from) {
        slots.remove(&key);
        if slots.is_empty() {
            occupied.remove(&from);
        }
    }
}

impl Slots {
    /// This many free slots.
    pub fn new(count: usize) -> Slots {
        Slots {
            free: Arc::new(Semaphore::new(count)),
            occupied: Arc::default(),
            issued: 0,
        }
    }

    /// Waits for a slot. If none is free, it displaces the oldest connection of the address that has the most, once
    /// that connection has had [`limits::PEER_HANDSHAKE_GRACE`].
    pub async fn take(&mut self, from: IpAddr) -> Slot {
        let acquire = Arc::clone(&self.free).acquire_owned();
        tokio::pin!(acquire);
        let permit = tokio::select! {
            biased;
            permit = &mut acquire => permit,
            () = self.displace() => acquire.await,
        };
        self.issued += 1;
        let key = (Instant::now(), self.issued);
        let (displace, displaced) = oneshot::channel();
        let mut occupied = lock(&self.occupied);
        occupied.entry(from).or_default().insert(key, displace);
        Slot {
            occupied: Arc::clone(&self.occupied),
            from,
            key,
            displaced,
            _permit: permit.expect("the semaphore is never closed"),
        }
    }

    async fn displace(&self) {
        if let Some((from, key)) = self.next_to_displace() {
            let due = key.0 + limits::PEER_HANDSHAKE_GRACE;
            // A timer takes a millisecond even if it is due, which would slow the accept loop.
            if Instant::now() < due {
                sleep_until(due).await;
            }
            vacate(&self.occupied, from, key);
        }
    }

    fn next_to_displace(&self) -> Option<(IpAddr, (Instant, u64))> {
        let occupied = lock(&self.occupied);
        let oldest = occupied
            .iter()
            .filter_map(|(from, slots)| Some((slots.len(), Reverse(*slots.keys().next()?), *from)));
        oldest.max().map(|(_, Reverse(key), from)| (from, key))
    }
}

impl Slot {
    /// Completes when another connection needs this slot. Do not call it again after that.
    pub async fn displaced(&mut self) {
        let _dropped = (&mut self.displaced).await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        vacate(&self.occupied, self.from, self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_address_with_the_most_slots_loses_its_oldest() {
        let (slow, crowd) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let mut slots = Slots::new(3);
        let mut held = Vec::new();
        for from in [slow, crowd, crowd] {
            let mut slot = slots.take(from).await;
            held.push(tokio::spawn(async move { slot.displaced().await }));
        }
        let started = Instant::now();
        let _newcomer = slots.take(slow).await;
        assert_eq!(started.elapsed(), limits::PEER_HANDSHAKE_GRACE);
        let displaced: Vec<bool> = held.iter().map(|task| task.is_finished()).collect();
        assert_eq!(displaced, [false, true, false]);
    }
}
