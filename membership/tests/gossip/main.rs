//! Tests of whole clusters, on a seeded network in virtual time.

mod admission;
mod broadcast;
mod chaos;
mod cluster;
mod direct;
mod encryption;
mod garbage;
mod network;
mod replay;
