//! A service with scheduled snapshots, and agents that store them.

use std::time::Duration;

use serde_json::json;
use shoal_api::{AgentId, ServiceId};
use shoal_builtin::services::Wanted;
use shoal_controllers::snapshots::inventory::{self, HeldSnapshot, Inventory};
use shoal_controllers::snapshots::record::{Part, SnapshotRecord};
use shoal_controllers::snapshots::{Effect, Plan, Report, Snapshots};
use shoal_master::{Answer, Request};

use super::{Feature, Phase};
use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::services::change;
use crate::invariants::Fact;
use crate::network::Host;

const SERVICE: &str = "/reap-snapshots";
const KEEP: usize = 2;
/// The longest time that a request to an agent takes.
const LATENCY: Duration = Duration::from_secs(2);

impl Simulated for Snapshots {
    fn perform(world: &mut Cluster, effect: Effect, tasks: &mut Tasks<Report>) {
        match effect {
            Effect::Copy(subject, plan) => {
                // The data stays on the holder even if the master never hears of it.
                let stored = world
                    .store_snapshot(tasks.host, &plan)
                    .filter(|_| !world.injects(100));
                let result = stored.ok_or_else(|| "the stream broke".to_owned());
                tasks.spawn(world, LATENCY, |_| Report::Copied(subject, result));
            }
            Effect::List(subject, plan) => tasks.spawn(world, LATENCY, move |world| {
                let all = world.whole.iter().flat_map(|it| &it.stored);
                let own = all
                    .filter(|it| it.agent() == plan.holder && it.parts[0].subject == plan.series());
                Report::Listed(subject, own.map(|it| (it.id.clone(), it.taken)).collect())
            }),
            Effect::Delete(holder, id) => tasks.spawn(world, LATENCY, move |world| {
                world.delete_snapshot(holder, &id);
                Report::Deleted
            }),
            Effect::Taken(_) => world.count_effect("volume snapshots"),
            Effect::Failed(..) => world.count_effect("failed volume snapshots"),
        }
    }

    fn inject(_: &mut Cluster, bug: Bug, answer: &mut Answer) {
        if let (Bug::RefusedSnapshotReplacesOlder, Answer::Refused(_)) = (bug, &answer) {
            *answer = Answer::Batch(Vec::new());
        }
    }
}

fn inventory_of(stored: &[SnapshotRecord], agent: AgentId) -> Inventory {
    let describe = |it: &SnapshotRecord| HeldSnapshot {
        name: it.parts[0].name.clone(),
        labels: it.parts.iter().map(Part::label).collect(),
        origins: it.parts.iter().map(|it| it.origin.unwrap_or(0)).collect(),
        generation: it.generation.clone(),
        serial: it.serial,
        taken: it.taken,
        ..HeldSnapshot::default()
    };
    let own = stored.iter().filter(|it| it.agent() == agent);
    Inventory {
        snapshots: own.map(|it| (it.id.clone(), describe(it))).collect(),
        ..Inventory::default()
    }
}

impl Cluster {
    /// Creates the service, if it is missing, and otherwise reports an inventory.
    pub(super) fn operate_snapshots(&self) -> Option<Request> {
        let (whole, state, id) = (
            self.whole.as_ref()?,
            &self.newest.1,
            ServiceId::new(SERVICE).ok()?,
        );
        let is_active = whole.phase == Phase::Operating && whole.features.has(Feature::Volumes);
        if !is_active || !state.level().supports(shoal_api::Feature::VolumeCopies) {
            return None;
        }
        if state.services.service(&id).is_some() {
            let agents = state.offers.agents().map(|(agent, _)| agent);
            return agents
                .filter(|it| state.has_session(*it) && inventory::is_reported_by(state, *it))
                .find_map(|agent| {
                    let listing = inventory_of(&whole.stored, agent);
                    inventory::reconcile(state, agent, &listing, state.records.revision()).request
                });
        }
        // Half of the runs thin their snapshots, which keeps at least as many.
        let snapshots = match self.queue.now().as_nanos().count_ones() & 1 {
            0 => json!({ "every": "10s", "keep": KEEP }),
            _ => json!({ "every": "10s" }),
        };
        let keys = json!({
            "command": "1000000000 0 0", "cpus": 0.01, "memory": "32MiB", "instances": 2,
            "volumes": [{ "path": "data", "size": "1MiB" }],
            "snapshots": snapshots,
        });
        let service = serde_json::from_value(keys).expect("it is a service");
        let stored =
            shoal_spec::store::service(SERVICE, &service, state.level()).expect("it is valid");
        Some(Request::ChangeServices(change(
            &id,
            None,
            Wanted::Spec(Box::new(stored.spec)),
        )))
    }

    fn store_snapshot(&mut self, master: Host, plan: &Plan) -> Option<SnapshotRecord> {
        let whole = self.whole.as_mut()?;
        let new = SnapshotRecord {
            id: whole.rng.next_u64().to_string(),
            taken: self.hosts.calendar(master, self.queue.now()).as_seconds() as u64,
            ..plan.record()
        };
        whole.stored.push(new.clone());
        Some(new)
    }

    fn delete_snapshot(&mut self, holder: AgentId, id: &str) -> Option<()> {
        let stored = &mut self.whole.as_mut()?.stored;
        let at = stored
            .iter()
            .position(|it| it.id == id && it.agent() == holder)?;
        let old = stored.remove(at);
        let newer = stored[at..]
            .iter()
            .filter(|it| it.has_copy_of(&old.parts[0]))
            .count();
        let fact = Fact::SnapshotDeleted {
            state: &self.newest.1,
            id,
            newer,
            keep: KEEP,
        };
        self.watch.tell(self.queue.now(), &fact);
        self.count_effect("deleted volume snapshots");
        Some(())
    }
}
