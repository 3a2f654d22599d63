//! Stores and unpacks bundles. [`shoal_transfer::bundle`] has their format.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use shoal_agent::image::{Digest, ImageName, Process};
use shoal_api::ContainerId;
use shoal_api::image::{BUNDLE_REPOSITORY, BundleMount};
use shoal_host::cancel::Cancel;
use shoal_transfer::Gate;
use shoal_transfer::bundle::{TOP, manifest, too_large};
use tar::EntryType;

use crate::access::Access;
use crate::allowance::Allowance;
use crate::health::RecordWithHealth;
use crate::layers::{Pinned, name_of, names};
use crate::limits::{BUNDLE_ARCHIVE_BYTES, ROOT_GRACE};
use crate::sum::digest_of;
use crate::tree::{FileMetadata, LayerWriter};
use crate::{Images, Record};

/// Whether an image name is that of a bundle.
pub(crate) fn is_bundle(name: &ImageName) -> bool {
    name.to_string().starts_with(BUNDLE_REPOSITORY)
}

/// The id under which a bundle is unpacked, from the digest of its name. No layer of an image has it.
fn layer_id(name: &Digest, id: &str) -> Digest {
    digest_of(format!("bundle {name} {id}").as_bytes())
}

fn layer_of(mount: &BundleMount, first: Option<u32>) -> String {
    name_of(
        &layer_id(&digest_of(mount.name.as_bytes()), &mount.id),
        first,
    )
}

impl Images {
    /// Stores the output of [`shoal_transfer::bundle::pack`], and returns the bundle's id and size.
    ///
    /// # Errors
    /// The archive is too large, or an IO error.
    pub fn load_bundle(&self, name: &str, layer: impl Read) -> io::Result<(Digest, u64)> {
        let (layer, size) = self.put_blob(layer.take(BUNDLE_ARCHIVE_BYTES + 1), None)?;
        if size > BUNDLE_ARCHIVE_BYTES {
            return Err(too_large());
        }
        self.put_blob(name.as_bytes(), None)?;
        let (id, _) = self.put_blob(manifest(name, &layer.to_string(), size).as_bytes(), None)?;
        Ok((id, size))
    }

    /// Unpacks a bundle once it is delivered, and keeps it for as long as the agent knows the container. `first` is as in
    /// [`Images::provide`].
    ///
    /// # Errors
    /// The bundle was not delivered or has another name, or an IO error.
    pub fn provide_bundle(
        &self,
        mount: &BundleMount,
        container: ContainerId,
        first: Option<u32>,
        cancel: &Cancel,
    ) -> Result<(), String> {
        let failed = |why: String| {
            format!(
                "cannot mount the bundle {} at {}: {why}",
                mount.name, mount.at
            )
        };
        let (layer, path) = (layer_of(mount, first), self.bundle_path(mount, first));
        let _pinned = self.layers.pin(vec![layer.clone()]);
        if !path.exists() {
            self.fetch(&mount.image(), first, cancel).map_err(failed)?;
        }
        if !path.exists() {
            return Err(failed(
                "its id belongs to a bundle with another name".to_owned(),
            ));
        }
        let claim = self.claims().join(format!("{container} {layer}"));
        let claimed = fs::create_dir_all(self.claims()).and_then(|()| fs::write(claim, ""));
        claimed.map_err(|error| failed(error.to_string()))
    }

    /// The directory or file to mount after [`Images::provide_bundle`].
    pub fn bundle_path(&self, mount: &BundleMount, first: Option<u32>) -> PathBuf {
        self.layers.path(&layer_of(mount, first)).join(TOP)
    }

    pub(crate) fn pull_bundle(
        &self,
        name: &ImageName,
        id: &Digest,
        first: Option<u32>,
        allowance: &Allowance,
    ) -> Result<(Record, Pinned<'_>), String> {
        self.await_blobs(id, allowance)?;
        let blobs = Vec::from_iter(self.blobs_of(id).into_iter().flatten());
        let [archive, config] = &blobs[..] else {
            return Err("it is not a bundle".to_owned());
        };
        let layer = layer_id(&config.digest, &id.to_string());
        let stored = name_of(&layer, first);
        let pinned = self.layers.pin(vec![stored.clone()]);
        self.layers.ensure(&stored, allowance, "", |to| {
            unpack(&self.blob(&archive.digest), to, first, allowance).map_err(|it| it.to_string())
        })?;
        let record = Record {
            name: name.cache_key(),
            layers: vec![layer],
            process: Process::default(),
        };
        let stored = RecordWithHealth {
            record,
            health: crate::health::of_config(b"{}"),
        };
        self.keep(name, &stored, None, None, &Access::default())
            .map_err(|it| it.to_string())?;
        Ok((stored.record, pinned))
    }

    /// The layers that containers have mounted as bundles.
    pub(crate) fn claimed_layers(&self) -> impl Iterator<Item = String> {
        let claims = names(&self.claims()).into_iter();
        claims.filter_map(|it| Some(it.split_once(' ')?.1.to_owned()))
    }

    /// Releases the bundles of the containers that are not `known`.
    pub(crate) fn sweep_claims(&self, known: &BTreeSet<ContainerId>) {
        let known = BTreeSet::from_iter(known.iter().map(ContainerId::to_string));
        for name in names(&self.claims()) {
            let path = self.claims().join(&name);
            let made = fs::metadata(&path).and_then(|it| it.modified());
            let is_old = made.is_ok_and(|it| it.elapsed().is_ok_and(|age| age > ROOT_GRACE));
            if is_old && name.split_once(' ').is_none_or(|it| !known.contains(it.0)) {
                let _retried = fs::remove_file(path);
            }
        }
    }

    fn claims(&self) -> PathBuf {
        self.home.join("claims")
    }
}

/// Creates no set-id file, capability or device. Files get the current time, because web servers derive cache validators
/// from it.
fn unpack(archive: &Path, to: &Path, first: Option<u32>, allowance: &Allowance) -> io::Result<()> {
    let mut tree = LayerWriter::new(to, &[], first)?;
    let (from, gate) = Gate::new(BufReader::new(File::open(archive)?));
    let modified = SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs();
    gate.shut();
    for entry in tar::Archive::new(from).entries()? {
        let mut entry = entry?;
        gate.open();
        let (path, header) = (entry.path_bytes().into_owned(), entry.header());
        allowance.take_file()?;
        allowance.take_parents(&path)?;
        allowance.take(entry.size())?;
        let metadata = FileMetadata {
            owner: (header.uid()?, header.gid()?),
            mode: header.mode()? & 0o777,
            modified,
            attributes: &[],
        };
        match header.entry_type() {
            EntryType::Directory => tree.directory(&path, metadata)?,
            EntryType::Regular => tree.file(&path, metadata, &mut entry)?,
            EntryType::Symlink => tree.link(
                &path,
                &entry.link_name_bytes().unwrap_or_default(),
                metadata,
            )?,
            other => {
                return Err(io::Error::other(format!(
                    "it has a member of type {other:?}"
                )));
            }
        }
        gate.shut();
    }
    // Mounting a link would mount a path of the host.
    match fs::symlink_metadata(to.join(TOP)).is_ok_and(|it| !it.is_symlink()) {
        true => tree.finish(),
        false => Err(io::Error::other(format!(
            "its member `{TOP}` must be a directory or a file"
        ))),
    }
}
