//! Sites that lose their uplink, their machines and their power, and idle sites behind slow uplinks.

use std::time::Duration;

use shoal_sim::cluster::uplink;
use shoal_sim::report::Report;
use shoal_sim::worlds::World;

const FAULTY: Duration = Duration::from_secs(60);

fn count(report: &Report, name: &str) -> u64 {
    let found = report.counts.iter().find(|(own, _)| *own == name);
    found.unwrap_or_else(|| panic!("{name} is not counted")).1
}

#[test]
fn standbys_take_over_and_sites_converge() {
    let mut takeovers = 0;
    for seed in 1..=6 {
        let report = World::Sites.run(seed, FAULTY, None);
        if let Some(violation) = &report.violation {
            panic!("seed {seed}: {violation}");
        }
        takeovers += count(&report, "takeovers");
    }
    assert!(takeovers >= 3, "only {takeovers} takeovers");
}

#[test]
fn one_seed_is_one_run() {
    let trace = || World::Sites.run(3, FAULTY, None).trace;
    assert_eq!(trace(), trace());
}

#[test]
fn idle_sites_behind_slow_uplinks_are_stable_and_cheap() {
    let report = uplink::model(1, 4, Duration::from_secs(300));
    assert_eq!(report.violation, None);
    let bytes = count(&report, "bytes per site and day");
    assert!((1_000_000..20_000_000).contains(&bytes), "{bytes}");
}

#[test]
fn exclusive_services_move_and_never_run_twice() {
    let reports = [1, 2, 3].map(|seed| World::Exclusive.run(seed, FAULTY, None));
    for report in &reports {
        assert_eq!(report.violation, None, "seed {}", report.seed);
    }
    assert!(reports.iter().any(|it| count(it, "takeovers") > 0));
}

/// The target of an undone move reboots, and its failed task is reported before the site's generation.
#[test]
fn an_undone_move_keeps_its_source() {
    let report = World::SiteData.run(87, 3 * FAULTY, None);
    assert_eq!(report.violation, None);
}

#[test]
fn a_move_is_undone_if_only_its_target_loses_the_masters() {
    let report = World::SiteData.run(230, 3 * FAULTY, None);
    assert_eq!(report.violation, None);
}

#[test]
fn the_target_of_a_move_starts_an_instance_that_was_killed_before_it_ran() {
    let report = World::SiteData.run(61_045, 5 * FAULTY, None);
    assert_eq!(report.violation, None);
}

#[test]
fn a_move_after_a_failover_stops_the_standby_that_holds_the_volume() {
    let report = World::SiteData.run(61_005, 5 * FAULTY, None);
    assert_eq!(report.violation, None);
}

#[test]
fn databases_survive_cuts_moves_and_failovers() {
    let reports = [1, 2, 3, 4].map(|seed| World::SiteData.run(seed, FAULTY, None));
    for report in &reports {
        assert_eq!(report.violation, None, "seed {}", report.seed);
    }
    for wanted in ["failovers", "interim writes", "final passes"] {
        let mut counts = reports.iter().flat_map(|it| &it.counts);
        assert!(counts.any(|it| it.0 == wanted), "no seed has {wanted}");
    }
}
