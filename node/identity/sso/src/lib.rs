//! Single sign-on with OpenID Connect, on masters.
//!
//! A [`flow`] ends in a verified [`id_token::Identity`]. [`rules`] maps it to permissions, and [`store`] keeps the
//! resulting API token. Requests with that token never involve the provider.
//!
//! # Modules
//!
//! - `flow`: the code flow, the device flow and the exchange for pipelines.
//! - `provider`: discovery documents and keys.
//! - `id_token`, `signature`: validation of ID tokens.
//! - `rules`, `pattern`, `store`: permission rules; their patterns; records in the ledger.
//! - `throttle`, `error`: the rate limit; errors.

pub mod error;
pub mod flow;
pub mod id_token;
pub mod limits;
mod pattern;
pub mod provider;
pub mod rules;
mod signature;
pub mod store;
pub mod throttle;

#[cfg(test)]
mod tests;
