//! Private networks, published ports and ingress routes, as the ledger defines them.

pub mod hostnames;
pub mod listeners;
pub mod networks;
pub(crate) mod routes;
