//! The member table.

pub(crate) mod fetch;
pub(crate) mod notices;
pub(crate) mod precedence;
pub(crate) mod table;
