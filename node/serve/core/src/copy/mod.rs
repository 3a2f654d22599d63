//! Executes a master's orders to copy volumes and loaded images. The master has authorized the caller.
//!
//! Each order runs on a blocking thread. Its response starts early and carries heartbeats, so that the other end can
//! tell slow work from a lost agent.

mod direct;
pub mod pace;
pub mod reports;
mod serials;
mod tickets;
mod users;

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek as _, Write};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Request, StatusCode};
use hyper::body::Incoming;
use serde::Serialize;
use shoal_agent::image::Digest;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_agent_shell::runtime::trash::Source;
use shoal_chaos::freeze::Freezer;
use shoal_client::copy::{CopyError, FREEZE, Order, Pass, Report, Upload};
use shoal_client::limits::{COPY_HEARTBEAT, COPY_STALL};
use shoal_client::trash::Installed;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_pki::TrustStore;
use shoal_volumes::copy::{self, Quiesce};
use shoal_volumes::{archive, sync};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

pub use self::direct::redeem;
pub use self::serials::Serials;
pub use self::tickets::Tickets;
use self::users::Users;
use crate::blocking::{Outgoing, Received, view};
use crate::limits;

/// The content type of [`Format::Frames`].
const FRAMES: &str = "application/octet-stream";

/// The format of a response.
#[derive(Clone, Copy, PartialEq)]
enum Format {
    Frames,
    Reports,
    Tar,
}

/// One agent's side of all copies.
#[derive(Debug)]
pub struct Worker {
    window: AgentHandle,
    trust: Option<TrustStore>,
    freezer: Freezer,
    series: direct::SeriesLocks,
    /// The passes that other agents may pull.
    pub tickets: Tickets,
    /// Numbers the snapshots of this agent's volumes.
    pub serials: Serials,
}

impl Worker {
    /// Also thaws the tasks that an earlier agent process has left frozen.
    pub fn new(window: AgentHandle, trust: Option<TrustStore>) -> Worker {
        let record = window.trash.freeze_record();
        Worker {
            serials: Serials::new(record.with_file_name("serial")),
            freezer: Freezer::recover(record),
            series: direct::SeriesLocks::default(),
            tickets: Tickets::default(),
            window,
            trust,
        }
    }
}

/// Executes the order in the parameter `order`.
pub async fn answer(agent: &Arc<Worker>, request: Request<Incoming>) -> Reply {
    let order = query(request.uri().query(), "order").unwrap_or_default();
    match serde_json::from_str(&order) {
        Ok(order) => run(Arc::clone(agent), order, request).await,
        Err(error) => refusal(io::Error::from(error).into()),
    }
}

async fn run(agent: Arc<Worker>, order: Order, request: Request<Incoming>) -> Reply {
    let format = match order {
        Order::Describe(_) | Order::Send { .. } => Format::Frames,
        Order::Export(..) | Order::GetBlob(..) => Format::Tar,
        Order::Receive(..)
        | Order::Install(..)
        | Order::Offer(_)
        | Order::Pull(_)
        | Order::NextSerial(_)
        | Order::List
        | Order::Delete(_)
        | Order::LoadImages
        | Order::MissingBlobs(_)
        | Order::RetainImages
        | Order::InspectImage
        | Order::Connect
        | Order::Traffic(_)
        | Order::LoadBundle(_)
        | Order::Fingerprints(_)
        | Order::WriteFiles(..)
        | Order::Upload(..)
        | Order::Download(..)
        | Order::Import(_) => Format::Reports,
    };
    let (pieces, mut written) = mpsc::channel(limits::HTTP_STREAM_PIECES);
    let worker = spawn_blocking(move || {
        let mut body = Received::new(request.into_body(), COPY_STALL);
        let mut out = BufWriter::with_capacity(
            limits::COPY_PIECE_BYTES,
            Outgoing(pieces, Handle::current()),
        );
        let error = execute(&agent, order, &mut body, &mut out)
            .err()
            .map(CopyError::from);
        if let Some(error) = &error {
            tracing::warn!(%error, "cannot copy a volume or an image");
            let _disconnected = match format {
                Format::Frames => copy::fail(&mut out, error),
                Format::Reports => report(&mut out, &Report::<()>::Ended(Err(error.clone()))),
                Format::Tar => Ok(()),
            };
        }
        let _disconnected = out.flush();
        drain(&mut body);
        error
    });
    let mut first = None;
    // A tar stream cannot carry an error, so its response waits for early ones.
    if format == Format::Tar
        && let Ok(piece) = timeout(limits::EXPORT_START, written.recv()).await
    {
        if piece.is_none()
            && let Ok(Some(error)) = worker.await
        {
            return refusal(error);
        }
        first = piece;
    }
    stream(format, first, written)
}

fn list<T: serde::de::DeserializeOwned>(body: &mut dyn Read) -> io::Result<Vec<T>> {
    Ok(serde_json::from_reader(body)?)
}

