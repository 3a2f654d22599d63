//! Tests of the public interface: scenarios, randomized properties and transcripts.

mod groups;
mod maintenance;
mod operations;
mod oversubscription;
mod properties;
mod roles;
mod transcripts;
mod updates;
mod volumes;
mod world;
