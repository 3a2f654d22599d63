//! Reads images from the agent's disk: directories and archives in the OCI layout, and the output
//! of `docker save`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom, Take};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use shoal_agent::image::{
    Descriptor, Digest, Document, ImageName, Naming, Parts, Version, of_name,
};
use shoal_file_tree::openat2;
use shoal_transfer::Gate;
use tar::EntryType;

use crate::limits;
use crate::platform;
use crate::sum::digest_of;

/// A directory or an archive that contains images.
#[derive(Debug)]
pub enum Layout {
    /// An open directory.
    Directory(OwnedFd),
    /// An archive, with the offset and the length of each member.
    Archive(File, BTreeMap<String, (u64, u64)>),
}

/// The metadata of an image, before its layers are read.
#[derive(Debug)]
pub struct Draft<Layer> {
    /// The raw bytes of its configuration.
    pub config: Vec<u8>,
    /// Its layers, the lowest first.
    pub layers: Vec<Layer>,
    /// The architectures of its index, or of a loaded image. Empty if they are unknown.
    pub architectures: Vec<String>,
}

/// A layer in a directory or an archive.
#[derive(Debug)]
pub struct Part {
    /// Its path in the layout.
    pub name: String,
    /// Its digest and length, if the manifest has them.
    pub known: Option<(Digest, u64)>,
}

/// One image in a Docker archive. Source: `docker save`, `manifest.json`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

/// The paths in `directory` that may hold the image `name`. Source: Mesos, `--docker_registry`, for
/// the first.
pub fn places(directory: &Path, name: &ImageName) -> Vec<(PathBuf, Naming)> {
    let both = |stem: &str, naming| {
        [format!("{stem}.tar"), stem.to_owned()].map(|file| (directory.join(file), naming))
    };
    let spellings = name.spellings();
    let mut places = Vec::new();
    for repository in &spellings {
        let whole = match &name.version {
            Version::Tag(tag) => format!("{repository}:{tag}"),
            Version::Digest(digest) => format!("{repository}@{digest}"),
        };
        places.extend(both(&whole, Naming::Whole));
        places.extend(both(repository, Naming::Repository));
    }
    if !spellings.contains(&name.repository) {
        places.extend(both(&name.repository, Naming::Nothing));
    }
    places.push((directory.to_owned(), Naming::Nothing));
    // A digest does not identify the tag under which its image is stored.
    if let Version::Digest(_) = name.version {
        let tagged = spellings
            .iter()
            .flat_map(|one| tagged(&directory.join(one)));
        places.extend(tagged.map(|path| (path, Naming::Repository)));
    }
    places
}

/// The directories and archives with this name and any tag.
fn tagged(untagged: &Path) -> Vec<PathBuf> {
    let name = untagged.file_name().and_then(|name| name.to_str());
    let (Some(directory), Some(name)) = (untagged.parent(), name) else {
        return Vec::new();
    };
    let start = format!("{name}:");
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&start));
    let paths = named.map(|entry| entry.path());
    let mut paths: Vec<PathBuf> = paths
        .filter(|path| path.is_dir() || path.extension().is_some_and(|kind| kind == "tar"))
        .collect();
    paths.sort();
    paths
}

impl Layout {
    /// Opens a directory or an archive. `None` if the path holds no layout.
    ///
    /// # Errors
    /// The path cannot be read.
    pub fn open(path: &Path) -> io::Result<Option<Layout>> {
        let metadata = match fs::metadata(path) {
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => return Ok(None),
            metadata => metadata?,
        };
        if metadata.is_dir() {
            let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
            let directory = rustix::fs::openat(CWD, path, flags, Mode::empty())?;
            let layout = Layout::Directory(directory);
            // A directory without an index may contain layouts, but is not one itself.
            let is_one = layout.part("index.json")?.is_some();
            return Ok(is_one.then_some(layout));
        }
        let file = File::open(path)?;
        let parts = index(&file)?;
        Ok(Some(Layout::Archive(file, parts)))
    }

