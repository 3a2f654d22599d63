//! Files that are downloaded for a new version of a service while its old instances still run.
//!
//! They wait in the cache. Each serves a fixed number of launches, and later launches download as usual.

use std::fs::{self, File};
use std::io;

use serde::{Deserialize, Serialize};
use shoal_host::cancel::Cancel;

use super::cache::{self, Cache, Slot, Version};
use super::source::{self, Fetched};
use super::{Budget, FetchOptions, check, digest, redact};

/// No task runs as this user, so staged files have their own entries in the cache.
const NO_USER: u32 = u32::MAX;

#[derive(Serialize, Deserialize)]
struct StagedEntry {
    file: Version,
    /// The launches that it has yet to serve.
    launches: u32,
}

fn slot<'a>(
    cache: &'a Cache,
    version: &str,
    url: &str,
    budget: &mut Budget,
) -> io::Result<Slot<'a>> {
    cache.slot(NO_USER, &format!("{version} {url}"), budget)
}

/// Downloads a file for the next `launches` tasks of a `version` of a service. It blocks.
///
/// # Errors
/// The URL and the cause.
pub fn stage(cache: &Cache, version: &str, url: &str, launches: u32) -> Result<(), String> {
    let download = || {
        let (from, digest) = digest(url)?;
        if !source::is_remote(from) {
            return Err(io::Error::other("it is not an HTTP URL"));
        }
        let budget = &mut Budget::new(cache.directory()?, None, Cancel::default());
        let slot = slot(cache, version, from, budget)?;
        if slot.known::<StagedEntry>().is_some() {
            return Ok(());
        }
        let partial = slot.partial();
        let fetched = source::copy(
            (from, digest.as_deref()),
            Some(cache),
            None,
            None,
            &mut File::create(&partial)?,
            budget,
        );
        let kept = fetched.and_then(|fetched| {
            if let Fetched::Whole(about) = fetched {
                let sum = cache::sum(&partial, budget)?;
                check(digest.as_deref(), &sum)?;
                budget.reserve.take(fs::metadata(&partial)?.len())?;
                let file = Version { sum, ..about };
                slot.keep(&partial, &StagedEntry { file, launches });
            }
            Ok(())
        });
        kept.and(fs::remove_file(partial))
    };
    download().map_err(|error| format!("failed to fetch '{}': {error}", redact(url)))
}

/// Copies a staged file, if there is one for this task.
pub(super) fn take(
    url: &str,
    options: FetchOptions<'_>,
    file: &mut File,
    budget: &mut Budget,
) -> io::Result<Option<Version>> {
    let Some((cache, version)) = options.cache.zip(options.version) else {
        return Ok(None);
    };
    let slot = slot(cache, version, url, budget)?;
    let Some(mut about) = slot.known::<StagedEntry>() else {
        return Ok(None);
    };
    if !slot.copy(&about.file, file, budget)? {
        return Ok(None);
    }
    about.launches = about.launches.saturating_sub(1);
    match about.launches {
        0 => slot.remove(),
        _ => slot.describe(&about)?,
    }
    Ok(Some(about.file))
}
