//! Real clusters of real processes: the built `shoal` binary, sockets, disks, signals, and a
//! third-party framework. Few tests, each about a promise that no simulation can show.
//!
//! What lives here is how such a cluster is started, watched, hurt and ended. What deliberately does
//! not: anything that the simulator can check, since these tests cost seconds where it costs none.
//!
//! Nothing here sleeps for luck: every wait is for a condition and has a deadline. Ports are asked
//! for, and at most three clusters run at a time (see `turn`).

mod backup_check;
mod blocks;
mod cluster;
mod framework;
mod http;
mod islands;
mod machine;
mod nodes;
mod process;
mod turn;
mod wait;
mod wire;

mod agents_killed;
mod bad_input;
mod chaos_toolkit;
mod command_line;
mod conformance;
mod containers;
mod crowds;
mod cut_off;
mod data_directory;
mod dev_ends;
mod docker;
mod documents;
mod executors;
mod experiments;
mod failpoints;
mod faults;
mod five_masters;
mod follower_killed;
mod full_disk;
mod images;
mod inspected;
mod jepsen;
mod jobs;
mod kv;
mod leader_killed;
mod libprocess;
mod local_jobs;
mod master_wiped;
mod metrics;
mod networks;
mod operators;
mod page;
mod prometheus;
mod protobuf_client;
mod published;
mod quorum_recovered;
mod refused_calls;
mod restored;
mod secure;
mod services;
mod sites;
mod status;
mod tls_switch;
mod trash;
mod upgrade;
mod usage;
mod volumes;
