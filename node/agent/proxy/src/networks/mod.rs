//! An agent's table of private networks, and its reports about them.

mod client;
mod site;

pub use client::{Channels, Client, Sources};
