//! Bundles: read-only directories and files that are stored, delivered and cached like loaded images.
//!
//! A bundle has a manifest and one layer. In place of an image's configuration it has its name, so no task can run it,
//! and its id is useless under another name. The master authorizes the name.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use ring::digest::{Context, SHA256};
use shoal_agent::image::{Digest, ImageName, Process};
use shoal_api::ContainerId;
use shoal_api::image::{BUNDLE_REPOSITORY, BundleMount};
use shoal_host::cancel::Cancel;
use tar::{EntryType, Header};

use crate::allowance::Allowance;
use crate::health::RecordWithHealth;
use crate::layers::{Pinned, name_of, names};
use crate::limits::{BUNDLE_ARCHIVE_BYTES, BUNDLE_BYTES, BUNDLE_ENTRIES, ROOT_YOUNG};
use crate::sum::{digest, digest_of};
use crate::tree::{About, Tree};
use crate::{Gate, Images, Record};

/// The member of the layer that is mounted.
const TOP: &str = "files";

/// Writes the layer of a directory or a file. It depends only on names, contents, owners and permissions.
///
/// # Errors
/// A file cannot be read, or a limit is exceeded.
pub fn pack(root: &Path, out: impl Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(BufWriter::new(out));
    let mut next = vec![(fs::canonicalize(root)?, PathBuf::from(TOP))];
    let (mut entries, mut bytes) = (0, 0);
    while let Some((path, name)) = next.pop() {
        let unreadable = |error: io::Error| {
            io::Error::new(
                error.kind(),
                format!("cannot read {}: {error}", path.display()),
            )
        };
        let about = fs::symlink_metadata(&path).map_err(unreadable)?;
        let size = if about.is_file() { about.len() } else { 0 };
        (entries, bytes) = (entries + 1, bytes + size);
        if entries > BUNDLE_ENTRIES || bytes > BUNDLE_BYTES {
            return Err(too_large());
        }
        let mut header = Header::new_gnu();
        header.set_uid(about.uid().into());
        header.set_gid(about.gid().into());
        header.set_mode(about.mode() & 0o777);
        header.set_size(size);
        if about.is_file() {
            let file = File::open(&path).map_err(unreadable)?;
            archive.append_data(&mut header, name, file.take(size))?;
        } else if about.is_symlink() {
            header.set_entry_type(EntryType::Symlink);
            archive.append_link(&mut header, name, fs::read_link(&path)?)?;
        } else if about.is_dir() {
            header.set_entry_type(EntryType::Directory);
            archive.append_data(&mut header, &name, io::empty())?;
            let children = fs::read_dir(&path).map_err(unreadable)?;
            let children: io::Result<BTreeSet<_>> =
                children.map(|it| Ok(it?.file_name())).collect();
            let children = children?.into_iter().filter(|it| it != ".git");
            next.extend(children.map(|it| (path.join(&it), name.join(&it))));
        }
    }
    archive.into_inner()?.flush()
}

/// The id that a directory or a file gets as the bundle with this name.
///
/// # Errors
/// As for [`pack`].
pub fn identify(name: &str, root: &Path) -> io::Result<Digest> {
    let mut sum = Sum(Context::new(&SHA256), 0);
    pack(root, &mut sum)?;
    Ok(digest_of(manifest(name, &digest(sum.0), sum.1).as_bytes()))
}

/// Hashes and counts what is written.
struct Sum(Context, u64);

impl Write for Sum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        self.1 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Clients and agents of all releases must compute the same bytes.
fn manifest(name: &str, layer: &Digest, size: u64) -> String {
    let (config, length) = (digest_of(name.as_bytes()), name.len());
    format!(
        r#"{{"config":{{"digest":"{config}","size":{length}}},"layers":[{{"digest":"{layer}","size":{size}}}]}}"#
    )
}

fn too_large() -> io::Error {
    let why = format!(
        "it has more than {} GiB or {BUNDLE_ENTRIES} entries",
        BUNDLE_BYTES >> 30
    );
    io::Error::new(io::ErrorKind::InvalidData, why)
}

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
    /// Stores the output of [`pack`], and returns the bundle's id and size.
    ///
    /// # Errors
    /// It is too large, or the disk's.
    pub fn load_bundle(&self, name: &str, layer: impl Read) -> io::Result<(Digest, u64)> {
        let (layer, size) = self.put_blob(layer.take(BUNDLE_ARCHIVE_BYTES + 1), None)?;
        if size > BUNDLE_ARCHIVE_BYTES {
            return Err(too_large());
        }
        self.put_blob(name.as_bytes(), None)?;
        let (id, _) = self.put_blob(manifest(name, &layer, size).as_bytes(), None)?;
        Ok((id, size))
    }

    /// Unpacks a bundle once it is delivered, and keeps it for as long as the agent knows the container. `first` is as in
    /// [`Images::provide`].
    ///
    /// # Errors
    /// It was not delivered, has another name, or the disk's.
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
        self.layers.need(&stored, allowance, "", |to| {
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
        self.keep(name, &stored, None, None)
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
            let is_old = made.is_ok_and(|it| it.elapsed().is_ok_and(|age| age > ROOT_YOUNG));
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
    let mut tree = Tree::new(to, &[], first)?;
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
        allowance.take_way(&path)?;
        allowance.take(entry.size())?;
        let about = About {
            owner: (header.uid()?, header.gid()?),
            mode: header.mode()? & 0o777,
            modified,
            attributes: &[],
        };
        match header.entry_type() {
            EntryType::Directory => tree.folder(&path, about)?,
            EntryType::Regular => tree.file(&path, about, &mut entry)?,
            EntryType::Symlink => {
                tree.link(&path, &entry.link_name_bytes().unwrap_or_default(), about)?
            }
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
