//! Property test: an update respects its minimum healthy count and its surge limit in any order of status updates.

use std::collections::VecDeque;
use std::time::Duration;

use shoal_api::check::Findings;
use shoal_api::service::{Share, Trial, Upgrade};
use shoal_api::{Prng, TaskState};

use super::*;

/// A cluster that delays and interleaves status updates.
struct DelayedCluster {
    world: World,
    rng: Prng,
    /// Undelivered status updates.
    queued: VecDeque<(Arc<str>, TaskState)>,
}

impl DelayedCluster {
    /// Delivers a status update, places instances or advances the time.
    fn step(&mut self) {
        let mut out = Vec::new();
        if !self.queued.is_empty() && self.rng.chance(700) {
            let at = self.rng.below(self.queued.len() as u64) as usize;
            let task = Arc::clone(&self.queued[at].0);
            // The updates of one task stay in order.
            let first = self.queued.iter().position(|(other, _)| *other == task);
            let (task, state) = first.and_then(|at| self.queued.remove(at)).unwrap();
            let seen = Seen {
                reason: None,
                task: &task,
                state,
                findings: Findings::default(),
                message: &Arc::from(""),
                networks: &[],
            };
            let instance = InstanceId::parse(&task).unwrap();
            let now = self.world.now;
            if self.world.services.observe(instance, &seen, now, &mut out) {
                self.world.services.reconcile(
                    instance.service,
                    now.with(&self.world.agents),
                    &mut out,
                );
            }
        } else if self.rng.chance(500) {
            for task in self.world.claim() {
                self.queued.push_back((task, TaskState::Running));
            }
        } else {
            self.world.elapse(Duration::from_millis(300));
            let now = self.world.now;
            let tick = ServicesCommand::Tick;
            self.world
                .services
                .apply(now.with(&self.world.agents), tick, &mut out)
                .unwrap();
        }
        self.follow(out);
    }

    fn follow(&mut self, out: Vec<Consequence>) {
        self.world.services.check().unwrap();
        for consequence in out {
            if let Consequence::Kill(task, _) = consequence {
                self.queued.push_back((task, TaskState::Killed));
            }
        }
    }

    fn set(&mut self, spec: ServiceSpec) -> DeploymentId {
        let known = self.world.services.service(&id("/web"));
        let change = ServiceChange {
            service: id("/web"),
            known: known.map(|row| row.version),
            wanted: Wanted::Spec(Box::new(spec)),
        };
        let command = ServicesCommand::Change {
            changes: vec![change],
            groups: Vec::new(),
            others: Others::Respect,
        };
        let (now, mut out) = (self.world.now, Vec::new());
        let made = self
            .world
            .services
            .apply(now.with(&self.world.agents), command, &mut out);
        self.follow(out);
        made.unwrap().unwrap().deployment
    }

    /// The numbers of serving instances and of all instances.
    fn count(&self) -> (u32, u32) {
        let row = self.world.services.service(&id("/web")).unwrap();
        let all = self.world.services.instances_of(row.number);
        all.fold((0, 0), |(serving, total), (_, one)| {
            let serves = one.placed().is_some_and(Placed::serves);
            (serving + u32::from(serves), total + 1)
        })
    }

    fn run(&mut self, deployment: DeploymentId, least: u32, most: u32) {
        for _ in 0..20_000 {
            if !self.world.services.deployment(deployment).unwrap().runs() {
                return;
            }
            if self.world.services.awaits_promotion(deployment) && self.rng.chance(100) {
                let how = Steer::Resume;
                let command = ServicesCommand::Steer { deployment, how };
                let (now, mut out) = (self.world.now, Vec::new());
                self.world
                    .services
                    .apply(now.with(&self.world.agents), command, &mut out)
                    .unwrap();
                self.follow(out);
            }
            self.step();
            let (serving, total) = self.count();
            assert!(
                serving >= least,
                "{serving} serving instances are below the minimum of {least}"
            );
            assert!(
                total <= most,
                "{total} instances exceed the maximum of {most}"
            );
        }
        panic!(
            "the deployment does not finish: {:?}",
            self.world.services.deployment(deployment)
        );
    }
}

#[test]
fn an_update_stays_within_its_bounds_in_any_order_of_events() {
    for seed in 0..200 {
        let mut rng = Prng::new(seed);
        let instances = 1 + rng.below(7) as u32;
        let upgrade = Upgrade {
            minimum: rng.below(1001) as u16,
            surplus: rng.below(1001) as u16,
        };
        let trial = Trial {
            watch: Duration::from_secs(rng.below(3)),
            stops: match rng.chance(500) {
                true => vec![Share::Count(1), Share::Part(500)],
                false => Vec::new(),
            },
            batch: rng.chance(300).then_some(Share::Count(2)),
            ..Trial::default()
        };
        let with = |config| ServiceSpec {
            upgrade,
            trial: trial.clone(),
            ..spec(instances, config)
        };
        let mut slow = DelayedCluster {
            world: World::new(4),
            rng,
            queued: VecDeque::new(),
        };
        let first = slow.set(with(1));
        slow.run(first, 0, instances);
        let (least, most) = upgrade.bounds(instances);
        for config in 2..5 {
            let next = slow.set(with(config));
            slow.run(next, least, most);
        }
    }
}
