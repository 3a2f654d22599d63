//! Joining and admission.

pub(crate) mod challenge;
pub(crate) mod join_gate;
pub(crate) mod locate;
pub(crate) mod rate_limit;
pub(crate) mod replay;
pub(crate) mod seeds;
