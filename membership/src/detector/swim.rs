//! Wraps `foca`: supplies its RNG, collects its effects and guards its suspicion timers.
//!
//! `foca` receives only validated packets. It receives an expired suspicion timer only if the suspicion
//! still holds. Otherwise it would notify a member that has refuted of its death, and force a needless new
//! identity.

use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use foca::{AccumulatingRuntime, Foca, Member, NoCustomBroadcast, OwnedNotification, State};
use shoal_api::{Bug, Bugs, NodeId, Prng};

use crate::wire::{Identity, SwimCodec, SwimPacket};

/// Adapts the seeded RNG to `rand_core`.
#[derive(Debug)]
struct SeededRng(Prng);

impl rand_core::TryRng for SeededRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.0.next_u64() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.next_u64())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for chunk in bytes.chunks_mut(8) {
            let drawn = self.0.next_u64().to_le_bytes();
            chunk.copy_from_slice(&drawn[..chunk.len()]);
        }
        Ok(())
    }
}

/// The effects of one call to `foca`.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub sends: Vec<(Identity, Bytes)>,
    pub timers: Vec<(foca::Timer<Identity>, Duration)>,
    /// Nodes whose state may have changed. It can hold duplicates.
    pub touched: Vec<NodeId>,
    /// This node took a new identity.
    pub renewed: bool,
    /// The first other member is known: periodic timers start.
    pub connected: bool,
}

/// The outcome of a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fired {
    /// A suspect was declared dead.
    Declared,
    /// A suspicion had been refuted.
    Refuted,
    /// Anything else.
    Other,
}

/// The SWIM member of this node.
pub(crate) struct Swim {
    foca: Foca<Identity, SwimCodec, SeededRng, NoCustomBroadcast>,
    runtime: AccumulatingRuntime<Identity>,
    /// The token of valid timers, copied from the latest probe timer that `foca` set.
    token: foca::TimerToken,
    bugs: Bugs,
}

impl fmt::Debug for Swim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Swim")
            .field("identity", self.foca.identity())
            .field("members", &self.foca.num_members())
            .finish_non_exhaustive()
    }
}

impl Swim {
    pub fn new(identity: Identity, config: foca::Config, rng: Prng, bugs: Bugs) -> Swim {
        Swim {
            foca: Foca::new(identity, config, SeededRng(rng), SwimCodec),
            runtime: AccumulatingRuntime::new(),
            token: foca::TimerToken::default(),
            bugs,
        }
    }

    pub fn identity(&self) -> Identity {
        *self.foca.identity()
    }

    /// Adapts to another size of the cluster.
    pub fn set_config(&mut self, config: foca::Config) {
        let outcome = self.foca.set_config(config);
        assert!(outcome.is_ok(), "only replaceable settings change");
    }

    /// What is known of these nodes, in `foca`'s order.
    pub fn states(&self, mut nodes: Vec<NodeId>) -> Vec<Member<Identity>> {
        nodes.sort_unstable();
        nodes.dedup();
        self.foca
            .iter_membership_state()
            .filter(|member| nodes.binary_search(&member.id().node).is_ok())
            .take(nodes.len())
            .cloned()
            .collect()
    }

    fn holds(&self, identity: &Identity, predicate: impl Fn(&Member<Identity>) -> bool) -> bool {
        self.foca
            .iter_membership_state()
            .find(|member| member.id().node == identity.node)
            .is_some_and(|member| member.id() == identity && predicate(member))
    }

    /// Whether exactly this identity is down.
    pub fn holds_down(&self, identity: &Identity) -> bool {
        self.holds(identity, |member| member.state() == State::Down)
    }

    /// Returns whether `foca` accepted the packet. The caller must add the sender to `touched` if its state
    /// may have changed.
    pub fn receive(&mut self, packet: &SwimPacket) -> (bool, Effects) {
        let bytes = packet.encode();
        let outcome = self.foca.handle_data(&bytes, &mut self.runtime);
        let mut effects = self.collect();
        effects
            .touched
            .extend(packet.updates.iter().map(|member| member.id().node));
        (outcome.is_ok(), effects)
    }

