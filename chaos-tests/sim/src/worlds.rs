//! The worlds that can be run, by name.

use std::time::Duration;

use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::lanes::Lanes;
use crate::replicas::Replicas;
use crate::report::Report;

/// A simulated world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum World {
    /// The quorum with a ledger of one trivial module.
    Replicas,
    /// Placers and agents that run the tasks of a lane.
    Lanes,
    /// Agents that elect the holder of a floating address.
    Floating,
    /// Agents that follow a table of the masters, and report to them.
    Feed,
    /// Masters, agents, gossip, processes and frameworks.
    Cluster,
    /// A cluster without frameworks, whose agents run local jobs and mostly reach no master.
    Alone,
    /// A cluster that runs only services, under routine operations and restores from backups.
    Services,
    /// Agents that form sites, and that replace each other's instances and run jobs without masters.
    Sites,
    /// Sites with exclusive services, hung agents and drifting clocks.
    Exclusive,
    /// The databases of a site through cuts, moves, updates and failovers.
    SiteData,
    /// Masters that serve ZooKeeper clients.
    Kv,
    /// Masters that run rollouts across sites, restarts for secrets, and key rotations.
    Controllers,
    /// A random subset of all features and faults, with snapshots, restores and an upgrade.
    Whole,
}

impl World {
    /// All worlds.
    pub const ALL: [World; 13] = [
        World::Replicas,
        World::Lanes,
        World::Floating,
        World::Feed,
        World::Cluster,
        World::Alone,
        World::Services,
        World::Sites,
        World::Exclusive,
        World::SiteData,
        World::Kv,
        World::Controllers,
        World::Whole,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            World::Replicas => "replicas",
            World::Lanes => "lanes",
            World::Floating => "floating",
            World::Feed => "feed",
            World::Cluster => "cluster",
            World::Alone => "alone",
            World::Services => "services",
            World::Sites => "sites",
            World::Exclusive => "exclusive",
            World::SiteData => "site-data",
            World::Kv => "kv",
            World::Controllers => "controllers",
            World::Whole => "whole",
        }
    }

    /// The world of that name.
    pub fn named(name: &str) -> Option<World> {
        World::ALL.into_iter().find(|world| world.name() == name)
    }

    /// Runs one seed: faults for the duration `faulty`, and then a period without them.
    pub fn run(self, seed: u64, faulty: Duration, bug: Option<Bug>) -> Report {
        match self {
            World::Lanes => Lanes::new(seed, bug).run(faulty),
            World::Floating => crate::floating::Lan::run(seed, faulty, bug),
            World::Feed => crate::feed::Feeds::run(seed, faulty, bug),
            World::Replicas => Replicas::new(seed, faulty, bug).run(faulty),
            World::Cluster => Cluster::new(seed, faulty, bug).run(faulty),
            World::Services => Cluster::of_services(seed, faulty, bug).run(faulty),
            World::Sites => Cluster::of_sites(seed, faulty, bug).run(faulty),
            World::Exclusive => Cluster::of_exclusive(seed, faulty, bug).run(faulty),
            World::SiteData => Cluster::of_site_data(seed, faulty, bug).run(faulty),
            World::Kv => Cluster::of_kv(seed, faulty, bug).run(faulty),
            World::Controllers => Cluster::of_controllers(seed, faulty, bug).run(faulty),
            World::Whole => Cluster::whole(seed, faulty, bug).run(faulty),
            World::Alone => Cluster::alone(seed, faulty, bug).run(faulty),
        }
    }
}
