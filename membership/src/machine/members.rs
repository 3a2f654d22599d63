//! Changes to the member table outside SWIM: metadata, leave notices, reaping and an operator's removals.

use std::net::SocketAddr;
use std::sync::Arc;

use shoal_api::NodeId;
use shoal_api::member::{Member, MemberEvent, MemberStatus};

use super::Membership;
use crate::io::Output;
use crate::limits;
use crate::members::{Row, Topic};
use crate::runtime::{Phase, Timer};
use crate::wire::{Identity, Life, Meta, NodeTags, proto};

impl Membership {
    /// Adds live members as if a sync had brought them, so that a simulation of thousands can skip the
    /// joins. Skips members that are known or do not fit, and emits no member events.
    pub fn preload<'a>(&mut self, members: impl IntoIterator<Item = &'a Arc<Member>>) {
        let room = limits::MEMBERS - self.table.len();
        let new = members.into_iter().filter(|member| {
            member.status == MemberStatus::Alive && self.table.get(member.id).is_none()
        });
        let new: Vec<_> = new.take(room).map(Arc::clone).collect();
        self.table.preload(self.rt.now, &new);
        let identities =
            (new.iter()).map(|member| Identity::new(member.id, member.generation, member.gossip));
        let effects = self.swim.preload(identities);
        self.apply_effects(effects);
        self.finish_step();
    }

    /// Emits a member event, after updating the metadata fetches and the name claim.
    pub(super) fn emit_event(&mut self, event: MemberEvent) {
        let (rt, table) = (&mut self.rt, &mut self.table);
        match &event {
            MemberEvent::Joined(member) => {
                self.fetcher.request(rt.now, table, member.id, 1, None);
                self.name.check(rt, table, member.id);
            }
            MemberEvent::StatusChanged(member) => {
                if matches!(member.status, MemberStatus::Failed | MemberStatus::Left) {
                    self.name.release(member.id);
                }
            }
            MemberEvent::Updated(member) => self.name.check(rt, table, member.id),
            MemberEvent::Reaped(_) => {}
        }
        rt.emit(Output::Event(event));
    }

    pub(super) fn set_tags(&mut self, tags: NodeTags) {
        let tags = tags.into_tags();
        let me = self.table.me_mut();
        if me.member().tags == tags || self.rt.phase == Phase::Ended {
            return;
        }
        me.member_mut().tags = tags;
        me.version += 1;
        let (member, life) = (me.member().clone(), me.life());
        self.rt.set_version(life.version);
        self.rt.emit(Output::Event(MemberEvent::Updated(member)));
        self.notices
            .spread(&mut self.rt, &self.table, Topic::Version, life);
    }

    pub(super) fn on_news(&mut self, from: SocketAddr, held: Vec<Life>, leaving: Vec<Life>) {
        for life in held.iter().chain(&leaving) {
            if life.node == self.config.id && life.generation > self.config.generation {
                self.end_superseded(life.generation);
                return;
            }
        }
        for life in leaving {
            self.on_leaving(life);
        }
        for life in held {
            self.fetcher
                .on_version(&self.rt, &mut self.table, life, from);
        }
    }

    /// Records a member's intent to leave, and gossips it if it is new.
    pub(super) fn on_leaving(&mut self, life: Life) {
        if life.node == self.config.id {
            return;
        }
        if let Some(event) = self.table.set_leaving(self.rt.now, life) {
            self.emit_event(event);
            self.notices
                .spread(&mut self.rt, &self.table, Topic::Leaving, life);
        }
    }

    /// Stores metadata, and advertises its version. The first fetch for a generation is not advertised:
    /// every node fetches it anyway, and a cluster that starts or merges would flood the queue.
    pub(super) fn on_meta(&mut self, meta: &Meta) {
        let first = (self.table.get(meta.life.node)).is_none_or(|row| row.version == 0);
        if let Some(event) = self.table.set_meta(meta) {
            self.emit_event(event);
            if !first {
                self.notices
                    .spread(&mut self.rt, &self.table, Topic::Version, meta.life);
            }
        }
    }

    /// Forgets the members whose retention has expired, and does the other periodic clean-up.
    pub(super) fn reap(&mut self) {
        if self.table.has_departed() {
            let gone = self.table.others().filter(|row| !row.is_up());
            let expired = gone.filter(|row| {
                row.age(self.rt.now)
                    >= self
                        .config
                        .retention(row.member().status, row.is_short_lived())
            });
            for identity in expired.map(Row::identity).collect::<Vec<_>>() {
                self.forget(identity);
            }
        }
        self.challenges.expire(&mut self.rt);
        self.name.recheck(&mut self.rt, &self.table);
        self.rt.set_timer(Timer::Reap, self.rt.timing.reap);
    }

    /// Removes all state about a departed member.
    fn forget(&mut self, identity: Identity) {
        self.table.remove(identity.node);
        self.swim.forget(identity);
        self.vivaldi.forget(identity.node);
        self.emit_event(MemberEvent::Reaped(identity.node));
    }

    /// Evicts departed members until `count` more members fit, or none is left.
    pub(super) fn make_room(&mut self, count: usize) {
        while self.table.len() + count > limits::MEMBERS {
            let Some(first) = self.table.eviction_candidate(self.rt.now) else {
                return;
            };
            self.forget(first);
            self.rt.stats.members_displaced += 1;
        }
    }

    /// Applies an operator's removal of a departed member, and broadcasts it.
    pub(super) fn remove_member(&mut self, node: NodeId, prune: bool) {
        let Some(row) = self.table.get(node) else {
            return;
        };
        let identity = row.identity();
        if !self.rt.is_running() || !self.on_removal(identity, prune) {
            return;
        }
        let removal = proto::removal(identity, prune);
        self.broadcaster
            .queue
            .spread(&mut self.rt, &self.table, removal);
    }

    /// Applies a removal, unless the member is up or has another identity. Returns whether to forward it.
    pub(super) fn on_removal(&mut self, identity: Identity, prune: bool) -> bool {
        let Some(row) = self.table.get(identity.node) else {
            return prune && self.table.add_tombstone(identity, 0);
        };
        if row.is_up() || row.identity() != identity {
            return false;
        }
        if prune {
            self.table.add_tombstone(identity, row.incarnation);
            self.forget(identity);
            return true;
        }
        let event = self.table.set_removed(identity);
        event.map(|event| self.emit_event(event)).is_some()
    }
}
