//! Ids, clocks, format levels and other primitives.

pub mod dice;
pub mod id;
pub mod level;
pub(crate) mod list;
pub mod memo;
pub mod plant;
pub mod ring;
pub mod signal;
pub mod size;
pub mod time;
pub mod units;
