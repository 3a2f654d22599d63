//! Stores the images of `shoal image load` as content-addressed blobs. An image's id is the digest of its manifest.
//!
//! A blob is verified and synced before it gets its name. A master copies missing blobs from other agents.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Seek as _};
use std::path::PathBuf;

use flate2::bufread::MultiGzDecoder;
use serde_json::json;
use shoal_agent::image::{Config, Descriptor, Digest, Document, ImageName, Naming, Parts};
use shoal_host::cancel::Cancel;

use crate::allowance::Allowance;
use crate::downloads::Blob;
use crate::layout::{self, Draft, Layout, Part, blob_name, parse};
use crate::sum::HashingReader;
use crate::{Images, layers, limits};

impl Images {
    /// Stores the tagged images of an archive, which may be compressed with gzip. Returns the name, the id and the size
    /// in bytes of each.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] for a bad archive, or an IO error.
    pub fn load(&self, archive: impl Read) -> io::Result<Vec<(String, Digest, u64)>> {
        self.layers.make()?;
        let (mut archive, mut file) = (BufReader::new(archive), self.layers.scratch()?);
        let plain: Box<dyn Read> = match archive.fill_buf()? {
            [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(archive)),
            _ => Box::new(archive),
        };
        io::copy(&mut HashingReader::new(plain, &self.allowance()), &mut file)?;
        file.rewind()?;
        let parts = layout::index(&file).map_err(invalid)?;
        let layout = Layout::Archive(file, parts);
        let names = layout.names().map_err(invalid)?;
        if !(1..=limits::LOADED_NAMES).contains(&names.len()) {
            let (count, most) = (names.len(), limits::LOADED_NAMES);
            return Err(invalid(format!(
                "it has {count} tagged images; save 1 to {most} by name, as in `docker save web:1`"
            )));
        }
        names
            .iter()
            .map(|name| self.load_one(&layout, name))
            .collect()
    }

    fn load_one(&self, layout: &Layout, name: &ImageName) -> io::Result<(String, Digest, u64)> {
        let draft = layout.draft(name, Naming::Nothing).map_err(invalid)?;
        let draft = draft.ok_or_else(|| invalid(format!("it lacks the image {name}")))?;
        let config: Config = parse(&draft.config).map_err(invalid)?;
        let (mut layers, mut total) = (Vec::new(), 0);
        for (layer, plain) in draft
            .layers
            .iter()
            .zip(config.layers(draft.layers.len()).map_err(invalid)?)
        {
            let part = layout
                .part(&layer.name)?
                .ok_or_else(|| invalid(format!("{} is missing", layer.name)))?;
            let (length, mut part) = (part.limit(), BufReader::new(part));
            // Docker's format has no digest of a compressed layer. Unpacking verifies such a layer.
            let is_plain = !matches!(part.fill_buf()?, [0x1f, 0x8b, ..] | [0x28, 0xb5, ..]);
            let expected = layer
                .known
                .as_ref()
                .map(|it| &it.0)
                .or(is_plain.then_some(plain));
            let (digest, size) = self.put_blob(part, expected)?;
            if size != length {
                return Err(invalid("it is incomplete"));
            }
            layers.push(json!({ "digest": digest, "size": size }));
            total += size;
        }
        let (digest, size) = self.put_blob(&draft.config[..], None)?;
        let manifest =
            json!({ "config": { "digest": digest, "size": size }, "layers": layers }).to_string();
        parse(manifest.as_bytes())
            .and_then(Document::parts)
            .map_err(invalid)?;
        Ok((
            name.to_string(),
            self.put_blob(manifest.as_bytes(), None)?.0,
            total,
        ))
    }

    /// Stores a blob durably, and returns its digest and size.
    ///
    /// # Errors
    /// The blob does not have the expected digest, or an IO error.
    pub(crate) fn put_blob(
        &self,
        blob: impl Read,
        expected: Option<&Digest>,
    ) -> io::Result<(Digest, u64)> {
        self.layers.make()?;
        fs::create_dir_all(self.blobs())?;
        let (allowance, mut file) = (
            self.allowance(),
            tempfile::NamedTempFile::new_in(self.blobs())?,
        );
        let mut summed = HashingReader::new(blob, &allowance);
        io::copy(&mut summed, &mut file)?;
        let (digest, size) = summed.finish()?;
        if let Some(expected) = expected.filter(|it| **it != digest) {
            return Err(invalid(format!(
                "the layer {expected} is incomplete or damaged"
            )));
        }
        file.as_file().sync_all()?;
        file.persist(self.blob(&digest))?;
        shoal_durable::sync_path(&self.blobs())?;
        Ok((digest, size))
    }

    /// The path of a blob.
    pub fn blob(&self, digest: &Digest) -> PathBuf {
        self.home.join("loaded").join(blob_name(digest))
    }

