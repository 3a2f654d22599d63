//! The machine in virtual time, many of them in one seeded network.

mod admission;
mod broadcast;
mod chaos;
mod cluster;
mod direct;
mod encryption;
mod garbage;
mod network;
mod replay;
