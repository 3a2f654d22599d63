//! The data directory: its lock, the node's permanent identity, and a generation that rises with
//! each start.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use shoal_api::{ClusterId, FormatLevel, Generation, NodeId, RaftId};
use thiserror::Error;

use crate::copy::{COPY, refuse_copy};
use crate::file::overwrite_sector;
use crate::recovery::{has_synced, segments};
use crate::{atomic_write, is_full};

/// The highest format level that this version reads. The identity file records a directory's level.
const FORMAT: FormatLevel = FormatLevel::NEWEST;
/// What release 0.1 writes into [`HALTED`] when it meets an entry or a snapshot of level 2.
const TOO_OLD: [&str; 2] = [
    "has header version 2, this version reads 1",
    "section 6/1 is not known to this version",
];
/// The two parts of what release 0.2 writes into [`HALTED`] for a snapshot with a dark site.
const SHARED_SECTION: [&str; 2] = ["the snapshot of index ", " of section 4/29 "];
pub(crate) const IDENTITY: &str = "identity";
pub(crate) const HALTED: &str = "halted";
pub(crate) const LOCK: &str = "lock";
pub(crate) const MASTER: &str = "master";
pub(crate) const AGENT: &str = "agent";

/// A node's persistent identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node id, generated when the directory is created.
    pub node: NodeId,
    /// The Raft id. It is replaced when a master is reset or has lost its log.
    pub raft: RaftId,
    /// The generation, which rises with each start.
    pub generation: Generation,
    /// The node's cluster, once it has joined one.
    pub cluster: Option<ClusterId>,
    /// The format level that a build must support to open the directory.
    pub level: FormatLevel,
}

impl Identity {
    /// The identity of a node that has never started.
    fn new(minted: Minted, cluster: Option<ClusterId>) -> Identity {
        Identity {
            node: minted.node,
            raft: minted.raft,
            generation: Generation(0),
            cluster,
            level: FormatLevel::FIRST,
        }
    }
}

/// Fresh ids for a directory that has none.
#[derive(Clone, Copy, Debug)]
pub struct Minted {
    /// 128 random bits.
    pub node: NodeId,
    /// 64 random bits, never 0.
    pub raft: RaftId,
}

impl Minted {
    /// Returns a function that creates fresh ids from a source of random bits.
    pub fn from_entropy(draw: fn() -> io::Result<u128>) -> impl Fn() -> io::Result<Minted> + Copy {
        move || {
            Ok(Minted {
                node: NodeId(draw()?),
                // Raft reserves zero.
                raft: RaftId((draw()? as u64).max(1)),
            })
        }
    }
}

