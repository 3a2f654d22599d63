//! The directory `upgrade` of a node: its state, and binaries named by their digests. Synchronous methods block.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use shoal_controllers::upgrades::local::Local;
use shoal_controllers::upgrades::record::{Binary, compare_versions};
use shoal_disk::{atomic_write, create_private_directory, sync_path};
use tokio::task::spawn_blocking;

use crate::limits::{
    UPGRADE_BINARIES, UPGRADE_BINARY_BYTES, UPGRADE_COMPRESSION, UPGRADE_WINDOW_LOG,
};
use crate::verify;

/// The binary of this process.
pub const OWN: &str = "/proc/self/exe";
const STATE: &str = "state";
const START: &str = "start";
/// A link to the node's binary, for operators and their scripts.
const LINK: &str = "shoal";
/// The subdirectory for uploaded or downloaded binaries that `Store::install` has not stored yet.
const INCOMING: &str = "incoming";
/// Source: RFC 8878, section 3.1.1.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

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
        if is_own {
            self.read()
        } else {
            Local::default()
        }
    }

    fn read(&self) -> Local {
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
        atomic_write(&self.0.join(STATE), &local.encode_to_vec())?;
        // The commands of all users read it, whatever the node's umask is.
        let _optional = fs::set_permissions(self.0.join(STATE), Permissions::from_mode(0o644));
        Ok(())
    }

    /// Whether this process executes that stored binary.
    pub fn is_running(&self, binary: &Binary) -> bool {
        let id = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        id(&self.binary(&binary.digest)) == id(Path::new(OWN))
    }

    /// The intact binary that this process should execute in its place.
    pub fn successor(&self) -> Option<PathBuf> {
        self.successor_in(&self.load())
    }

    /// Like `Store::successor`, for a CLI command that any user may run. Returns `None` if a user other than root or
    /// the current user can modify the binary or the state file.
    pub fn command_successor(&self) -> Option<PathBuf> {
        let store = Store(fs::canonicalize(&self.0).ok()?);
        // A stored binary never executes another one, so that a node can ask it for its version.
        let is_stored = fs::read_link(OWN).ok()?.starts_with(&store.0);
        if is_stored || !is_protected(&store.0.join(STATE)) {
            return None;
        }
        let local = store.read();
        // Hashing two binaries would delay every command of a small box. The node checks the digest when it starts.
        let newer = local
            .confirmed
            .as_ref()
            .filter(|it| compare_versions(env!("CARGO_PKG_VERSION"), &it.version).is_lt());
        newer
            .map(|it| store.binary(&it.digest))
            .or_else(|| store.successor_in(&local))
            .filter(|it| is_protected(it))
    }

    fn successor_in(&self, local: &Local) -> Option<PathBuf> {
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
        local.report.link = std::path::absolute(self.0.join(LINK))?
            .display()
            .to_string();
        if local.confirmed.is_none() {
            local.report.running = own_binary()?;
            local.package = local.report.running.digest.clone();
            local.report.package_version = local.report.running.version.clone();
            local.previous = None;
        }
        // Verify a refused binary again after a restart, because the configured signing keys may have changed.
        local.report.refusal = None;
        if local != stored {
            self.save(&local)?;
        }
        if let Err(error) = self.publish(&local) {
            tracing::warn!(%error, link = local.report.link, "cannot link to the node's binary");
        }
        Ok(local)
    }

    /// Points the link at the binary that runs, and lets all users execute it.
    fn publish(&self, local: &Local) -> io::Result<()> {
        let target = match &local.confirmed {
            Some(binary) => PathBuf::from(file_name(&binary.digest)),
            None => fs::canonicalize(OWN)?,
        };
        let partial = Partial::beside(&self.0.join(LINK));
        symlink(target, &partial.0)?;
        fs::rename(&partial.0, self.0.join(LINK))?;
        fs::set_permissions(&self.0, Permissions::from_mode(0o711))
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
            let partial = Partial::beside(&path);
            unpack(source, &partial.0, UPGRADE_BINARY_BYTES)?;
            if verify::digest(&partial.0)? != digest {
                return Err(io::Error::other("the received binary is damaged"));
            }
            fs::set_permissions(&partial.0, Permissions::from_mode(0o755))?;
            sync_path(&partial.0)?;
            fs::rename(&partial.0, &path)?;
        }
        sync_path(&self.0)?;
        if source.starts_with(self.0.join(INCOMING)) {
            let _absent = fs::remove_file(source);
        }
        Ok(())
    }

    /// The path of a binary's compressed copy.
    pub(crate) fn compressed(&self, digest: &str) -> PathBuf {
        self.binary(digest).with_extension("zst")
    }

    /// Writes that copy, and returns its digest. Masters of one build write the same bytes, so a download resumes at any of them.
    pub(crate) fn compress(&self, digest: &str) -> io::Result<String> {
        let (source, path) = (File::open(self.binary(digest))?, self.compressed(digest));
        let partial = Partial::beside(&path);
        zstd::stream::copy_encode(source, File::create(&partial.0)?, UPGRADE_COMPRESSION)?;
        fs::rename(&partial.0, &path)?;
        verify::digest(&path)
    }

    /// Deletes all other binaries.
    pub(crate) fn retain<'a>(&self, binaries: impl Iterator<Item = &'a Binary>) {
        let mut kept = Vec::from_iter(
            binaries.flat_map(|it| [self.binary(&it.digest), self.compressed(&it.digest)]),
        );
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

impl Partial {
    fn beside(path: &Path) -> Partial {
        Partial(path.with_extension(format!("{:x}", shoal_host::entropy::bits())))
    }
}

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

/// Copies a file, or decompresses it to at most `limit` bytes.
fn unpack(source: &Path, target: &Path, limit: u64) -> io::Result<()> {
    let mut source = BufReader::new(File::open(source)?);
    let mut target = shoal_disk::create_private(target)?;
    if !source.fill_buf()?.starts_with(&ZSTD_MAGIC) {
        return io::copy(&mut source, &mut target).map(drop);
    }
    let mut decoder = zstd::Decoder::with_buffer(source)?;
    decoder.window_log_max(UPGRADE_WINDOW_LOG)?;
    match io::copy(&mut decoder.take(limit + 1), &mut target)? > limit {
        true => Err(ErrorKind::FileTooLarge.into()),
        false => Ok(()),
    }
}

/// Whether only root and this user can change what an absolute path without links leads to.
fn is_protected(path: &Path) -> bool {
    let owners = [0, rustix::process::geteuid().as_raw()];
    // From the root down, so that no checked component can be replaced afterwards.
    let mut components = Vec::from_iter(path.ancestors());
    components.reverse();
    components.into_iter().all(|path| {
        fs::symlink_metadata(path).is_ok_and(|it| {
            let is_sticky = it.is_dir() && it.mode() & 0o1000 != 0;
            owners.contains(&it.uid()) && (it.mode() & 0o022 == 0 || is_sticky)
        })
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compressed_binary_is_reproducible_verified_and_bounded() {
        let directory = tempfile::tempdir().unwrap();
        let [master, agent] = ["m", "a"].map(|it| Store::of(&directory.path().join(it)));
        master.save(&Local::default()).unwrap();
        agent.save(&Local::default()).unwrap();
        let file = directory.path().join("shoal");
        fs::write(&file, [7; 4096]).unwrap();
        let digest = verify::digest(&file).unwrap();
        master.install(&digest, &file).unwrap();
        let (sent, path) = (
            master.compress(&digest).unwrap(),
            master.compressed(&digest),
        );
        assert!(agent.install("00", &path).is_err());
        agent.install(&digest, &path).unwrap();
        assert_eq!(agent.compress(&digest).unwrap(), sent);
        let error = unpack(&path, &directory.path().join("large"), 4095).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn a_file_that_another_user_can_replace_is_not_protected() {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let file = directory.path().join("shoal");
        fs::write(&file, "").unwrap();
        for (outer, inner, expected) in [
            (0o777, 0o755, false),
            (0o711, 0o775, false),
            (0o711, 0o755, true),
        ] {
            fs::set_permissions(&directory, Permissions::from_mode(outer)).unwrap();
            fs::set_permissions(&file, Permissions::from_mode(inner)).unwrap();
            assert_eq!(is_protected(&file), expected);
        }
        if rustix::process::geteuid().is_root()
            && std::os::unix::fs::chown(&directory, Some(1), None).is_ok()
        {
            assert!(!is_protected(&file));
        }
    }
}
