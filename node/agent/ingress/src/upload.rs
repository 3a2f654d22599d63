//! A request body on its way to an instance, with limits on its size and speed.

use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::sync::{Notify, futures::OwnedNotified};
use tokio::time::{Instant, Sleep, Timeout, sleep, timeout};

use crate::refusal::Refusal;
use crate::{headers, limits};

/// What an upload reports to its request.
#[derive(Debug)]
pub(crate) struct Progress {
    /// Since when it has waited for the instance. `None` while it waits for the client.
    since: Mutex<Option<Instant>>,
    failure: OnceLock<Refusal>,
}

impl Progress {
    /// The client's fault that ended the upload.
    pub fn failure(&self) -> Option<Refusal> {
        self.failure.get().copied()
    }

    fn fail(&self, refusal: Refusal) -> Refusal {
        *self.failure.get_or_init(|| refusal)
    }

    pub fn waited(&self) -> Duration {
        let since = *self.since.lock().unwrap_or_else(PoisonError::into_inner);
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn set(&self, since: Option<Instant>) {
        *self.since.lock().unwrap_or_else(PoisonError::into_inner) = since;
    }
}

/// A request body. The default is empty.
#[derive(Debug, Default)]
pub(crate) struct Upload(Option<Box<Stream>>);

#[derive(Debug)]
struct Stream {
    body: Incoming,
    bytes_left: u64,
    /// How long the client may still pause. Each byte adds to it.
    credit: Duration,
    may_pause: bool,
    keeps_trailers: bool,
    pause: Option<Pin<Box<Sleep>>>,
    /// Waits for the instance's `100 Continue`. The body is not polled before then, because polling
    /// sends `100 Continue` to the client.
    approval: Option<Pin<Box<Timeout<OwnedNotified>>>>,
    progress: Arc<Progress>,
}

impl Upload {
    pub fn new(body: Incoming) -> Upload {
        Upload((!body.is_end_stream()).then(|| {
            Box::new(Stream {
                body,
                bytes_left: 0,
                credit: limits::INGRESS_BODY_LAG,
                may_pause: false,
                keeps_trailers: true,
                pause: None,
                approval: None,
                progress: Arc::new(Progress {
                    since: Mutex::new(Some(Instant::now())),
                    failure: OnceLock::new(),
                }),
            })
        }))
    }

    /// Sets the size limit, which starts at zero. Fails if the announced length exceeds it.
    pub fn limit(&mut self, max_bytes: u64) -> Result<(), Refusal> {
        if self.size_hint().lower() > max_bytes {
            return Err(Refusal::LargeBody);
        }
        if let Some(stream) = &mut self.0 {
            stream.bytes_left = max_bytes;
        }
        Ok(())
    }

    /// Lets the instance answer `Expect: 100-continue`, so that it can refuse a body before the client sends it.
    pub fn await_approval(request: &mut Request<Upload>) {
        let Some(stream) = &mut request.body_mut().0 else {
            return;
        };
        let approval = Arc::new(Notify::new());
        let approved = Arc::clone(&approval).notified_owned();
        stream.approval = Some(Box::pin(timeout(limits::INGRESS_CONTINUE, approved)));
        hyper::ext::on_informational(request, move |response| {
            if response.status() == StatusCode::CONTINUE {
                approval.notify_one();
            }
        });
    }

    /// Removes the limit on speed, for a stream of messages.
    pub fn allow_pauses(&mut self) {
        if let Some(stream) = &mut self.0 {
            stream.may_pause = true;
        }
    }

    /// Ends the body before its trailers.
    pub fn omit_trailers(&mut self) {
        if let Some(stream) = &mut self.0 {
            stream.keeps_trailers = false;
        }
    }

    pub fn progress(&self) -> Option<Arc<Progress>> {
        self.0.as_ref().map(|stream| Arc::clone(&stream.progress))
    }
}

impl Drop for Upload {
    /// Discards the rest of the body. A client that is reset while it sends often loses the response.
    fn drop(&mut self) {
        if let Some(mut stream) = self.0.take().filter(|it| !it.body.is_end_stream()) {
            tokio::spawn(async move {
                // The instance's refusal must reach the client before the body is polled.
                if let Some(approval) = stream.approval.take() {
                    let _elapsed = approval.await;
                }
                let discard = async { while let Some(Ok(_)) = stream.body.frame().await {} };
                timeout(limits::INGRESS_LINGER, discard).await
            });
        }
    }
}

impl Stream {
    fn account(&mut self, frame: hyper::Result<Frame<Bytes>>) -> Result<Frame<Bytes>, Refusal> {
        let mut frame = frame.map_err(|_| Refusal::Malformed("the request body is incomplete"))?;
        if let Some(trailers) = frame.trailers_mut() {
            headers::clean_trailers(trailers);
        }
        let bytes = frame.data_ref().map_or(0, Bytes::len) as u64;
        self.bytes_left = (self.bytes_left.checked_sub(bytes)).ok_or(Refusal::LargeBody)?;
        if let Some(pause) = self.pause.take() {
            self.credit = pause.deadline().saturating_duration_since(Instant::now());
        }
        let earned = Duration::from_secs(bytes) / limits::INGRESS_BODY_RATE_BYTES;
        self.credit = limits::INGRESS_BODY_LAG.min(self.credit + earned);
        Ok(frame)
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Refusal;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Refusal>>> {
        let Some(stream) = self.0.as_deref_mut() else {
            return Poll::Ready(None);
        };
        if let Some(approval) = &mut stream.approval {
            let _approved_or_ignored = ready!(approval.as_mut().poll(context));
            stream.approval = None;
        }
        if let Poll::Ready(frame) = Pin::new(&mut stream.body).poll_frame(context) {
            stream.progress.set(Some(Instant::now()));
            if !stream.keeps_trailers && matches!(&frame, Some(Ok(it)) if it.is_trailers()) {
                return Poll::Ready(None);
            }
            let frame = Poll::Ready(frame.map(|frame| stream.account(frame)));
            return frame.map_err(|it| stream.progress.fail(it));
        }
        stream.progress.set(None);
        if stream.may_pause {
            return Poll::Pending;
        }
        let pause = (stream.pause).get_or_insert_with(|| Box::pin(sleep(stream.credit)));
        ready!(pause.as_mut().poll(context));
        Poll::Ready(Some(Err(stream.progress.fail(Refusal::SlowBody))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|it| it.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        (self.0.as_ref()).map_or(SizeHint::with_exact(0), |it| it.body.size_hint())
    }
}
