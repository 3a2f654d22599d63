//! Where files come from: HTTP, with or without TLS, and the agent's own disk.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use http::header::{ETAG, HeaderName, IF_MODIFIED_SINCE, IF_NONE_MATCH, LAST_MODIFIED};
use http::{Method, StatusCode};
use shoal_http::client::{self, Client, Options};
use shoal_keeper::protocol::Identity;
use tokio::runtime::Handle;

use super::cache::Version;
use super::interruptible::Interruptible;
use super::{Budget, Counted};
use crate::fetch::limits;

/// What came of a URI.
#[derive(Debug)]
pub enum Fetched {
    /// All of it, of this version, whose sum is not known.
    Whole(Version),
    /// Nothing: the version that is known is still the newest.
    Unchanged,
}

/// Whether a URI names something of another machine.
pub fn is_remote(uri: &str) -> bool {
    uri.starts_with("http://") || uri.starts_with("https://")
}

/// Copies what a URI names, unless its server has nothing newer than what is known.
pub fn copy(
    uri: &str,
    owner: Option<&Identity>,
    known: Option<&Version>,
    to: &mut File,
    budget: &mut Budget,
) -> io::Result<Fetched> {
    if is_remote(uri) {
        let cancel = budget.cancel.clone();
        let download = cancel.interrupt(download(uri, known, to, budget));
        let done = Handle::current().block_on(download);
        return done.map_err(io::Error::other)?;
    }
    let path = uri.strip_prefix("file://").unwrap_or(uri);
    let copied = match owner {
        None => {
            // Without the flag, opening a FIFO would block until it has a writer.
            let mut options = File::options();
            options.read(true).custom_flags(libc::O_NONBLOCK);
            copy_from(options.open(path)?, to, budget)
        }
        Some(owner) => copy_as(owner, path, to, budget),
    };
    copied.map(|()| Fetched::Whole(Version::default()))
}

fn copy_from(from: impl io::Read + AsFd, to: &mut File, budget: &mut Budget) -> io::Result<()> {
    let mut from = Counted {
        inner: Interruptible(from, budget.cancel.clone()),
        budget,
    };
    io::copy(&mut from, to)?;
    Ok(())
}

/// Copies a file that the task's user may read: the kernel decides, as a process of that user reads.
fn copy_as(owner: &Identity, path: &str, to: &mut File, budget: &mut Budget) -> io::Result<()> {
    let mut reader = Command::new("/bin/cat")
        .args(["--", path])
        .env_clear()
        .current_dir("/")
        .uid(owner.uid)
        .gid(owner.gid)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let from = reader.stdout.take().expect("it is piped");
    let copied = copy_from(from, to, budget);
    if copied.is_err() {
        // It may have ended by itself.
        let _ended = reader.kill();
    }
    let mut why = String::new();
    if let Some(errors) = reader.stderr.take() {
        // What it says of an error is only for people.
        let _cut = errors.take(1024).read_to_string(&mut why);
    }
    let status = reader.wait()?;
    copied?;
    match status.success() {
        true => Ok(()),
        false => Err(io::Error::other(
            why.trim().trim_start_matches("/bin/cat: ").to_owned(),
        )),
    }
}

/// What kept a file from coming.
#[derive(Debug)]
enum Fault {
    /// Another try would come to the same.
    Final(io::Error),
    /// The transfer broke, or the server cannot answer at the moment.
    Broken(io::Error),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Fault {
        Fault::Final(error)
    }
}

impl From<client::Error> for Fault {
    fn from(error: client::Error) -> Fault {
        match error.is_transient() {
            true => Fault::Broken(io::Error::other(error)),
            false => Fault::Final(io::Error::other(error)),
        }
    }
}

/// Downloads a file; one whose transfer breaks is fetched again from its beginning, a few times.
async fn download(
    uri: &str,
    known: Option<&Version>,
    to: &mut File,
    budget: &mut Budget,
) -> io::Result<Fetched> {
    let (mut tries, mut pause) = (1, limits::FETCH_AGAIN);
    loop {
        let error = match download_once(uri, known, to, budget).await {
            Ok(fetched) => return Ok(fetched),
            Err(Fault::Broken(error)) if tries < limits::FETCH_TRIES => error,
            Err(Fault::Final(error) | Fault::Broken(error)) => return Err(error),
        };
        // What nobody wants any more is not fetched again.
        budget.take(0)?;
        tracing::info!(%error, tries, "retrying a failed download for a task");
        tokio::time::sleep(pause).await;
        pause *= 2;
        tries += 1;
        budget.take_back(to)?;
    }
}

/// Writes the body as the server sends it. Like Mesos, it neither requests nor removes a `Content-Encoding`.
async fn download_once(
    uri: &str,
    known: Option<&Version>,
    to: &mut File,
    budget: &mut Budget,
) -> Result<Fetched, Fault> {
    let client = Client::new(Options::default())?;
    let mut request = client.request(Method::GET, client::url(uri)?);
    let versions = [
        (IF_NONE_MATCH, known.and_then(|known| known.etag.as_ref())),
        (
            IF_MODIFIED_SINCE,
            known.and_then(|known| known.modified.as_ref()),
        ),
    ];
    for (name, version) in versions {
        if let Some(version) = version {
            request = request.header(name, version);
        }
    }
    let mut answer = client.follow(request).await?;
    let status = answer.status();
    if status == StatusCode::NOT_MODIFIED && known.is_some() {
        return Ok(Fetched::Unchanged);
    }
    if status != StatusCode::OK {
        let error = io::Error::other(format!("the server responded with {status}"));
        return Err(match status.is_server_error() {
            true => Fault::Broken(error),
            false => Fault::Final(error),
        });
    }
    let header = |name: HeaderName| {
        let value = answer.headers().get(name)?.to_str().ok()?;
        Some(value.to_owned())
    };
    let version = Version {
        sum: String::new(),
        etag: header(ETAG),
        modified: header(LAST_MODIFIED),
    };
    while let Some(bytes) = client::chunk(&mut answer).await? {
        budget.take(bytes.len() as u64)?;
        to.write_all(&bytes)?;
    }
    Ok(Fetched::Whole(version))
}
