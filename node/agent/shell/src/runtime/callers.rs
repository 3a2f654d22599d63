//! Executors of frameworks, between their connections and the agent's loop.

use std::collections::BTreeMap;

use shoal_agent::{
    ExecutorAnswer, ExecutorCall, ExecutorEvent, ExecutorRequest, Input, RequestNumber,
};
use shoal_api::{ExecutorId, FrameworkId};
use shoal_host::backlog::Backlog;
use tokio::sync::{mpsc, oneshot};

use super::tokens::Token;
use crate::limits;

/// Something that comes from an executor.
#[derive(Debug)]
pub enum Visit {
    /// It wants something.
    Call(Box<Caller>),
    /// The connection of its subscription is gone.
    Gone(RequestNumber),
}

/// An executor that wants something.
#[derive(Debug)]
pub struct Caller {
    /// Whose it says to be.
    pub framework: FrameworkId,
    /// Which.
    pub executor: ExecutorId,
    /// By what it proves that.
    pub token: Option<Token>,
    /// What it wants.
    pub call: ExecutorCall,
    /// Told once.
    pub reply: Reply,
}

impl Caller {
    /// Sends it away.
    pub fn refuse(self) {
        // Whoever is gone misses nothing.
        drop(self.reply.send(Err(Stranger)));
    }
}

/// To somebody who waits for an answer.
pub type Reply = oneshot::Sender<Result<Answered, Stranger>>;

/// Somebody who does not prove to be the executor that he names. Nothing happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stranger;

/// The answer to an executor.
#[derive(Debug)]
pub struct Answered {
    /// The number of its request.
    pub number: RequestNumber,
    /// What it is.
    pub answer: ExecutorAnswer,
    /// What follows, for who is subscribed.
    pub events: Option<mpsc::Receiver<ExecutorEvent>>,
}

/// Who waits for an answer, and who listens.
#[derive(Debug, Default)]
pub struct Callers {
    last: u64,
    waiting: BTreeMap<RequestNumber, Reply>,
    streams: BTreeMap<RequestNumber, Stream>,
}

#[derive(Debug)]
struct Stream {
    events: mpsc::Sender<ExecutorEvent>,
    words: Backlog,
}

impl Stream {
    /// Sends an event; false if the executor does not read. A message without room is lost, as any may be.
    fn send(&self, event: ExecutorEvent) -> bool {
        let event = match event {
            ExecutorEvent::Words(data) => match self.words.hold(data) {
                Some(data) => ExecutorEvent::Words(data),
                None => return true,
            },
            other => other,
        };
        self.events.try_send(event).is_ok()
    }
}

impl Callers {
    /// What the agent machine is told of a visit.
    pub fn admit(&mut self, visit: Visit) -> Input {
        match visit {
            Visit::Gone(number) => {
                self.streams.remove(&number);
                Input::ExecutorGone(number)
            }
            Visit::Call(caller) => {
                let Caller {
                    framework,
                    executor,
                    token: _,
                    call,
                    reply,
                } = *caller;
                self.last += 1;
                let number = RequestNumber(self.last);
                self.waiting.insert(number, reply);
                Input::Executor(ExecutorRequest {
                    number,
                    framework,
                    executor,
                    call,
                })
            }
        }
    }

    /// Tells an executor something. One that does not read is cut off, which the machine has to hear.
    #[must_use]
    pub fn tell(&mut self, stream: RequestNumber, event: ExecutorEvent) -> Option<Input> {
        let sent = self.streams.get(&stream).is_none_or(|to| to.send(event));
        (!sent).then(|| {
            self.streams.remove(&stream);
            Input::ExecutorGone(stream)
        })
    }

    /// Ends a stream after what was said on it.
    pub fn hang_up(&mut self, stream: RequestNumber) {
        self.streams.remove(&stream);
    }

    /// Answers a request. If the connection of a new subscription is gone, the machine has to hear it.
    #[must_use]
    pub fn answer(&mut self, number: RequestNumber, answer: ExecutorAnswer) -> Option<Input> {
        let reply = self.waiting.remove(&number)?;
        let mut events = None;
        if answer == ExecutorAnswer::Subscribed {
            let (sender, receiver) = mpsc::channel(limits::EXECUTOR_EVENTS);
            let stream = Stream {
                events: sender,
                words: Backlog::default(),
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
