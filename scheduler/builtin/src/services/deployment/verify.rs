//! Holds an update until agents have connected to its new instances. From format level 4.
//!
//! A *path* is a port of the service, as one agent forwards it or as its neighbours in a private network use it.
//! Before the update changes an instance, the leader records the *baseline*: the paths that reach the old instances. A
//! new instance's watch time starts only when all of those reach it too. The `updates` controller probes the paths and
//! decides about failures.

use shoal_api::{Feature, InstanceId, ServiceId};
use shoal_ledger::{Proto, Table};

use super::rollback::is_release;
use crate::services::volumes::directories::Keys;
use crate::services::{
    Action, ActionKind, Consequence, Context, Due, Moment, ServiceRow, Services,
};

/// By service number. Each belongs to the current step of a running deployment.
pub(crate) type Verifications = Table<u64, Proto<Verification>>;

/// The paths that an update must keep.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Verification {
    #[prost(uint64, tag = "1")]
    pub deployment: u64,
    /// Empty until the baseline is known.
    #[prost(message, repeated, tag = "2")]
    paths: Vec<Path>,
}

/// A published port or an ingress route on one agent, or a port in a private network.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Path {
    /// The name of the service's port, or the number of one in a private network.
    #[prost(string, tag = "1")]
    pub port: String,
    /// The id of the agent. Empty in a private network, because neighbours can move during the update.
    #[prost(string, tag = "2")]
    pub agent: String,
}

/// What the leader has found out about an update.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Verified {
    /// The number of the deployment.
    #[prost(uint64, tag = "1")]
    pub deployment: u64,
    /// The number of the service.
    #[prost(uint64, tag = "2")]
    pub service: u64,
    /// The baseline. It is ignored once one is recorded.
    #[prost(message, repeated, tag = "3")]
    pub baseline: Vec<Path>,
    /// The numbers of the instances that all paths reach.
    #[prost(uint64, repeated, tag = "4")]
    pub reached: Vec<u64>,
    /// Why the update has failed.
    #[prost(message, optional, tag = "5")]
    pub defect: Option<Defect>,
}

/// A new instance that runs but does not work.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Defect {
    /// Its task.
    #[prost(string, tag = "1")]
    pub task: String,
    /// What is wrong with it.
    #[prost(string, tag = "2")]
    pub why: String,
}

/// An update that a failed instance would roll back or pause.
#[derive(Clone, Copy, Debug)]
pub struct JudgedUpdate<'a> {
    /// The number of its deployment.
    pub deployment: u64,
    pub id: &'a ServiceId,
    pub row: &'a ServiceRow,
    /// Whether the deployment is paused, so that it cannot fail.
    pub is_paused: bool,
    /// `None` if it has no paths to keep, and empty until the baseline is known.
    pub paths: Option<&'a [Path]>,
}

