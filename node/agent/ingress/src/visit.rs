//! Reports one request to its service's counters and access log.

use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use hyper::body::Frame;
use tokio::time::Instant;

use crate::access::Entry;
use crate::backend::Backend;
use crate::forward_auth::Cookies;
use crate::refusal::Refusal;
use crate::rules::Rules;

/// A request that has a route. Dropping it writes the line in the access log.
#[derive(Debug)]
pub(crate) struct Visit {
    pub rules: Arc<Rules>,
    /// The instance that was tried last.
    pub instance: Option<Arc<Backend>>,
    pub cookies: Cookies,
    entry: Option<Entry>,
    started: Instant,
}

impl Visit {
    pub fn new(rules: Arc<Rules>, entry: Option<Entry>) -> Visit {
        Visit {
            rules,
            instance: None,
            cookies: Cookies::default(),
            entry,
            started: Instant::now(),
        }
    }

    /// Records the head of the response, and adds the route's headers.
    pub fn respond<B>(&mut self, response: &mut Response<B>, refusal: Option<Refusal>) {
        self.rules
            .traffic
            .record(response.status(), response.headers(), self.started);
        self.rules.finish(response.headers_mut());
        self.cookies.relay(response.headers_mut());
        if let Some(entry) = &mut self.entry {
            entry.status(response.status());
            if let Some(refusal) = refusal {
                entry.refusal(refusal);
            }
        }
    }

    /// Records a part of the response body.
    pub fn frame(&mut self, frame: &Frame<Bytes>) {
        self.sent(frame.data_ref().map_or(0, Bytes::len));
        if let (Some(trailers), Some(instance)) = (frame.trailers_ref(), &self.instance) {
            self.rules.traffic.trailers(trailers, &instance.outcomes);
        }
    }

    pub fn sent(&mut self, bytes: usize) {
        if let Some(entry) = &mut self.entry {
            entry.sent(bytes);
        }
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        if let (Some(entry), Some(instance)) = (&mut self.entry, &self.instance) {
            entry.instance(instance);
        }
    }
}
