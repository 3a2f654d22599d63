//! Tracks the phase of a connection, and enforces each phase's timeout.
//!
//! The connection's task advances the phase. The listener reads it to find the connection that has
//! waited longest. Neither takes a lock or sets a timer per request.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, Sleep};

use crate::limits;

/// The response to request headers that do not complete in time.
const TOO_SLOW: &[u8] =
    b"HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// hyper's response to a malformed request. It has no message, and is sent before any handler runs.
const MUTE: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\n";
/// The response that replaces it.
const MALFORMED: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\
    content-type: text/plain; charset=utf-8\r\ncontent-length: 136\r\n\r\n\
    The request line or a header is malformed. In a path or a query, characters such as '<' are written as \
    percent escapes, '%3C' for this.\n";

tokio::task_local! {
    /// The state of the current request's connection.
    static CURRENT: Arc<Pace>;
}

/// The phase of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Newly accepted, and waiting for its first request.
    New,
    /// Between requests.
    Idle,
    /// Part of the request headers has arrived.
    Head,
    /// The headers have arrived, and the handler waits for the body.
    Body,
    /// A handler is running.
    Busy,
    /// The response is complete, but not yet fully sent.
    Sending,
    /// The connection must close to free its slot.
    Evicted,
}

impl Phase {
    const ALL: [Phase; 7] = [
        Phase::New,
        Phase::Idle,
        Phase::Head,
        Phase::Body,
        Phase::Busy,
        Phase::Sending,
        Phase::Evicted,
    ];

    /// The phase's timeout. In phases without one, the handler is responsible for the limit.
    fn patience(self) -> Option<Duration> {
        match self {
            Phase::New | Phase::Head => Some(limits::HTTP_HEAD),
            Phase::Idle => Some(limits::HTTP_IDLE),
            Phase::Body | Phase::Busy | Phase::Sending | Phase::Evicted => None,
        }
    }

    /// Whether the connection is waiting for its client, so that closing it aborts no work.
    fn waits(self) -> bool {
        match self {
            Phase::New | Phase::Idle | Phase::Head | Phase::Body => true,
            Phase::Busy | Phase::Sending | Phase::Evicted => false,
        }
    }
}

/// The phase of one connection, and when it began.
#[derive(Debug)]
pub struct Pace {
    /// When the listener started.
    base: Instant,
    /// Milliseconds since the base, times eight, plus the phase.
    state: AtomicU64,
    evicted: Notify,
    /// The number of [`super::Held`] guards.
    pub(super) holds: AtomicUsize,
    is_closed: AtomicBool,
    /// The body of the last request may still be arriving.
    expects_input: AtomicBool,
    local: OnceLock<SocketAddr>,
}

impl Pace {
    /// The state of a newly accepted connection.
    pub fn new(base: Instant) -> Pace {
        let pace = Pace {
            base,
            state: AtomicU64::new(0),
            evicted: Notify::new(),
            holds: AtomicUsize::new(0),
            is_closed: AtomicBool::new(false),
            expects_input: AtomicBool::new(false),
            local: OnceLock::new(),
        };
        pace.state.store(pace.packed(Phase::New), Ordering::Relaxed);
        pace
    }

    /// The state of the current request's connection.
    pub(super) fn current() -> Option<Arc<Pace>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    pub(super) fn set_local(&self, local: SocketAddr) {
        self.local.get_or_init(|| local);
    }

