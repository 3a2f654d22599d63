//! This master's pending commands.
//!
//! Each is retried under one request id, across changes of leader, until this replica applies it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::{Bug, Bugs, Generation, Instant, NodeId, RequestId};
use shoal_ledger::ModuleNumber;

use crate::input::{Ask, Conn};
use crate::limits::OUTSTANDING;
use crate::peer::Forwarded;

/// How long an unanswered command waits before it is sent again. Ours.
const RETRY: Duration = Duration::from_millis(500);

/// What waits for the outcome of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waiter {
    /// A client's request.
    Ask(Ask),
    /// A request to the coordination store.
    Kv(Ask),
    /// An agent's hello.
    Session(Conn),
    /// A framework's subscription.
    Stream(Conn),
    /// Nothing. The command records an observation, and is retried under any leader until it is applied.
    Fact,
    /// The leader that made this decision. The command is dropped when its term ends.
    Decision(Decision),
}

/// The kind of a leader's decision, which determines what follows its commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// A call of a built-in framework.
    BuiltIn,
    /// The removal of a timed-out framework or of a drained agent.
    Removal,
    /// A tick of services or jobs.
    Tick,
    /// A decision that needs no follow-up.
    Other,
}

/// One command that is not applied yet.
#[derive(Clone, Debug)]
pub struct Outstanding {
    pub forwarded: Forwarded,
    pub waiter: Waiter,
    /// When the request times out. Facts and decisions never do.
    pub expires: Instant,
    resend: Instant,
    sent: bool,
    /// Whether it is of a [`crate::Request::Fenced`].
    is_fenced: bool,
}

/// The commands of this master that are not applied yet.
///
/// # Invariants
/// - counters ascend in the order of submission;
/// - at most [`OUTSTANDING`] requests and repeated reports are pending. Facts and decisions can exceed that by a few
///   per agent and framework.
#[derive(Debug)]
pub struct Proposals {
    node: NodeId,
    generation: Generation,
    counter: u64,
    outstanding: BTreeMap<u64, Outstanding>,
    unsent: Vec<u64>,
    bugs: Bugs,
}

impl Proposals {
    pub fn new(node: NodeId, generation: Generation, bugs: Bugs) -> Proposals {
        Proposals {
            node,
            generation,
            counter: 0,
            outstanding: BTreeMap::new(),
            unsent: Vec::new(),
            bugs,
        }
    }

    /// Whether another one may be submitted.
    pub fn has_room(&self) -> bool {
        self.outstanding.len() < OUTSTANDING
    }

    /// The number of commands submitted so far.
    pub fn submitted(&self) -> u64 {
        self.counter
    }

    /// Whether this generation of this node issued the id.
    pub fn is_ours(&self, request: RequestId) -> bool {
        request.node == self.node && request.generation == self.generation
    }

    /// The lowest counter that is not answered; all below are settled.
    pub fn lowest(&self) -> u64 {
        self.outstanding
            .keys()
            .next()
            .copied()
            .unwrap_or(self.counter + 1)
    }

    /// Takes a command; it is sent with the next [`Proposals::take_unsent`].
    pub fn submit(
        &mut self,

        (module, body): (ModuleNumber, Bytes),
        waiter: Waiter,
        expires: Instant,
    ) -> RequestId {
        self.counter += 1;
        let request = RequestId {
            node: self.node,
            generation: self.generation,
            counter: self.counter,
        };
        let forwarded = Forwarded {
            request,
            principal: None,
            module,
            body,
        };
        let outstanding = Outstanding {
            forwarded,
            waiter,
            expires,
            resend: Instant::ZERO,
            sent: false,
            is_fenced: false,
        };
        self.outstanding.insert(self.counter, outstanding);
        self.unsent.push(self.counter);
        request
    }

    /// The command was applied, or refused by the leader.
    pub fn settle(&mut self, request: RequestId) -> Option<Outstanding> {
        if !self.is_ours(request) {
            return None;
        }
        self.outstanding.remove(&request.counter)
    }

    /// The pending requests, to look up in a restored state.
    pub fn waiting(&self) -> impl Iterator<Item = RequestId> + '_ {
        self.outstanding
            .values()
            .map(|outstanding| outstanding.forwarded.request)
    }

    /// Marks every command for sending to the new leader.
    pub fn leader_changed(&mut self) {
        self.unsent = self.outstanding.keys().copied().collect();
        for outstanding in self.outstanding.values_mut() {
            outstanding.sent = false;
        }
    }

    /// Ties the command that `ask` has just submitted, if there is one, to this master's leadership.
    pub fn fence(&mut self, ask: Ask) {
        if let Some(last) = self.outstanding.get_mut(&self.counter) {
            last.is_fenced |= last.waiter == Waiter::Ask(ask);
        }
    }

    /// Whether a fenced command has timed out and can still be applied.
    pub fn has_overdue(&self) -> bool {
        let mut all = self.outstanding.values();
        all.any(|it| it.is_fenced && it.expires == Instant::NEVER)
    }

    /// Removes the decisions and the fenced commands of a master that no longer leads, and returns their waiters.
    pub fn end_leadership(&mut self) -> Vec<Waiter> {
        let void = self.outstanding.extract_if(.., |_, it| {
            it.is_fenced || matches!(it.waiter, Waiter::Decision(_))
        });
        void.map(|(_, it)| it.waiter).collect()
    }

    /// Times out the commands that a client waits for. Facts and decisions stay.
    pub fn take_requests(&mut self) -> Vec<Outstanding> {
        let asked = self.outstanding.iter();
        let asked = asked.filter(|(_, it)| it.expires != Instant::NEVER);
        self.time_out(asked.map(|(counter, _)| *counter).collect())
    }

    /// Removes commands whose clients stop waiting. A fenced one stays as a decision until its outcome is known.
    fn time_out(&mut self, counters: Vec<u64>) -> Vec<Outstanding> {
        let take = |counter| {
            let taken = self.outstanding.remove(&counter)?;
            if taken.is_fenced {
                let overdue = Outstanding {
                    waiter: Waiter::Decision(Decision::Other),
                    expires: Instant::NEVER,
                    ..taken.clone()
                };
                self.outstanding.insert(counter, overdue);
            }
            Some(taken)
        };
        counters.into_iter().filter_map(take).collect()
    }

    /// Takes the commands to send to the leader, in order.
    pub fn take_unsent(&mut self, now: Instant) -> Vec<Forwarded> {
        let mut taken = Vec::with_capacity(self.unsent.len());
        for counter in std::mem::take(&mut self.unsent) {
            if let Some(outstanding) = self.outstanding.get_mut(&counter) {
                outstanding.sent = true;
                outstanding.resend = now + RETRY;
                taken.push(outstanding.forwarded.clone());
            }
        }
        if self.bugs.has(Bug::ForgetRequestIds) {
            for forwarded in &mut taken {
                self.counter += 1;
                forwarded.request.counter = self.counter;
            }
        }
        taken
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Schedules the due retries, and returns the commands that have timed out.
    pub fn expire(&mut self, now: Instant) -> Vec<Outstanding> {
        let mut expired = Vec::new();
        for (counter, outstanding) in &mut self.outstanding {
            if outstanding.expires <= now {
                expired.push(*counter);
            } else if outstanding.sent && outstanding.resend <= now {
                outstanding.sent = false;
                self.unsent.push(*counter);
            }
        }
        self.time_out(expired)
    }
}