/// Why a directory cannot be used.
#[derive(Debug, Error)]
pub enum DirectoryError {
    /// An IO operation failed.
    #[error("cannot {what} in {}: {error}", folder.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The directory.
        folder: PathBuf,
        /// The underlying error.
        #[source]
        error: io::Error,
    },
    /// The directory is not empty.
    #[error("{} is not empty; choose a directory that is empty or does not exist", .0.display())]
    NotEmpty(PathBuf),
    /// The directory has no identity file.
    #[error("{} is not the data directory of a node: it has no identity", .0.display())]
    NotOfANode(PathBuf),
    /// The directory has a ledger but no identity file.
    #[error(
        "{} has a ledger but no identity, as after an interrupted restore; empty it and restore again, or choose \
         another --data", .0.display()
    )]
    Unfinished(PathBuf),
    /// Another process holds the directory's lock.
    #[error("{} is used by another process; stop that process, or choose another --data", .0.display())]
    Locked(PathBuf),
    /// A newer version wrote it.
    #[error(
        "{} was written by a newer version (format {format}, this version reads {FORMAT}); start \
         that version, or choose another --data", folder.display()
    )]
    Newer {
        /// The directory.
        folder: PathBuf,
        /// The directory's format level.
        format: u32,
    },
    /// The identity is not readable.
    #[error(
        "{} is damaged: {why}; restore it from a backup, or move the directory away to start as a \
         new node", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: &'static str,
    },
    /// The directory belongs to another cluster.
    #[error(
        "{} belongs to cluster {theirs}, not to {wanted}; choose another --data, or join that \
         cluster", folder.display()
    )]
    OtherCluster {
        /// The directory.
        folder: PathBuf,
        /// The directory's cluster.
        theirs: ClusterId,
        /// The cluster that the caller expected.
        wanted: ClusterId,
    },
    /// This replica stopped because its state was wrong.
    #[error(
        "this master halted: {why}; its state in {} must not be used: `shoal quorum reset {}` moves it aside; the \
         node then rejoins as a new master and keeps its agent", folder.display(),
        folder.display()
    )]
    Halted {
        /// The directory.
        folder: PathBuf,
        /// The reason recorded in the halt marker.
        why: String,
    },
    /// The directory is a copy of a running node's.
    #[error(
        "{dir} is a copy of the data directory of another node, which was found running at {original}; \
         to use it as a new node, run `shoal reset {dir}` and start it under a name of its own; to replace that \
         node with this older copy, stop the node permanently and remove {dir}/{COPY}", dir = folder.display()
    )]
    Copy {
        /// The directory.
        folder: PathBuf,
        /// The gossip address of the running node.
        original: String,
    },
}

/// An open data directory; no other process can open it meanwhile.
#[derive(Debug)]
pub struct DataDirectory {
    folder: PathBuf,
    identity: Identity,
    _lock: File,
}

impl DataDirectory {
    /// Opens a data directory, or creates one for a new node. The generation is incremented and
    /// durable when this returns.
    ///
    /// # Errors
    /// A [`DirectoryError`], whose message names the remedy.
    pub fn open(
        folder: &Path,
        mint: impl FnOnce() -> io::Result<Minted>,
    ) -> Result<DataDirectory, DirectoryError> {
        let io_error = |what| io_error(folder, what);
        std::fs::create_dir_all(folder).map_err(io_error("create folders"))?;
        let lock = lock(folder)?;
        let mut identity = match DataDirectory::look(folder)? {
            Some(identity) => identity,
            // The first start of a node writes its identity before anything else.
            None if folder.join(MASTER).exists() => {
                return Err(DirectoryError::Unfinished(folder.to_owned()));
            }
            None => {
                let minted = mint().map_err(io_error("mint ids"))?;
                Identity::new(minted, None)
            }
        };
        identity.generation = identity.generation.next();
        let directory = DataDirectory {
            folder: folder.to_owned(),
            identity,
            _lock: lock,
        };
        directory.write()?;
        Ok(directory)
    }

    /// Reads a directory's identity, with its latest generation. `None` if it has none yet. It
    /// takes no lock and writes nothing, so it is safe while the node runs.
    ///
    /// # Errors
    /// [`DirectoryError`] if a node could not start there.
    pub fn look(folder: &Path) -> Result<Option<Identity>, DirectoryError> {
        refuse_halted(folder)?;
        refuse_copy(folder)?;
        read_identity(folder)
    }

    /// The path of a data directory's lock file.
    pub fn lock_of(folder: &Path) -> PathBuf {
        folder.join(LOCK)
    }

    /// Locks the directory of a stopped node without incrementing its generation, for inspection
    /// and forced recovery.
    ///
    /// # Errors
    /// A [`DirectoryError`], such as [`DirectoryError::Locked`] if the node is running.
    pub fn hold(folder: &Path) -> Result<DataDirectory, DirectoryError> {
        let lock = lock_existing(folder)?;
        refuse_halted(folder)?;
        let identity =
            read_identity(folder)?.ok_or_else(|| DirectoryError::NotOfANode(folder.to_owned()))?;
        Ok(DataDirectory {
            folder: folder.to_owned(),
            identity,
            _lock: lock,
        })
    }

