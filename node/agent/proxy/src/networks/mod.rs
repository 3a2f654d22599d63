//! Carries the table of private networks from masters to agents, and the agents' reports back.

mod client;
mod hub;
mod site;

pub use client::{Channels, Client, Sources};
pub use hub::Hub;