fn execute(
    agent: &Worker,
    order: Order,
    body: &mut dyn Read,
    out: &mut dyn Write,
) -> io::Result<()> {
    let (window, freezer) = (&agent.window, &agent.freezer);
    let (trash, copies) = (&window.trash, &window.trash.copies);
    let view = || view(&Handle::current(), window.clone());
    let images = window.images();
    let digest = |text: &str| Digest::parse(text).map_err(io::Error::other);
    match order {
        Order::LoadImages => done(out, images.load(body)?),
        Order::LoadBundle(name) => {
            let (id, size) = images.load_bundle(&name, body)?;
            done(out, [(name, id, size)])
        }
        Order::Fingerprints(it) => done(out, sync::find(&trash.directory(&it)?, body)?),
        Order::WriteFiles(volume, generation) => {
            sync::receive(&trash.directory(&volume)?, generation, body)?;
            done(out, ())
        }
        Order::MissingBlobs(id) => done(out, images.missing_blobs(&digest(&id)?)),
        Order::GetBlob(blob, range) => send_range(&images.blob(&digest(&blob)?), range, out),
        Order::RetainImages => done(out, images.retain_loaded(&list::<Digest>(body)?)?),
        Order::Connect => done(out, window.probe(list(body)?)),
        Order::Traffic(service) => done(out, shoal_proxy::traffic::of(&service)),
        Order::InspectImage => inspect_image(window, body, out),
        Order::Describe(target) => copies.describe(&trash.target(target)?, out),
        Order::Send {
            source,
            pass,
            freeze,
        } => {
            let users = Users::of(window, freezer, &source, freeze)?;
            let quiesce = (pass == Pass::Final).then_some::<&dyn Quiesce>(&users);
            copies.send(&trash.origin(&source)?, quiesce, body, out)
        }
        Order::Receive(target, pass) => {
            let mut progress = |progress| report(out, &Report::<()>::Progress(progress));
            let progress = copies.receive(&trash.target(target)?, pass, body, &mut progress)?;
            done(out, progress)
        }
        Order::Offer(offer) => done(out, agent.tickets.issue(Instant::now(), offer)?),
        Order::Pull(pull) => (agent.pull(*pull, &|| Ok(()), out)).and_then(|it| done(out, it)),
        Order::NextSerial(floor) => done(out, agent.serials.issue(floor)?),
        Order::Install(fence, volumes) => {
            trash.install(fence, &volumes, view)?;
            done(out, ())
        }
        Order::Upload(it, rate) => upload(window, freezer, (&it, rate), body, out),
        Order::Download(about, sizes) => copies
            .import_all(&about, &sizes, body)
            .and_then(|()| done(out, ())),
        Order::List => done(out, copies.snapshots.list()?),
        Order::Delete(id) => copies.snapshots.delete(&id).and_then(|()| done(out, ())),
        Order::Export(source, freeze) => {
            let users = Users::of(window, freezer, &source, Some(freeze))?;
            copies.export(&trash.origin(&source)?, &users, out)
        }
        Order::Import(volume) => {
            let replaced = trash.restore(Source::Import(body), &volume, view)?;
            done(out, Installed { replaced })
        }
    }
}

fn upload(
    window: &AgentHandle,
    freezer: &Freezer,
    order: (&Upload, u64),
    body: &mut dyn Read,
    out: &mut dyn Write,
) -> io::Result<()> {
    let users = |source| Users::of(window, freezer, source, Some(FREEZE));
    crate::offsite::upload(window, order, users, body, out)
}

fn send_range(
    path: &std::path::Path,
    range: std::ops::Range<u64>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut file = File::open(path)?;
    file.seek(io::SeekFrom::Start(range.start))?;
    io::copy(&mut file.take(range.end.saturating_sub(range.start)), out).map(drop)
}

fn inspect_image(window: &AgentHandle, body: &mut dyn Read, out: &mut dyn Write) -> io::Result<()> {
    let found = window.inspect_image(&serde_json::from_reader(body)?);
    // A missing image is an answer, and no fault of this agent.
    report(
        out,
        &Report::Ended(found.map_err(|why| io::Error::other(why).into())),
    )
}

/// The response, with a heartbeat whenever the worker is silent.
fn stream(format: Format, mut first: Option<Bytes>, mut written: mpsc::Receiver<Bytes>) -> Reply {
    let (content_type, heartbeat) = match format {
        Format::Frames => (FRAMES, Bytes::from(copy::HEARTBEAT)),
        Format::Reports => ("application/x-ndjson", Bytes::from("\n")),
        Format::Tar => ("application/x-tar", Bytes::from(archive::heartbeat())),
    };
    let (pieces, stream) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut is_in_archive = false;
        loop {
            let next = match first.take() {
                Some(first) => Ok(Some(first)),
                None => timeout(COPY_HEARTBEAT, written.recv()).await,
            };
            is_in_archive |= format == Format::Tar && next.is_ok();
            let piece = match next {
                Ok(Some(piece)) => piece,
                Ok(None) => break,
                Err(_) if is_in_archive => continue,
                Err(_) => heartbeat.clone(),
            };
            if pieces.send(piece).await.is_err() {
                break;
            }
        }
    });
    let mut reply = Reply::new(ReplyBody::Stream(stream));
    reply
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}

/// Closing a connection with unread data resets it, and the master could miss the end of the response.
fn drain(body: &mut dyn Read) {
    let (start, mut unread) = (Instant::now(), vec![0; limits::COPY_PIECE_BYTES]);
    while start.elapsed() < COPY_HEARTBEAT && body.read(&mut unread).is_ok_and(|length| length > 0)
    {
    }
}

fn done(out: &mut dyn Write, result: impl Serialize) -> io::Result<()> {
    report(out, &Report::Ended(Ok(result)))
}

fn report(out: &mut dyn Write, report: &Report<impl Serialize>) -> io::Result<()> {
    out.write_all((serde_json::to_string(report)? + "\n").as_bytes())?;
    out.flush()
}

fn refusal(error: CopyError) -> Reply {
    reply::json(StatusCode::CONFLICT, &Report::<()>::Ended(Err(error)))
}
