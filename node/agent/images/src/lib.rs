//! Pulls and caches container images, and creates the root file systems of tasks.
//!
//! ```text
//! images/claims/…     one empty file for each bundle that a container mounts
//! images/downloads/…  partial downloads, and complete ones for the site
//! images/known/…      the record of each image, by the digest of its name
//! images/layers/…     read-only layers, by chain id, each unpacked once
//! images/loaded/…     the blobs of the images from `shoal image load`
//! images/new/…        directories that are being unpacked or removed, and roots kept for reuse
//! images/roots/…      the layers and changes of each task; with `kept.json` they outlive it
//! images/mounts/…     mount points for the tasks of all images
//! ```
//!
//! This crate does the IO. `shoal_agent::image` interprets image documents and selects the images
//! to prune. The keeper mounts the root in the task's own namespace. Neither an image's author nor
//! its registry is trusted with more than the task's own privileges.
//!
//! # Modules
//!
//! - `pull`, `sources`, `registry`, `resolved`, `platform`: find an image and choose its platform.
//! - `access`: which tasks may use a cached image or layer.
//! - `layout`, `loaded`: images from OCI layouts, `docker save` and `shoal image load`.
//! - `downloads`, `retry`, `allowance`: resumable downloads; retries; the limits of one pull.
//!   `downloads::transfer` repeats the request, and `downloads::sink` gives the resume offset.
//! - `unpack`, `sum`: unpack a layer and verify its digests.
//! - `tree`, `whiteout`, `attributes`, `pax`: write a layer's files, whiteouts and extended
//!   attributes.
//! - `layers`: the layer store. `Images::prune`, in this file, garbage-collects unused layers.
//! - `root`, `merged`, `copy`: a task's root file system; path lookup in layers; the fallback
//!   without overlayfs.
//! - `inspect`, `health`, `ports`: an image's configuration, `HEALTHCHECK` and exposed ports.
//! - `fetch`, `bundle`: a task's URIs and bundles.
//! - `blocking`: runs downloads on blocking threads.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod access;
mod allowance;
mod attributes;
pub mod blocking;
mod bundle;
mod copy;
pub mod downloads;
pub mod fetch;
mod health;
mod inspect;
mod layers;
mod layout;
pub mod limits;
mod loaded;
mod merged;
mod pax;
mod platform;
mod ports;
mod pull;
mod registry;
mod resolved;
mod retry;
mod root;
mod sources;
mod sum;
#[cfg(test)]
mod tests;
mod tree;
mod unpack;
mod whiteout;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use serde::{Deserialize, Serialize};
use shoal_agent::image::{ImageName, Known, Owner, Process, unneeded};
use shoal_api::isolation::CapabilitySet;
use shoal_api::limits::STATUS_MESSAGE_BYTES;
use shoal_api::{ContainerId, Image};
use shoal_file_tree::remove_tree;
use shoal_host::cancel::Cancel;
use shoal_host::telemetry::metrics::{catalogue, counter};

use self::access::Access;
use self::allowance::Allowance;
use self::downloads::Downloads;
use self::layers::{Layers, Pinned, digest_in, names_of};
use self::sum::digest_of;
use crate::root::spare::Spare;

pub use self::inspect::Description;
pub use self::pax::Headers as PaxHeaders;
pub use self::platform::architectures;
pub use self::root::Root;
pub use self::root::data::Directory;
pub use self::root::kept::{KeptRoot, Label, Role};
pub use self::sources::{Place, Sources};
pub use attributes::DEFAULT_CAPABILITIES;
pub use shoal_agent::image::Digest;

/// The images of an agent.
#[derive(Debug)]
pub struct Images {
    home: PathBuf,
    sources: Sources,
    layers: Layers,
    downloads: Arc<Downloads>,
    /// Whether overlayfs works on this disk. It is probed when the first task needs it.
    has_overlay: OnceLock<bool>,
    spare: Spare,
    kept: root::kept::Kept,
}

/// The stored record of a cached image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    name: String,
    /// The ids under which its layers are stored, the lowest first.
    layers: Vec<Digest>,
    process: Process,
}

