//! The state machines that place and run the tasks of lanes without a master.

mod record;

pub use record::LaneRecord;
