//! Writes files and directories so that they survive a power cut.

mod file;
pub mod limits;
mod tree;

pub use file::{
    atomic_write, atomic_write_private, create_private, create_private_directory, is_full,
    sync_folder,
};
pub use tree::{sync_path, sync_tree};
