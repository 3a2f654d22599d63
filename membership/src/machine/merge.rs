//! Merges the entries of a state sync into the member table.
//!
//! A remote "alive" follows SWIM's rules. A remote "dead" for a member that is up here only raises a suspicion and
//! notifies the member, which can refute it. A healed partition therefore fails no member a second time.

use foca::{Member, State};
use shoal_api::member::{MemberEvent, MemberStatus};

use super::Membership;
use crate::io::Output;
use crate::runtime::{Phase, Via};
use crate::wire::{Entry, Life, proto};

impl Membership {
    pub(super) fn on_entries(&mut self, via: Via, entries: Vec<Entry>) {
        let before = self.rt.outputs().len();
        for entry in entries {
            if self.rt.phase == Phase::Ended {
                return;
            }
            self.merge(via, &entry);
        }
        let changed = (self.rt.outputs().iter().skip(before))
            .any(|output| matches!(output, Output::Event(_)));
        if changed && self.rt.phase != Phase::Ended {
            self.rt.stats.syncs_with_changes += 1;
            self.push_pull.accelerate(&mut self.rt);
        }
    }

    fn merge(&mut self, via: Via, entry: &Entry) {
        let identity = entry.identity;
        if identity.node == self.config.id {
            if identity.supersedes(&self.swim.identity()) {
                self.end_superseded(identity.generation);
            } else if entry.gone {
                self.refute(identity, entry.incarnation);
            }
            return;
        }
        let unknown = self.table.get(identity.node).is_none();
        if unknown && !self.table.was_pruned(&identity) && !self.limiter.admit(&mut self.rt, via) {
            return;
        }
        if !entry.gone && !self.table.fits(identity.node) {
            self.make_room(1);
        }
        if !self.table.fits(identity.node) {
            self.rt.stats.updates_skipped += 1;
            return;
        }
        let row = self.table.get(identity.node);
        let is_newer = row.is_some_and(|row| entry.incarnation > row.incarnation);
        let known = row.map(|row| (row.identity(), row.is_up()));
        match known {
            None if entry.gone && self.table.was_pruned(&identity) => {
                // The peer has missed the prune.
                let removal = proto::removal(identity, true);
                self.broadcaster
                    .queue
                    .spread(&mut self.rt, &self.table, removal);
            }
            None if entry.gone => self.merge_unknown_departed(entry),
            None => self.merge_alive(entry),
            Some((held, _)) if identity < held => return,
            Some((held, up)) => match (entry.gone, up) {
                (true, true) => self.merge_departed(entry),
                (true, false) if identity > held => {
                    self.apply_update(Member::new(identity, entry.incarnation, State::Down), false);
                }
                (false, false) if identity == held && !is_newer => {
                    self.table.notify_dead(&mut self.rt, identity);
                }
                (true, false) => {}
                (false, true | false) => self.merge_alive(entry),
            },
        }
        if entry.leaving {
            self.on_leaving(Life::unversioned(identity.node, identity.generation));
        }
        if entry.removed
            && let Some(event) = self.table.set_removed(identity)
        {
            self.emit_event(event);
        }
        if let Some(meta) = &entry.meta {
            self.on_meta(meta);
        }
    }

    /// Adds an unknown departed member, for the remainder of its retention.
    fn merge_unknown_departed(&mut self, entry: &Entry) {
        let status = match entry.leaving || entry.removed {
            true => MemberStatus::Left,
            false => MemberStatus::Failed,
        };
        if entry.age >= self.config.retention(status, entry.brief) {
            return;
        }
        let mut event = self.table.insert_departed(self.rt.now, entry);
        // The event includes the name, by which operators know the member.
        if let Some(MemberEvent::Updated(member)) =
            (entry.meta.as_ref()).and_then(|meta| self.table.set_meta(meta))
        {
            event = MemberEvent::StatusChanged(member);
        }
        self.emit_event(event);
        let down = Member::new(entry.identity, entry.incarnation, State::Down);
        let effects = self.swim.apply(down, false);
        self.apply_effects(effects);
    }

    fn merge_alive(&mut self, entry: &Entry) {
        let alive = Member::new(entry.identity, entry.incarnation, State::Alive);
        // The members on this side of a partition also consider it dead, so a revival is gossiped.
        let is_revived = (self.table.get(entry.identity.node)).is_some_and(|row| !row.is_up());
        self.apply_update(alive, is_revived);
    }

    /// Handles a peer's claim that a member that is up here has departed.
    fn merge_departed(&mut self, entry: &Entry) {
        let identity = entry.identity;
        if entry.leaving {
            self.on_leaving(Life::unversioned(identity.node, identity.generation));
            self.apply_update(Member::new(identity, u16::MAX, State::Down), true);
            return;
        }
        let row = self.table.get(identity.node).expect("the member is up");
        let same = row.identity() == identity;
        if same && (row.is_suspect() || row.incarnation > entry.incarnation) {
            return;
        }
        let incarnation = match same {
            true => row.incarnation,
            false => entry.incarnation,
        };
        self.table.notify_dead(&mut self.rt, identity);
        self.suspect(identity, incarnation);
    }
}
