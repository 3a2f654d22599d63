//! The fetcher: downloads a task's URIs into its sandbox before the task starts.
//!
//! The agent owns the sandbox until the fetch is complete, so no other process can swap a path
//! meanwhile. This module does not decide which task may start.

// `eprintln!` panics when standard error is closed.

mod archive;
mod cache;
mod fallback;
mod format;
mod interruptible;
pub mod limits;
mod remote;
mod source;
mod staged;
mod times;
mod tree;

use std::fs::{self, File};
use std::io::{self, Read, Seek as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use shoal_api::task::Uri;
use shoal_host::cancel::Cancel;
use shoal_host::reserve::Reserve;
use shoal_keeper::protocol::Identity;

use self::limits::RESERVE_FILE_BYTES;
use self::source::Fetched;
use self::tree::SandboxWriter;

pub use self::cache::Cache;
pub use self::fallback::keep_copies;
pub use self::staged::stage;

/// The directory in a sandbox that the agent reserves for its own files. Nothing is fetched into it.
pub const PRIVATE_DIRECTORY: &str = ".private";

/// The remaining fetch limits of one task. Archives and their extracted content both count.
#[derive(Debug)]
struct Budget {
    bytes: u64,
    /// The task's disk quota, if that was the initial value of `bytes`.
    quota: Option<u64>,
    reserve: Reserve,
    files: u64,
    until: Instant,
    cancel: Cancel,
}

impl Budget {
    fn new(sandbox: &Path, quota: Option<u64>, cancel: Cancel) -> Budget {
        let quota = quota.filter(|quota| *quota < limits::FETCHED_BYTES);
        Budget {
            bytes: quota.unwrap_or(limits::FETCHED_BYTES),
            quota,
            reserve: Reserve::of(sandbox),
            files: limits::FETCHED_FILES,
            until: Instant::now() + limits::FETCH_TIME,
            cancel,
        }
    }

    /// Deducts `bytes`. Fails if the fetch was cancelled, timed out or exceeds a limit.
    fn take(&mut self, bytes: u64) -> io::Result<()> {
        let why = if self.cancel.is_cancelled() {
            "cancelled because the task was killed".to_owned()
        } else if Instant::now() >= self.until {
            format!("timed out after {:?}", limits::FETCH_TIME)
        } else {
            self.check_size(bytes)?;
            self.bytes -= bytes;
            return self.reserve.take(bytes);
        };
        Err(io::Error::other(why))
    }

    /// Fails if these bytes would not fit.
    fn check_size(&self, bytes: u64) -> io::Result<()> {
        if bytes <= self.bytes {
            return Ok(());
        }
        Err(io::Error::other(
            match self.quota.map(shoal_api::size::write) {
                Some(quota) => format!("it exceeds the task's quota ({quota}): request more disk"),
                None => format!("it is larger than {} bytes", limits::FETCHED_BYTES),
            },
        ))
    }

    /// Restarts the time limit, which does not apply to downloads.
    fn renew(&mut self) {
        self.until = Instant::now() + limits::FETCH_TIME;
    }

    /// Truncates a file that will be rewritten, and returns its bytes to the budget.
    fn discard(&mut self, file: &mut File) -> io::Result<()> {
        self.bytes += file.stream_position()?;
        file.set_len(0)?;
        file.rewind()
    }

    /// Deducts one entry, and the directories that `tree` has created since the previous one.
    fn take_file(&mut self, tree: &SandboxWriter<'_>) -> io::Result<()> {
        self.files = self.files.checked_sub(1).ok_or_else(|| {
            io::Error::other(format!("it has more than {} files", limits::FETCHED_FILES))
        })?;
        self.reserve.take_file()?;
        // A file leaves half of its last block unused, on average.
        self.take(tree.new_directories() * RESERVE_FILE_BYTES + RESERVE_FILE_BYTES / 2)
    }
}

/// Reads within a budget.
struct Counted<'a, R> {
    inner: R,
    budget: &'a mut Budget,
}

impl<R: Read> Read for Counted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.budget.take(length as u64)?;
        Ok(length)
    }
}

/// The owner, the cache and the limits of one fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchOptions<'a> {
    /// The user that will own the fetched files.
    pub owner: Option<&'a Identity>,
    /// The user that reads local files, if it is not `owner`.
    pub reader: Option<&'a Identity>,
    /// The cache for reusable files.
    pub cache: Option<&'a Cache>,
    /// The URIs that may be cached. A URI with a digest always may.
    pub kept: &'a [Arc<str>],
    /// The task's disk quota in bytes, if it is enforced.
    pub quota: Option<u64>,
    /// The version of the task's service, for which files may be [staged](stage).
    pub version: Option<&'a str>,
    /// A directory that [`keep_copies`] has filled. A file that cannot be downloaded is taken from there.
    pub fallback: Option<&'a Path>,
}

