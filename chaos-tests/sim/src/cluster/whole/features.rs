//! The features that a run of the whole system can use.

use std::collections::BTreeSet;

use shoal_api::Prng;

/// A part of the workload, or a kind of disruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) enum Feature {
    /// Services that must converge, and others with random definitions.
    Services,
    Sidecars,
    Volumes,
    Jobs,
    /// Sites, and rollouts across them.
    Sites,
    Lanes,
    /// Secrets, their restarts, and key rotations.
    Secrets,
    /// ZooKeeper clients.
    Store,
    /// Mesos frameworks and one-off runs.
    Frameworks,
    /// Drains and maintenance.
    Drains,
    Restores,
    /// The cluster starts at an older format level and is upgraded.
    Upgrade,
    /// The clocks of masters, agents or both jump ahead and are corrected.
    WrongClock,
    /// From level 3, updates change sidecars and volumes, a system service has volumes, and services share named ones
    /// and a private network.
    Combinations,
    /// Agents restart at other addresses, including those that other agents had.
    Moves,
    /// Upgrades of the binary.
    Binaries,
}

const ALL: [Feature; 16] = [
    Feature::Services,
    Feature::Sidecars,
    Feature::Volumes,
    Feature::Jobs,
    Feature::Sites,
    Feature::Lanes,
    Feature::Secrets,
    Feature::Store,
    Feature::Frameworks,
    Feature::Drains,
    Feature::Restores,
    Feature::Upgrade,
    Feature::WrongClock,
    Feature::Combinations,
    Feature::Moves,
    Feature::Binaries,
];

/// The features of one run.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct Features(BTreeSet<Feature>);

impl Features {
    pub(in crate::cluster) fn of(features: impl IntoIterator<Item = Feature>) -> Features {
        Features(features.into_iter().collect())
    }

    /// A random subset. Some runs have nearly all features, and some only a few.
    pub(super) fn draw(rng: &mut Prng) -> Features {
        let chance = 350 + rng.below(600) as u16;
        Features::of(ALL.into_iter().filter(|_| rng.chance(chance)))
    }

    pub(in crate::cluster) fn has(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }
}
