//! Dominant resource fairness: the order in which clients are served.

pub(crate) mod share;
pub(crate) mod sorter;
mod tournament;
