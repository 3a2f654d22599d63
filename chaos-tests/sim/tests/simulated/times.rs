//! Jobs at their times in simulated clusters, judged as Jepsen judged Chronos.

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

#[test]
fn one_seed_is_one_trial() {
    let trial = |seed| Cluster::keep_times(seed, Terms::SHORT).trace;
    assert_eq!(trial(7), trial(7));
    assert_ne!(trial(7), trial(8));
}
