//! The two ways in which a node stops: a graceful leave, or being superseded by another process.

use std::time::Duration;

use foca::State;
use shoal_api::Generation;
use shoal_api::member::{MemberEvent, MemberStatus};

use super::Membership;
use crate::detector::{Suspicions, Witness};
use crate::io::Output;
use crate::members::Topic;
use crate::runtime::{Phase, Timer};

impl Membership {
    /// Announces the intent to leave, so that members record this node as left and not as failed.
    pub(super) fn begin_leaving(&mut self) {
        if !self.rt.is_running() {
            return;
        }
        self.rt.phase = Phase::Leaving;
        let now = self.rt.now;
        let life = self.table.me().life();
        let event = self.table.set_leaving(now, life);
        self.rt
            .emit(Output::Event(event.expect("it was not leaving before")));
        self.notices
            .spread(&mut self.rt, &self.table, Topic::Leaving, life);
        self.gossip_queues();
        let time = match self.is_joined() {
            true => self.rt.timing.leave_spread,
            false => Duration::ZERO,
        };
        self.rt.schedule.set(now + time, Timer::Leave);
    }

    /// Declares this node down in SWIM, and lingers to gossip that.
    pub(super) fn leave(&mut self) {
        self.rt.phase = Phase::Lingering;
        let me = self.table.me_mut();
        me.state = State::Down;
        me.member_mut().status = MemberStatus::Left;
        let member = me.member().clone();
        self.rt
            .emit(Output::Event(MemberEvent::StatusChanged(member)));
        let effects = self.swim.leave();
        self.apply_effects(effects);
        if !self.is_joined() {
            self.end_leaving();
        } else {
            self.rt
                .schedule
                .set(self.rt.now + self.rt.timing.leave_linger, Timer::Ended);
            self.rt
                .schedule
                .hasten(self.rt.now + self.rt.timing.gossip, Timer::Gossip);
        }
    }

    pub(super) fn end_leaving(&mut self) {
        self.silence();
        self.left = true;
        self.rt.emit(Output::Left);
    }

    pub(super) fn end_superseded(&mut self, by: Generation) {
        self.silence();
        self.rt.emit(Output::Superseded { by });
    }

    fn silence(&mut self) {
        self.rt.phase = Phase::Ended;
        self.rt.schedule.clear();
        self.suspicions = Suspicions::default();
        self.witness = Witness::default();
    }
}
