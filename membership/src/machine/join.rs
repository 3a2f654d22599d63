//! The join handshake (hello, welcome, first sync), and reconnection to failed members.

use std::net::SocketAddr;
use std::time::Duration;

use shoal_api::member::MemberStatus;
use shoal_api::{Name, NodeId};

use super::Membership;
use crate::io::Output;
use crate::members::{NameClaim, Row};
use crate::runtime::{Timer, Via};
use crate::sync;
use crate::wire::{EncryptionConfig, Identity, Life, kind, proto};

impl Membership {
    /// Adds seeds, and starts a round of hellos immediately.
    pub(super) fn join(&mut self, seeds: Vec<SocketAddr>) {
        if !self.rt.is_running() {
            return;
        }
        for seed in seeds {
            if seed != self.config.gossip {
                self.seeds.add(&mut self.rt, &self.table, seed);
            }
        }
        if !self.seeds.is_empty() {
            if self.table.len() == 1 {
                self.gate.close();
            }
            self.rt.schedule.hasten(self.rt.now, Timer::Join);
        }
    }

    /// Replaces the keys. A silent seed may accept one of the new ones, so a joining node retries.
    pub(super) fn set_secrecy(&mut self, secrecy: EncryptionConfig) {
        self.rt.cipher.set_secrecy(secrecy);
        if !self.is_joined() {
            self.seeds.retry(&mut self.rt, Duration::ZERO);
        }
    }

    /// Replies with this node's identity, and with the holder of the sender's name if it is taken.
    pub(super) fn on_hello(&mut self, to: Via, joiner: &Identity, name: &Name, challenge: u64) {
        if !self.rt.is_running() {
            return;
        }
        self.broadcaster.events.history.fix_start();
        if joiner.node != self.config.id && *name == self.config.name {
            self.rt.stats.name_conflicts += 1;
        }
        // Between two joining nodes the lower id gets the name; otherwise each would refuse the other.
        let holder = (self.table.holder_of(name, joiner.node))
            .filter(|holder| *holder < joiner.node || !self.gate.is_closed());
        let welcome = proto::Welcome {
            identity: self.swim.identity().to_bytes(),
            challenge,
            holder: holder.map(|node| Life::unversioned(node, self.config.generation).into()),
            ..proto::Welcome::default()
        };
        self.rt.send_message(to, kind::WELCOME, &welcome);
        if self.gate.should_ask_back(&self.rt) {
            let hello = self.seeds.hello(&mut self.rt, &self.table);
            self.rt.send_message(to, kind::HELLO, &hello);
        }
    }

    /// Announces this node to a seed that has identified itself, and starts a sync with it.
    pub(super) fn on_welcome(
        &mut self,
        from: Via,
        seed: Identity,
        challenge: u64,
        holder: Option<NodeId>,
    ) {
        let rt = &mut self.rt;
        if !rt.is_running() || !self.seeds.on_welcome(rt, from.address(), challenge) {
            return;
        }
        if let Some(holder) = holder.filter(|holder| *holder != self.config.id) {
            rt.stats.name_conflicts += 1;
            self.name.refuse(rt, &self.table, holder);
            rt.close_stream(from);
            return;
        }
        if !self.table.is_joined() {
            self.name = NameClaim::default();
            self.limiter.suspend(rt.now);
        }
        // The hellos tried several keys. The welcome uses the seed's primary key, so this node adopts it.
        self.foreign_key = None;
        if let Some(key) = self.inbound.key
            && rt.cipher.prefer(key)
        {
            rt.emit(Output::PrimaryKeyChanged { key });
        }
        if !self.gate.is_open() {
            // Only the seed's packets after this welcome are known to be fresh.
            self.replays.reject_earlier(seed.node);
        }
        self.gate.on_welcome(rt, seed.node);
        let effects = self.swim.announce(seed);
        self.apply_effects(effects);
        self.broadcaster.events.history.await_start();
        let (rt, table) = (&mut self.rt, &self.table);
        match from {
            Via::Datagram(address) => sync::open(rt, table, &self.broadcaster, address),
            Via::Stream(..) => sync::send_digest(rt, table, &self.broadcaster, from),
        }
        self.push_pull.accelerate(rt);
    }

    /// Contacts a random failed member. If it is alive, it learns that it was declared dead and refutes
    /// that.
    pub(super) fn reconnect(&mut self) {
        let failed: Vec<_> = match self.table.has_departed() {
            true => (self.table.others())
                .filter(|row| row.member().status == MemberStatus::Failed)
                .map(Row::identity)
                .collect(),
            false => Vec::new(),
        };
        if !failed.is_empty() && self.rt.is_running() {
            let chosen = failed[self.rt.rng.below(failed.len() as u64) as usize];
            let effects = self.swim.announce(chosen);
            self.apply_effects(effects);
            self.table.notify_dead(&mut self.rt, chosen);
            self.rt.stats.reconnects += 1;
        }
        self.rt
            .set_timer(Timer::Reconnect, self.rt.timing.reconnect);
    }
}
