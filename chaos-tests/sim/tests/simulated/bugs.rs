//! The simulator finds injected bugs and reports the invariant that each one violates.
//!
//! These are the bugs that the first seeds expose. `.ci/long plants` searches for all of them.

use std::time::Duration;

use shoal_sim::bug::INJECTIONS;
use shoal_sim::worlds::World;

/// How long faults are injected in each run.
const FAULTY: Duration = Duration::from_secs(60);
/// Far more seeds than needed, so that a change of a state machine only makes the search longer.
const SEEDS: u64 = 400;
/// The search for these bugs skips seed 1. In `World::Whole` that seed has sites, so it is slow,
/// and it exposes these bugs only at its end or not at all.
const FROM_SEED_2: [&str; 4] = [
    "FailedMembersCountAsLeft",
    "RefusedSnapshotReplacesOlder",
    "RevokeBeforeRemoval",
    "SilentAgentIsIdle",
];

fn find_all(world: World, names: &[&str]) {
    for name in names {
        let mut all = INJECTIONS.iter();
        let injection =
            all.find(|injection| injection.world == world && injection.bug.name() == *name);
        let injection = injection.unwrap_or_else(|| panic!("{name} is not a bug of this world"));
        let first = 1 + u64::from(FROM_SEED_2.contains(name));
        let found =
            (first..=SEEDS).find_map(|seed| world.run(seed, FAULTY, Some(injection.bug)).violation);
        let found = found.unwrap_or_else(|| panic!("{name} was not found in {SEEDS} seeds"));
        assert!(
            injection.breaks.contains(&found.invariant),
            "{name} was found as {found}"
        );
    }
}

#[test]
fn bugs_in_the_replicas_are_found() {
    let names = [
        "AcknowledgeEarly",
        "ApplyRetries",
        "ForgetOutcomes",
        "ReadAnywhere",
        "SnapshotIndexWrong",
    ];
    find_all(World::Replicas, &names);
}

#[test]
fn bugs_that_lose_output_capacity_or_records_are_found() {
    find_all(
        World::Whole,
        &[
            "SilentAgentIsIdle",
            "FailedSendCountsAsDelivered",
            "PendingServiceNeedsNoCertificate",
            "SilentAgentHasNoOutput",
        ],
    );
}

#[test]
fn bugs_of_the_floating_address_are_found() {
    find_all(
        World::Floating,
        &["ProbesUnanswered", "RenewExpiredAddress"],
    );
}

#[test]
fn bugs_in_the_feed_are_found() {
    let names = [
        "FeedForgetsHistory",
        "FeedKeepsFrozenMaster",
        "FeedNumbersByArrival",
        "FeedSkipsRead",
    ];
    find_all(World::Feed, &names);
}

#[test]
fn bugs_in_lanes_are_found() {
    let names = [
        "LaneSpawnBeforeSync",
        "PinFreedBeforeTasks",
        "TicketOutlivesStream",
    ];
    find_all(World::Lanes, &names);
}

#[test]
fn bugs_in_the_cluster_are_found() {
    let names = [
        "AcknowledgeAll",
        "AcknowledgeEarly",
        "ConfirmUpdatesEarly",
        "DeclineTwice",
        "FreeTwice",
        "KeeperForgets",
        "NeverFree",
        "OfferWithoutReserving",
        "OffersOutliveSession",
        "ReportBeforeCheckpoint",
        "RescindLost",
        "StopBeforeReplacement",
        "RestartStartedRuns",
    ];
    find_all(World::Cluster, &names);
}

#[test]
fn bugs_of_agents_without_a_master_are_found() {
    find_all(World::Alone, &["ForgetTimes"]);
}

#[test]
fn bugs_in_services_are_found() {
    let names = [
        "ForgetOrphanIndex",
        "ForgetVolumeIndex",
        "IgnoreAgentChanges",
        "IgnoreOrphans",
        "IgnoreRecoveryHold",
    ];
    find_all(World::Services, &names);
}

#[test]
fn a_service_that_leaves_its_host_directory_is_found() {
    find_all(World::Whole, &["ForgetDirectories"]);
}

#[test]
fn bugs_in_sites_are_found() {
    let names = ["DecideRightAfterBoot", "TimersRunInTheDark"];
    find_all(World::Sites, &names);
}

#[test]
fn bugs_in_the_coordination_store_are_found() {
    find_all(
        World::Kv,
        &["KvAnswerBeforeChange", "KvRenewLocally", "KvSyncLocally"],
    );
}

#[test]
fn wrong_kills_and_deletions_of_controllers_are_found() {
    let names = [
        "KillsByWrongSubnet",
        "RefusedSnapshotReplacesOlder",
        "ImageUsersIgnored",
        "RevokeBeforeRemoval",
        "FailedMembersCountAsLeft",
        "ServersetsForgetInstances",
        "ProjectStagesOverlap",
    ];
    find_all(World::Whole, &names);
}

#[test]
fn the_shared_section_of_release_0_2_is_found() {
    find_all(World::Whole, &["ShareSection", "SubnetGivenTwice"]);
}

#[test]
fn bugs_in_the_controllers_are_found() {
    let names = [
        "ControllersIgnoreConflicts",
        "ControllersMissFailover",
        "ControllersUseCalendar",
        "FinalPassCopiesNothing",
        "RefusedRestartCountsAsDone",
        "RolloutIgnoresPorts",
        "RolloutRemovesFailedSites",
        "SecretRestartsTwice",
        "UpgradeIgnoresMasters",
    ];
    find_all(World::Controllers, &names);
}

#[test]
fn bugs_in_leases_are_found() {
    find_all(World::Exclusive, &["KeeperIgnoresLeases"]);
}
