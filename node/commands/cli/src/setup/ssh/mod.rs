//! `shoal cluster init --ssh` and `join --ssh`: install Shoal on other machines, and run the same command there.
//!
//! Every step can be repeated, so a second run finishes what the first left. Secrets travel on standard input.

mod flags;
mod host;
mod init;
mod join;
mod release;

pub use flags::{NodeSettings, SiteFlag, SshFlags};
pub use init::init;
pub use join::join;
