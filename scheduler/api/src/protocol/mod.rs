//! The scheduler API between frameworks and masters, and the session between masters and agents.

pub mod call;
pub mod constraint;
pub mod matcher;
pub mod notice;
pub mod offer;
pub mod operation;
pub mod session;
