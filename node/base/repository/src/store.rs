//! The objects of a target, and their storage in a directory.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_portable::DirBuilderExt as _;

use crate::crypto::random;
use crate::s3::S3;

/// Where repositories are stored.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// `s3:https://HOST/BUCKET[/PREFIX]`, or the absolute path of a directory that exists.
    pub location: String,
    /// The region of the bucket. If it is empty or wrong, the server's answer names it.
    pub region: String,
    /// The id of the S3 access key.
    pub access_key: String,
    /// Its secret.
    pub secret_key: String,
}

impl std::fmt::Debug for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.location)
    }
}

/// A target, and how masters connect to it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TargetAccess {
    /// Its location and its key.
    #[serde(flatten)]
    pub target: Target,
    /// The token of temporary credentials.
    pub session_token: String,
    /// Certificates in PEM that are trusted besides the system's.
    pub ca_certificates: String,
    /// Whether the credentials come from the cloud's metadata service.
    pub uses_instance_role: bool,
}

impl std::fmt::Debug for TargetAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.target.fmt(f)
    }
}

impl TargetAccess {
    /// Reads the settings of a bucket from the variables that restic and Amazon's tools use.
    ///
    /// # Errors
    /// The file with the certificates cannot be read.
    pub fn from_environment(location: &str, uses_instance_role: bool) -> io::Result<TargetAccess> {
        let variable = |names: &[&str]| {
            let values = names.iter().filter_map(|it| std::env::var(it).ok());
            let mut values = values.filter(|_| location.starts_with("s3:"));
            values.find(|it| !it.trim().is_empty()).unwrap_or_default()
        };
        let credential = |name| match uses_instance_role {
            true => String::new(),
            false => variable(&[name]),
        };
        let ca_certificates = match variable(&["RESTIC_CACERT", "AWS_CA_BUNDLE"]).trim() {
            "" => String::new(),
            path => fs::read_to_string(path).map_err(|it| {
                io::Error::other(format!("cannot read the certificates in {path}: {it}"))
            })?,
        };
        Ok(TargetAccess {
            target: Target {
                location: location.to_owned(),
                region: variable(&["AWS_DEFAULT_REGION", "AWS_REGION"]),
                access_key: credential("AWS_ACCESS_KEY_ID"),
                secret_key: credential("AWS_SECRET_ACCESS_KEY"),
            },
            session_token: credential("AWS_SESSION_TOKEN"),
            ca_certificates,
            uses_instance_role,
        })
    }

    /// Its objects. The result must not be used or dropped in asynchronous code.
    pub fn open(&self) -> io::Result<Arc<dyn Store>> {
        let path = Path::new(&self.target.location);
        match self.target.location.strip_prefix("s3:") {
            Some(url) => Ok(Arc::new(S3::new(url, self)?)),
            None if path.is_absolute() && path.is_dir() => Ok(Arc::new(Directory(path.to_owned()))),
            None => Err(io::Error::other(
                "the target is neither s3:https://HOST/BUCKET nor the absolute path of an existing directory",
            )),
        }
    }
}

/// Whether a write has failed because the target has no room.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Objects, named by relative paths.
pub trait Store: std::fmt::Debug + Send + Sync {
    /// Reads an object or a part of it. A missing one is `NotFound`.
    fn get(&self, name: &str, range: Option<Range<usize>>) -> io::Result<Vec<u8>>;
    /// Writes an object atomically and durably.
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()>;
    /// Deletes an object, if it exists.
    fn delete(&self, name: &str) -> io::Result<()>;
    /// The last component of the name of each object below a directory.
    fn list(&self, directory: &str) -> io::Result<Vec<String>>;
}

#[derive(Debug)]
struct Directory(PathBuf);

impl Directory {
    fn sync_parents(&self, name: &str) -> io::Result<()> {
        let mut parents = Path::new(name).ancestors().skip(1);
        parents.try_for_each(|it| File::open(self.0.join(it))?.sync_all())
    }
}

impl Store for Directory {
    fn get(&self, name: &str, range: Option<Range<usize>>) -> io::Result<Vec<u8>> {
        let (mut file, mut bytes) = (File::open(self.0.join(name))?, Vec::new());
        let range = range.unwrap_or(0..usize::MAX);
        file.seek(SeekFrom::Start(range.start as u64))?;
        file.take(range.len() as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.0.join(name);
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path.parent().unwrap_or(&self.0))?;
        let partial = self
            .0
            .join(format!("partial-{}", hex::encode(random::<8>())));
        let mut file = File::create_new(&partial)?;
        file.write_all(bytes)
            .and_then(|()| file.sync_all())
            .and_then(|()| fs::rename(&partial, path))
            .inspect_err(|_| drop(fs::remove_file(&partial)))?;
        self.sync_parents(name)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        if_present(fs::remove_file(self.0.join(name)))?.map_or(Ok(()), |()| self.sync_parents(name))
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in if_present(fs::read_dir(self.0.join(directory)))?
            .into_iter()
            .flatten()
        {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            match entry.file_type()?.is_dir() {
                true => names.extend(self.list(&format!("{directory}/{name}"))?),
                false => names.push(name),
            }
        }
        Ok(names)
    }
}

pub(crate) fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
