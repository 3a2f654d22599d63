//! Suspicion confirmation: before and during a suspicion, a few witnesses try to reach the target.
//!
//! ```text
//! requester: doubt ─► witness: call ─► target
//!                     witness ◄─ here ─ target           the requester receives: here
//!                     three calls are unanswered         the requester receives: confirm
//! ```
//!
//! A call to a suspect carries the suspicion and its incarnation, so the suspect learns of it first and refutes it
//! in the answer. The requester draws a nonce per round, so a late or replayed answer cannot complete a probe.
//!
//! The relay of an indirect ping sends a nack if the target is silent, which shows the requester that its own
//! network works. Source: Lifeguard (nack, buddy system).

use std::net::SocketAddr;

use shoal_api::{Instant, NodeId};

use super::Health;
use crate::limits;
use crate::members::Table;
use crate::runtime::{Runtime, Timer};
use crate::wire::{Doubt, Identity, Report, kind, proto};

/// Members asked per round.
const WITNESSES: usize = 5;
/// Unanswered calls after which a witness confirms.
const CALLS: u32 = 3;
/// A witness with a higher local health score does not confirm, because the fault may be its own.
const MAX_SCORE: u32 = 3;

/// Asks random members to check `identity`. Returns the round that their reports will carry.
pub(super) fn ask(
    rt: &mut Runtime,
    table: &Table,
    identity: Identity,
    incarnation: u16,
    suspected: bool,
) -> u32 {
    let round = (rt.rng.next_u64() as u32).max(1);
    let doubt = proto::Doubt {
        identity: identity.to_bytes(),
        incarnation: u32::from(incarnation),
        suspected,
        round,
    };
    let mut witnesses = table.choose_up(WITNESSES + 1, &mut rt.rng);
    witnesses.retain(|witness| witness.node != identity.node);
    witnesses.truncate(WITNESSES);
    for witness in witnesses {
        rt.send_message(witness.address(), kind::DOUBT, &doubt);
    }
    round
}

#[derive(Clone, Debug)]
enum Request {
    Check {
        requester: SocketAddr,
        doubt: Doubt,
        calls: u32,
    },
    /// An indirect ping, which `foca` sends. It is tracked only for the nack.
    Relay {
        requester: Identity,
        target: NodeId,
        number: u8,
    },
}

/// The checks and indirect pings that this node performs for other members.
#[derive(Debug, Default)]
pub(crate) struct Witness {
    /// Each with its deadline. Beyond [`limits::WITNESS_REQUESTS`], a request is ignored as if its datagram had been lost.
    open: Vec<(Instant, Request)>,
}

impl Witness {
    /// Starts a check for another member.
    pub fn on_doubt(&mut self, rt: &mut Runtime, requester: SocketAddr, doubt: Doubt) {
        if self.open.len() < limits::WITNESS_REQUESTS {
            self.call(rt, requester, doubt, 1);
            self.arm(rt);
        }
    }

    fn call(&mut self, rt: &mut Runtime, requester: SocketAddr, doubt: Doubt, calls: u32) {
        debug_assert!(calls <= CALLS && self.open.len() < limits::WITNESS_REQUESTS);
        let to = doubt.identity.address();
        rt.send_message(to, kind::CALL, &proto::Doubt::from(doubt));
        let check = Request::Check {
            requester,
            doubt,
            calls,
        };
        self.open.push((rt.now + rt.timing.witness / CALLS, check));
    }

    /// Forwards a target's answer to the members that asked for it.
    pub fn on_reached(&mut self, rt: &mut Runtime, report: Report) {
        self.open.retain(|(_, request)| match request {
            Request::Check {
                requester, doubt, ..
            } if doubt.round == report.round && doubt.identity.node == report.identity.node => {
                let here = proto::Here::new(report.identity, report.incarnation, report.round);
                rt.send_message(*requester, kind::HERE, &here);
                false
            }
            Request::Check { .. } | Request::Relay { .. } => true,
        });
    }

    /// Schedules the nack for an indirect ping.
    pub fn on_ping_req(
        &mut self,
        rt: &mut Runtime,
        requester: Identity,
        target: NodeId,
        number: u8,
    ) {
        if self.open.len() < limits::WITNESS_REQUESTS {
            // The last fifth of the requester's timeout is left for the nack to arrive.
            let due = rt.now + rt.timing.indirect * 4 / 5;
            let relay = Request::Relay {
                requester,
                target,
                number,
            };
            self.open.push((due, relay));
            self.arm(rt);
        }
    }

    /// Cancels the nack for an indirect ping that `from` has answered.
    pub fn on_indirect_ack(&mut self, to: NodeId, from: NodeId, acked: u8) {
        self.open.retain(|(_, request)| {
            !matches!(request, Request::Relay { requester, target, number }
                if requester.node == to && *target == from && *number == acked)
        });
    }

    fn arm(&self, rt: &mut Runtime) {
        if let Some(next) = self.open.iter().map(|(due, _)| *due).min() {
            rt.schedule.replace(next, Timer::Witness);
        }
    }

    /// Repeats calls, and reports the targets that stayed silent.
    pub fn on_timer(&mut self, rt: &mut Runtime, health: Health) {
        let due: Vec<_> = self.open.extract_if(.., |(at, _)| *at <= rt.now).collect();
        for (_, request) in due {
            match request {
                Request::Relay {
                    requester, number, ..
                } => {
                    let number = u32::from(number);
                    rt.send_message(requester.address(), kind::NACK, &proto::Nack { number });
                }
                Request::Check {
                    requester,
                    doubt,
                    calls,
                } => {
                    if calls < CALLS {
                        self.call(rt, requester, doubt, calls + 1);
                    } else if health.score() <= MAX_SCORE {
                        let report =
                            proto::Here::new(doubt.identity, doubt.incarnation, doubt.round);
                        rt.send_message(requester, kind::CONFIRM, &report);
                    }
                }
            }
        }
        self.arm(rt);
    }
}
