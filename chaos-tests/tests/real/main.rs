//! Real clusters of real processes: the built `shoal` binary, sockets, disks, signals, and a
//! third-party framework. Few tests, each about a promise that no simulation can show.
//!
//! `shoal-fixture` starts and stops the clusters. Whatever the simulator can check belongs there, because it is faster.

use shoal_fixture::{
    backup_check, cluster, http, islands, machine, namespace, nodes, process, tls_switch, turn,
    wait,
};

mod blocks;
mod framework;
mod wire;

mod agents_killed;
mod apply;
mod bad_input;
mod chaos_toolkit;
mod command_line;
mod conformance;
mod containers;
mod crowds;
mod cut_off;
mod data_directory;
mod dataplane;
mod dev_ends;
mod docker;
mod documents;
mod dry_runs;
mod executors;
mod experiments;
mod failed_members;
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
mod serf;
mod services;
mod sidecars;
mod sites;
mod status;
mod suites;
mod trash;
mod upgrade;
mod usage;
mod volumes;