    /// Creates the directory of a new node that already belongs to a cluster. `fill` writes the
    /// initial contents. The identity is written last, so a crash leaves nothing that starts as a
    /// node.
    ///
    /// # Errors
    /// The directory is not empty, an IO operation fails, or `fill` fails.
    pub fn bootstrap<E: From<DirectoryError>>(
        folder: &Path,
        minted: Minted,
        cluster: ClusterId,
        fill: impl FnOnce(&DataDirectory) -> Result<(), E>,
    ) -> Result<(), E> {
        let io_error = |what| io_error(folder, what);
        let is_new = !folder.exists();
        std::fs::create_dir_all(folder).map_err(io_error("create folders"))?;
        let mut entries = std::fs::read_dir(folder).map_err(io_error("look for files"))?;
        if entries.next().is_some() {
            return Err(DirectoryError::NotEmpty(folder.to_owned()).into());
        }
        let directory = DataDirectory {
            folder: folder.to_owned(),
            identity: Identity::new(minted, Some(cluster)),
            _lock: lock(folder)?,
        };
        if let Err(error) = fill(&directory) {
            // Restore the empty directory. Leftovers have no identity, so no node starts on them.
            let _ = std::fs::remove_dir_all(directory.master());
            let _ = std::fs::remove_file(folder.join(LOCK));
            if is_new {
                let _ = std::fs::remove_dir(folder);
            }
            return Err(error);
        }
        directory.write()?;
        Ok(())
    }

    /// The node's identity.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// The directory.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The directory of the master's log.
    pub fn master(&self) -> PathBuf {
        DataDirectory::log_of(&self.folder)
    }

    /// The directory of the master's log, given the data directory.
    pub fn log_of(folder: &Path) -> PathBuf {
        folder.join(MASTER)
    }

    /// The directory of the agent's checkpoints and sandboxes.
    pub fn agent(&self) -> PathBuf {
        DataDirectory::agent_of(&self.folder)
    }

    /// Like [`DataDirectory::agent`], without opening the data directory.
    pub fn agent_of(folder: &Path) -> PathBuf {
        folder.join(AGENT)
    }

    /// Records durably that the node belongs to this cluster.
    ///
    /// # Errors
    /// The directory already belongs to another cluster, or the write fails.
    pub fn belong_to(&mut self, cluster: ClusterId) -> Result<(), DirectoryError> {
        match self.identity.cluster {
            Some(theirs) if theirs == cluster => Ok(()),
            Some(theirs) => Err(DirectoryError::OtherCluster {
                folder: self.folder.clone(),
                theirs,
                wanted: cluster,
            }),
            None => {
                self.identity.cluster = Some(cluster);
                self.write()
            }
        }
    }

    /// Assigns a new Raft id to a master that belongs to a cluster but has no log. A master that
    /// lost its log may have voted, and could vote twice under the old id. For one that never had a
    /// log, a new id is harmless. The id is durable when this returns.
    ///
    /// # Errors
    /// An IO operation fails, or `mint` fails.
    pub fn renew_voter(
        &mut self,
        mint: impl FnOnce() -> io::Result<Minted>,
    ) -> Result<(), DirectoryError> {
        let master = self.master();
        let numbers = match master.exists() {
            true => segments(&master).map_err(io_error(&self.folder, "look for the log"))?,
            false => Vec::new(),
        };
        // A log that is missing after a sync is refused when it is opened.
        let has_log = !numbers.is_empty() || has_synced(&master);
        if has_log || self.identity.cluster.is_none() {
            return Ok(());
        }
        let minted = mint().map_err(io_error(&self.folder, "mint ids"))?;
        self.identity.raft = minted.raft;
        self.write()
    }

