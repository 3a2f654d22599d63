//! Short, seeded runs of the simulator. `.ci/long` runs many more seeds.

mod alone;
mod bugs;
mod cluster;
mod controllers;
mod feed;
mod floating;
mod gossip;
mod kv;
mod lanes;
mod replicas;
mod services;
mod sites;
mod times;
mod whole;
