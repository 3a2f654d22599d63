//! Joining by address only: a seed is asked who it is, and announced to once that is known; and
//! looking for members that failed.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Name, NodeId};

use crate::config::timing;
use crate::io::Output;
use crate::limits;
use crate::machine::{Membership, Phase};
use crate::members::table::Row;
use crate::runtime::schedule::Timer;
use crate::runtime::streams::Via;
use crate::wire::identity::Identity;
use crate::wire::keyring::Secrecy;
use crate::wire::message::{Life, kind, wire};

impl Membership {
    /// Knows these members from the start, as if it had synchronised with who made them: a world of
    /// thousands need not begin with all of them joining. Who is known already, or does not fit, is
    /// passed over; nothing is told.
    pub fn acquaint<'a>(&mut self, members: impl IntoIterator<Item = &'a Arc<Member>>) {
        let room = limits::MEMBERS - self.table.len();
        let new = members.into_iter().filter(|member| {
            member.status == MemberStatus::Alive && self.table.get(member.id).is_none()
        });
        let new: Vec<_> = new.take(room).map(Arc::clone).collect();
        self.table.acquaint(self.now, &new);
        let identities = new.iter().map(|member| Identity {
            node: member.id,
            generation: member.generation,
            renewal: 0,
            place: member.gossip.into(),
        });
        let wanted = self.swim.acquaint(identities);
        self.absorb(wanted);
        self.settle();
    }

    /// Adds seeds and asks them at once, and all others that are no members.
    pub(crate) fn join(&mut self, seeds: Vec<SocketAddr>) {
        if self.phase != Phase::Running {
            return;
        }
        for seed in seeds {
            if seed == self.config.gossip {
                continue;
            }
            if !self.seeds.contains(&seed) {
                if self.seeds.len() == limits::SEEDS && !self.forget_seed() {
                    self.stats.seeds_ignored += 1;
                    continue;
                }
                self.seeds.push(seed);
            }
            self.unanswered.insert(seed, timing::QUICK_ASKS);
        }
        if !self.seeds.is_empty() {
            self.stand_outside();
            self.schedule.hasten(self.now, Timer::Join);
        }
    }

    /// Makes room for a seed: the oldest one goes that was asked and is no living member.
    fn forget_seed(&mut self) -> bool {
        let dead = (self.seeds.iter())
            .position(|seed| !self.unanswered.contains_key(seed) && !self.is_up(*seed));
        dead.map(|at| self.seeds.remove(at)).is_some()
    }

    /// Whether a living member has this address.
    fn is_up(&self, address: SocketAddr) -> bool {
        let mut up = self.table.rows().filter(|row| row.is_up());
        up.any(|row| row.member().gossip == address)
    }

    /// Once the last living member is lost, the seeds are asked again soon, and often at first.
    pub(crate) fn note_company(&mut self) {
        let alone = self.table.others_up() == 0;
        if alone && self.in_company && self.phase == Phase::Running && !self.seeds.is_empty() {
            self.asked_in_vain = 0;
            self.schedule
                .hasten(self.now + self.timing.join, Timer::Join);
        }
        if !alone && !self.in_company {
            self.strangers.open(self.now);
        }
        self.in_company = !alone;
    }

    /// Takes other keys. Whoever did not answer may do so by one of them.
    pub(crate) fn set_secrecy(&mut self, secrecy: Secrecy) {
        self.seal.set_secrecy(secrecy);
        if !self.is_joined() && self.phase == Phase::Running && !self.seeds.is_empty() {
            self.asked_in_vain = 0;
            self.schedule.hasten(self.now, Timer::Join);
        }
    }

    /// Asks who it is every seed that is not the address of a living member, or was just given.
    pub(crate) fn ask_seeds(&mut self) {
        if self.phase != Phase::Running {
            return;
        }
        self.challenges = [self.dice.next_u64(), self.challenges[0]];
        let hello = self.hello();
        let strangers = self.strange_seeds();
        // Where datagrams do not get through, a stream may; and where the key was changed while this node was
        // away, another one of its own opens the door.
        let by_stream = !self.is_joined() && self.asked_in_vain > 0;
        self.seal.take_turn(self.asked_in_vain);
        self.asked_in_vain = self.asked_in_vain.saturating_add(1);
        for seed in strangers {
            self.send_message(seed, kind::HELLO, &hello);
            let again = (self.unanswered.get(&seed)).is_some_and(|left| *left < timing::QUICK_ASKS);
            if by_stream || again {
                self.open_join(seed, &hello);
            }
        }
        self.seal.take_turn(0);
        self.unanswered.retain(|_, left| {
            *left -= 1;
            *left > 0
        });
        let time = match (self.is_joined(), self.unanswered.is_empty()) {
            (false, _) => self.timing.join_in(self.asked_in_vain),
            (true, false) => self.timing.join,
            (true, true) => self.timing.join_again,
        };
        self.set_timer(Timer::Join, time);
    }

    /// Seeds that are not the address of a living member, or were just given.
    fn strange_seeds(&self) -> Vec<SocketAddr> {
        let mut absent: BTreeSet<SocketAddr> = self.seeds.iter().copied().collect();
        for row in self.table.rows().filter(|row| row.is_up()) {
            if absent.is_empty() {
                break;
            }
            absent.remove(&row.member().gossip);
        }
        let strange =
            |seed: &&SocketAddr| self.unanswered.contains_key(*seed) || absent.contains(*seed);
        self.seeds.iter().filter(strange).copied().collect()
    }

    /// "Who are you?", with the challenge of this round.
    pub(crate) fn hello(&mut self) -> wire::Hello {
        if self.challenges[0] == 0 {
            self.challenges[0] = self.dice.next_u64();
        }
        wire::Hello {
            identity: self.swim.identity().to_bytes(),
            name: self.config.name.as_str().to_owned(),
            challenge: self.challenges[0],
            seeks: None,
        }
    }

    /// Says who this node is, or that the asker's name is taken.
    pub(crate) fn answer_hello(&mut self, to: Via, asker: &Identity, name: &Name, challenge: u64) {
        if self.phase != Phase::Running {
            return;
        }
        self.talk.events.settle();
        if asker.node != self.config.id && *name == self.config.name {
            self.stats.name_conflicts += 1;
        }
        // Of two that are both outside the lower id has the name, or neither would get in.
        let holder = (self.table.holder_of(name, asker.node))
            .filter(|holder| *holder < asker.node || !self.entering.is_outside());
        let welcome = wire::Welcome {
            identity: self.swim.identity().to_bytes(),
            challenge,
            holder: holder.map(|node| {
                let generation = self.config.generation;
                wire::Life::from(Life {
                    node,
                    generation,
                    version: 0,
                })
            }),
            ..wire::Welcome::default()
        };
        self.send_message(to, kind::WELCOME, &welcome);
        self.ask_back(to);
    }

    /// A seed said who it is: announce to it and ask for all it knows.
    pub(crate) fn take_welcome(
        &mut self,
        from: Via,
        seed: Identity,
        challenge: u64,
        holder: Option<NodeId>,
    ) {
        let asked = challenge != 0 && self.challenges.contains(&challenge);
        if !asked || self.phase != Phase::Running {
            return;
        }
        let address = from.address();
        if self.unanswered.remove(&address).is_some() {
            let answered = Output::SeedAnswered { seed: address };
            self.outputs.push_back(answered);
        }
        match holder {
            Some(holder) if holder != self.config.id => {
                self.asked_in_vain = 0;
                self.stats.name_conflicts += 1;
                self.refuse_name(holder);
                self.end_exchange(from);
            }
            Some(_) | None => {
                if !self.is_joined() {
                    self.name_holder = None;
                    self.strangers.open(self.now);
                }
                self.seal_as_welcomed();
                self.be_welcomed(seed.node);
                let wanted = self.swim.announce(seed);
                self.absorb(wanted);
                self.quick_syncs = timing::QUICK_SYNCS;
                self.talk.events.await_begin();
                self.asked_in_vain = 0;
                match from {
                    Via::Datagram(address) => self.open_sync(address),
                    Via::Stream(..) => self.send_digest(from),
                }
                let soon = timing::jittered(&mut self.dice, self.timing.sync_quick);
                self.schedule.hasten(self.now + soon, Timer::Sync);
            }
        }
    }

    /// Seals as the seed does: it was asked by several keys, and lives by the one that it answers with.
    fn seal_as_welcomed(&mut self) {
        self.foreign_key = None;
        if let Some(key) = self.opened_with
            && self.seal.prefer(key)
        {
            self.outputs.push_back(Output::SealsWith { key });
        }
    }

    /// Announces to a random failed member: if it lives, it hears that it is held for dead, and
    /// says so.
    pub(crate) fn reconnect(&mut self) {
        let failed: Vec<_> = match self.table.has_gone() {
            true => (self.table.others())
                .filter(|row| row.member().status == MemberStatus::Failed)
                .map(Row::identity)
                .collect(),
            false => Vec::new(),
        };
        if !failed.is_empty() && self.phase == Phase::Running {
            let chosen = failed[self.dice.below(failed.len() as u64) as usize];
            let wanted = self.swim.announce(chosen);
            self.absorb(wanted);
            self.tell_dead(chosen);
            self.stats.reconnects += 1;
        }
        self.set_timer(Timer::Reconnect, self.timing.reconnect);
    }
}