    /// Opens a member for reading. `None` if it does not exist.
    ///
    /// # Errors
    /// An IO error.
    pub fn part(&self, name: &str) -> io::Result<Option<Take<File>>> {
        match self {
            Layout::Directory(directory) => {
                let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
                let within = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
                match openat2(directory, name, flags, Mode::empty(), within) {
                    Err(Errno::NOENT) => Ok(None),
                    file => Ok(Some(File::from(file?).take(u64::MAX))),
                }
            }
            Layout::Archive(file, parts) => {
                let Some((offset, length)) = parts.get(name) else {
                    return Ok(None);
                };
                // Cloned descriptors share their offset, so only one member can be read at a time.
                let mut file = file.try_clone()?;
                file.seek(SeekFrom::Start(*offset))?;
                Ok(Some(file.take(*length)))
            }
        }
    }

    /// Reads the metadata of the image `name`. `None` if the layout lacks it.
    ///
    /// # Errors
    /// The layout is unreadable or invalid, or the image lacks the platform.
    pub fn draft(&self, name: &ImageName, naming: Naming) -> Result<Option<Draft<Part>>, String> {
        let index = self.document::<Document>("index.json")?;
        let has_index = index.is_some();
        if let Some(index) = index
            && let Some(draft) = self.of_oci(index, name, naming)?
        {
            return Ok(Some(draft));
        }
        // Some archives have both documents, and names only in this one.
        match self.document::<Vec<Saved>>("manifest.json")? {
            Some(all) => self.of_docker(all, name, naming),
            None if has_index => Ok(None),
            None => Err("it has neither an index.json nor a manifest.json".to_owned()),
        }
    }

    /// The tagged names of its images.
    ///
    /// # Errors
    /// The layout is not an archive of images.
    pub fn names(&self) -> Result<Vec<ImageName>, String> {
        let names: Vec<String> =
            match (
                self.document::<Vec<Saved>>("manifest.json")?,
                self.document::<Document>("index.json")?,
            ) {
                (Some(all), _) => all
                    .into_iter()
                    .filter_map(|it| it.repo_tags)
                    .flatten()
                    .collect(),
                (None, Some(index)) => match index.parts()? {
                    Parts::List(list) => list.into_iter().filter_map(tagged_name).collect(),
                    Parts::Image(..) => Vec::new(),
                },
                (None, None) => return Err(
                    "it has neither an index.json nor a manifest.json; write it with `docker save`"
                        .to_owned(),
                ),
            };
        names.iter().map(|name| ImageName::parse(name)).collect()
    }

    /// The image with this manifest or index.
    pub fn of_oci(
        &self,
        mut document: Document,
        name: &ImageName,
        naming: Naming,
    ) -> Result<Option<Draft<Part>>, String> {
        let mut architectures = Vec::new();
        for depth in 0..limits::INDEX_DEPTH {
            match document.parts()? {
                Parts::Image(config, layers) => {
                    let config = self.blob(&config)?;
                    let layers = layers.into_iter().map(|layer| Part {
                        name: blob_name(&layer.digest),
                        known: Some((layer.digest, layer.size)),
                    });
                    let layers = layers.collect();
                    return Ok(Some(Draft {
                        config,
                        layers,
                        architectures,
                    }));
                }
                Parts::List(list) => {
                    let list = match depth {
                        0 => of_name(list, name, naming),
                        _ => list,
                    };
                    if list.is_empty() {
                        return Ok(None);
                    }
                    let next = platform::select(&list, name)?;
                    if architectures.is_empty() {
                        architectures = platform::of_index(&list);
                    }
                    document = parse(&self.blob(&next)?)?;
                }
            }
        }
        Err("its image indexes are nested too deeply".to_owned())
    }