/// The file of an image. Releases before 0.4 did not write the digest of its configuration.
#[derive(Serialize)]
struct RecordWithDigest<'a> {
    #[serde(flatten)]
    record: &'a health::RecordWithHealth,
    digest: Option<Digest>,
}

/// The file of an image. Releases before 0.5 did not write its lowest port.
#[derive(Serialize)]
struct RecordWithPort<'a> {
    #[serde(flatten)]
    record: RecordWithDigest<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lowest_port: Option<u16>,
}

/// The file of an image. Releases before 0.6 did not write its access.
#[derive(Serialize)]
struct RecordWithAccess<'a> {
    #[serde(flatten)]
    record: RecordWithPort<'a>,
    #[serde(flatten)]
    access: &'a Access,
}

/// The directory for images in an agent's data directory.
fn home_in(data: &Path) -> PathBuf {
    data.join("images")
}

/// The path of a container's writable layer. It exists only if the container has an image.
pub fn changes(data: &Path, container: ContainerId) -> PathBuf {
    root::changes(&home_in(data), container)
}

impl Images {
    /// Opens the image store in the agent's data directory.
    pub fn new(data: &Path, sources: Sources) -> Images {
        let home = home_in(data);
        Images {
            layers: Layers::new(&home),
            downloads: Arc::new(Downloads::new(&home)),
            home,
            sources,
            has_overlay: OnceLock::new(),
            spare: Spare::default(),
            kept: root::kept::Kept::default(),
        }
    }

    /// The agent's downloads.
    pub fn downloads(&self) -> &Arc<Downloads> {
        &self.downloads
    }

    /// The directory that holds a container's root file system.
    pub fn root_directory(&self, container: ContainerId) -> PathBuf {
        root::directory(&self.home, container)
    }

    /// The metadata of a container's root file system. `None` if it has no image.
    pub fn root(&self, container: ContainerId) -> Option<Root> {
        root::known(&self.home, container)
    }

    /// The user that the image runs as, with the image's ids. `None` for root.
    ///
    /// # Errors
    /// The image has no such user.
    pub fn owner(&self, root: &Root) -> Result<Option<Owner>, String> {
        root.owner(&self.layers)
    }

    /// Resolves `USER[:GROUP]` in a task's image.
    ///
    /// # Errors
    /// The image has no such user or group.
    pub fn user(&self, root: &Root, name: &str) -> Result<Owner, String> {
        root.user(&self.layers, name)
    }

    /// The home directory of a user in a task's image.
    pub fn home_of(&self, root: &Root, uid: u32) -> String {
        root.home(&self.layers, uid)
    }

    /// Copies a directory of a task's image, with its owner and mode, into the empty directory `to`. Does nothing if the
    /// image has no such directory.
    ///
    /// # Errors
    /// An IO error, or the task was killed.
    pub fn copy_directory(
        &self,
        root: &Root,
        path: &str,
        to: &Path,
        cancel: &Cancel,
    ) -> io::Result<()> {
        let layers = root.layers.iter().rev().map(|name| self.layers.path(name));
        let found = merged::Merged::root(layers.collect()).directory(Path::new(path));
        let mut parts = found.map(|it| it.directories).unwrap_or_default();
        parts.reverse();
        let Some(top) = parts.last().map(fs::metadata).transpose()? else {
            return Ok(());
        };
        copy::copy(&parts, to, &Allowance::new(&self.home, cancel.clone()))?;
        copy::own(to, &top)?;
        fs::set_permissions(to, top.permissions())
    }

    /// The union of the file capabilities in a task's image.
    pub fn file_capabilities(&self, root: &Root) -> CapabilitySet {
        let layers = root.layers.iter().map(|name| self.layers.path(name));
        CapabilitySet(layers.fold(0, |all, layer| all | attributes::summary(&layer).0))
    }

