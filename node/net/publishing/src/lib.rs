//! The published ports and host names of services, and the conflicts among them. This crate performs no IO.

pub mod conflict;
pub mod exposure;
pub mod limits;
pub mod ownership;