    pub(super) fn local(&self) -> Option<SocketAddr> {
        self.local.get().copied()
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    pub(super) fn expect_input(&self, is_expected: bool) {
        self.expects_input.store(is_expected, Ordering::Relaxed);
    }

    fn is_held(&self) -> bool {
        self.holds.load(Ordering::Relaxed) > 0
    }

    /// Whether a request is in progress that must complete even if its client has gone.
    fn must_finish(&self) -> bool {
        self.is_held() && matches!(self.now().0, Phase::Body | Phase::Busy)
    }

    /// Encodes a phase that starts now. Only waiting phases record their start time.
    fn packed(&self, phase: Phase) -> u64 {
        let since = match phase.waits() {
            true => Instant::now().saturating_duration_since(self.base),
            false => Duration::ZERO,
        };
        let since = u64::try_from(since.as_millis()).unwrap_or(u64::MAX >> 3);
        since << 3 | phase as u64
    }

    fn unpacked(&self, state: u64) -> (Phase, Instant) {
        let phase = Phase::ALL[usize::try_from(state & 7).expect("three bits")];
        (phase, self.base + Duration::from_millis(state >> 3))
    }

    /// The current phase and its start time.
    fn now(&self) -> (Phase, Instant) {
        self.unpacked(self.state.load(Ordering::Relaxed))
    }

    /// Enters a phase. Returns false if the connection has been evicted.
    pub fn turn(&self, phase: Phase) -> bool {
        let next = self.packed(phase);
        let turned = self
            .state
            .try_update(Ordering::AcqRel, Ordering::Acquire, |state| {
                (self.unpacked(state).0 != Phase::Evicted).then_some(next)
            });
        turned.is_ok()
    }

    /// Records that bytes have arrived.
    fn heard(&self) {
        let state = self.state.load(Ordering::Relaxed);
        let head = match self.unpacked(state).0 {
            Phase::Idle | Phase::Sending => self.packed(Phase::Head),
            // The timeout of the first request's headers runs from the accept.
            Phase::New => state - Phase::New as u64 + Phase::Head as u64,
            Phase::Head | Phase::Body | Phase::Busy | Phase::Evicted => return,
        };
        // Only an eviction can race with this, and it takes precedence.
        let _heard = self
            .state
            .compare_exchange(state, head, Ordering::AcqRel, Ordering::Relaxed);
    }

    /// Records that all output has been flushed.
    fn sent(&self) {
        let state = self.state.load(Ordering::Relaxed);
        if self.unpacked(state).0 == Phase::Sending {
            // If bytes of the next request arrive meanwhile, `Head` takes precedence.
            let idle = self.packed(Phase::Idle);
            let _sent =
                self.state
                    .compare_exchange(state, idle, Ordering::AcqRel, Ordering::Relaxed);
        }
    }

    /// When the current phase times out.
    fn deadline(&self) -> Option<Instant> {
        let (phase, since) = self.now();
        let patience = phase
            .patience()
            .filter(|_| phase != Phase::Idle || !self.is_held());
        patience.map(|patience| since + patience)
    }

    /// Since when the connection has waited for its client, as a token for ordering and for
    /// [`Pace::evict`].
    pub fn waiting(&self) -> Option<Waiting> {
        let state = self.state.load(Ordering::Acquire);
        let (phase, _) = self.unpacked(state);
        (phase.waits() && !self.is_held()).then_some(Waiting(state))
    }

    /// Evicts the connection, unless its state has changed since `waiting` was read.
    pub fn evict(&self, waiting: Waiting) -> bool {
        let evicted = self.packed(Phase::Evicted);
        let swapped =
            self.state
                .compare_exchange(waiting.0, evicted, Ordering::AcqRel, Ordering::Acquire);
        if swapped.is_ok() {
            self.evicted.notify_one();
        }
        swapped.is_ok()
    }

    /// Completes when the connection is evicted.
    pub async fn evicted(&self) {
        self.evicted.notified().await;
    }
}

/// The start of a connection's wait. A smaller value has waited longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Waiting(u64);

/// Runs a handler with this connection as the current one.
pub async fn with<F: Future>(pace: Arc<Pace>, answering: F) -> F::Output {
    CURRENT.scope(pace, answering).await
}

/// Awaits a body on the current connection. Meanwhile the connection may be evicted, which drops
/// the caller.
pub async fn body<F: Future>(reading: F) -> F::Output {
    tokio::pin!(reading);
    // Most bodies arrive together with their headers.
    let at_once = std::future::poll_fn(|context| {
        Poll::Ready(match reading.as_mut().poll(context) {
            Poll::Ready(read) => Some(read),
            Poll::Pending => None,
        })
    });
    if let Some(read) = at_once.await {
        return read;
    }
    // Outside a connection, such as in a test, there is no phase to change.
    let turn = |phase| CURRENT.try_with(|pace| pace.turn(phase));
    let _turned = turn(Phase::Body);
    let read = reading.await;
    let _turned = turn(Phase::Busy);
    read
}

/// A stream that fails when its connection's phase times out.
#[derive(Debug)]
pub struct Paced<S> {
    stream: S,
    pace: Arc<Pace>,
    /// It often fires before the phase's deadline, because it is reset lazily.
    timer: Pin<Box<Sleep>>,
    /// The end of the stream was withheld from the reader until its request is answered.
    is_end_withheld: bool,
    /// The write side is shut down, and `timer` limits how long input is discarded.
    is_lingering: bool,
}

impl<S> Paced<S> {
    /// Applies a connection's timeouts to a stream.
    pub fn new(stream: S, pace: Arc<Pace>) -> Paced<S> {
        let timer = Box::pin(tokio::time::sleep(limits::HTTP_HEAD));
        Paced {
            stream,
            pace,
            timer,
            is_end_withheld: false,
            is_lingering: false,
        }
    }

