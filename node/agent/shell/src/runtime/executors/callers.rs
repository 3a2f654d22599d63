//! Passes calls and events between the HTTP connections of custom executors and the agent's loop.

use std::collections::BTreeMap;

use shoal_agent::{
    Agent, ExecutorAnswer, ExecutorCall, ExecutorEvent, ExecutorRequest, Input, RequestNumber,
};
use shoal_api::{ExecutorId, FrameworkId};
use shoal_host::backlog::Backlog;
use tokio::sync::{mpsc, oneshot};

use super::tokens::{Token, Tokens};
use crate::limits;

/// An event on an executor's connection.
#[derive(Debug)]
pub enum ExecutorInput {
    Call(Box<Caller>),
    /// The connection of a subscription has closed.
    Gone(RequestNumber),
}

/// One call of the executor API.
#[derive(Debug)]
pub struct Caller {
    /// With `executor`, the identity that the caller claims.
    pub framework: FrameworkId,
    pub executor: ExecutorId,
    /// Authenticates that claim.
    pub token: Option<Token>,
    pub call: ExecutorCall,
    /// Receives exactly one response.
    pub reply: Reply,
}

impl Caller {
    /// Whether the caller is the executor that it names.
    pub(crate) fn is_authentic(&self, agent: &Agent, tokens: &Tokens) -> bool {
        let (framework, executor) = (&self.framework, &self.executor);
        let container = agent.find_executor(framework, executor).map(|it| it.1);
        tokens.verify(framework, executor, container, self.token.as_ref())
    }

    /// Rejects the call as unauthenticated.
    pub fn refuse(self) {
        // The caller may have disconnected.
        drop(self.reply.send(Err(Unauthenticated)));
    }
}

/// The response channel of one call.
pub type Reply = oneshot::Sender<Result<Answered, Unauthenticated>>;

/// The caller failed to authenticate as the executor that it names. The call had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unauthenticated;

/// The response to an executor's call.
#[derive(Debug)]
pub struct Answered {
    pub number: RequestNumber,
    pub answer: ExecutorAnswer,
    /// The event stream, if the call has subscribed.
    pub events: Option<mpsc::Receiver<ExecutorEvent>>,
}

/// The pending calls and the subscriptions of executors.
#[derive(Debug, Default)]
pub struct Callers {
    last: u64,
    waiting: BTreeMap<RequestNumber, Reply>,
    streams: BTreeMap<RequestNumber, Stream>,
}

#[derive(Debug)]
struct Stream {
    events: mpsc::Sender<ExecutorEvent>,
    messages: Backlog,
}

impl Stream {
    /// Returns false if the executor is not reading. Framework messages are best effort, and are dropped if the
    /// backlog is full.
    fn send(&self, event: ExecutorEvent) -> bool {
        let event = match event {
            ExecutorEvent::Message(data) => match self.messages.hold(data) {
                Some(data) => ExecutorEvent::Message(data),
                None => return true,
            },
            other => other,
        };
        self.events.try_send(event).is_ok()
    }
}

impl Callers {
    /// Registers a call or a disconnection, and returns the input for the state machine.
    pub fn admit(&mut self, visit: ExecutorInput) -> Input {
        match visit {
            ExecutorInput::Gone(number) => {
                self.streams.remove(&number);
                Input::ExecutorGone(number)
            }
            ExecutorInput::Call(caller) => {
                self.last += 1;
                let number = RequestNumber(self.last);
                self.waiting.insert(number, caller.reply);
                Input::Executor(ExecutorRequest {
                    number,
                    framework: caller.framework,
                    executor: caller.executor,
                    call: caller.call,
                })
            }
        }
    }

    /// Sends an event. If the executor is not reading, closes its stream and returns the input that reports this.
    #[must_use]
    pub fn send(&mut self, stream: RequestNumber, event: ExecutorEvent) -> Option<Input> {
        let sent = self.streams.get(&stream).is_none_or(|to| to.send(event));
        (!sent).then(|| {
            self.streams.remove(&stream);
            Input::ExecutorGone(stream)
        })
    }

    /// Closes a stream after its queued events.
    pub fn hang_up(&mut self, stream: RequestNumber) {
        self.streams.remove(&stream);
    }

    /// Answers a call. If a new subscriber has disconnected, returns the input that reports this.
    #[must_use]
    pub fn answer(&mut self, number: RequestNumber, answer: ExecutorAnswer) -> Option<Input> {
        let reply = self.waiting.remove(&number)?;
        let mut events = None;
        if answer == ExecutorAnswer::Subscribed {
            let (sender, receiver) = mpsc::channel(limits::EXECUTOR_EVENTS);
            let stream = Stream {
                events: sender,
                messages: Backlog::default(),
            };
            self.streams.insert(number, stream);
            events = Some(receiver);
        }
        let answered = Answered {
            number,
            answer,
            events,
        };
        let gone = reply.send(Ok(answered)).is_err() && answer == ExecutorAnswer::Subscribed;
        gone.then(|| {
            self.streams.remove(&number);
            Input::ExecutorGone(number)
        })
    }
}
