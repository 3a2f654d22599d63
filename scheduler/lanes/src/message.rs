//! The messages between a placer and a worker, as Protocol Buffers. Fields and variants are only ever added.

use std::fmt;

use prost::{DecodeError, Message};

use crate::limits;

/// The random id of a batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct BatchId {
    #[prost(fixed64, tag = "1")]
    high: u64,
    #[prost(fixed64, tag = "2")]
    low: u64,
}

impl From<u128> for BatchId {
    fn from(id: u128) -> BatchId {
        let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).expect("it is masked");
        BatchId {
            high: half(id >> 64),
            low: half(id),
        }
    }
}

impl From<BatchId> for u128 {
    fn from(id: BatchId) -> u128 {
        (u128::from(id.high) << 64) | u128::from(id.low)
    }
}

impl fmt::Display for BatchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.high, self.low)
    }
}

/// One attempt of a task. It starts at most once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Attempt {
    /// The task's batch.
    #[prost(message, required, tag = "1")]
    pub batch: BatchId,
    /// The task's position in the batch, from 0.
    #[prost(uint32, tag = "2")]
    pub index: u32,
    /// The number of earlier attempts.
    #[prost(uint32, tag = "3")]
    pub number: u32,
}

/// What each task of a batch runs.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Work {
    /// The program and its arguments. A lane with a fixed command appends all of them to that command.
    #[prost(string, repeated, tag = "1")]
    pub arguments: Vec<String>,
    /// Joins the arguments with spaces and runs them with `sh -c`. A lane with a fixed command ignores it.
    #[prost(bool, tag = "2")]
    pub is_shell: bool,
    /// Environment variables. A worker refuses those that the lane sets, and all if its command is fixed.
    #[prost(btree_map = "string, string", tag = "3")]
    pub environment: std::collections::BTreeMap<String, String>,
    /// Shortens the lane's timeout.
    #[prost(uint64, optional, tag = "4")]
    pub timeout_ms: Option<u64>,
}

impl Work {
    /// Checks what does not depend on the lane.
    ///
    /// # Errors
    /// Describes the problem.
    pub fn validate(&self) -> Result<(), String> {
        if self.encoded_len() > limits::WORK_BYTES {
            let most = limits::WORK_BYTES;
            return Err(format!(
                "the arguments and environment variables exceed {most} bytes"
            ));
        }
        let mut names = self.environment.keys();
        if let Some(name) = names.find(|name| name.is_empty() || name.contains(['=', '\0'])) {
            return Err(format!(
                "{name:?} is not a valid name for an environment variable"
            ));
        }
        let mut texts = self.arguments.iter().chain(self.environment.values());
        match texts.any(|text| text.contains('\0')) {
            true => Err("an argument or environment variable contains a NUL byte".to_owned()),
            false => Ok(()),
        }
    }
}

/// A message from a placer to a worker.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Request {
    /// Queues a batch for slots. Each slot is offered by a [`Reply::Ask`].
    #[prost(message, tag = "1")]
    Reserve(Reserve),
    /// Removes a batch from the queue.
    #[prost(message, tag = "2")]
    Withdraw(BatchId),
    /// Answers a [`Reply::Ask`] with a task.
    #[prost(message, tag = "3")]
    Bind(Bind),
    /// Answers the [`Reply::Ask`] with this ticket: the batch has no waiting task.
    #[prost(fixed64, tag = "4")]
    Nothing(u64),
    /// Asks about an attempt that was bound on an earlier stream.
    #[prost(message, tag = "5")]
    Query(Query),
    /// Kills an attempt. Its result follows.
    #[prost(message, tag = "6")]
    Cancel(Attempt),
    /// Acknowledges a result, so that the worker can drop it.
    #[prost(message, tag = "7")]
    Acknowledge(Attempt),
    /// Asks for a [`Reply::Pong`].
    #[prost(message, tag = "8")]
    Ping(()),
}

/// See [`Request::Reserve`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Reserve {
    /// The batch.
    #[prost(message, required, tag = "1")]
    pub batch: BatchId,
    /// Added to the slots that the batch has requested already.
    #[prost(uint32, tag = "2")]
    pub slots: u32,
}

/// See [`Request::Bind`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Bind {
    /// The ticket of the [`Ask`]. It is valid once, and only on its own stream.
    #[prost(fixed64, tag = "1")]
    pub ticket: u64,
    /// The attempt to start.
    #[prost(message, required, tag = "2")]
    pub attempt: Attempt,
    /// What it runs.
    #[prost(message, required, tag = "3")]
    pub work: Work,
}

/// See [`Request::Query`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Query {
    /// The ticket of the [`Bind`]. The worker revokes it, because that message may still be in transit.
    #[prost(fixed64, tag = "1")]
    pub ticket: u64,
    /// The attempt.
    #[prost(message, required, tag = "2")]
    pub attempt: Attempt,
}