    /// The blobs of an image that this agent lacks, with their sizes. Without the manifest, that is only the manifest.
    pub fn missing_blobs(&self, id: &Digest) -> BTreeMap<Digest, Option<u64>> {
        match self.blobs_of(id) {
            Some(all) => all
                .filter(|it| !self.blob(&it.digest).exists())
                .map(|it| (it.digest, Some(it.size)))
                .collect(),
            None => BTreeMap::from([(id.clone(), None)]),
        }
    }

    /// The blobs of an image, including its manifest. `None` if this agent lacks the manifest.
    pub fn digests_of(&self, id: &Digest) -> Option<BTreeSet<Digest>> {
        let parts = self.blobs_of(id)?.map(|it| it.digest);
        Some(parts.chain([id.clone()]).collect())
    }

    /// Deletes the blobs that none of these images has, except recent ones. Returns how many blobs are left.
    ///
    /// # Errors
    /// An IO error.
    pub fn retain_loaded(&self, ids: &[Digest]) -> io::Result<usize> {
        let kept = ids
            .iter()
            .filter_map(|id| self.blobs_of(id))
            .flatten()
            .map(|it| it.digest)
            .chain(ids.iter().cloned());
        let kept = BTreeSet::from_iter(kept.map(|it| it.hexadecimal().to_owned()));
        for name in layers::names(&self.blobs()).difference(&kept) {
            let path = self.blobs().join(name);
            if fs::metadata(&path)?
                .modified()?
                .elapsed()
                .is_ok_and(|age| age > limits::LOADED_BLOB_GRACE)
            {
                fs::remove_file(path)?;
            }
        }
        Ok(layers::names(&self.blobs()).len())
    }

    /// Blocks until a master or the site has supplied all blobs of an image.
    pub(crate) fn await_blobs(&self, id: &Digest, allowance: &Allowance) -> Result<(), String> {
        while let Some((digest, size)) = self.missing_blobs(id).pop_first() {
            let blob = Blob::delivered(&digest, size);
            if self.downloads.is_active(&blob) {
                allowance.renew();
            } else if let Some(entry) = allowance.block_on(self.downloads.copy_from_site(&blob))? {
                self.downloads
                    .keep_loaded(entry)
                    .map_err(|error| error.to_string())?;
                continue;
            }
            allowance
                .take(0)
                .map_err(|error| format!("no master has delivered this loaded image: {error}"))?;
            std::thread::sleep(limits::WAIT_POLL);
        }
        Ok(())
    }

    /// Waits for the blobs of an image, and reads its manifest.
    pub(crate) fn await_loaded(
        &self,
        name: &ImageName,
        id: &Digest,
        allowance: &Allowance,
    ) -> Result<(Layout, Draft<Part>), String> {
        self.await_blobs(id, allowance)?;
        let directory = File::open(self.home.join("loaded")).map_err(|error| error.to_string())?;
        let (layout, gone) = (Layout::Directory(directory.into()), "the image was removed");
        let mut draft = layout
            .of_oci(self.manifest(id).ok_or(gone)?, name, Naming::Whole)?
            .ok_or(gone)?;
        // `docker save` writes the platform of the developer's machine.
        let platform = Some(parse(&draft.config)?);
        let own = Descriptor {
            media_type: None,
            digest: id.clone(),
            size: 0,
            platform,
            annotations: None,
        };
        crate::platform::select(&[own], name)?;
        draft.architectures = crate::platform::of_config(&draft.config);
        Ok((layout, draft))
    }

    /// The architecture of a loaded image that this agent has.
    pub(crate) fn loaded_architectures(&self, id: &Digest) -> Option<Vec<String>> {
        let config = self.blobs_of(id)?.last()?;
        let config = fs::read(self.blob(&config.digest)).ok()?;
        Some(crate::platform::of_config(&config))
    }

    fn manifest(&self, id: &Digest) -> Option<Document> {
        let file = File::open(self.blob(id)).ok()?;
        serde_json::from_reader(BufReader::new(file.take(limits::DOCUMENT_BYTES))).ok()
    }

    /// The layers of an image, and then its configuration.
    pub(crate) fn blobs_of(&self, id: &Digest) -> Option<impl Iterator<Item = Descriptor>> {
        match self.manifest(id)?.parts().ok()? {
            Parts::Image(config, layers) => Some(layers.into_iter().chain([config])),
            Parts::List(_) => None,
        }
    }

    fn blobs(&self) -> PathBuf {
        self.home.join("loaded/blobs/sha256")
    }

    fn allowance(&self) -> Allowance {
        Allowance::new(&self.home, Cancel::default())
    }
}

fn invalid(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("cannot load the archive: {why}"),
    )
}