/// Fetches the URIs in order into `sandbox`, and assigns the files to the owner. No other process
/// may write to `sandbox`. Call it on a blocking thread of the runtime.
///
/// # Errors
/// The message names the URI and the cause.
pub fn fetch(
    uris: &[Uri],
    sandbox: &Path,
    options: FetchOptions<'_>,
    cancel: Cancel,
) -> Result<(), String> {
    let mut budget = Budget::new(sandbox, options.quota, cancel);
    let tree = SandboxWriter::new(sandbox, options.owner)
        .map_err(|error| format!("cannot open the sandbox: {error}"))?;
    for uri in uris {
        fetch_one(uri, &tree, options, &mut budget)
            .map_err(|error| format!("failed to fetch '{}': {error}", redact(&uri.value)))?;
    }
    Ok(())
}

/// Hides the credentials in a URI, because more users can read logs and status updates than the
/// task.
fn redact(uri: &str) -> String {
    let Some((scheme, rest)) = uri.split_once("://") else {
        return uri.to_owned();
    };
    let authority = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    match rest[..authority].rfind('@') {
        Some(at) => format!("{scheme}://***{}", &rest[at..]),
        None => uri.to_owned(),
    }
}

fn fetch_one(
    uri: &Uri,
    tree: &SandboxWriter<'_>,
    options: FetchOptions<'_>,
    budget: &mut Budget,
) -> io::Result<()> {
    let name = Path::new(&*uri.file);
    let mode = if uri.executable { 0o755 } else { 0o644 };
    budget.take_file(tree)?;
    let mut file = tree.create(name, mode)?;
    let path = tree.path(name);
    fallback::retrieve(&uri.value, &mut file, &path, options, budget)?;
    drop(file);
    if !uri.extract || uri.executable {
        return Ok(());
    }
    archive::extract(&path, name, tree, budget)
        .map_err(|error| io::Error::new(error.kind(), format!("cannot extract it: {error}")))
}

/// Splits an optional `#sha256=` suffix off a URI.
fn digest(uri: &str) -> io::Result<(&str, Option<String>)> {
    let Some((from, digest)) = uri.split_once("#sha256=") else {
        return Ok((uri, None));
    };
    let is_digest = digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
    match is_digest {
        true => Ok((from, Some(digest.to_lowercase()))),
        false => Err(io::Error::other(
            "its sha256 value must have 64 hexadecimal digits",
        )),
    }
}

/// Writes the content of `from` to `file`. Uses the cached copy if that is still current.
fn retrieve(
    from: &str,
    digest: Option<&str>,
    file: &mut File,
    path: &Path,
    options: FetchOptions<'_>,
    budget: &mut Budget,
) -> io::Result<()> {
    let may_be_kept = digest.is_some() || options.kept.iter().any(|kept| &**kept == from);
    let user = options.owner.map_or(0, |owner| owner.uid);
    // Local files are not cached.
    let cache = options
        .cache
        .filter(|_| may_be_kept && source::is_remote(from));
    let slot = cache
        .map(|cache| cache.slot(user, from, budget))
        .transpose()?;
    let mut known = slot.as_ref().and_then(cache::Slot::known::<cache::Version>);
    if let (Some(slot), Some(version)) = (&slot, &known)
        && digest == Some(version.sum.as_str())
    {
        if slot.copy(version, file, budget)? {
            return Ok(());
        }
        known = None;
    }
    let reader = options.reader.or(options.owner);
    let mut fetched = match staged::take(from, options, file, budget)? {
        Some(version) => Fetched::Whole(version),
        None => source::copy(
            (from, digest),
            options.cache,
            reader,
            known.as_ref(),
            file,
            budget,
        )?,
    };
    if let (Fetched::Unchanged, Some(slot), Some(version)) = (&fetched, &slot, &known) {
        if slot.copy(version, file, budget)? {
            return check(digest, &version.sum);
        }
        fetched = source::copy((from, digest), options.cache, reader, None, file, budget)?;
    }
    let Fetched::Whole(mut version) = fetched else {
        return Err(io::Error::other(
            "the server responded with 304 Not Modified to an unconditional request",
        ));
    };
    if digest.is_some() || slot.is_some() {
        version.sum = cache::sum(path, budget)?;
        check(digest, &version.sum)?;
    }
    let can_be_known = digest.is_some() || version.etag.is_some() || version.modified.is_some();
    if let Some(slot) = slot.filter(|_| can_be_known)
        && budget.reserve.take(file.stream_position()?).is_ok()
    {
        slot.keep(path, &version);
    }
    Ok(())
}

fn check(digest: Option<&str>, sum: &str) -> io::Result<()> {
    match digest {
        Some(digest) if digest != sum => Err(io::Error::other(format!("its SHA-256 is {sum}"))),
        Some(_) | None => Ok(()),
    }
}

/// Removes a sandbox in which no process has run.
///
/// # Errors
/// An IO error.
pub fn empty(sandbox: &Path) -> io::Result<()> {
    match fs::remove_dir_all(sandbox) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests;
