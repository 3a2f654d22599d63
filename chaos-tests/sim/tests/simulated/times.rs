//! Scheduled jobs in simulated clusters, checked as in Jepsen's Chronos test.

use std::time::Duration;

use shoal_sim::cluster::Cluster;
use shoal_sim::jepsen::Terms;

#[test]
fn each_time_has_its_run_whatever_breaks() {
    for terms in [Terms::ORIGINAL, Terms::SHORT] {
        let trial = Cluster::keep_times(1, terms);
        let kept: usize = trial.jobs.iter().map(|(_, job)| job.kept.len()).sum();
        let least = if terms == Terms::SHORT { 5 } else { 100 };
        assert!(kept > least, "{}: only {kept} times were due", terms.name);
        assert!(trial.is_kept(&terms), "{}: {trial:?}", terms.name);
    }
}

/// Runs the first five minutes of a trial.
fn assert_kept(terms: &str, seed: u64) {
    let terms = Terms {
        adds: Duration::from_secs(280),
        rest: Duration::from_secs(20),
        ..Terms::named(terms).unwrap()
    };
    let trial = Cluster::keep_times(seed, terms);
    assert!(trial.is_kept(&terms), "{trial:?}");
}

#[test]
fn a_master_that_catches_up_does_not_launch_a_moved_run() {
    assert_kept("ring", 1_798_929_706);
}

#[test]
fn a_run_does_not_move_to_an_agent_with_an_overdue_ping() {
    assert_kept("bridge", 1_798_929_691);
}

#[test]
fn one_seed_is_one_trial() {
    let trial = |seed| Cluster::keep_times(seed, Terms::SHORT).trace;
    assert_eq!(trial(7), trial(7));
    assert_ne!(trial(7), trial(8));
}
