//! The last copy of each file of a site job. A run takes it when the file's server does not deliver.
//!
//! The copies are outside the cache, which may evict them. They last as long as their directory.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use http::Method;
use shoal_api::task::Uri;
use shoal_host::cancel::Cancel;
use shoal_http::client::{self, Client, Options};
use tokio::runtime::Handle;

use super::{Budget, Counted, FetchOptions, digest, limits, redact, source};

/// Downloads the remote files of which `directory` has no copy yet. It blocks.
///
/// # Errors
/// The URL and the cause.
pub fn keep_copies(
    uris: &[Uri],
    directory: &Path,
    cache: &super::Cache,
    cancel: Cancel,
) -> Result<(), String> {
    let budget = &mut Budget::new(directory, None, cancel);
    let options = FetchOptions {
        owner: None,
        reader: None,
        cache: Some(cache),
        kept: &[],
        quota: None,
        version: None,
        fallback: None,
    };
    let mut keep = |uri: &str| {
        let ((from, digest), copy) = (digest(uri)?, copy_of(directory, uri));
        if !source::is_remote(from) || copy.exists() {
            return Ok(());
        }
        replace(&copy, "first", |file, path| {
            super::retrieve(from, digest.as_deref(), file, path, options, budget)
        })
    };
    uris.iter().try_for_each(|uri| {
        keep(&uri.value)
            .map_err(|error| format!("failed to fetch '{}': {error}", redact(&uri.value)))
    })
}

/// Writes the content of `uri` to `file` at `path`. With [`FetchOptions::fallback`], it uses and
/// renews the copy there.
pub(super) fn retrieve(
    uri: &str,
    file: &mut File,
    path: &Path,
    options: FetchOptions<'_>,
    budget: &mut Budget,
) -> io::Result<()> {
    let (from, digest) = digest(uri)?;
    let Some(copy) = options
        .fallback
        .map(|it| copy_of(it, uri))
        .filter(|it| it.exists())
    else {
        return super::retrieve(from, digest.as_deref(), file, path, options, budget);
    };
    // A file with a digest cannot have changed.
    if digest.is_none() {
        let Err(error) = ask_server(from)
            .and_then(|()| super::retrieve(from, None, file, path, options, budget))
        else {
            let renewed = replace(&copy, "next", |to, _| {
                budget.reserve.take(fs::metadata(path)?.len())?;
                io::copy(&mut File::open(path)?, to).map(drop)
            });
            if let Err(error) = renewed {
                tracing::warn!(url = redact(uri), %error, "cannot renew the copy of a job's file");
            }
            return Ok(());
        };
        tracing::warn!(url = redact(uri), %error, "cannot fetch a job's file; using the last copy");
        budget.discard(file)?;
    }
    io::copy(
        &mut Counted {
            inner: File::open(copy)?,
            budget,
        },
        file,
    )
    .map(drop)
}

fn copy_of(directory: &Path, uri: &str) -> PathBuf {
    let mut sum = ring::digest::Context::new(&ring::digest::SHA256);
    sum.update(uri.as_bytes());
    directory.join(super::cache::hexadecimal(sum))
}

/// Fails unless the server responds soon, with any status. A download would retry for much longer.
fn ask_server(url: &str) -> io::Result<()> {
    let ask = async {
        let client = Client::new(Options::default())?;
        client
            .follow(client.request(Method::HEAD, client::url(url)?))
            .await
            .map(drop)
    };
    let answer = Handle::current()
        .block_on(async { tokio::time::timeout(limits::FALLBACK_AFTER, ask).await });
    answer?.map_err(io::Error::other)
}

/// Replaces a copy atomically and durably, through a file with this extension.
fn replace(
    copy: &Path,
    extension: &str,
    write: impl FnOnce(&mut File, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let partial = copy.with_extension(extension);
    let mut file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(&partial)?;
    if let Err(error) = write(&mut file, &partial).and_then(|()| file.sync_all()) {
        return fs::remove_file(partial).and(Err(error));
    }
    fs::rename(partial, copy)?;
    copy.parent().map_or(Ok(()), shoal_durable::sync_folder)
}