    /// Prepares a container's root file system, and pulls its image if it is not cached. `first` is
    /// the host uid that root in the container maps to; with `None` it is the host's root. Call it
    /// on a blocking thread of the runtime.
    ///
    /// # Errors
    /// The message has the cause and, if possible, a remedy.
    pub fn provide(
        &self,
        wanted: &Image,
        container: ContainerId,
        first: Option<u32>,
        cancel: &Cancel,
    ) -> Result<Root, String> {
        let allowance = Allowance::new(&self.home, cancel.clone());
        if bundle::is_bundle(&ImageName::parse(&wanted.name)?) {
            return Err(failed(wanted, "it is a bundle, not an image"));
        }
        let (record, _pinned) = self.find_or_pull(wanted, first, &allowance)?;
        let root = Root {
            layers: names_of(&record.layers, first),
            process: record.process,
            stacked: 0,
        };
        let with = (&self.has_overlay, &self.spare, &allowance);
        root::make(&self.home, container, &self.layers, root, first, with)
            .map_err(|error| failed(wanted, &error.to_string()))
    }

    /// Pulls an image if it is not cached, without a task. It blocks like [`Images::provide`].
    ///
    /// # Errors
    /// The image cannot be pulled.
    pub fn fetch(&self, wanted: &Image, first: Option<u32>, cancel: &Cancel) -> Result<(), String> {
        let allowance = Allowance::new(&self.home, cancel.clone());
        self.find_or_pull(wanted, first, &allowance).map(drop)
    }

    fn find_or_pull(
        &self,
        wanted: &Image,
        first: Option<u32>,
        allowance: &Allowance,
    ) -> Result<(Record, Pinned<'_>), String> {
        let name = ImageName::of(wanted)?;
        platform::check_host(&name).map_err(|why| failed(wanted, &why))?;
        let known = self.record_with_access(&name);
        let known = known.filter(|(_, access)| !wanted.fresh && access.admits(wanted));
        let known = known.and_then(|(record, _)| {
            let names = names_of(&record.layers, first);
            let pinned = self.layers.pin(names.clone());
            let is_here = names.iter().all(|name| self.layers.path(name).is_dir());
            is_here.then_some((record, pinned))
        });
        let found = match known {
            Some(known) => known,
            None => {
                self.layers
                    .make()
                    .map_err(|error| failed(wanted, &error.to_string()))?;
                counter(&catalogue::AGENT_IMAGE_PULLS, &[]).increment(1);
                self.pull(wanted, &name, first, allowance).map_err(|why| {
                    counter(&catalogue::AGENT_IMAGE_PULL_FAILURES, &[]).increment(1);
                    failed(wanted, &why)
                })?
            }
        };
        self.touch(&name);
        Ok(found)
    }

    fn record_path(&self, name: &ImageName) -> PathBuf {
        self.path_of_key(&name.cache_key())
    }

    fn path_of_key(&self, key: &str) -> PathBuf {
        let digest = digest_of(key.as_bytes());
        let file = format!("{}.json", digest.hexadecimal());
        self.home.join("known").join(file)
    }

    fn record(&self, name: &ImageName) -> Option<Record> {
        let text = fs::read(self.record_path(name)).ok()?;
        serde_json::from_slice(&text).ok()
    }

    /// Stores the record of an image atomically and durably. A pull that finds nothing new writes nothing.
    fn keep(
        &self,
        name: &ImageName,
        record: &health::RecordWithHealth,
        digest: Option<Digest>,
        lowest_port: Option<u16>,
        access: &Access,
    ) -> io::Result<()> {
        let record = RecordWithPort {
            record: RecordWithDigest { record, digest },
            lowest_port,
        };
        let record = &RecordWithAccess { record, access };
        let (path, text) = (self.record_path(name), serde_json::to_vec(record)?);
        if fs::read(&path).is_ok_and(|stored| stored == text) {
            return Ok(());
        }
        let (directory, new) = (self.home.join("known"), self.layers.temporary_path());
        shoal_durable::create_private_directory(&directory)?;
        fs::write(&new, text)?;
        File::open(&new)?.sync_all()?;
        fs::rename(new, path)?;
        shoal_durable::sync_folder(&directory)
    }

    /// Updates the time of an image's last use.
    fn touch(&self, name: &ImageName) {
        let file = File::options().append(true).open(self.record_path(name));
        // A failure affects only the order in which images are pruned.
        let _older = file.and_then(|file| file.set_modified(SystemTime::now()));
    }

