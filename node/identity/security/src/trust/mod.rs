//! Keeps every node's certificate and bundle current.
//!
//! Each master turns its applied records into a snapshot (`snapshot`), installs it in its own trust store
//! (`publisher`), and streams it to the nodes that are connected to it (`service`). Each node keeps one such
//! connection (`sync`). Updates from both sources enter the trust store through [`Local`].

pub mod keyring;
mod local;
pub(crate) mod publisher;
pub(crate) mod renewal;
pub(crate) mod service;
pub(crate) mod snapshot;
pub mod sync;
mod wire;

pub use local::{Local, Standing};

#[cfg(test)]
mod tests;
