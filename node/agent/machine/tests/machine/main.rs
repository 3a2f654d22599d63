//! Tests of the agent state machine through its inputs and outputs.

mod dependencies;
mod local_jobs;
mod remote;
mod script;
mod standbys;
mod tombstones;
mod transcripts;
