//! A pass between two agents, in one request: the target sends a ticket and its hashes, and receives the difference.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Read, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use http::header::{CONTENT_TYPE, HOST};
use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_client::copy::{DIRECT_PATH, Order, Progress, Pull, Report, Target, Ticket, Uplink};
use shoal_client::limits::COPY_STALL;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::reply::{self, Reply, ReplyBody};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{FRAMES, Format, Worker, pace, report, run, stream};
use crate::blocking::{Outgoing, Received};
use crate::{dial, limits};

/// The header that holds a [`Ticket`].
const TICKET: &str = "shoal-ticket";

/// Sends the pass for which the request's ticket was issued.
pub async fn redeem(agent: Option<&Arc<Worker>>, request: Request<Incoming>) -> Reply {
    let ticket = request
        .headers()
        .get(TICKET)
        .and_then(|it| it.to_str().ok()?.parse().ok());
    let offer = ticket.and_then(|it| agent?.tickets.redeem(Instant::now(), Ticket(it)));
    let Some((agent, offer)) = agent.zip(offer) else {
        return reply::problem(
            StatusCode::FORBIDDEN,
            "the ticket is unknown, used or expired",
            "",
            "",
        );
    };
    let order = Order::Send {
        source: offer.source,
        pass: offer.pass,
        freeze: offer.freeze,
    };
    run(Arc::clone(agent), order, request).await
}

impl Worker {
    /// Runs a pass as its target, and reports the progress to `out`. It blocks. Returns `None`, and changes nothing, if
    /// the source cannot be reached. `fence` runs after each read, including the last one before a commit.
    ///
    /// # Errors
    /// The pass or `fence` failed.
    pub fn pull(
        &self,
        pull: Pull,
        fence: &dyn Fn() -> io::Result<()>,
        out: &mut dyn Write,
    ) -> io::Result<Option<Progress>> {
        let (pieces, written) = mpsc::channel(limits::HTTP_STREAM_PIECES);
        let hashes = stream(Format::Frames, None, written).into_body();
        let body = match Handle::current().block_on(self.connect(&pull, hashes)) {
            Ok(body) => Received::new(body, COPY_STALL),
            Err(error) => {
                tracing::warn!(address = %pull.address, %error, "cannot reach the source of a copy");
                return Ok(None);
            }
        };
        let lock = self.series.of(&pull.target);
        let _held = lock.lock().unwrap_or_else(PoisonError::into_inner);
        let (copies, target) = (
            &self.window.trash.copies,
            self.window.trash.target(pull.target)?,
        );
        let mut hashes = BufWriter::with_capacity(
            limits::COPY_PIECE_BYTES,
            Outgoing(pieces, Handle::current()),
        );
        let described = copies
            .describe(&target, &mut hashes)
            .and_then(|()| hashes.flush());
        drop(hashes);
        // If the source has stopped reading, its response has the reason.
        if let Err(error) = described
            && error.kind() != io::ErrorKind::BrokenPipe
        {
            return Err(error);
        }
        let mut difference = Difference {
            body,
            fence,
            uplinks: pull.uplinks,
            bytes: counter(&catalogue::VOLUME_COPY_BYTES, &["direct"]),
        };
        let mut progress = |progress| report(out, &Report::<()>::Progress(progress));
        copies
            .receive(&target, pull.pass, &mut difference, &mut progress)
            .map(Some)
    }

    async fn connect(&self, pull: &Pull, hashes: ReplyBody) -> io::Result<Incoming> {
        let request = Request::post(DIRECT_PATH)
            .header(HOST, pull.address.to_string())
            .header(TICKET, pull.ticket.0.to_string())
            .body(hashes)
            .map_err(io::Error::other)?;
        let asking = dial::request(self.trust.as_ref(), pull.node, &pull.address, request);
        let response = timeout(limits::COPY_CONNECT, asking).await??;
        let (status, format) = (response.status(), response.headers().get(CONTENT_TYPE));
        if status != StatusCode::OK || format.is_none_or(|it| it != FRAMES) {
            return Err(io::Error::other(format!("unexpected response: {status}")));
        }
        Ok(response.into_body())
    }
}

/// Keeps the passes of a requested and a scheduled snapshot apart. They share their staging.
#[derive(Debug, Default)]
pub(super) struct SeriesLocks(Mutex<BTreeMap<String, Arc<Mutex<()>>>>);

impl SeriesLocks {
    fn of(&self, target: &Target) -> Arc<Mutex<()>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, lock| Arc::strong_count(lock) > 1);
        match target {
            Target::Snapshot { about, .. } => {
                Arc::clone(all.entry(about.series.clone()).or_default())
            }
            Target::Volumes(..) => Arc::default(),
        }
    }
}

/// The source's response: counted, paced and fenced.
struct Difference<'a> {
    body: Received,
    fence: &'a dyn Fn() -> io::Result<()>,
    uplinks: Vec<Uplink>,
    bytes: metrics::Counter,
}

impl Read for Difference<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.body.read(buffer)?;
        self.bytes.increment(length as u64);
        std::thread::sleep(pace::delay(&self.uplinks, length));
        (self.fence)().map(|()| length)
    }
}