    /// Raises the format level in the identity file, so that builds below `level` refuse the
    /// directory. The change is durable when this returns.
    ///
    /// The caller must hold the lock through an open [`DataDirectory`], and must not write the
    /// identity through it afterwards: its cached copy would restore the old level.
    ///
    /// # Errors
    /// The identity cannot be read or written.
    pub fn raise_level(folder: &Path, level: FormatLevel) -> Result<(), DirectoryError> {
        let identity =
            read_identity(folder)?.ok_or_else(|| DirectoryError::NotOfANode(folder.to_owned()))?;
        if identity.level >= level {
            return Ok(());
        }
        write_identity(folder, &Identity { level, ..identity })
    }

    /// Marks the node's state as unusable, so that the next [`DataDirectory::open`] fails.
    ///
    /// # Errors
    /// The marker cannot be written.
    pub fn halt(folder: &Path, why: &str) -> io::Result<()> {
        atomic_write(&folder.join(HALTED), why.as_bytes())
    }

    /// Removes the halt marker that an earlier release wrote for a ledger that this build can read. Call it once
    /// the ledger has been read and its hash verified. Returns whether there was such a marker.
    ///
    /// # Errors
    /// The marker cannot be removed.
    pub fn clear_obsolete_halt(&self) -> io::Result<bool> {
        let marker = self.folder.join(HALTED);
        match std::fs::read_to_string(&marker).is_ok_and(|why| is_obsolete(&why)) {
            true => std::fs::remove_file(marker).map(|()| true),
            false => Ok(false),
        }
    }

    /// Resets the master, even a halted one: moves its ledger aside and assigns a new Raft id. The
    /// node id, the cluster and the agent's data are kept. Returns the old ledger's path, if there
    /// was one.
    ///
    /// # Errors
    /// A [`DirectoryError`]. A second call finishes an interrupted reset.
    pub fn reset_master(
        folder: &Path,
        mint: impl FnOnce() -> io::Result<Minted>,
    ) -> Result<Option<PathBuf>, DirectoryError> {
        let io_error = |what| io_error(folder, what);
        let lock = lock_existing(folder)?;
        let mut identity =
            read_identity(folder)?.ok_or_else(|| DirectoryError::NotOfANode(folder.to_owned()))?;
        let aside = (1_u32..)
            .map(|number| folder.join(format!("{MASTER}.old-{number}")))
            .find(|path| !path.exists())
            .expect("there are fewer of them than numbers");
        let master = folder.join(MASTER);
        let moved = master.exists().then_some(aside);
        // Block starts until the reset is complete: a voter without its log could vote twice.
        DataDirectory::halt(
            folder,
            "a reset is incomplete: run `shoal quorum reset` again to finish it",
        )
        .map_err(io_error("record the start of the reset"))?;
        if let Some(aside) = &moved {
            std::fs::rename(&master, aside).map_err(io_error("move the ledger aside"))?;
        }
        identity.raft = mint().map_err(io_error("mint ids"))?.raft;
        // The level belongs to the ledger that was put aside.
        identity.level = FormatLevel::FIRST;
        let directory = DataDirectory {
            folder: folder.to_owned(),
            identity,
            _lock: lock,
        };
        directory.write()?;
        match std::fs::remove_file(folder.join(HALTED)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(io_error("remove the halt marker")(error))
            }
            Ok(()) | Err(_) => Ok(moved),
        }
    }

    fn write(&self) -> Result<(), DirectoryError> {
        write_identity(&self.folder, &self.identity)
    }
}

fn write_identity(folder: &Path, identity: &Identity) -> Result<(), DirectoryError> {
    let (path, text) = (folder.join(IDENTITY), text(identity));
    let written = match atomic_write(&path, text.as_bytes()) {
        Err(error) if is_full(&error) && path.exists() => overwrite_sector(&path, text.as_bytes()),
        written => written,
    };
    written.map_err(io_error(folder, "write the identity"))
}

pub(crate) fn io_error(
    folder: &Path,
    what: &'static str,
) -> impl FnOnce(io::Error) -> DirectoryError {
    let folder = folder.to_owned();
    move |error| DirectoryError::Io {
        what,
        folder,
        error,
    }
}

