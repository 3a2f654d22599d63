//! Named volumes, NFS volumes and the trash. Sized volumes are resources; see [`crate::terms`].

pub mod named;
pub mod nfs;
pub mod trash;
