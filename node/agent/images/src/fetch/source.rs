//! Reads a URI over HTTP or HTTPS, or from the agent's disk.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use shoal_keeper::protocol::Identity;

use super::cache::{Cache, Version};
use super::interruptible::Interruptible;
use super::{Budget, Counted};

/// The result of reading a URI.
#[derive(Debug)]
pub enum Fetched {
    /// The whole file was copied. The version has no checksum yet.
    Whole(Version),
    /// Nothing was copied, because the known version is current.
    Unchanged,
}

/// Whether a URI is an HTTP or HTTPS URL.
pub fn is_remote(uri: &str) -> bool {
    uri.starts_with("http://") || uri.starts_with("https://")
}

/// Copies the content of a URI, unless its server reports that the `known` version is current.
pub fn copy(
    (uri, digest): (&str, Option<&str>),
    cache: Option<&Cache>,
    owner: Option<&Identity>,
    known: Option<&Version>,
    to: &mut File,
    budget: &mut Budget,
) -> io::Result<Fetched> {
    if is_remote(uri) {
        return super::remote::copy((uri, digest), cache, known, to, budget);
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

/// Copies a local file through a process of the task's user, so that the kernel checks the
/// permissions.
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
        // The process may have exited already.
        let _ended = reader.kill();
    }
    let mut why = String::new();
    if let Some(errors) = reader.stderr.take() {
        // The output only improves the error message.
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
