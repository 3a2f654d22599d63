//! Lets a blocking thread read and write HTTP bodies, and query the agent.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use shoal_agent::AgentView;
use shoal_agent_shell::runtime::AgentHandle;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::limits;

/// The agent's tasks. The caller holds a lock that can block the runtime, so the timeout must not need the runtime.
pub fn view(runtime: &Handle, window: AgentHandle) -> Option<AgentView> {
    let (send, seen) = std::sync::mpsc::sync_channel(1);
    runtime.spawn(async move { drop(send.send(window.view().await)) });
    seen.recv_timeout(limits::TRASH_VIEW).ok()?
}

/// Waits on a blocking thread for the other end of a stream.
fn wait<T>(runtime: &Handle, stall: Duration, other_end: impl Future<Output = T>) -> io::Result<T> {
    let waited = async { tokio::time::timeout(stall, other_end).await };
    Ok(runtime.block_on(waited)?)
}

/// The body of a response, as a blocking writer.
#[derive(Debug)]
pub struct Outgoing(pub mpsc::Sender<Bytes>, pub Handle);

impl Write for Outgoing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = wait(
            &self.1,
            limits::TRASH_STALL,
            self.0.send(Bytes::copy_from_slice(bytes)),
        )?;
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The body of a request, as a blocking reader.
#[derive(Debug)]
pub struct Received {
    body: Incoming,
    piece: Bytes,
    runtime: Handle,
    stall: Duration,
}

impl Received {
    /// A read fails if nothing arrives for the time `stall`.
    pub fn new(body: Incoming, stall: Duration) -> Received {
        Received {
            body,
            piece: Bytes::new(),
            runtime: Handle::current(),
            stall,
        }
    }
}

impl Read for Received {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let Some(frame) = wait(&self.runtime, self.stall, self.body.frame())? else {
                return Ok(0);
            };
            let frame = frame.map_err(io::Error::other)?;
            self.piece = frame.into_data().unwrap_or_default();
        }
        let length = buffer.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