/// Locks a directory that already has an identity.
pub(crate) fn lock_existing(folder: &Path) -> Result<File, DirectoryError> {
    if !folder.join(IDENTITY).exists() {
        return Err(DirectoryError::NotOfANode(folder.to_owned()));
    }
    lock(folder)
}

pub(crate) fn lock(folder: &Path) -> Result<File, DirectoryError> {
    let lock = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(DataDirectory::lock_of(folder))
        .map_err(io_error(folder, "create the lock"))?;
    match rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(lock),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(DirectoryError::Locked(folder.to_owned())),
        Err(error) => Err(io_error(folder, "lock")(error.into())),
    }
}

fn refuse_halted(folder: &Path) -> Result<(), DirectoryError> {
    match std::fs::read_to_string(folder.join(HALTED)) {
        Ok(why) if is_obsolete(&why) => Ok(()),
        Ok(why) => Err(DirectoryError::Halted {
            folder: folder.to_owned(),
            why: why.trim().to_owned(),
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(io_error(folder, "read the halt marker")(error)),
    }
}

/// Whether a master halted only because an earlier release could not read a ledger that this build can read.
pub(crate) fn is_obsolete(why: &str) -> bool {
    TOO_OLD.iter().any(|end| why.trim_end().ends_with(end))
        || SHARED_SECTION.iter().all(|part| why.contains(part))
}

pub(crate) fn read_identity(folder: &Path) -> Result<Option<Identity>, DirectoryError> {
    match std::fs::read_to_string(folder.join(IDENTITY)) {
        Ok(text) => parse(folder, &text).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error(folder, "read the identity")(error)),
    }
}

/// Formats the contents of the identity file.
pub(crate) fn text(identity: &Identity) -> String {
    let Identity {
        node,
        raft,
        generation,
        cluster,
        level,
    } = identity;
    let cluster = cluster.map_or_else(|| "none".to_owned(), |cluster| cluster.to_string());
    with_checksum(&format!(
        "format {level}\nnode {node}\nraft {raft}\ngeneration {generation}\ncluster {cluster}\n"
    ))
}

/// Appends the checksum line to the body of an identity file.
pub(crate) fn with_checksum(body: &str) -> String {
    format!("{body}check {:08x}\n", crc32fast::hash(body.as_bytes()))
}

pub(crate) fn parse(folder: &Path, text: &str) -> Result<Identity, DirectoryError> {
    let damaged = |why| DirectoryError::Damaged {
        path: folder.join(IDENTITY),
        why,
    };
    let field = |name: &'static str| {
        text.lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
    };
    let format = field("format").and_then(|text| text.parse().ok());
    let format = format.ok_or_else(|| damaged("it has no format version"))?;
    let level = FormatLevel::supported(format).ok_or_else(|| DirectoryError::Newer {
        folder: folder.to_owned(),
        format,
    })?;
    let (body, check) = text
        .rsplit_once("check ")
        .ok_or_else(|| damaged("it is truncated"))?;
    let check = u32::from_str_radix(check.strip_suffix('\n').unwrap_or_default(), 16)
        .map_err(|_| damaged("its checksum is truncated"))?;
    if check != crc32fast::hash(body.as_bytes()) {
        return Err(damaged("its checksum does not match"));
    }
    let number = |name| field(name).and_then(|text| text.parse::<u64>().ok());
    let cluster = match field("cluster") {
        Some("none") => None,
        Some(text) => Some(
            text.parse()
                .map_err(|_| damaged("its cluster id is invalid"))?,
        ),
        None => return Err(damaged("it has no cluster id")),
    };
    Ok(Identity {
        node: field("node")
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| damaged("it has no node id"))?,
        raft: number("raft")
            .map(RaftId)
            .ok_or_else(|| damaged("it has no raft id"))?,
        generation: number("generation")
            .map(Generation)
            .ok_or_else(|| damaged("it has no generation"))?,
        cluster,
        level,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mint() -> io::Result<Minted> {
        Ok(Minted {
            node: NodeId(7),
            raft: RaftId(9),
        })
    }

    fn never() -> io::Result<Minted> {
        panic!("the directory has an identity")
    }

    #[test]
    fn the_identity_persists_and_the_generation_rises() {
        let folder = tempfile::tempdir().unwrap();
        let mut first = DataDirectory::open(folder.path(), mint).unwrap();
        assert_eq!(first.identity().generation, Generation(1));
        first.belong_to(ClusterId(5)).unwrap();
        assert!(matches!(
            first.belong_to(ClusterId(6)),
            Err(DirectoryError::OtherCluster { .. })
        ));
        let seen = DataDirectory::look(folder.path()).unwrap();
        assert_eq!(seen, Some(first.identity()));
        let locked = DataDirectory::open(folder.path(), never);
        assert!(matches!(locked, Err(DirectoryError::Locked(_))));
        drop(first);
        let second = DataDirectory::open(folder.path(), never).unwrap();
        let expected = Identity {
            node: NodeId(7),
            raft: RaftId(9),
            generation: Generation(2),
            cluster: Some(ClusterId(5)),
            level: FormatLevel::FIRST,
        };
        assert_eq!(second.identity(), expected);
    }

    #[test]
    fn a_master_that_lost_its_log_does_not_vote_under_its_old_id() {
        let folder = tempfile::tempdir().unwrap();
        let mut data = DataDirectory::open(folder.path(), mint).unwrap();
        data.renew_voter(never).unwrap();
        crate::append(&data.master(), &shoal_quorum::Batch::default()).unwrap();
        data.belong_to(ClusterId(5)).unwrap();
        data.renew_voter(never).unwrap();
        std::fs::remove_dir_all(data.master()).unwrap();
        let other = || {
            Ok(Minted {
                node: NodeId(8),
                raft: RaftId(10),
            })
        };
        data.renew_voter(other).unwrap();
        let identity = data.identity();
        assert_eq!((identity.node, identity.raft), (NodeId(7), RaftId(10)));
        let seen = DataDirectory::look(folder.path()).unwrap();
        assert_eq!(seen, Some(identity));
    }

    #[test]
    fn damage_and_newer_forms_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        drop(DataDirectory::open(folder.path(), mint).unwrap());
        let path = folder.path().join(IDENTITY);
        let good = std::fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            std::fs::write(&path, &bad).unwrap();
            assert!(
                DataDirectory::open(folder.path(), never).is_err(),
                "byte {at}"
            );
        }
        let newer = String::from_utf8(good)
            .unwrap()
            .replace("format 1", "format 99");
        std::fs::write(&path, newer).unwrap();
        let error = DataDirectory::open(folder.path(), never).unwrap_err();
        assert!(
            matches!(error, DirectoryError::Newer { format: 99, .. }),
            "{error}"
        );
    }

    #[test]
    fn a_failed_bootstrap_leaves_the_directory_unchanged() {
        let there = tempfile::tempdir().unwrap();
        let new = there.path().join("new");
        for folder in [&*new, there.path()] {
            let fill = |_: &DataDirectory| Err(DirectoryError::NotEmpty(PathBuf::new()));
            DataDirectory::bootstrap(folder, mint().unwrap(), ClusterId(1), fill).unwrap_err();
            assert_eq!(std::fs::read_dir(there.path()).unwrap().count(), 0);
        }
    }

    #[test]
    fn a_halted_node_does_not_start() {
        let folder = tempfile::tempdir().unwrap();
        DataDirectory::halt(folder.path(), "state differs").unwrap();
        let error = DataDirectory::open(folder.path(), mint).unwrap_err();
        assert!(error.to_string().contains("state differs"));
    }

    #[test]
    fn only_the_halt_of_a_shared_section_is_cleared() {
        let folder = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(folder.path(), mint).unwrap();
        for (section, is_cleared) in [("4/29", true), ("4/2", false), ("14/29", false)] {
            let why = "the snapshot of index 9 cannot be read: row 0 of section";
            DataDirectory::halt(folder.path(), &format!("{why} {section} is malformed")).unwrap();
            assert_eq!(DataDirectory::look(folder.path()).is_ok(), is_cleared);
            assert_eq!(directory.clear_obsolete_halt().unwrap(), is_cleared);
            assert_eq!(folder.path().join(HALTED).exists(), !is_cleared);
        }
    }

    #[test]
    fn a_ledger_without_a_node_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join(MASTER)).unwrap();
        let error = DataDirectory::open(folder.path(), mint).unwrap_err();
        assert!(matches!(error, DirectoryError::Unfinished(_)), "{error}");
    }

    #[test]
    fn a_reset_master_is_a_new_one_on_the_same_node() {
        let folder = tempfile::tempdir().unwrap();
        let again = || {
            Ok(Minted {
                node: NodeId(70),
                raft: RaftId(90),
            })
        };
        let error = DataDirectory::reset_master(folder.path(), again).unwrap_err();
        assert!(matches!(error, DirectoryError::NotOfANode(_)), "{error}");
        let mut first = DataDirectory::open(folder.path(), mint).unwrap();
        first.belong_to(ClusterId(5)).unwrap();
        std::fs::create_dir(first.master()).unwrap();
        let error = DataDirectory::reset_master(folder.path(), again).unwrap_err();
        assert!(matches!(error, DirectoryError::Locked(_)), "{error}");
        drop(first);
        // After an interrupted reset, the node does not start.
        let fails = || Err(io::Error::other("no entropy"));
        DataDirectory::reset_master(folder.path(), fails).unwrap_err();
        let error = DataDirectory::open(folder.path(), never).unwrap_err();
        assert!(matches!(error, DirectoryError::Halted { .. }), "{error}");
        std::fs::create_dir(folder.path().join(MASTER)).unwrap();
        let aside = DataDirectory::reset_master(folder.path(), again).unwrap();
        assert!(aside.unwrap().is_dir());
        let second = DataDirectory::open(folder.path(), never).unwrap();
        let expected = Identity {
            node: NodeId(7),
            raft: RaftId(90),
            generation: Generation(2),
            cluster: Some(ClusterId(5)),
            level: FormatLevel::FIRST,
        };
        assert_eq!(second.identity(), expected);
        assert!(!second.master().exists());
    }

    #[test]
    fn the_format_follows_the_level_until_a_reset() {
        let folder = tempfile::tempdir().unwrap();
        let format = || {
            let text = std::fs::read_to_string(folder.path().join(IDENTITY)).unwrap();
            text.lines().next().unwrap().to_owned()
        };
        let data = DataDirectory::open(folder.path(), mint).unwrap();
        assert_eq!(format(), "format 1");
        DataDirectory::raise_level(folder.path(), FormatLevel(2)).unwrap();
        DataDirectory::raise_level(folder.path(), FormatLevel::FIRST).unwrap();
        drop(data);
        drop(DataDirectory::open(folder.path(), never).unwrap());
        assert_eq!(format(), "format 2");
        DataDirectory::reset_master(folder.path(), mint).unwrap();
        assert_eq!(format(), "format 1");
    }

    #[test]
    fn a_halt_of_the_first_release_at_level_2_does_not_block_this_build() {
        let folder = tempfile::tempdir().unwrap();
        for why in [
            "entry 9 cannot be applied by this version: command 0 has header version 2, this version reads 1",
            "the snapshot of index 9 cannot be read: section 6/1 is not known to this version",
        ] {
            DataDirectory::halt(folder.path(), why).unwrap();
            drop(DataDirectory::open(folder.path(), mint).unwrap());
        }
    }
}
