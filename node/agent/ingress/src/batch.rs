//! Collects the frames of an HTTP/2 connection into few writes.
//!
//! The `h2` crate flushes after nearly every DATA frame, which costs a TLS record and a system call per response.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

use crate::limits;

/// A stream that ignores flushes. Its user must run inside [`Batch::drive`], which performs them.
#[derive(Debug)]
pub(crate) struct Batch<S>(Arc<Mutex<BufWriter<S>>>);

impl<S> Clone for Batch<S> {
    fn clone(&self) -> Batch<S> {
        Batch(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> Batch<S> {
    pub fn new(stream: S) -> Batch<S> {
        let buffered = BufWriter::with_capacity(limits::INGRESS_BATCH_BYTES, stream);
        Batch(Arc::new(Mutex::new(buffered)))
    }

    /// Runs a connection until it ends or a write fails. Other ready tasks run before each poll, and a flush after it.
    pub async fn drive(self, mut connection: Pin<&mut impl Future<Output = ()>>) {
        let mut has_yielded = false;
        poll_fn(|context| {
            has_yielded = !has_yielded;
            if has_yielded {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let polled = connection.as_mut().poll(context);
            match self.with(|it| it.poll_flush(context)) {
                Poll::Ready(Err(_)) => Poll::Ready(()),
                Poll::Ready(Ok(())) | Poll::Pending => polled,
            }
        })
        .await;
    }

    fn with<T>(&self, action: impl FnOnce(Pin<&mut BufWriter<S>>) -> T) -> T {
        let mut stream = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        action(Pin::new(&mut *stream))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Batch<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.with(|it| it.poll_read(context, buffer))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Batch<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.with(|it| it.poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|it| it.poll_shutdown(context))
    }
}
