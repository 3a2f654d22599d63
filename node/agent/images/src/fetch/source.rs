//! Where files come from: HTTP, with or without TLS, and the agent's own disk.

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