    pub fn fire(&mut self, timer: foca::Timer<Identity>) -> (Fired, Effects) {
        let mut fired = Fired::Other;
        if let foca::Timer::ChangeSuspectToDown {
            member_id,
            incarnation,
            ..
        } = &timer
        {
            let unrefuted = |member: &Member<Identity>| {
                member.state() == State::Suspect && member.incarnation() == *incarnation
            };
            if self.holds(member_id, unrefuted) {
                fired = Fired::Declared;
            } else if self.bugs.has(Bug::IgnoreRefutations) {
                let down = Member::new(*member_id, u16::MAX, State::Down);
                return (Fired::Declared, self.apply(down, true));
            } else if self.holds_down(member_id) {
                return (Fired::Other, Effects::default());
            } else {
                return (Fired::Refuted, Effects::default());
            }
        }
        // The only error is a probe cycle that a stall cut short, from which it recovers itself.
        let _recovered = self.foca.handle_timer(timer, &mut self.runtime);
        (fired, self.collect())
    }

    /// Applies an update that did not arrive in a SWIM packet.
    pub fn apply(&mut self, member: Member<Identity>, spread: bool) -> Effects {
        let node = member.id().node;
        let outcome = self
            .foca
            .apply_many(std::iter::once(member), spread, &mut self.runtime);
        assert!(outcome.is_ok(), "identities always encode");
        let mut effects = self.collect();
        effects.touched.push(node);
        effects
    }

    /// Adds live members without gossiping them.
    pub fn preload(&mut self, identities: impl Iterator<Item = Identity>) -> Effects {
        let members = identities.map(Member::alive);
        let outcome = self.foca.apply_many(members, false, &mut self.runtime);
        assert!(outcome.is_ok(), "identities always encode");
        let mut effects = self.collect();
        effects.touched.clear();
        // Free the capacity that the queues have grown to.
        self.runtime = AccumulatingRuntime::new();
        effects
    }

    /// A timer that declares a suspect dead, for a suspicion that `foca` did not raise itself.
    pub fn suspicion_timer(&self, identity: Identity, incarnation: u16) -> foca::Timer<Identity> {
        foca::Timer::ChangeSuspectToDown {
            member_id: identity,
            incarnation,
            token: self.token,
        }
    }

    /// The timer that ends the probe under way.
    pub fn probe_end(&self) -> foca::Timer<Identity> {
        foca::Timer::ProbeRandomMember(self.token)
    }

    pub fn announce(&mut self, to: Identity) -> Effects {
        let outcome = self.foca.announce(to, &mut self.runtime);
        assert!(outcome.is_ok(), "a header always fits a packet");
        self.collect()
    }

    /// Sends the queued updates to random members.
    pub fn gossip(&mut self) -> Effects {
        let outcome = self.foca.gossip(&mut self.runtime);
        assert!(outcome.is_ok(), "a header always fits a packet");
        self.collect()
    }

    /// The number of queued updates.
    pub fn backlog(&self) -> usize {
        self.foca.updates_backlog()
    }

    /// Declares this node dead, which is how SWIM leaves.
    pub fn leave(&mut self) -> Effects {
        let outcome = self.foca.leave_cluster(&mut self.runtime);
        assert!(outcome.is_ok(), "a header always fits a packet");
        self.collect()
    }

    /// Forgets a dead member.
    pub fn forget(&mut self, identity: Identity) {
        let timer = foca::Timer::RemoveDown(identity);
        let outcome = self.foca.handle_timer(timer, &mut self.runtime);
        assert!(outcome.is_ok(), "forgetting cannot fail");
    }

