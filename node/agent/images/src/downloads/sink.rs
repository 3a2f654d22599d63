//! Receives the bytes of one request over the uplink.

use std::io;

use http::header::CONTENT_RANGE;
use shoal_agent::image::sharing::Phase;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::client::Response;

use super::{Downloads, Entry};
use crate::limits;
use crate::retry::Failure;

/// Where a blob comes from if no neighbour has it.
pub trait Origin {
    /// Makes one request from [`Sink::offset`]. Returns whether it has reached the end of a blob of unknown size.
    fn request(&mut self, sink: &mut Sink<'_, '_>) -> impl Future<Output = Result<bool, Failure>>;
}

/// Appends to a download.
#[derive(Debug)]
pub struct Sink<'a, 'b> {
    downloads: &'a Downloads,
    entry: &'a mut Entry<'b>,
    /// With a bandwidth limit, a request covers about a second. Slow reading alone would still fill the socket's
    /// buffer at full speed, and a power cut would lose that data.
    quota: Option<u64>,
    received: u64,
}

impl<'a, 'b> Sink<'a, 'b> {
    /// Waits until the bandwidth limit allows a request.
    pub(super) async fn open(downloads: &'a Downloads, entry: &'a mut Entry<'b>) -> Sink<'a, 'b> {
        let quota = downloads
            .throttle()
            .await
            .map(|rate| rate.max(limits::LIMITED_REQUEST_BYTES));
        Sink {
            downloads,
            entry,
            quota,
            received: 0,
        }
    }

    /// The first missing byte.
    pub fn offset(&self) -> u64 {
        self.entry.length()
    }

    /// The most bytes that the request should ask for.
    pub fn wanted(&self) -> u64 {
        self.quota.unwrap_or(u64::MAX).min(self.entry.room())
    }

    /// The value of the `Range` header, unless the request is for the whole blob.
    pub(crate) fn range(&self) -> Option<String> {
        let offset = self.offset();
        match self.wanted() < self.entry.room() {
            true => Some(format!("bytes={offset}-{}", offset + self.wanted() - 1)),
            false => (offset > 0).then(|| format!("bytes={offset}-")),
        }
    }

    /// The size of the blob, if a 206 response states it and starts at the offset.
    pub(crate) fn size_in(&self, response: &Response) -> Option<u64> {
        let range = response.headers().get(CONTENT_RANGE)?.to_str().ok()?;
        let rest = range.strip_prefix(&format!("bytes {}-", self.offset()))?;
        rest.split_once('/')?.1.parse().ok()
    }

    pub(crate) fn validator(&self) -> Option<&str> {
        self.entry.validator()
    }

    /// Starts again from the first byte.
    pub(crate) fn restart(&mut self, validator: Option<String>) -> io::Result<()> {
        self.entry.restart(validator)
    }

    /// Appends bytes. It slows down a server that sends more than was requested.
    ///
    /// # Errors
    /// The blob is too large, or an IO error.
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len() as u64;
        counter(&catalogue::AGENT_DOWNLOAD_BYTES, &["uplink"]).increment(length);
        self.entry.append(bytes)?;
        self.entry.publish(Phase::Downloading);
        self.downloads.pace().debt += length;
        self.received += length;
        if self.quota.is_none_or(|quota| self.received > quota) {
            self.downloads.throttle().await;
        }
        Ok(())
    }
}
