//! Runs rollouts against a model of sites whose actions finish in one step.

use prost::Message;
use shoal_spec::site_rollouts::RolloutState::{self, *};
use shoal_spec::site_rollouts::SiteState;

use super::*;

#[derive(Default)]
struct World {
    rollout: Rollout,
    policy: Sites,
    seen: BTreeMap<String, Observation>,
    /// The sites whose pulls fail, and those whose deployments fail.
    no_image: &'static str,
    broken: &'static str,
}

impl World {
    /// Each letter is a site. Version 1 is complete.
    fn new(sites: &str) -> World {
        let mut world = World::default();
        sites.chars().for_each(|site| world.add(site));
        world.define(1);
        assert_eq!(world.settle().1, Complete);
        world.policy.wave = Some(2);
        world
    }

    fn add(&mut self, site: char) {
        let digest = self.seen.values().next().and_then(|it| it.digest);
        let (in_target, in_earlier) = (true, self.rollout.earlier.is_some());
        let seen = Observation {
            in_target,
            in_earlier,
            digest,
            ..Observation::default()
        };
        self.seen.insert(site.to_string(), seen);
    }

    fn site(&mut self, site: &str) -> &mut Observation {
        self.seen.get_mut(site).unwrap()
    }

    fn define(&mut self, content: u64) {
        self.rollout.define(content.to_string());
        self.render();
    }

    fn render(&mut self) {
        for seen in self.seen.values_mut() {
            seen.digest = self.rollout.target.definition.parse().ok();
            seen.in_earlier = self.rollout.earlier.is_some();
        }
    }

    /// One step of a leader that knows only the record. Returns the writes and the removals.
    fn step(&mut self) -> String {
        advance(&mut self.rollout, &self.policy, &self.seen);
        self.rollout = Rollout::decode(&self.rollout.encode_to_vec()[..]).unwrap();
        let mut done = String::new();
        for (name, seen) in &mut self.seen {
            let site = self.rollout.sites.get(name).cloned().unwrap_or_default();
            seen.health = match site.written {
                None => Health::Unproven,
                Some(_) if self.broken.contains(name) => Health::Failed("exit 1".to_owned()),
                Some(_) => Health::Healthy,
            };
            let is_free = |it: &Action| seen.locked_by.is_none() || matches!(it, Action::Pull(_));
            let action = action(&site).filter(is_free);
            seen.outcome = action.map(|action| match action {
                Action::Pull(_) if self.no_image.contains(name) => Err("no image".to_owned()),
                Action::Pull(_) => Ok(0),
                Action::Write(version) => {
                    done += &format!("{name}{version}");
                    seen.object = Object::Present {
                        number: 1,
                        is_of_site: true,
                    };
                    Ok(1)
                }
                Action::Remove => {
                    done += &format!("-{name}");
                    seen.object = Object::Absent;
                    Ok(0)
                }
            });
        }
        done
    }

    /// The waves until nothing changes, as in `a2b2 c2`, and the final state.
    fn settle(&mut self) -> (String, RolloutState) {
        let waves = (0..40).map(|_| self.step()).filter(|it| !it.is_empty());
        (waves.collect::<Vec<_>>().join(" "), self.rollout.state())
    }

    #[track_caller]
    fn expect(&mut self, waves: &str, state: RolloutState) {
        assert_eq!(self.settle(), (waves.to_owned(), state));
    }
}

#[test]
fn canaries_go_first_and_waves_follow_the_promotion() {
    let mut world = World::new("abcde");
    world.policy.canaries = vec!["c".to_owned()];
    world.define(2);
    world.expect("c2", AwaitingPromotion);
    world.add('f');
    world.expect("f1", AwaitingPromotion);
    world.rollout.resume().unwrap();
    world.expect("a2b2 d2e2 f2", Complete);
    world.add('g');
    world.expect("g2", Complete);
}

#[test]
fn failures_beyond_the_budget_pause_until_an_operator_resumes() {
    let mut world = World::new("abcdef");
    (world.policy.max_failures, world.broken, world.no_image) = (Some(1), "a", "c");
    world.define(2);
    world.expect("a2b2 d2", Halted);
    assert_eq!(world.rollout.sites["c"].error, "no image");
    world.no_image = "";
    world.rollout.resume().unwrap();
    world.expect("a2c2 e2f2", Complete);
    assert!(world.rollout.sites["a"].has_failed(2));
}

#[test]
fn a_rollback_skips_canaries_and_the_sites_that_did_not_change() {
    let mut world = World::new("abcd");
    (world.policy.canaries, world.no_image) = (vec!["a".to_owned(), "b".to_owned()], "b");
    world.define(2);
    world.expect("a2", Halted);
    world.rollout.roll_back().unwrap();
    world.render();
    world.expect("a3", Complete);
    assert!(world.rollout.sites.values().all(|site| site.version == 3));
    assert!(world.rollout.roll_back().is_err());
}

#[test]
fn a_version_that_works_nowhere_never_completes() {
    let mut world = World::new("ab");
    (world.policy.max_failures, world.broken) = (Some(9), "ab");
    world.define(2);
    world.expect("a2b2", Halted);
    world.define(3);
    assert_eq!(world.rollout.earlier.unwrap().number, 1);
}

