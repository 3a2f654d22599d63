//! The errors of this crate.

use std::io;
use std::path::PathBuf;

/// The files without which a node cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFile {
    /// The node's private key.
    NodeKey,
    /// The cluster key.
    ClusterKey,
    /// The certificate and the bundle.
    State,
}

/// Why a key, a certificate or the trust store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// A file cannot be read or written.
    #[error("cannot access {}: {error}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// A file of the trust store is lost.
    #[error("{} is missing or damaged", path.display())]
    Damaged {
        /// Which one.
        file: StoreFile,
        /// Its path.
        path: PathBuf,
    },
    /// The named value cannot be decoded.
    #[error("{0} is malformed")]
    Malformed(&'static str),
    /// A sealed value does not decrypt.
    #[error("cannot decrypt: the key belongs to another cluster, or the data is damaged")]
    WrongKey,
    /// The ledger holds no CA.
    #[error("the cluster has no certificate authority; `shoal cluster init` creates one")]
    NoAuthority,
    /// A certificate cannot be made.
    #[error("cannot create a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
}
