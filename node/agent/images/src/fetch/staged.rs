//! Files that are downloaded for a new version of a service while its old instances still run.
//!
//! They wait in the cache. Each serves a fixed number of launches, and later launches download as usual.

use std::fs::{self, File};
use std::io;

use serde::{Deserialize, Serialize};
use shoal_host::cancel::Cancel;

use super::cache::{self, Cache, Place, Version};
use super::source::{self, Fetched};
use super::{Budget, Order, check, digest, shown};

/// No task runs as this user, so staged files have their own entries in the cache.
const NO_USER: u32 = u32::MAX;

#[derive(Serialize, Deserialize)]
struct StagedEntry {
    file: Version,
    /// The launches that it has yet to serve.
    launches: u32,
}

fn place<'a>(
    cache: &'a Cache,
    version: &str,
    url: &str,
    budget: &mut Budget,
) -> io::Result<Place<'a>> {
    cache.place(NO_USER, &format!("{version} {url}"), budget)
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
        let place = place(cache, version, from, budget)?;
        if place.known::<StagedEntry>().is_some() {
            return Ok(());
        }
        let partial = place.partial();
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
                place.keep(&partial, &StagedEntry { file, launches });
            }
            Ok(())
        });
        kept.and(fs::remove_file(partial))
    };
    download().map_err(|error| format!("failed to fetch '{}': {error}", shown(url)))
}

/// Copies a staged file, if there is one for this task.
pub(super) fn take(
    url: &str,
    order: Order<'_>,
    file: &mut File,
    budget: &mut Budget,
) -> io::Result<Option<Version>> {
    let Some((cache, version)) = order.cache.zip(order.version) else {
        return Ok(None);
    };
    let place = place(cache, version, url, budget)?;
    let Some(mut about) = place.known::<StagedEntry>() else {
        return Ok(None);
    };
    if !place.copy(&about.file, file, budget)? {
        return Ok(None);
    }
    about.launches = about.launches.saturating_sub(1);
    match about.launches {
        0 => place.forget(),
        _ => place.describe(&about)?,
    }
    Ok(Some(about.file))
}
