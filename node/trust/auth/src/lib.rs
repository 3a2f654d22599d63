//! Authentication and authorization: API tokens, credentials, ACLs, rate limits, TLS roots and gossip keys in text form.
//!
//! # Modules
//!
//! - `tokens`, `join_token`, `credentials`: API tokens; join tokens; HTTP Basic authentication.
//! - `authorize`, `grant`, `scope`, `prefix`, `purpose`, `denied`: authorization checks and token
//!   permissions.
//! - `workload`: finds root-equivalent privileges and secrets in a definition.
//! - `acls`, `rate_limits`, `document`: Mesos' ACLs and rate limits.
//! - `audit`: the hash-chained audit log.
//! - `tls`, `key_text`: TLS for outgoing connections; gossip keys as text.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod acls;
pub mod audit;
pub mod authorize;
pub mod credentials;
mod denied;
pub mod document;
pub mod grant;
pub mod join_token;
pub mod key_text;
pub mod limits;
pub mod prefix;
pub mod purpose;
pub mod rate_limits;
mod scope;
pub mod tls;
pub mod tokens;
pub mod workload;
