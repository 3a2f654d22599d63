//! Named volumes, NFS volumes, host paths and the trash. Sized volumes are resources; see [`crate::terms`].

pub mod host_paths;
pub mod named;
pub mod nfs;
pub mod seed;
pub mod trash;