    fn of_docker(
        &self,
        all: Vec<Saved>,
        name: &ImageName,
        naming: Naming,
    ) -> Result<Option<Draft<Part>>, String> {
        let is_it = |saved: &Saved| {
            saved
                .repo_tags
                .iter()
                .flatten()
                .any(|tag| name.is_named(tag))
        };
        let is_named = naming == Naming::Whole && all.len() == 1;
        let Some(saved) = all.into_iter().find(|saved| is_named || is_it(saved)) else {
            return Ok(None);
        };
        let config = self
            .part(&saved.config)
            .map_err(|error| error.to_string())?;
        let config = config.ok_or("its configuration is missing")?;
        let layers = saved.layers.into_iter();
        Ok(Some(Draft {
            config: read(config)?,
            architectures: Vec::new(),
            layers: layers.map(|name| Part { name, known: None }).collect(),
        }))
    }

    fn document<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, String> {
        let part = self.part(name).map_err(|error| error.to_string())?;
        part.map(|part| parse(&read(part)?)).transpose()
    }

    fn blob(&self, wanted: &Descriptor) -> Result<Vec<u8>, String> {
        let part = self.part(&blob_name(&wanted.digest));
        let part = part.map_err(|error| error.to_string())?;
        let bytes = read(part.ok_or_else(|| format!("{} is missing", wanted.digest))?)?;
        check(&bytes, &wanted.digest)?;
        Ok(bytes)
    }
}

/// The name in an entry of an OCI index, unless it is only a tag.
fn tagged_name(entry: Descriptor) -> Option<String> {
    let mut annotations = entry.annotations?;
    let name = annotations.remove("io.containerd.image.name");
    name.or(annotations.remove("org.opencontainers.image.ref.name"))
        .filter(|it| it.contains(':'))
}

/// The path of a blob in an OCI layout.
pub fn blob_name(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hexadecimal())
}

fn read(part: Take<File>) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let length = part
        .take(limits::DOCUMENT_BYTES + 1)
        .read_to_end(&mut bytes);
    match length.map_err(|error| error.to_string())? as u64 {
        length if length > limits::DOCUMENT_BYTES => Err(format!(
            "a metadata file is larger than {} bytes",
            limits::DOCUMENT_BYTES
        )),
        _ => Ok(bytes),
    }
}

/// Parses a JSON document of an image.
///
/// # Errors
/// The document is malformed.
pub fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("cannot parse a metadata file: {error}"))
}

/// Verifies `bytes` against a digest.
///
/// # Errors
/// The digest does not match.
pub fn check(bytes: &[u8], wanted: &Digest) -> Result<(), String> {
    match digest_of(bytes) {
        came if came == *wanted => Ok(()),
        came => Err(format!("digest mismatch: expected {wanted}, got {came}")),
    }
}

/// The offset and the length of each file in an archive. Links are resolved, because some Docker
/// archives link identical layers.
pub fn index(file: &File) -> io::Result<BTreeMap<String, (u64, u64)>> {
    let packed =
        || io::Error::other("it is not a tar archive; decompress it first if it is compressed");
    let (mut parts, mut links) = (BTreeMap::new(), Vec::new());
    let (gate, keeper) = Gate::new(BufReader::new(file));
    let mut archive = tar::Archive::new(gate);
    let mut entries = archive.entries_with_seek()?;
    let mut is_first = true;
    loop {
        keeper.shut();
        let Some(entry) = entries.next() else {
            break;
        };
        let entry = entry.map_err(|error| if is_first { packed() } else { error })?;
        is_first = false;
        if parts.len() + links.len() >= limits::ARCHIVE_FILES {
            return Err(io::Error::other("it has too many files"));
        }
        let path = entry.path()?.to_string_lossy().into_owned();
        let path = path.trim_start_matches("./").to_owned();
        match entry.header().entry_type() {
            EntryType::Regular | EntryType::Continuous => {
                parts.insert(path, (entry.raw_file_position(), entry.size()));
            }
            EntryType::Symlink | EntryType::Link => {
                let target = entry.link_name()?.unwrap_or_default();
                links.push((path, target.to_string_lossy().into_owned()));
            }
            _ => {}
        }
    }
    for (path, target) in links {
        // The target is `../ID/layer.tar`, in a sibling directory.
        let target = target.trim_start_matches("../");
        if let Some(place) = parts.get(target).copied() {
            parts.insert(path, place);
        }
    }
    Ok(parts)
}
