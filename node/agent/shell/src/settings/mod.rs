//! The settings of an agent. The configuration layer parses them; this module only defines their types.

pub mod docker;
pub mod gpus;
pub mod isolation;
pub mod storage;

pub use shoal_network::settings as network;