    /// On a held connection a failed write is ignored, so that pipelined requests are still handled.
    fn forgive(&self, written: Poll<io::Result<usize>>, length: usize) -> Poll<io::Result<usize>> {
        match written {
            Poll::Ready(Err(_)) if self.pace.is_held() => Poll::Ready(Ok(length)),
            written => written,
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Paced<S> {
    /// Called when a read is pending. Ready once the phase has timed out.
    ///
    /// The timer also runs in phases without a timeout. hyper polls for input during a request and
    /// not again after the response, so it must be woken to notice the idle timeout.
    fn poll_late(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            let deadline = self.pace.deadline();
            let look = deadline.unwrap_or_else(|| Instant::now() + limits::HTTP_HEAD);
            if look < self.timer.deadline() || self.timer.is_elapsed() {
                self.timer.as_mut().reset(look);
            }
            if self.timer.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Poll::Ready(());
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Paced<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let own = self.get_mut();
        let before = buffer.filled().len();
        match Pin::new(&mut own.stream).poll_read(context, buffer) {
            // At the end of the stream hyper drops the handler. `poll_flush` wakes the reader after the response.
            Poll::Ready(_) if buffer.filled().len() == before && own.pace.must_finish() => {
                own.is_end_withheld = true;
                Poll::Pending
            }
            Poll::Ready(Ok(())) => {
                if buffer.filled().len() > before {
                    own.pace.heard();
                }
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => {
                if own.poll_late(context).is_pending() {
                    return Poll::Pending;
                }
                if own.pace.now().0 == Phase::Head {
                    // Best effort: a partial write is not continued.
                    let _told = Pin::new(&mut own.stream).poll_write(context, TOO_SLOW);
                }
                Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if bytes.starts_with(MUTE) {
            let told = Pin::new(&mut self.stream).poll_write(context, MALFORMED);
            // Best effort: a partial write is not continued.
            return told.map_ok(|_| bytes.len());
        }
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.forgive(written, bytes.len())
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        if let Poll::Ready(Ok(())) = flushed {
            self.pace.sent();
            if self.is_end_withheld && !self.pace.must_finish() {
                self.is_end_withheld = false;
                context.waker().wake_by_ref();
            }
        }
        flushed
    }

    /// After a request with a body, waits until the client closes too. Closing a socket with unread input resets the
    /// connection, and a client that is still sending would get a write error instead of the response.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_lingering {
            ready!(Pin::new(&mut self.stream).poll_shutdown(context))?;
            if !self.pace.expects_input.load(Ordering::Relaxed) {
                return Poll::Ready(Ok(()));
            }
            self.is_lingering = true;
            let deadline = Instant::now() + limits::HTTP_LINGER;
            self.timer.as_mut().reset(deadline);
        }
        let mut discarded = [0; 4096];
        while self.timer.as_mut().poll(context).is_pending() {
            let mut buffer = ReadBuf::new(&mut discarded);
            let read = ready!(Pin::new(&mut self.stream).poll_read(context, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [only] = slices
            && only.starts_with(MUTE)
        {
            return self.poll_write(context, only);
        }
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.forgive(written, slices.iter().map(|slice| slice.len()).sum())
    }
}
