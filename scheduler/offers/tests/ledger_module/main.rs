//! Tests of the public interface: scenarios, randomized properties and transcripts.

mod groups;
mod lending;
mod maintenance;
mod operations;
mod properties;
mod roles;
mod transcripts;
mod updates;
mod volumes;
mod world;
