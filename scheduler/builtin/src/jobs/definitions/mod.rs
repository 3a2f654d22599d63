//! Job definitions: the catalog, the dependency graph, and the rules for writing and removing jobs.

pub(super) mod catalog;
mod change;
pub(super) mod graph;
pub(super) mod write;
