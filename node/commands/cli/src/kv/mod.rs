//! The commands of the coordination store: `shoal kv`, `shoal lock` and `shoal import zookeeper`.

mod acl;
mod api;
mod command;
pub mod ensemble;
mod import;
pub mod limits;
mod lock;
mod preflight;
mod source;
mod user;

pub use command::KvCommand;
pub use import::ImportFlags;
pub use lock::LockFlags;
