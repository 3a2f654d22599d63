//! A database that fails over without a site, its restores in place, and the acknowledgement of its losses.

use serde_json::json;
use shoal_api::task::Assignment;
use shoal_api::{Feature as Format, InstanceId, ServiceId};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::Wanted;
use shoal_builtin::services::transfers::{self, Restore, RestoreKind, Start, Subject};
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_master::Request;

use super::{Feature, Phase};
use crate::cluster::Cluster;
use crate::cluster::services::change;
use crate::invariants::Fact;

const SERVICE: &str = "/reap-leased";
const VOLUME: &str = "/leased";

impl Cluster {
    pub(super) fn operate_failover(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        let is_active = whole.phase == Phase::Operating && whole.features.has(Feature::Volumes);
        let id = ServiceId::new(SERVICE)
            .ok()
            .filter(|_| is_active && state.level().supports(Format::MasterLeases))?;
        let subject = Subject::Named(VOLUME.to_owned());
        let command = match state.services.service(&id).map(|_| {
            whole
                .rng
                .child(&format!("failover {}", self.queue.now()))
                .below(40)
        }) {
            None => create(&id, state.level()),
            Some(0) => transfers::acknowledge(&[subject], u64::MAX),
            Some(1) => {
                let newest = SnapshotRecord::all(state)
                    .into_iter()
                    .rfind(|it| it.covers(&subject))?;
                let restore = Some(Restore {
                    kind: RestoreKind::InPlace,
                    ..Restore::of_lost(newest.id.clone(), newest.agent())
                });
                let to = state.services.volumes.agent_of(&subject)?;
                transfers::start(Start {
                    restore,
                    ..Start::of_move(subject, to)
                })
            }
            Some(_) => return None,
        };
        Some(Request::ChangeServices(command))
    }

    /// Shows the invariants all processes of a service with a lease from the masters, when one has started.
    pub(in crate::cluster) fn check_leased(&mut self, task: &Assignment) {
        let service = |it: &Assignment| {
            it.spec.supervision().lease?;
            Some(InstanceId::parse(it.key.task.as_str())?.service)
        };
        let Some(own) = service(task) else { return };
        let all = self.agents.iter().flat_map(|it| it.keeper.processes());
        let running = all.filter(|it| it.runs()).map(|it| &*it.assignment);
        let running = Vec::from_iter(running.filter(|it| service(it) == Some(own)));
        self.watch
            .tell(self.queue.now(), &Fact::Exclusive(&running));
        let generation = self
            .newest
            .1
            .volume_generation(&Subject::Named(VOLUME.to_owned()));
        self.count_effect(match generation.and_then(|it| it.loss) {
            Some(_) => "starts after a failover without a site",
            None => "starts under a lease from the masters",
        });
    }
}

fn create(id: &ServiceId, level: shoal_api::FormatLevel) -> ServicesCommand {
    let keys = json!({
        "command": "1000000000 0 0", "cpus": 0.01, "memory": "32MiB", "takeover_after": "15s",
        "volumes": [{ "path": "data", "source": VOLUME }],
        "snapshots": { "every": "10s", "keep": 2, "failover": true },
    });
    let service = serde_json::from_value(keys).expect("it is a service");
    let stored = shoal_spec::store::service(SERVICE, &service, level).expect("it is valid");
    change(id, None, Wanted::Spec(Box::new(stored.spec)))
}
