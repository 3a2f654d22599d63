//! Tests of TLS clusters that are built with `shoal cluster init` and `shoal cluster join`.

mod audit;
mod certificates;
mod channels;
mod clock;
mod context;
mod damage;
mod hosts;
mod inside;
mod join;
mod lifecycle;
mod member;
mod migrate;
mod moves;
mod restore;
mod secrets;
mod shutdown;
mod tokens;
mod upgrade;
mod usage_history;
mod values;
mod volumes;

pub use shoal_fixture::secure::{FIRST, SecureCluster};
