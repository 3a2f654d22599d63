//! A response body on its way to a client.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use crate::backend::Lease;
use crate::visit::Visit;
use crate::watchdog::{Activity, Waiting};

/// Streams an instance's response, and then returns the connection to its pool.
#[derive(Debug)]
pub(crate) struct Download {
    body: Incoming,
    _lease: Lease,
    activity: Arc<Activity>,
    waiting: Option<Waiting>,
    pub visit: Option<Visit>,
}

impl Download {
    pub fn new(body: Incoming, lease: Lease, activity: Arc<Activity>) -> Download {
        Download {
            body,
            _lease: lease,
            activity,
            waiting: None,
            visit: None,
        }
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &frame {
            self.activity.sent(frame.data_ref().map_or(0, Bytes::len));
            if let Some(visit) = &mut self.visit {
                visit.frame(frame);
            }
        }
        self.activity.progress();
        self.waiting = frame.is_pending().then(|| self.activity.wait());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
