//! A node's keys, certificate and bundle, in the `tls` directory of its data directory.
//!
//! | File | Contents |
//! | --- | --- |
//! | `node.key` | The node's private key. |
//! | `cluster.key` | The cluster key, on masters. |
//! | `state` | The certificate and the bundle. It is written last, so a store without it does not exist. |
//! | `ca.crt` | The trusted CAs, for other programs. A node rewrites it when it starts. |
//! | `seed` | Records that were created offline, until this master has committed them. |

use std::fs::{self, DirBuilder};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use prost::Message;
use shoal_ledger::records::Transaction;
use shoal_portable::DirBuilderExt;
use tokio::sync::watch;

use crate::bundle::Bundle;
use crate::certificate::{CertificateInfo, NodeKey};
use crate::cluster_key::ClusterKey;
use crate::error::{PkiError, StoreFile};
use crate::token::{hex, random};

/// The name of the directory.
pub const DIRECTORY: &str = "tls";
const NODE_KEY: &str = "node.key";
const CLUSTER_KEY: &str = "cluster.key";
const STATE: &str = "state";
const CA: &str = "ca.crt";
const SEED: &str = "seed";

/// The part of a trust store that changes.
#[derive(Debug)]
pub struct TrustState {
    /// The node's certificate, in DER.
    pub certificate: Vec<u8>,
    /// The contents of that certificate.
    pub info: CertificateInfo,
    /// The newest bundle that the node has received.
    pub bundle: Bundle,
}