impl Services {
    /// The updates that have passed their gates, except those of disconnected sites.
    pub fn judged_updates(&self, now: Moment) -> impl Iterator<Item = JudgedUpdate<'_>> {
        let all = self.deployments.running().flat_map(move |(number, row)| {
            row.step()
                .iter()
                .filter_map(move |it| self.judged_update(*number, it, now))
        });
        all.filter(move |it| !self.sites.is_dark(it.row.number) && !self.recovery.is_on_hold(now))
    }

    fn judged_update<'a>(
        &'a self,
        number: u64,
        action: &'a Action,
        now: Moment,
    ) -> Option<JudgedUpdate<'a>> {
        let deployment = self
            .deployments
            .get(&number)
            .filter(|it| it.undoes.is_none() && action.kind == ActionKind::Restart)?;
        let row = self
            .numbered(action.number)
            .filter(|it| is_release(&it.goal.spec, now) && !self.gates.is_closed(it.number))?;
        let paths = self
            .verifications
            .get(&row.number)
            .map(|it| &it.0.paths[..]);
        (paths.is_some() || row.goal.tolerated_failures(action.kind).is_some()).then_some(
            JudgedUpdate {
                deployment: number,
                id: &action.service,
                row,
                is_paused: deployment.paused.is_some(),
                paths,
            },
        )
    }

    /// Asks for a baseline, if an old instance with ports serves on an agent that can probe.
    pub(super) fn begin_verification(
        &mut self,
        deployment: u64,
        action: &Action,
        now: Context<'_>,
    ) {
        let Some(JudgedUpdate { row, .. }) = self.judged_update(deployment, action, *now) else {
            return;
        };
        let (new, old): (Vec<_>, Vec<_>) = self
            .instances_of(row.number)
            .partition(|(_, it)| it.configured == row.goal.configured);
        // No definition has this key below its level.
        let exposes = row.goal.spec.private_networks().is_some()
            && !Keys::of(&row.goal.spec).expose.is_empty();
        let serving = old
            .iter()
            .filter_map(|(_, it)| it.placed())
            .filter(|it| it.serves() && (exposes || !it.ports.is_empty()));
        let mut agents = serving.filter_map(|it| now.fleet.agent(it.agent));
        // The data of such a service can choose its ports, and a rollback of its restart would change nothing.
        let (spec, former) = (&row.goal.spec, row.goal.former.as_ref());
        let only_restarts = former.is_some_and(|it| it.spec.definition == spec.definition);
        if (spec.ports.is_empty() && !exposes)
            || (only_restarts && spec.has_volumes())
            || !agents.any(|it| it.supports(Feature::UpdateProbes))
        {
            return;
        }
        // A superseded deployment may have started these without verifying them.
        for id in Vec::from_iter(new.iter().map(|(id, _)| *id)) {
            self.instances
                .update_placed(id, |placed| placed.steady = None);
        }
        let paths = Vec::new();
        self.verifications
            .insert(action.number, Proto(Verification { deployment, paths }));
    }

    /// Whether the instances must stay as they are until the baseline is known.
    pub(crate) fn awaits_baseline(&self, service: u64) -> bool {
        self.verifications
            .get(&service)
            .is_some_and(|it| it.0.paths.is_empty())
            && !self.sites.is_dark(service)
    }

    /// Whether the watch time of an instance starts only after [`Verified::reached`].
    pub(crate) fn needs_verification(&self, id: InstanceId) -> bool {
        self.verifications.contains(&id.service)
            && (self.numbered(id.service).zip(self.instances.get(&id)))
                .is_some_and(|(row, it)| it.configured == row.goal.configured)
    }

    /// Applies a result, unless its deployment has stopped waiting for it.
    pub(crate) fn verified(
        &mut self,
        result: Verified,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let (deployment, service) = (result.deployment, result.service);
        let update = self
            .judged_updates(*now)
            .find(|it| (it.deployment, it.row.number) == (deployment, service));
        let Some((id, is_paused)) = update.map(|it| (it.id.clone(), it.is_paused)) else {
            return;
        };
        match result.defect {
            Some(_) if is_paused => return,
            Some(Defect { task, why }) => {
                self.definitions.record_failed_task(&id, &task, *now);
                self.definitions.update(&id, |it| {
                    it.goal.failures = it.goal.failures.saturating_add(1)
                });
                return self.fail_update(deployment, service, why, now, out);
            }
            None if !self.awaits_baseline(service) => {
                for number in result.reached {
                    self.start_watch(InstanceId { service, number }, *now);
                }
            }
            None if result.baseline.is_empty() => self.end_verification(service, *now),
            None => {
                _ = self
                    .verifications
                    .update(&service, |it| it.0.paths = result.baseline)
            }
        }
        self.reconcile(service, now, out);
    }

    /// Lets the instances of a service count without probes.
    pub(super) fn end_verification(&mut self, service: u64, now: Moment) {
        if self.verifications.remove(&service).is_some() {
            for id in Vec::from_iter(self.instances_of(service).map(|(id, _)| id)) {
                self.start_watch(id, now);
            }
        }
    }

    fn start_watch(&mut self, id: InstanceId, now: Moment) {
        self.instances.update_placed(id, |placed| {
            if placed.serves() {
                placed.steady.get_or_insert(now.time);
            }
        });
        if let Some(row) = self.numbered(id.service) {
            self.timers
                .set(now.time + row.goal.watch(), Due::Service(id.service));
        }
    }
}
