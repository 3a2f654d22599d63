//! The commands for logins, contexts, tokens, teams, keys and the audit log.

pub mod audit;
pub mod context;
pub mod keyring;
pub mod login;
pub mod sso;
pub mod teams;
pub mod tokens;