impl TrustState {
    fn new(stored: Stored, key: &NodeKey) -> Result<TrustState, PkiError> {
        let info = CertificateInfo::parse(&stored.certificate)?;
        if info.public_key != key.public_key() {
            return Err(PkiError::Malformed("the pair of key and certificate"));
        }
        Ok(TrustState {
            certificate: stored.certificate,
            info,
            bundle: stored.bundle,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
struct Stored {
    #[prost(bytes = "vec", tag = "1")]
    certificate: Vec<u8>,
    #[prost(message, required, tag = "2")]
    bundle: Bundle,
    /// The CRC-32 of the bytes before this field, which is the last. Releases up to 0.2 write none.
    #[prost(fixed32, optional, tag = "15")]
    checksum: Option<u32>,
}

impl Stored {
    /// The bytes of the tag and the value of `checksum`.
    const CHECKSUM_BYTES: usize = 5;

    fn new(certificate: Vec<u8>, bundle: Bundle) -> Stored {
        Stored {
            certificate,
            bundle,
            checksum: None,
        }
    }

    fn into_bytes(mut self) -> Vec<u8> {
        self.checksum = Some(crc32fast::hash(&self.encode_to_vec()));
        self.encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Option<Stored> {
        let stored = Stored::decode(bytes).ok()?;
        let body = &bytes[..bytes.len().checked_sub(Stored::CHECKSUM_BYTES)?];
        let is_intact = stored.checksum.is_none_or(|it| it == crc32fast::hash(body));
        (is_intact && CertificateInfo::parse(&stored.certificate).is_ok()).then_some(stored)
    }
}

impl StoreFile {
    /// The file's path below a data directory.
    pub fn path(self, data: &Path) -> PathBuf {
        data.join(DIRECTORY).join(match self {
            StoreFile::NodeKey => NODE_KEY,
            StoreFile::ClusterKey => CLUSTER_KEY,
            StoreFile::State => STATE,
        })
    }

    /// The error for this file.
    pub fn damaged(self, data: &Path) -> PkiError {
        let (file, path) = (self, self.path(data));
        PkiError::Damaged { file, path }
    }

    fn read<T>(self, data: &Path, parse: impl FnOnce(&[u8]) -> Option<T>) -> Result<T, PkiError> {
        let bytes = read_optional(&self.path(data))?;
        bytes
            .and_then(|it| parse(&it))
            .ok_or_else(|| self.damaged(data))
    }
}

/// Records that `shoal cluster init` or `shoal cluster restore` created before the ledger ran.
#[derive(Clone, PartialEq, Message)]
pub struct Seed {
    /// A random id, by which the seed is committed only once.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The records.
    #[prost(message, required, tag = "2")]
    pub writes: Transaction,
}

/// A handle to a node's trust store. A clone shares the store.
#[derive(Clone, Debug)]
pub struct TrustStore(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    directory: PathBuf,
    key: NodeKey,
    cluster_key: Option<ClusterKey>,
    state: watch::Sender<Arc<TrustState>>,
    writing: Mutex<()>,
}

impl TrustStore {
    /// Whether a data directory has a complete trust store.
    pub fn exists(data: &Path) -> bool {
        data.join(DIRECTORY).join(STATE).exists()
    }

    /// The node's key, which is created on the first call. An interrupted join therefore retries with the same key.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub fn node_key(data: &Path) -> Result<NodeKey, PkiError> {
        let directory = data.join(DIRECTORY);
        if let Some(text) = read_optional(&directory.join(NODE_KEY))? {
            return NodeKey::from_pem(&String::from_utf8_lossy(&text));
        }
        let created = DirBuilder::new().mode(0o700).create(&directory);
        if !directory.is_dir() {
            created.map_err(io_error(&directory))?;
        }
        shoal_durable::sync_path(&directory).map_err(io_error(&directory))?;
        let key = NodeKey::generate()?;
        write(&directory.join(NODE_KEY), key.pem().as_bytes())?;
        Ok(key)
    }

    /// Completes a trust store, with a certificate for the key of [`TrustStore::node_key`].
    ///
    /// # Errors
    /// A file cannot be written, or the certificate is for another key.
    pub fn create(
        data: &Path,
        certificate: Vec<u8>,
        bundle: Bundle,
        cluster_key: Option<&ClusterKey>,
    ) -> Result<TrustStore, PkiError> {
        let (directory, key) = (data.join(DIRECTORY), TrustStore::node_key(data)?);
        if let Some(cluster_key) = cluster_key {
            write(&directory.join(CLUSTER_KEY), cluster_key.text().as_bytes())?;
        }
        let stored = Stored::new(certificate, bundle);
        persist(&directory, &TrustState::new(stored, &key)?)?;
        TrustStore::open(data)
    }

    /// Opens the trust store of a data directory.
    ///
    /// # Errors
    /// It does not exist, or a file is damaged.
    pub fn open(data: &Path) -> Result<TrustStore, PkiError> {
        let directory = data.join(DIRECTORY);
        let key = TrustStore::read_node_key(data)?;
        let stored = StoreFile::State.read(data, Stored::from_bytes)?;
        let state = TrustState::new(stored, &key).map_err(|_| StoreFile::NodeKey.damaged(data))?;
        let is_master = state.info.identity.roles.master;
        let cluster_key = is_master.then(|| TrustStore::read_cluster_key(data));
        let cluster_key = cluster_key.transpose()?;
        Ok(TrustStore(Arc::new(Shared {
            directory,
            key,
            cluster_key,
            state: watch::Sender::new(Arc::new(state)),
            writing: Mutex::new(()),
        })))
    }

    /// Reads only the node's key.
    ///
    /// # Errors
    /// Its file is missing or damaged.
    pub fn read_node_key(data: &Path) -> Result<NodeKey, PkiError> {
        StoreFile::NodeKey.read(data, |it| NodeKey::from_pem(str::from_utf8(it).ok()?).ok())
    }

    /// Reads only the cluster key.
    ///
    /// # Errors
    /// Its file is missing or damaged.
    pub fn read_cluster_key(data: &Path) -> Result<ClusterKey, PkiError> {
        StoreFile::ClusterKey.read(data, |it| ClusterKey::parse(str::from_utf8(it).ok()?).ok())
    }

    /// Rewrites `ca.crt` if it differs from the bundle, and `state` if it has no checksum.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn refresh_files(&self) -> Result<(), PkiError> {
        persist(&self.0.directory, &self.current())
    }

    /// The node's key.
    pub fn key(&self) -> &NodeKey {
        &self.0.key
    }

    /// The cluster key, on a master.
    pub fn cluster_key(&self) -> Option<&ClusterKey> {
        self.0.cluster_key.as_ref()
    }

    /// The current certificate and bundle.
    pub fn current(&self) -> Arc<TrustState> {
        Arc::clone(&self.0.state.borrow())
    }

    /// Follows [`TrustStore::current`].
    pub fn watch(&self) -> watch::Receiver<Arc<TrustState>> {
        self.0.state.subscribe()
    }

    /// Replaces the certificate, the bundle or both. An older bundle is ignored. This blocks on the disk.
    ///
    /// # Errors
    /// The certificate is for another key, and nothing changed. Or the file cannot be written: the change then
    /// takes effect until the node restarts, so that a full disk does not delay a revocation.
    pub fn update(
        &self,
        certificate: Option<Vec<u8>>,
        bundle: Option<Bundle>,
    ) -> Result<(), PkiError> {
        let writing = self.0.writing.lock();
        let _writing = writing.unwrap_or_else(PoisonError::into_inner);
        let old = self.current();
        let bundle = bundle.filter(|new| new.version() >= old.bundle.version());
        let stored = Stored::new(
            certificate.unwrap_or_else(|| old.certificate.clone()),
            bundle.unwrap_or_else(|| old.bundle.clone()),
        );
        if stored.certificate == old.certificate && stored.bundle == old.bundle {
            return Ok(());
        }
        let state = Arc::new(TrustState::new(stored, &self.0.key)?);
        self.0.state.send_replace(Arc::clone(&state));
        persist(&self.0.directory, &state)
    }

    /// Leaves records for the master to commit. Call it between [`TrustStore::node_key`] and [`TrustStore::create`].
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_seed(data: &Path, writes: Transaction) -> Result<(), PkiError> {
        let id = hex(&random::<8>());
        let seed = Seed { id, writes }.encode_to_vec();
        write(&data.join(DIRECTORY).join(SEED), &seed)
    }

    /// The records that wait to be committed.
    ///
    /// # Errors
    /// The file is damaged.
    pub fn seed(&self) -> Result<Option<Seed>, PkiError> {
        let bytes = read_optional(&self.0.directory.join(SEED))?;
        let seed = bytes.map(|bytes| Seed::decode(&bytes[..])).transpose();
        seed.map_err(|_| PkiError::Malformed("the file tls/seed"))
    }

    /// Deletes the seed, once it is committed.
    ///
    /// # Errors
    /// The file cannot be deleted.
    pub fn remove_seed(&self) -> Result<(), PkiError> {
        let path = self.0.directory.join(SEED);
        fs::remove_file(&path).map_err(io_error(&path))
    }
}

fn persist(directory: &Path, state: &TrustState) -> Result<(), PkiError> {
    let trusted = state.bundle.authority.trusted_pem().into_bytes();
    let stored = Stored::new(state.certificate.clone(), state.bundle.clone());
    for (name, content) in [(CA, trusted), (STATE, stored.into_bytes())] {
        if read_optional(&directory.join(name))?.as_ref() != Some(&content) {
            write(&directory.join(name), &content)?;
        }
    }
    Ok(())
}

fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, PkiError> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(io_error(path)),
    }
}

fn write(path: &Path, content: &[u8]) -> Result<(), PkiError> {
    shoal_durable::atomic_write_private(path, content).map_err(io_error(path))
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> PkiError + use<> {
    let path = path.to_owned();
    |error| PkiError::Io { path, error }
}