#[test]
fn dark_sites_hold_up_no_wave_and_catch_up() {
    let mut world = World::new("abcde");
    world.site("a").is_dark = true;
    world.define(2);
    assert_eq!([world.step(), world.step()], ["", "b2c2"]);
    world.site("b").is_dark = true;
    world.expect("d2e2", Complete);
    assert_eq!(world.rollout.sites["b"].version, 1);
    world.site("a").is_dark = false;
    world.site("b").is_dark = false;
    world.expect("a2", Complete);
    assert_eq!(world.rollout.sites["b"].version, 2);
}

#[test]
fn a_pause_stops_a_wave_that_has_only_pulled() {
    let mut world = World::new("abc");
    world.define(2);
    world.step();
    world.rollout.suspend().unwrap();
    world.expect("", Paused);
    world.rollout.resume().unwrap();
    world.expect("a2b2 c2", Complete);
    assert!(world.rollout.suspend().is_err() && world.rollout.resume().is_err());
}

#[test]
fn a_site_that_stops_matching_is_removed_after_the_promotion() {
    let mut world = World::new("abc");
    world.policy.canaries = vec!["a".to_owned()];
    world.define(1);
    world.site("c").in_target = false;
    world.expect("", AwaitingPromotion);
    world.rollout.resume().unwrap();
    world.expect("-c", Complete);
}

#[test]
fn only_what_the_rollout_created_is_changed_or_removed() {
    let mut world = World::new("abc");
    world.policy.max_failures = Some(1);
    world.site("a").object = Object::Present {
        number: 7,
        is_of_site: true,
    };
    world.site("b").object = Object::Absent;
    world.expect("b1", Complete);
    assert!(world.rollout.sites["a"].error.contains("did not create"));
    world.rollout.is_removing = true;
    world.expect("-b-c", Removing);
    assert!(world.rollout.sites.is_empty());
}

#[test]
fn a_locked_site_waits_and_names_the_deployment() {
    let mut world = World::new("abc");
    world.site("a").locked_by = Some("7".to_owned());
    world.define(2);
    world.expect("b2", Running);
    let site = &world.rollout.sites["a"];
    assert_eq!(site.state(2), SiteState::Waiting);
    assert_eq!(site.locked_by.as_deref(), Some("7"));
    world.site("a").locked_by = None;
    world.expect("a2 c2", Complete);
    assert_eq!(world.rollout.sites["a"].locked_by, None);
}

#[test]
fn a_new_site_that_fails_does_not_pause_a_complete_rollout() {
    let mut world = World::new("ab");
    world.broken = "c";
    world.add('c');
    world.expect("c1", Complete);
    assert!(world.rollout.sites["c"].has_failed(1));
    world.add('d');
    world.expect("d1", Complete);
}

#[test]
fn a_closed_window_delays_updates_but_no_creation_or_rollback() {
    let mut world = World::new("abc");
    world.policy.canaries = vec!["a".to_owned()];
    world.site("a").is_window_closed = true;
    world.site("b").is_window_closed = true;
    world.define(2);
    world.expect("", Running);
    world.site("a").is_window_closed = false;
    world.expect("a2", AwaitingPromotion);
    world.rollout.resume().unwrap();
    world.add('d');
    world.site("d").is_window_closed = true;
    world.expect("c2d2", Running);
    world.rollout.roll_back().unwrap();
    world.render();
    world.expect("a3c3 d3", Complete);
}

#[test]
fn an_update_that_overtakes_a_first_deployment_waits_for_the_window() {
    let mut world = World::new("a");
    world.add('b');
    world.site("b").is_window_closed = true;
    let phase = |world: &World| world.rollout.sites["b"].phase();
    let is_watched = (0..10).any(|_| {
        world.step();
        phase(&world) == Phase::Watching
    });
    assert!(is_watched);
    world.define(2);
    world.step();
    assert_eq!(phase(&world), Phase::Idle);
    assert_eq!(world.rollout.sites["b"].version, 1);
}

#[test]
fn a_service_that_a_restore_renumbers_stays_with_its_rollout() {
    for (predates_restore, expected) in [(true, (Some(9), 3)), (false, (None, 0))] {
        let mut site = Site {
            owned: Some(1),
            version: 3,
            ..Site::default()
        };
        let seen = Observation {
            object: Object::Present {
                number: 9,
                is_of_site: true,
            },
            predates_restore,
            ..Observation::default()
        };
        claim(&mut site, &seen);
        assert_eq!((site.owned, site.version), expected);
    }
}

#[test]
fn a_local_override_outlasts_the_version_that_waited_for_the_site() {
    let mut world = World::new("ab");
    world.site("a").is_dark = true;
    world.define(2);
    world.expect("b2", Complete);
    (world.site("a").is_dark, world.site("a").overridden) = (false, Some(7));
    world.expect("", Complete);
    world.define(3);
    world.expect("a3b3", Complete);

    world.site("a").overridden = Some(8);
    world.define(4);
    world.expect("b4", Complete);
    world.site("a").overridden = None;
    world.expect("a4", Complete);
}

#[test]
fn a_site_whose_dependency_is_overridden_holds_up_no_wave() {
    let mut world = World::new("abc");
    world.site("a").awaits_override = true;
    world.define(2);
    world.expect("b2c2", Complete);
    world.define(3);
    world.expect("b3c3", Complete);
    world.site("a").awaits_override = false;
    world.expect("a3", Complete);
}
