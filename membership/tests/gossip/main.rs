//! The machine in virtual time, many of them in one seeded network.

mod chaos;
mod cluster;
mod direct;
mod garbage;
mod network;
mod replay;
mod secrecy;
mod strangers;
mod talk;
