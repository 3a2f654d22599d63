//! Authentication and authorization: API tokens, credentials, ACLs, rate limits, TLS roots and gossip keys in text form.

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