/// A message from a worker to a placer.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Reply {
    /// The first message of a stream, with the agent's id. The placer does not wait for it.
    #[prost(string, tag = "1")]
    Welcome(String),
    /// Offers a free slot to a batch.
    #[prost(message, tag = "2")]
    Ask(Ask),
    /// The batch is queued, because no slot is free.
    #[prost(message, tag = "3")]
    Busy(Busy),
    /// The batch is not queued, because the queue is full.
    #[prost(message, tag = "4")]
    Full(BatchId),
    /// The batch is not queued, because the lane is leaving this agent.
    #[prost(message, tag = "5")]
    Retired(BatchId),
    /// The worker has not started the attempt and never will. It may be bound again.
    #[prost(message, tag = "6")]
    Declined(Attempt),
    /// Answers a [`Query`]: the worker is preparing the attempt.
    #[prost(message, tag = "7")]
    Accepted(Attempt),
    /// The attempt's process is running.
    #[prost(message, tag = "8")]
    Started(Attempt),
    /// The result of an attempt.
    #[prost(message, tag = "9")]
    Finished(Finished),
    /// Answers a [`Request::Ping`].
    #[prost(message, tag = "10")]
    Pong(()),
    /// The lane does not allow the work of a [`Bind`]. The attempt has not started.
    #[prost(message, tag = "11")]
    Invalid(Invalid),
}

/// See [`Reply::Ask`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Ask {
    /// The batch.
    #[prost(message, required, tag = "1")]
    pub batch: BatchId,
    /// A random number for the answer.
    #[prost(fixed64, tag = "2")]
    pub ticket: u64,
}

/// See [`Reply::Busy`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Busy {
    /// The batch.
    #[prost(message, required, tag = "1")]
    pub batch: BatchId,
    /// Whether the queue has not moved for [`limits::STUCK`].
    #[prost(bool, tag = "2")]
    pub is_stuck: bool,
}

/// See [`Reply::Invalid`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Invalid {
    /// The attempt.
    #[prost(message, required, tag = "1")]
    pub attempt: Attempt,
    /// The problem.
    #[prost(string, tag = "2")]
    pub message: String,
}

/// See [`Reply::Finished`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Finished {
    /// The attempt.
    #[prost(message, required, tag = "1")]
    pub attempt: Attempt,
    /// Its result.
    #[prost(message, required, tag = "2")]
    pub outcome: Outcome,
}

/// What is known about the process of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Fate {
    /// It may have started, and may still be running.
    Unknown = 0,
    /// It started and has ended.
    Ended = 1,
    /// It has not started and never will.
    NotStarted = 2,
}

/// The result of an attempt.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Outcome {
    /// Read it with [`Outcome::fate`].
    #[prost(enumeration = "Fate", tag = "1")]
    pub fate: i32,
    /// The exit code, if the process exited.
    #[prost(uint32, optional, tag = "2")]
    pub exit_code: Option<u32>,
    /// The signal that killed the process.
    #[prost(uint32, optional, tag = "3")]
    pub signal: Option<u32>,
    /// Why it failed, did not start or is unknown. Empty if the exit code or signal says everything.
    #[prost(string, tag = "4")]
    pub message: String,
    /// How long the process ran.
    #[prost(uint64, tag = "5")]
    pub duration_us: u64,
    /// The last [`limits::OUTPUT_BYTES`] of its stdout. The agent's shell fills it in.
    #[prost(bytes = "vec", tag = "6")]
    pub stdout: Vec<u8>,
    /// The same for its stderr.
    #[prost(bytes = "vec", tag = "7")]
    pub stderr: Vec<u8>,
    /// Whether `stdout` or `stderr` lacks its beginning.
    #[prost(bool, tag = "8")]
    pub is_truncated: bool,
}

impl Outcome {
    /// An outcome without an exit status.
    pub fn new(fate: Fate, message: impl Into<String>) -> Outcome {
        Outcome {
            fate: fate.into(),
            message: message.into(),
            ..Outcome::default()
        }
    }

    /// Whether the process exited with code 0, and was not stopped for exceeding a limit.
    pub fn is_success(&self) -> bool {
        self.fate() == Fate::Ended && self.exit_code == Some(0) && self.message.is_empty()
    }
}

/// A [`Request`] on the wire.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ToWorker {
    /// `None` if this version does not know the message. The receiver skips it.
    #[prost(oneof = "Request", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    pub request: Option<Request>,
}

/// A [`Reply`] on the wire.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ToPlacer {
    /// `None` if this version does not know the message. The receiver skips it.
    #[prost(oneof = "Reply", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11")]
    pub reply: Option<Reply>,
}

impl Request {
    /// Encodes it as a [`ToWorker`], without a length prefix.
    pub fn into_bytes(self) -> Vec<u8> {
        let request = Some(self);
        ToWorker { request }.encode_to_vec()
    }

    /// Decodes a [`ToWorker`].
    ///
    /// # Errors
    /// The bytes are not such a message.
    pub fn from_bytes(bytes: &[u8]) -> Result<Option<Request>, DecodeError> {
        Ok(ToWorker::decode(bytes)?.request)
    }
}

impl Reply {
    /// Encodes it as a [`ToPlacer`], without a length prefix.
    pub fn into_bytes(self) -> Vec<u8> {
        let reply = Some(self);
        ToPlacer { reply }.encode_to_vec()
    }

    /// Decodes a [`ToPlacer`].
    ///
    /// # Errors
    /// The bytes are not such a message.
    pub fn from_bytes(bytes: &[u8]) -> Result<Option<Reply>, DecodeError> {
        Ok(ToPlacer::decode(bytes)?.reply)
    }
}
