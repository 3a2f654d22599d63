//! Failure detection.

pub(crate) mod bulk_probe;
pub(crate) mod health;
pub(crate) mod probe;
pub(crate) mod suspicion;
pub(crate) mod swim;
pub(crate) mod witness;
