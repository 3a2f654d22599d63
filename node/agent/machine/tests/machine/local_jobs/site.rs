//! The only holder of a site job gets a new pin from a master that has not seen its runs.

use prost::Message as _;
use shoal_api::site::{ATTRIBUTE, SitePolicy};
use shoal_api::{Attribute, AttributeValue};
use shoal_site::{Plan, plan};

use super::*;

const SITE: &str = "shop";
const DAY: i64 = 86_400;

pub(super) fn attribute() -> Attribute {
    Attribute {
        name: Arc::from(ATTRIBUTE),
        value: AttributeValue::Text(Arc::from(SITE)),
    }
}

impl World {
    fn of_site() -> World {
        let node = NodeId(5).into();
        let plan = Plan {
            site: SITE.to_owned(),
            index: 1,
            members: vec![plan::Member {
                node,
                ..plan::Member::default()
            }],
            jobs: vec![plan::Job {
                name: "tidy".to_owned(),
                holders: vec![node],
            }],
            ..Plan::default()
        };
        let (mut world, plan) = (World::new(), plan.encode_to_vec().into());
        world.connect();
        world.command(|fence| MasterMessage::SitePlan { fence, plan });
        world.launch_pin(1);
        world
    }

    /// Launches a pin that starts at the beginning of the schedule.
    fn launch_pin(&mut self, launch: u64) {
        let mut assignment = assignment(JobSpec {
            // A restarted agent follows its last known time for 10 s. A run in that period would need a third pin.
            untrusted_clock: UntrustedClock::Hold,
            ..job(0)
        });
        assignment.key.launch = LaunchIndex(launch);
        let site = Demand::Site(Arc::new(SitePolicy {
            site: Arc::from(SITE),
            standby: 0,
            takeover_after: Duration::ZERO,
        }));
        let spec = Arc::make_mut(&mut assignment.spec);
        spec.demands = vec![spec.demands[0].clone(), site].into();
        let assignment = Arc::new(assignment);
        self.command(|fence| MasterMessage::Launch { fence, assignment });
    }

    /// Stops the first pin, restarts the agent, and launches a second pin.
    fn replace_pin(&mut self) {
        self.end(DONE);
        let (task, grace) = (pin(), None);
        self.command(|fence| MasterMessage::Kill { fence, task, grace });
        self.crash();
        self.connect();
        self.launch_pin(2);
    }

    fn pass_connected(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.command(|_| MasterMessage::Ping);
            self.pass(1);
        }
    }
}

#[test]
fn the_next_pin_repeats_no_run() {
    let mut world = World::of_site();
    world.pass_connected(12);
    world.replace_pin();
    world.pass_connected(10);
    assert_eq!(world.started, [(10, 0), (20, 0)]);
}

#[test]
fn the_next_pin_resumes_when_a_clock_that_was_ahead_is_corrected() {
    let mut world = World::of_site();
    world.pass_connected(1);
    world.ahead = DAY;
    world.pass_connected(11);
    assert_eq!(world.started, [(DAY + 10, 0)]);
    world.replace_pin();
    world.crash();
    world.connect();
    world.ahead = 0;
    world.pass_connected(12);
    world.end(DONE);
    world.pass_connected(8);
    assert_eq!(world.started.last(), Some(&(30, 0)));
}

#[test]
fn a_site_without_masters_reports_a_run_that_blocks_its_schedule() {
    let faults = |world: &World| {
        let view = world.agent.site().unwrap();
        Vec::from_iter(view.members[0].faults.iter().map(|it| it.subject.clone()))
    };
    let mut world = World::of_site();
    world.pass_connected(12);
    world.pass(3_590);
    assert!(!world.agent.is_connected() && faults(&world).is_empty());
    world.pass(20);
    assert_eq!(faults(&world), ["tidy"]);
    world.crash();
    world.pass(20);
    assert_eq!(faults(&world), ["tidy"]);
    // A run of that length is now usual.
    world.end(DONE);
    world.pass(3_700);
    assert_eq!((world.started.len(), faults(&world)), (2, Vec::new()));
}
