//! The directory `upgrade` of a node: its state, and binaries named by their digests. Synchronous methods block.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use shoal_controllers::upgrades::local::Local;
use shoal_controllers::upgrades::record::Binary;
use shoal_disk::{atomic_write, create_private_directory, sync_path};
use tokio::task::spawn_blocking;

use crate::limits::{UPGRADE_BINARIES, UPGRADE_BINARY_BYTES};
use crate::verify;

/// The binary of this process.
pub const OWN: &str = "/proc/self/exe";
const STATE: &str = "state";
const START: &str = "start";
/// A link to the confirmed binary, for operators.
const LINK: &str = "shoal";
/// Binaries that no order has named yet.
const INCOMING: &str = "incoming";

/// The directory. The first write creates it.
#[derive(Clone, Debug)]
pub struct Store(PathBuf);

impl Store {
    /// The store in a data directory.
    pub fn of(data: &Path) -> Store {
        Store(data.join("upgrade"))
    }

    /// The path of a binary. Digests come from other nodes, so other characters are removed.
    pub fn binary(&self, digest: &str) -> PathBuf {
        self.0.join(file_name(digest))
    }

    /// The path of a binary that has just arrived.
    pub fn incoming(&self, digest: &str) -> PathBuf {
        self.0.join(INCOMING).join(file_name(digest))
    }

    /// The file in which [`crate::crashes`] counts.
    pub(crate) fn start_file(&self) -> PathBuf {
        self.0.join(START)
    }

    /// Reads the state. That of another user is ignored, because it names a program to execute.
    pub fn load(&self) -> Local {
        let is_own = fs::symlink_metadata(&self.0)
            .is_ok_and(|it| it.uid() == rustix::process::geteuid().as_raw());
        if !is_own {
            return Local::default();
        }
        let local = fs::read(self.0.join(STATE)).and_then(|it| Ok(Local::decode(&it[..])?));
        local.unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                tracing::warn!(%error, "cannot read the upgrade state; using the package's binary");
            }
            Local::default()
        })
    }

    /// Writes the state durably.
    ///
    /// # Errors
    /// The disk refuses.
    pub fn save(&self, local: &Local) -> io::Result<()> {
        create_private_directory(&self.0)?;
        atomic_write(&self.0.join(STATE), &local.encode_to_vec())
    }

    /// Whether this process executes that stored binary.
    pub fn is_running(&self, binary: &Binary) -> bool {
        let id = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        id(&self.binary(&binary.digest)) == id(Path::new(OWN))
    }

    /// The intact binary that this process should execute in its place.
    pub fn successor(&self) -> Option<PathBuf> {
        let local = self.load();
        local.confirmed.as_ref().filter(|it| !self.is_running(it))?;
        let binary = local.successor_of(&own_binary().ok()?)?;
        self.has(&binary.digest)
            .then(|| self.binary(&binary.digest))
    }

    /// Brings the state up to date with the binary that runs. The caller must hold the data directory.
    pub(crate) fn open(&self) -> io::Result<Local> {
        let stored = self.load();
        let mut local = stored.clone();
        local.recover();
        if let Some(old) = local.confirmed.take_if(|it| !self.is_running(it)) {
            tracing::warn!(
                version = old.version,
                "the package's binary replaces the upgraded one, which is older or damaged"
            );
        }
        let _absent = fs::remove_file(self.0.join(LINK));
        if let Some(binary) = &local.confirmed {
            let _optional = symlink(file_name(&binary.digest), self.0.join(LINK));
        } else {
            local.report.running = own_binary()?;
            local.package = local.report.running.digest.clone();
            local.report.package_version = local.report.running.version.clone();
            local.previous = None;
        }
        // The keys may have changed.
        local.report.refusal = None;
        if local != stored {
            self.save(&local)?;
        }
        Ok(local)
    }

    /// Whether a binary is stored and intact.
    pub(crate) fn has(&self, digest: &str) -> bool {
        verify::digest(&self.binary(digest)).is_ok_and(|it| it == digest)
    }

    /// Stores a copy of a file durably, unless the binary is there. Replacing a running one would change its inode.
    pub(crate) fn install(&self, digest: &str, source: &Path) -> io::Result<()> {
        let path = self.binary(digest);
        if !self.has(digest) {
            // Other nodes may read the binary as soon as it has its name.
            let partial =
                Partial(path.with_extension(format!("{:x}", shoal_host::entropy::bits())));
            fs::copy(source, &partial.0)?;
            if verify::digest(&partial.0)? != digest {
                return Err(io::Error::other("the received binary is damaged"));
            }
            fs::set_permissions(&partial.0, Permissions::from_mode(0o755))?;
            sync_path(&partial.0)?;
            fs::rename(&partial.0, &path)?;
        }
        sync_path(&self.0)?;
        let _absent = fs::remove_file(self.incoming(digest));
        Ok(())
    }

    /// Deletes all other binaries.
    pub(crate) fn retain<'a>(&self, binaries: impl Iterator<Item = &'a Binary>) {
        let mut kept = Vec::from_iter(binaries.map(|it| self.binary(&it.digest)));
        kept.extend([STATE, START, LINK, INCOMING].map(|it| self.0.join(it)));
        for path in list(&self.0).into_iter().filter(|it| !kept.contains(it)) {
            let _retried_later = fs::remove_file(path);
        }
    }

    /// Starts to receive a binary, and deletes the oldest unused ones.
    ///
    /// # Errors
    /// The disk refuses.
    pub async fn receive(&self) -> io::Result<Receiver> {
        let store = self.clone();
        spawn_blocking(move || {
            let directory = store.0.join(INCOMING);
            create_private_directory(&directory)?;
            let mut old = list(&directory);
            old.sort_by_cached_key(|it| it.metadata().and_then(|it| it.modified()).ok());
            old.iter()
                .rev()
                .skip(UPGRADE_BINARIES - 1)
                .try_for_each(fs::remove_file)?;
            let partial = Partial(directory.join(format!("{:x}", shoal_host::entropy::bits())));
            Ok(Receiver {
                file: File::create(&partial.0)?,
                partial,
                store,
                length: 0,
            })
        })
        .await?
    }
}