    fn collect(&mut self) -> Effects {
        let mut effects = Effects::default();
        while let Some(send) = self.runtime.to_send() {
            effects.sends.push(send);
        }
        while let Some((delay, timer)) = self.runtime.to_schedule() {
            match &timer {
                foca::Timer::ChangeSuspectToDown { member_id, .. } => {
                    effects.touched.push(member_id.node);
                }
                foca::Timer::ProbeRandomMember(token) => self.token = *token,
                foca::Timer::SendIndirectProbe { .. }
                | foca::Timer::PeriodicAnnounce(_)
                | foca::Timer::PeriodicAnnounceDown(_)
                | foca::Timer::PeriodicGossip(_)
                | foca::Timer::RemoveDown(_) => {}
            }
            effects.timers.push((timer, delay));
        }
        while let Some(notification) = self.runtime.to_notify() {
            match notification {
                OwnedNotification::MemberUp(id) | OwnedNotification::MemberDown(id) => {
                    effects.touched.push(id.node);
                }
                OwnedNotification::Rename(_, id) => effects.touched.push(id.node),
                OwnedNotification::Rejoin(_) => effects.renewed = true,
                OwnedNotification::Active => effects.connected = true,
                OwnedNotification::Idle | OwnedNotification::Defunct => {}
            }
        }
        effects
    }
}

#[cfg(test)]
mod tests {
    use foca::{Header, Message};

    use super::*;
    use crate::config::Timing;
    use crate::wire::identity::tests::identity;

    /// A node that suspects another after an unanswered probe.
    fn suspecting() -> (Swim, Identity, foca::Timer<Identity>) {
        let me = identity(1, 1, 0, "10.0.0.1:1");
        let two = identity(2, 1, 0, "10.0.0.2:1");
        let mut config = Timing::sample().foca(2);
        config.notify_down_members = true;
        let mut swim = Swim::new(me, config, Prng::new(1), Bugs::NONE);
        let mut timers = swim.apply(Member::alive(two), true).timers;
        for _ in 0..8 {
            let suspicion = |(timer, _): &(foca::Timer<Identity>, Duration)| {
                matches!(timer, foca::Timer::ChangeSuspectToDown { .. })
            };
            if let Some(at) = timers.iter().position(suspicion) {
                return (swim, two, timers.swap_remove(at).0);
            }
            // The indirect stage first, as it comes first in time.
            timers.sort_by_key(|(_, delay)| *delay);
            let (timer, _) = timers.remove(0);
            let (_, effects) = swim.fire(timer);
            timers.extend(effects.timers);
        }
        panic!("no suspicion was raised");
    }

    fn refute(swim: &mut Swim, suspect: Identity) {
        let packet = SwimPacket {
            header: Header {
                src: suspect,
                src_incarnation: 1,
                dst: swim.identity(),
                message: Message::Gossip,
            },
            updates: Vec::new(),
        };
        let (accepted, _) = swim.receive(&packet);
        assert!(accepted);
    }

    #[test]
    fn a_refuted_suspicion_sends_no_death_notice() {
        let (mut swim, two, timer) = suspecting();
        refute(&mut swim, two);
        let (fired, effects) = swim.fire(timer);
        assert_eq!(fired, Fired::Refuted);
        assert!(effects.sends.is_empty());
    }

    /// The reason for the guard in `fire`. If this test fails, `foca` has been fixed.
    #[test]
    fn foca_alone_sends_a_death_notice_after_a_refutation() {
        let (mut swim, two, timer) = suspecting();
        refute(&mut swim, two);
        let outcome = swim.foca.handle_timer(timer, &mut swim.runtime);
        assert!(outcome.is_ok());
        let sends = swim.collect().sends;
        let notified = sends.iter().any(|(to, bytes)| {
            let packet = SwimPacket::decode(bytes).expect("foca's packets decode");
            *to == two && packet.header.message == Message::TurnUndead
        });
        assert!(notified, "{sends:?}");
        assert!(
            !swim.holds_down(&two),
            "foca itself considers the member alive"
        );
    }

    #[test]
    fn an_unrefuted_suspect_is_declared_dead() {
        let (mut swim, two, timer) = suspecting();
        let (fired, _) = swim.fire(timer);
        assert_eq!(fired, Fired::Declared);
        assert!(swim.holds_down(&two));
    }
}
