//! Sends the batches of one buffer to one receiver, in order, and retries with backoff.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::buffer::Buffer;
use crate::health::Loss;
use crate::limits;
use crate::record::{Labels, Record, Time};

/// A receiver's final answer to a batch.
#[derive(Debug, Default, PartialEq)]
pub struct Receipt {
    /// How many lines it will never accept. It may exceed the size of the batch.
    pub rejected: u64,
    pub reason: String,
}

/// A failure after which the batch is sent again.
#[derive(Debug, PartialEq)]
pub struct Retry {
    pub error: String,
    /// The pause that the receiver asks for.
    pub after: Duration,
}

impl From<String> for Retry {
    fn from(error: String) -> Retry {
        Retry {
            error,
            after: Duration::ZERO,
        }
    }
}

/// The client of one protocol.
pub trait Protocol: Send + Sync + 'static {
    /// The number of lines at which a batch is complete.
    const BATCH_LINES: u64 = limits::BATCH_LINES;

    fn encode(records: &[Record]) -> Vec<u8>;

    fn send(&self, body: Vec<u8>) -> impl Future<Output = Result<Receipt, Retry>> + Send;
}

/// A buffer that is shared between its writer and its sender.
#[derive(Debug)]
pub struct Destination {
    buffer: Mutex<Buffer>,
    /// Added to each record that has no label of the same name.
    labels: Labels,
    pushed: Notify,
}

/// Runs disk IO or encoding away from the threads that serve sockets.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work)
        .await
        .map_err(|it| it.try_into_panic())
    {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

impl Destination {
    pub fn new(buffer: Buffer, labels: Labels) -> Arc<Destination> {
        Arc::new(Destination {
            buffer: Mutex::new(buffer),
            labels,
            pushed: Notify::new(),
        })
    }

    /// The lock is held during disk IO.
    pub fn buffer(&self) -> MutexGuard<'_, Buffer> {
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn push(&self, frame: Vec<u8>) {
        self.buffer().push(frame);
        self.pushed.notify_one();
    }

    /// Sends until the future is dropped.
    pub async fn run(self: Arc<Self>, protocol: impl Protocol) {
        let mut backoff = Duration::ZERO;
        loop {
            match self.attempt(&protocol, &mut backoff).await {
                Some(pause) => tokio::time::sleep(pause).await,
                None => self.pushed.notified().await,
            }
        }
    }

    /// Sends one batch. Returns the pause before the next attempt, or `None` if the buffer was empty.
    pub async fn attempt<P: Protocol>(
        self: &Arc<Self>,
        protocol: &P,
        backoff: &mut Duration,
    ) -> Option<Duration> {
        let (own, began) = (Arc::clone(self), Instant::now());
        let (sent, lines, has_more) = match blocking(move || own.encode::<P>()).await {
            Ok((_, 0, _)) => return None,
            Ok((body, lines, has_more)) => (protocol.send(body).await, lines, has_more),
            Err(error) => (
                Err(format!("cannot read the buffer: {error}").into()),
                0,
                true,
            ),
        };
        *backoff = match sent {
            Ok(_) => Duration::ZERO,
            Err(_) => (*backoff * 2).clamp(limits::BACKOFF_MIN, limits::BACKOFF_MAX),
        };
        let pause = match &sent {
            Ok(_) if has_more => Duration::ZERO,
            Ok(_) => limits::BATCH_PAUSE,
            Err(retry) => {
                // The jitter keeps many agents from returning to a receiver together.
                let percent = 50 + (shoal_host::entropy::bits() % 51) as u32;
                (*backoff * percent / 100).max(retry.after.min(limits::RETRY_AFTER_MAX))
            }
        };
        let own = Arc::clone(self);
        blocking(move || match sent {
            Ok(Receipt { rejected, reason }) => {
                let mut buffer = own.buffer();
                buffer.remove_batch();
                buffer.health.succeed(lines.saturating_sub(rejected));
                buffer
                    .health
                    .lose(Loss::Rejected, rejected.min(lines), &reason);
            }
            Err(retry) => own.buffer().health.fail(began, retry.error),
        })
        .await;
        Some(pause)
    }

    /// The body of the next batch, its number of lines, and whether more are waiting.
    fn encode<P: Protocol>(&self) -> std::io::Result<(Vec<u8>, u64, bool)> {
        let (mut records, has_more) = self.buffer().batch(P::BATCH_LINES)?;
        if records.is_empty() {
            // Clears the failure if its batch was dropped, because no retry is left to succeed.
            self.buffer().health.succeed(0);
        }
        let (now, mut lines) = (Time::now(), 0);
        for record in &mut records {
            lines += record.lines.len() as u64;
            record.time.correct(now);
            let mut own = std::mem::replace(&mut record.labels, self.labels.clone());
            record.labels.append(&mut own);
        }
        Ok((P::encode(&records), lines, has_more))
    }
}