/// A file that is deleted unless it is renamed.
#[derive(Debug)]
struct Partial(PathBuf);

impl Drop for Partial {
    fn drop(&mut self) {
        let _renamed = fs::remove_file(&self.0);
    }
}

/// A binary that is being received.
#[derive(Debug)]
pub struct Receiver {
    store: Store,
    partial: Partial,
    file: File,
    length: u64,
}

impl Receiver {
    /// Appends a chunk.
    ///
    /// # Errors
    /// The binary is too large, or the disk refuses.
    pub async fn write(mut self, chunk: Bytes) -> io::Result<Receiver> {
        self.length += chunk.len() as u64;
        if self.length > UPGRADE_BINARY_BYTES {
            return Err(ErrorKind::FileTooLarge.into());
        }
        spawn_blocking(move || self.file.write_all(&chunk).map(|()| self)).await?
    }

    /// Moves the binary durably to [`Store::incoming`], and returns its digest.
    ///
    /// # Errors
    /// The disk refuses.
    pub async fn finish(self) -> io::Result<String> {
        spawn_blocking(move || {
            let Receiver {
                store,
                partial,
                file,
                ..
            } = self;
            file.sync_all()?;
            let digest = verify::digest(&partial.0)?;
            fs::rename(&partial.0, store.incoming(&digest))?;
            sync_path(&store.0.join(INCOMING)).map(|()| digest)
        })
        .await?
    }
}

fn own_binary() -> io::Result<Binary> {
    Ok(Binary {
        digest: verify::digest(Path::new(OWN))?,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        architecture: std::env::consts::ARCH.to_owned(),
        signature: String::new(),
    })
}

fn file_name(digest: &str) -> String {
    format!(
        "shoal-{}",
        digest.replace(|it: char| !it.is_ascii_hexdigit(), "")
    )
}

fn list(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path())
        .collect()
}
