//! The `hosts`, `hostname` and `resolv.conf` files of tasks.

pub mod name_files;
pub mod name_watch;
pub mod resolv_conf;
