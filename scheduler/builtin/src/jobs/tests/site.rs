//! The holders and the history of site jobs.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::local::{LocalResult, Times};
use shoal_api::site::SitePolicy;
use shoal_api::task::Demand;
use shoal_api::{AgentInfo, NodeId};

use super::super::local::Candidate;
use super::super::site::Agents;
use super::local::{info, local};
use super::*;

fn agent(number: u64) -> AgentId {
    AgentId {
        number,
        ..World::agent()
    }
}

impl World {
    fn set_site_job(&mut self, retries: u32) {
        let spec = JobSpec {
            retries,
            ..local(60, None)
        };
        let mut write = JobWrite::new(
            name("tidy"),
            spec,
            Past::default(),
            WriteMode::Apply,
            self.now.wall,
        );
        write.demands = vec![Demand::Site(Arc::new(SitePolicy {
            site: Arc::from("shop"),
            standby: 0,
            takeover_after: Duration::ZERO,
        }))];
        let command = self
            .jobs
            .write_command(write, self.now.level, self.now.wall);
        self.apply(command.unwrap()).unwrap();
    }

    /// One round of the leader for a site of `size` agents. Returns the pins that are not ending.
    fn holders(&mut self, size: u64, lost: &[AgentId]) -> BTreeMap<AgentId, JobRunId> {
        let member = |number: u64| AgentInfo {
            node: NodeId(number.into()),
            version: Arc::from("0.2.0"),
            ..info("a")
        };
        let fleet: Vec<_> = (1..=size).map(|one| (agent(one), member(one))).collect();
        let (lost, registered) = (
            BTreeSet::from_iter(lost.iter().copied()),
            Timestamp::default(),
        );
        let available = fleet.iter().filter(|(id, _)| !lost.contains(id));
        let available = available.map(|(id, info)| (*id, Candidate { info, registered }));
        let agents = Agents {
            fleet: &fleet,
            available: &available.collect(),
            lost: &lost,
        };
        let job = self.row("tidy").number;
        if let Some(order) = self.jobs.choose_holders(job, &agents, self.now.time) {
            self.apply(JobsCommand::Pin(order)).unwrap();
        }
        let pins = self.jobs.pins_of(job);
        let mut pins: BTreeMap<_, _> = pins.filter_map(|(id, pin)| Some((id, pin.run?))).collect();
        pins.retain(|_, id| self.jobs.run(*id).unwrap().pin.is_some_and(|pin| !pin.ends));
        for (agent, id) in &pins {
            self.jobs.placed(*id, *agent, &Arc::from("a"), self.now);
        }
        pins
    }
}

#[test]
fn holders_move_only_when_one_is_lost_and_another_agent_is_free() {
    let mut world = World::new();
    world.set_site_job(0);
    let first = world.holders(3, &[]);
    assert_eq!(first.len(), 3);
    assert_eq!(world.holders(8, &[]), first);
    assert_eq!(world.holders(3, &[agent(1)]), first);

    let due = at("2026-01-01T00:05:00Z");
    world.report_from(
        agent(1),
        first[&agent(1)],
        Times::of(due),
        LocalResult::Succeeded,
    );
    let second = world.holders(4, &[agent(1)]);
    assert!(second.keys().copied().eq([2, 3, 4].map(agent)));
    assert_eq!(world.progress(second[&agent(4)]).taken, Some(due));
    assert_eq!(world.holders(4, &[]), second);
}

#[test]
fn an_agent_that_is_emptied_loses_only_its_own_pin() {
    let mut world = World::new();
    world.set_site_job(0);
    let mut pins = world.holders(3, &[]);
    for order in Vec::from_iter(world.jobs.unpin_all(agent(2))) {
        world.apply(JobsCommand::Pin(order)).unwrap();
    }
    assert_eq!(world.jobs.unpin_all(agent(2)).count(), 0);
    pins.remove(&agent(2)).unwrap();
    assert_eq!(world.holders(3, &[]), pins);
}

#[test]
fn a_new_definition_returns_to_the_same_holders() {
    let mut world = World::new();
    world.set_site_job(0);
    let first = world.holders(3, &[]);
    world.now.wall = at("2026-01-01T00:00:30Z");
    world.set_site_job(1);
    assert_eq!(world.holders(8, &[]), BTreeMap::new());
    for id in first.values() {
        let seen = Seen {
            state: TaskState::Killed,
            reason: None,
            at: world.now.wall,
            exit: None,
            message: &Arc::from(""),
        };
        world.jobs.observe(*id, &seen, world.now, &mut Vec::new());
    }
    assert!(world.holders(8, &[]).keys().eq(first.keys()));
}

#[test]
fn the_history_is_in_order_and_marks_a_time_that_ran_twice() {
    let mut world = World::new();
    world.set_site_job(0);
    let pins = world.holders(3, &[]);
    let minute = |minute: u64| at("2026-01-01T00:00:00Z") + Duration::from_secs(60 * minute);
    for (number, due, result) in [
        (1, 2, LocalResult::Succeeded),
        (1, 3, LocalResult::Succeeded),
        (2, 1, LocalResult::Succeeded),
        (2, 2, LocalResult::Failed),
        (2, 3, LocalResult::Skipped),
    ] {
        world.report_from(
            agent(number),
            pins[&agent(number)],
            Times::of(minute(due)),
            result,
        );
    }
    let history = world.jobs.history_of(world.row("tidy").number);
    let found = history.iter().map(|one| (one.run.due, one.is_duplicate));
    let expected = [(1, false), (2, true), (2, true), (3, false), (3, false)];
    assert!(found.eq(expected.map(|(due, is_duplicate)| (minute(due), is_duplicate))));
}

#[test]
fn a_holder_with_a_wrong_clock_has_all_pins_replaced_from_level_3() {
    for (level, stopped) in [(2, 1), (3, 3)] {
        let mut world = World::new();
        world.now.level = shoal_api::FormatLevel(level);
        world.set_site_job(0);
        let pin = world.holders(3, &[])[&agent(1)];
        let ahead = Times::of(at("2026-01-31T00:00:00Z"));
        let kills = world.report_with_kills(agent(1), pin, ahead, LocalResult::Succeeded);
        assert_eq!(kills.len(), stopped, "level {level}");
    }
}
