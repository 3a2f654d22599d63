//! The keys and certificates of a TLS cluster: its CA, node identities, sealed values, and each node's trust store.
//!
//! This crate opens no socket. `docs/internals/security.md` describes the design.
//!
//! # Modules
//!
//! - `authority`, `lineage`, `founding`: the CA, its succession, and the first master's
//!   provisioning.
//! - `certificate`, `fingerprint`: a node's key and identity.
//! - `store`, `bundle`: a node's trust store, and the data that verifies peers.
//! - `cluster_key`, `records`: encryption for the ledger, and the ledger's records.
//! - `token`, `delegation`: token secrets; acting for a token's holder.
//! - `error`: errors.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod authority;
pub mod bundle;
pub mod certificate;
pub mod cluster_key;
pub mod delegation;
mod error;
pub mod fingerprint;
pub mod founding;
pub mod limits;
pub mod lineage;
pub mod records;
pub mod store;
pub mod token;

pub use authority::{Authority, Ca};
pub use bundle::Bundle;
pub use certificate::{CertificateInfo, NodeIdentity, NodeKey};
pub use cluster_key::ClusterKey;
pub use error::{PkiError, StoreFile};
pub use store::TrustStore;

#[cfg(test)]
mod tests;
