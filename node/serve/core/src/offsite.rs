//! An agent's side of off-site backups. It has neither a key nor access to the target.

use std::fs::File;
use std::io::{self, Read, Write};

use shoal_agent_shell::runtime::AgentHandle;
use shoal_client::copy::{Source, Upload};
use shoal_client::trash::Reason;
use shoal_images::Digest;
use shoal_repository::wire::{Paced, Sender, escape};
use shoal_volumes::copy::Quiesce;

/// The name of a volume's archive in a backup.
pub fn archive_name(label: &str) -> String {
    escape(label) + ".tar"
}

/// Executes `Order::Upload`. `users` finds the tasks that use a source.
///
/// # Errors
/// Reading `body` or writing `out` failed. Other errors are sent to the master.
pub fn upload<'a, Q: Quiesce>(
    window: &AgentHandle,
    (upload, bandwidth): (&'a Upload, u64),
    users: impl FnOnce(&'a Source) -> io::Result<Q>,
    body: &mut dyn Read,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut known = Vec::new();
    body.read_to_end(&mut known)?;
    let mut sender = Sender::new(&known, Paced(out, bandwidth));
    let result = match upload {
        Upload::Volumes(source, labels) => users(source).and_then(|users| {
            let (origin, copies) = (window.trash.origin(source)?, &window.trash.copies);
            copies
                .export_all(
                    (&origin, &labels[..]),
                    &users,
                    &mut sender,
                    |sender, label| sender.file(&archive_name(label)),
                )
                .map_err(|error| name_old_copies(window, error))
        }),
        Upload::Image(id) => send_image(window, id, &mut sender),
    };
    sender.finish(result)
}

/// Adds the replaced and diverged data in the trash to an error about a full disk. Only an operator may delete that.
fn name_old_copies(window: &AgentHandle, error: io::Error) -> io::Error {
    if !shoal_repository::is_full(&error) {
        return error;
    }
    let mut all = window.trash.store.list().unwrap_or_default();
    all.retain(|it| it.reason != Reason::Removed);
    all.sort_by_key(|it| std::cmp::Reverse(it.size_bytes));
    let Some(largest) = all.first() else {
        return error;
    };
    let (id, name, mib) = (
        &largest.id,
        &largest.service,
        all.iter().map(|it| it.size_bytes).sum::<u64>() >> 20,
    );
    let why = format!(
        "{error}; replaced and diverged data take {mib} MiB in the agent's trash, and `shoal trash purge {id}` deletes the largest, of {name}"
    );
    io::Error::new(error.kind(), why)
}

fn send_image(window: &AgentHandle, id: &str, sender: &mut Sender<impl Write>) -> io::Result<()> {
    let digests = window
        .images()
        .digests_of(&Digest::parse(id).map_err(io::Error::other)?);
    for digest in digests.ok_or_else(|| io::Error::other("the agent lacks the image"))? {
        sender.file(digest.hexadecimal())?;
        io::copy(&mut File::open(window.images().blob(&digest))?, sender)?;
    }
    Ok(())
}
