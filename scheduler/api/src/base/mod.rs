//! Ids, clocks, format levels and other primitives.

pub mod bug;
pub mod feature;
pub mod id;
pub mod level;
pub(crate) mod list;
pub mod memo;
pub mod ring;
pub mod rng;
pub mod signal;
pub mod size;
pub mod time;
pub mod units;