    /// Removes the root file system of a stopped task, unless it has a [`Label`]. If its emptied
    /// directory is kept for reuse, returns that path and its number of stacked layers.
    pub fn release(&self, container: ContainerId) -> Option<(PathBuf, u32)> {
        if let Some(kept) = self.kept(container) {
            if kept.label.role == Role::Source
                && let Err(error) = kept.sync()
            {
                tracing::warn!(%container, %error, "cannot sync a writable layer; check the disk");
            }
            return None;
        }
        // Rename it first, because the task may restart before the removal is complete.
        let own = self.root_directory(container);
        let aside = root::set_aside(&own, &self.layers);
        let renewed = (aside != own).then(|| root::renew(&aside));
        let (kept, unneeded) = match renewed.flatten() {
            Some(root) => {
                let kept = Some((aside.clone(), root.stacked));
                (kept, self.spare.keep(root, aside, Instant::now()))
            }
            None => (None, Some(aside)),
        };
        if let Some(Err(error)) = unneeded.as_deref().map(remove_tree) {
            tracing::warn!(%container, %error, "cannot remove a task's root file system; will retry");
        }
        kept
    }

    /// Removes the files of tasks that are not `known`.
    pub fn sweep(&self, known: &BTreeSet<ContainerId>) {
        for directory in self.spare.stale(Instant::now()) {
            // After a failure, `Layers::tidy` removes it as an abandoned directory.
            let _later = remove_tree(&directory);
        }
        self.sweep_claims(known);
        let gone = root::sweep(&self.home, &self.layers, known);
        if gone > 0 {
            tracing::debug!(gone, "removed the root file systems of ended tasks");
        }
    }

    /// Removes the images that were unused for `age`, except those in `kept`, and the layers that
    /// are then unused.
    ///
    /// # Errors
    /// An IO error. Some layers may remain.
    pub fn prune(&self, age: Duration, kept: &BTreeSet<String>) -> io::Result<()> {
        self.layers.tidy();
        let records = self.home.join("known");
        let is_kept = |key: &str| kept.contains(key.split(' ').next().unwrap_or(key));
        let gone = self.layers.remove(|all, pinned| {
            let mut used = &root::used(&self.home) | pinned;
            used.extend(self.claimed_layers());
            let known: Vec<Known> = layers::names(&records)
                .into_iter()
                .filter_map(|file| known(&records.join(file), &all))
                .collect();
            let kept = known
                .iter()
                .map(|it| it.name.clone())
                .filter(|it| is_kept(it))
                .collect();
            let unneeded = unneeded(&known, all, &used, &kept, age);
            for name in &unneeded.images {
                let _gone = fs::remove_file(self.path_of_key(name));
                tracing::info!(image = %name, "removed an unused image");
            }
            unneeded.layers
        })?;
        if gone > 0 {
            tracing::info!(layers = gone, "removed unused image layers");
        }
        let is_cached = |key: &str| is_kept(key) || self.path_of_key(key).exists();
        self.downloads
            .collect(age, &resolved::downloads_of(&self.downloads, is_cached));
        Ok(())
    }
}

fn failed(wanted: &Image, why: &str) -> String {
    // A registry can send a message of any length.
    let why = &why[..why.floor_char_boundary(STATUS_MESSAGE_BYTES)];
    format!("cannot pull image '{}': {why}", wanted.name)
}

/// Reads an image's record, and finds its layers in `all`, under any uid mapping.
fn known(record: &Path, all: &BTreeSet<String>) -> Option<Known> {
    let modified = fs::metadata(record).and_then(|metadata| metadata.modified());
    let record: Record = serde_json::from_slice(&fs::read(record).ok()?).ok()?;
    let is_own = |name: &&String| {
        let digest = digest_in(name);
        (record.layers.iter()).any(|layer| layer.hexadecimal() == digest)
    };
    Some(Known {
        layers: all.iter().filter(is_own).cloned().collect(),
        name: record.name,
        idle: modified.ok()?.elapsed().unwrap_or_default(),
    })
}
