//! Writes files and directories so that they survive a power cut.

mod file;
pub mod limits;
#[cfg(target_os = "linux")]
mod tree;

pub use file::{
    atomic_write, atomic_write_private, create_private, create_private_directory, is_full,
    sync_folder,
};
#[cfg(not(target_os = "linux"))]
pub use shoal_portable::sync_directory as sync_path;
#[cfg(target_os = "linux")]
pub use tree::{sync_path, sync_tree};
