//! The effects of rollouts, prefetches, updates, promotions, restarts, key rotations, upgrades and transfers.

use shoal_api::ServiceId;
use shoal_builtin::services::transfers::Phase;
use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_controllers::keys::{KeyRotation, Step};
use shoal_controllers::prefetches::{self, Prefetches};
use shoal_controllers::promotions::{Liveness, Promotions};
use shoal_controllers::restarts::SecretRestarts;
use shoal_controllers::rollouts::{Effect, PortCheck, Rollouts};
use shoal_controllers::transfers::{self, Transfers};
use shoal_controllers::updates::{self, Attempt, Finding, Sample, Updates};
use shoal_controllers::upgrades::{self, Upgrades};
use shoal_master::{Request, State};
use shoal_publishing::conflict;

use super::SECOND;
use super::records::Store;
use super::shell::{Simulated, Tasks};
use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::services::change;
use crate::network::Host;

/// The node's check of published ports. Simulated nodes listen only on their HTTP port.
#[derive(Debug)]
pub(in crate::cluster) struct Ports(pub Option<Bug>);

impl PortCheck for Ports {
    fn conflict(&self, state: &State, changes: &[ServiceChange]) -> Option<String> {
        let agents = state.offers.agents().map(|(_, row)| conflict::Agent {
            info: &row.info,
            own_ports: vec![row.info.http.port],
        });
        let services = state.services.services().map(|(id, row)| (id, &*row.spec));
        let is_blind = self.0 == Some(Bug::RolloutIgnoresPorts);
        let cluster = conflict::Cluster {
            services: services.filter(|_| !is_blind).collect(),
            agents: agents.collect(),
            is_visible: &|_, _| true,
            may_share: &|_, _| false,
        };
        let changes = Vec::from_iter(changes.iter().map(|it| (&it.service, it.wanted.spec())));
        cluster.check(&changes).err().map(|it| it.error)
    }
}

/// Makes a change on behalf of a controller, if this bug is injected.
fn misbehave(world: &mut Cluster, bug: Bug, path: &str, wanted: Wanted) {
    if world.bug == Some(bug)
        && let Ok(id) = ServiceId::new(path)
    {
        let command = change(&id, world.newest.1.services.service(&id), wanted);
        world.ask_leader(Request::ChangeServices(command));
    }
}

impl Simulated for Rollouts<Ports> {
    fn perform(world: &mut Cluster, effect: Effect, tasks: &mut Tasks<Self::Report>) {
        match effect {
            Effect::Pull(key, _) => {
                world.count_effect("pulls");
                tasks.spawn(world, SECOND, |world| match world.injects(50) {
                    true => (key, Err("the registry is down".to_owned())),
                    false => (key, Ok(0)),
                });
            }
            Effect::Failed(rollout, site, _) => {
                world.count_effect("failed sites");
                misbehave(
                    world,
                    Bug::RolloutRemovesFailedSites,
                    &format!("{rollout}/{site}"),
                    Wanted::Nothing,
                );
            }
            Effect::Entered(.., state) => world.count_effect(state.as_str()),
            Effect::Cancel(_) | Effect::Removed(..) | Effect::Progress(_) => {}
        }
    }
}

impl Simulated for Prefetches {
    fn perform(world: &mut Cluster, effect: Self::Effect, tasks: &mut Tasks<Self::Report>) {
        if let prefetches::Effect::Download { number, .. } = effect {
            world.count_effect("prefetches");
            tasks.spawn(world, 2 * SECOND, move |world| {
                let error = world.injects(200).then(|| "the server is down".to_owned());
                (
                    number,
                    (!world.injects(100)).then(|| error.map_or(Ok(()), Err)),
                )
            });
        }
    }
}

impl Simulated for Updates {
    fn perform(world: &mut Cluster, effect: Self::Effect, tasks: &mut Tasks<Self::Report>) {
        let is_measurement = matches!(effect, updates::Effect::Measure(_));
        let (updates::Effect::Connect(probe) | updates::Effect::Measure(probe)) = effect;
        world.count_effect("update probes");
        let (key, instances) = (probe.key, probe.instances);
        tasks.spawn(world, SECOND, move |world| {
            if is_measurement {
                let samples = instances.into_iter().map(|instance| Sample {
                    instance,
                    source: String::new(),
                    requests: 100,
                    errors: if world.injects(50) { 100 } else { 0 },
                });
                return (key, Finding::Samples(samples.collect()));
            }
            let attempts = instances.into_iter().map(|instance| Attempt {
                path: Default::default(),
                instance,
                error: world.injects(200).then(|| "connection refused".to_owned()),
            });
            (key, Finding::Attempts(attempts.collect()))
        });
    }
}

/// Gossip that has noticed no failure, so that only the progress of replication protects the quorum.
#[derive(Debug)]
pub(super) struct AllAlive;

impl Liveness for AllAlive {
    fn is_usable(&self, _: shoal_api::NodeId) -> bool {
        true
    }
}

impl Simulated for Promotions<AllAlive> {
    fn perform(world: &mut Cluster, _: Self::Effect, _: &mut Tasks<Self::Report>) {
        world.count_effect("promotions");
    }
}

impl Simulated for SecretRestarts {
    fn perform(world: &mut Cluster, service: String, _: &mut Tasks<Self::Report>) {
        world.count_effect("secret restarts");
        misbehave(world, Bug::SecretRestartsTwice, &service, Wanted::Restart);
    }
}

impl Simulated for KeyRotation<Store> {
    fn perform(world: &mut Cluster, step: Self::Effect, _: &mut Tasks<Self::Report>) {
        world.count_effect(match step.expect("the store does not fail") {
            Step::AdvanceGossipKeys => "key stages",
            Step::RetireBefore(_) => "retired CAs",
            Step::RotateCa => panic!("a new CA was rotated because of its age"),
        });
    }
}

impl Simulated for Upgrades {
    fn perform(world: &mut Cluster, effect: Self::Effect, _: &mut Tasks<Self::Report>) {
        world.count_effect(match effect {
            upgrades::Effect::Granted(_) => "upgrade turns",
            upgrades::Effect::Halted(_) => "halted upgrades",
        });
    }
}

impl Simulated for Transfers {
    fn perform(world: &mut Cluster, effect: Self::Effect, tasks: &mut Tasks<Self::Report>) {
        match effect {
            transfers::Effect::Run(pass) => world.begin_pass(tasks.host, *pass),
            transfers::Effect::Ended(it) if it.phase() == Phase::Done => {
                world.count_effect("finished moves")
            }
            transfers::Effect::Ended(_) | transfers::Effect::Abort(_) => {}
        }
    }

    fn reports(world: &mut Cluster, host: Host) -> Vec<Self::Report> {
        world.end_passes(host)
    }
}
