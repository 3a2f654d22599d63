//! Detects that the host at the other end of a connection is unreachable, without help from the masters.
//!
//! A host's kernel acknowledges segments and probes even while the application is slow or stopped. Keepalive alone
//! misses connections with data in flight, and `TCP_USER_TIMEOUT` also aborts those whose reader has paused.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use shoal_keeper::TcpSilence;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use crate::limits::{HOST_PROBE, HOST_SILENCE, HOST_UNANSWERED};

/// Resolves when the host of an instance has become unreachable. Poll it for as long as the connection is in use.
pub async fn lost(stream: &TcpStream) -> io::Error {
    let mut monitor = Monitor::new();
    std::future::poll_fn(|context| monitor.poll(stream, context)).await
}

/// Checks one connection. A short connection costs no system call.
#[derive(Debug)]
struct Monitor {
    timer: Pin<Box<Sleep>>,
    is_probing: bool,
}

impl Monitor {
    fn new() -> Monitor {
        Monitor {
            timer: Box::pin(sleep(HOST_PROBE)),
            is_probing: false,
        }
    }

    fn poll(&mut self, stream: &TcpStream, context: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            match self.check(stream) {
                Ok(pause) => self.timer.as_mut().reset(Instant::now() + pause),
                Err(error) => return Poll::Ready(error),
            }
        }
    }

    fn check(&mut self, stream: &TcpStream) -> io::Result<Duration> {
        let socket = SockRef::from(stream);
        if !std::mem::replace(&mut self.is_probing, true) {
            let keepalive = TcpKeepalive::new()
                .with_time(HOST_PROBE)
                .with_interval(HOST_PROBE)
                .with_retries(2 * u32::from(HOST_UNANSWERED));
            socket.set_tcp_keepalive(&keepalive)?;
        }
        if let Some(pause) = next_check(TcpSilence::of(stream.as_fd())?) {
            return Ok(pause);
        }
        // Closing discards queued data, so a host that returns does not receive an abandoned request.
        socket.set_linger(Some(Duration::ZERO))?;
        Err(io::ErrorKind::HostUnreachable.into())
    }
}

/// `None` if the host is unreachable. Silence alone is no evidence: probes of a full window are up to 2 minutes apart.
fn next_check(silence: TcpSilence) -> Option<Duration> {
    match HOST_SILENCE.checked_sub(silence.duration) {
        Some(left) => Some(left),
        None => (silence.unanswered < HOST_UNANSWERED).then_some(HOST_PROBE),
    }
}

/// A connection to an instance whose reads and writes fail when the host has become unreachable.
#[derive(Debug)]
pub(crate) struct Monitored(TcpStream, Monitor);

impl Monitored {
    pub fn new(stream: TcpStream) -> Monitored {
        Monitored(stream, Monitor::new())
    }

    fn or_lost<T>(
        &mut self,
        polled: Poll<io::Result<T>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            return polled;
        }
        self.1.poll(&self.0, context).map(Err)
    }
}

impl AsyncRead for Monitored {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.0).poll_read(context, buffer);
        self.or_lost(polled, context)
    }
}

impl AsyncWrite for Monitored {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.0).poll_write(context, bytes);
        self.or_lost(polled, context)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_lost_only_after_a_long_silence_with_unanswered_probes() {
        let is_lost = |duration, unanswered| {
            next_check(TcpSilence {
                duration,
                unanswered,
            })
            .is_none()
        };
        assert!(is_lost(HOST_SILENCE * 2, HOST_UNANSWERED));
        assert!(!is_lost(HOST_SILENCE * 2, 1), "a paused reader");
        assert!(!is_lost(HOST_SILENCE / 2, u8::MAX), "a short outage");
    }
}
