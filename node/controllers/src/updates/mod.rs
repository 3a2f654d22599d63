//! Fails an update whose new instances stay unhealthy, fail too many requests, or cannot be reached on the paths that worked before.
//!
//! The ledger keeps the baseline and the verified instances. A new leader gives the others their full time again.

mod error_rate;
mod patience;
pub mod progress;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{InstanceId, Instant, ServiceId, Timestamp};
use shoal_builtin::services::{Defect, JudgedUpdate, Moment, Path, Placed, Verified};
use shoal_builtin::{Services, ServicesCommand};
use shoal_ledger::Proto;
use shoal_master::{Answer, Request, State, View};
use shoal_workload::model::Service;

use self::error_rate::ErrorRate;
pub use self::error_rate::Sample;
pub use self::patience::unhealthy;
use crate::limits::{
    BASELINE_INSTANCES, ERROR_RATE_INTERVAL, LEADER_TICK, PROBED_INSTANCES, PROBED_UPDATES,
    ROLLOUT_ERROR_BYTES, UPDATE_PROBE_RETRY,
};
use crate::{Controller, Inputs, Round};

/// The numbers of a deployment and of a service.
pub type Key = (u64, u64);

/// What the shell does for an update.
#[derive(Debug)]
pub enum Effect {
    /// Connect to the instances, and report [`Finding::Attempts`].
    Connect(Probe),
    /// Ask the ingress about the instances, and report [`Finding::Samples`].
    Measure(Probe),
}

/// The result of an [`Effect`].
#[derive(Debug)]
pub enum Finding {
    /// One for each path and instance.
    Attempts(Vec<Attempt>),
    /// From the agents that answered.
    Samples(Vec<Sample>),
}

/// The instances that an [`Effect`] examines.
#[derive(Debug)]
pub struct Probe {
    /// Returns with the report.
    pub key: Key,
    /// The ledger that has the addresses.
    pub state: Arc<State>,
    /// The service.
    pub service: ServiceId,
    /// The instances.
    pub instances: Vec<InstanceId>,
    /// The paths. If there are none, the shell chooses them. It skips those of disconnected agents.
    pub paths: Vec<Path>,
}

/// One connection to one instance.
#[derive(Debug)]
pub struct Attempt {
    /// Where it came from.
    pub path: Path,
    /// Where it went.
    pub instance: InstanceId,
    /// Why it failed.
    pub error: Option<String>,
}

/// The controller.
#[derive(Debug, Default)]
pub struct Updates {
    progress: BTreeMap<Key, Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The instances of the probe in progress.
    probed: Option<Vec<InstanceId>>,
    /// The result of that probe.
    attempts: Option<Vec<Attempt>>,
    /// When the first and the latest probe of each unverified instance failed.
    failed: BTreeMap<InstanceId, (Instant, Instant)>,
    error_rate: ErrorRate,
}

impl Controller for Updates {
    const INTERVAL: Duration = LEADER_TICK;
    type Purpose = ();
    type Effect = Effect;
    type Report = (Key, Finding);

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let services = &view.state.services;
        let has_work = services.deployments().any(|(_, it)| it.runs()) || self.running() > 0;
        has_work.then(|| Inputs::default().module(services))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (state, mut now) = (
            round.view.state.clone(),
            Moment::new(round.view.time, round.calendar),
        );
        now.level = state.level();
        let all = BTreeMap::from_iter(
            state
                .services
                .judged_updates(now)
                .map(|it| ((it.deployment, it.row.number), it)),
        );
        self.progress
            .retain(|key, it| all.contains_key(key) || it.is_running());
        self.measure(&all, round);
        let mut free = PROBED_UPDATES.saturating_sub(self.running());
        for (key, update) in all {
            let progress = self.progress.entry(key).or_default();
            if let Some(result) = progress.conclude(&state.services, update, round.now) {
                let command = ServicesCommand::Verified(Proto(result));
                round
                    .requests
                    .push_back((Request::ChangeServices(command), ()));
            } else if let Some(paths) = update.paths.filter(|_| free > 0 && !progress.is_running())
            {
                let instances = progress.due(&state.services, update, round);
                if paths.is_empty() || !instances.is_empty() {
                    free -= 1;
                    progress.probed = Some(instances.clone());
                    let (state, service, paths) =
                        (state.clone(), update.id.clone(), paths.to_vec());
                    round.effects.push(Effect::Connect(Probe {
                        key,
                        state,
                        service,
                        instances,
                        paths,
                    }));
                }
            }
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reported(&mut self, (key, finding): Self::Report) {
        let Some(progress) = self.progress.get_mut(&key) else {
            return;
        };
        match finding {
            Finding::Attempts(all) if progress.is_running() => progress.attempts = Some(all),
            Finding::Samples(all) if progress.error_rate.is_running => progress.error_rate.add(all),
            Finding::Attempts(_) | Finding::Samples(_) => {}
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        self.progress.clear();
        Vec::new()
    }
}

impl Updates {
    /// Starts the measurements that are due. The update that has waited longest comes first.
    fn measure(&mut self, all: &BTreeMap<Key, JudgedUpdate<'_>>, round: &mut Round<Updates>) {
        let running = self.progress.values().filter(|it| it.error_rate.is_running);
        let mut free = PROBED_UPDATES.saturating_sub(running.count());
        let mut all = Vec::from_iter(all.iter().map(|(key, update)| (*key, *update)));
        all.sort_by_key(|(key, _)| self.progress.get(key).and_then(|it| it.error_rate.asked));
        for (key, update) in all {
            let rate = &mut self.progress.entry(key).or_default().error_rate;
            if update.is_paused {
                rate.pause();
            }
            if free == 0 || rate.is_running || error_rate::limit(update).is_none() {
                continue;
            }
            let next = rate.asked.map_or(round.now, |it| it + ERROR_RATE_INTERVAL);
            if round.now < next {
                round.wake.at(next);
                continue;
            }
            let state = round.view.state.clone();
            let new = state
                .services
                .instances_of(update.row.number)
                .filter(|(_, it)| {
                    it.configured == update.row.goal.configured
                        && it.placed().is_some_and(Placed::serves)
                });
            let instances = Vec::from_iter(new.map(|(id, _)| id));
            if !instances.is_empty() {
                (rate.asked, rate.is_running, free) = (Some(round.now), true, free - 1);
                round.effects.push(Effect::Measure(Probe {
                    key,
                    state,
                    service: update.id.clone(),
                    instances,
                    paths: Vec::new(),
                }));
            }
        }
    }

    fn running(&self) -> usize {
        self.progress.values().filter(|it| it.is_running()).count()
    }
}

impl Progress {
    fn is_running(&self) -> bool {
        self.probed.is_some() && self.attempts.is_none()
    }

    /// The instances to probe now: some old ones for the baseline, and afterwards the new ones.
    fn due(
        &mut self,
        services: &Services,
        update: JudgedUpdate<'_>,
        round: &mut Round<Updates>,
    ) -> Vec<InstanceId> {
        let is_baseline = update.paths.is_some_and(<[_]>::is_empty);
        let all = services.instances_of(update.row.number).filter(|(_, one)| {
            (one.configured != update.row.goal.configured) == is_baseline
                && one
                    .placed()
                    .is_some_and(|it| it.serves() && (is_baseline || it.steady.is_none()))
                && (is_baseline || !update.is_paused)
        });
        let most = if is_baseline {
            BASELINE_INSTANCES
        } else {
            PROBED_INSTANCES
        };
        let mut all = Vec::from_iter(all.map(|(id, _)| id).take(most));
        self.failed.retain(|id, _| all.contains(id));
        for (id, (first, latest)) in &self.failed {
            // A retry also connects on the paths that work, and MariaDB blocks a host after 100 aborted handshakes.
            let next = *latest + UPDATE_PROBE_RETRY.max(latest.since(*first) / 4);
            if round.now < next {
                round.wake.at(next);
                all.retain(|it| it != id);
            }
        }
        all
    }

    /// What the health checks, the ingress and the last probe have shown, if the ledger needs to know it.
    fn conclude(
        &mut self,
        services: &Services,
        update: JudgedUpdate<'_>,
        now: Instant,
    ) -> Option<Verified> {
        let JudgedUpdate {
            deployment,
            id,
            row,
            is_paused,
            paths,
        } = update;
        let defect = unhealthy(services, id, row).filter(|_| !is_paused);
        let defect = defect.or_else(|| self.error_rate.defect(services, update));
        let mut result = Verified {
            deployment,
            service: row.number,
            defect,
            ..Verified::default()
        };
        if result.defect.is_some() {
            return Some(result);
        }
        let (attempts, probed) = (self.attempts.take()?, self.probed.take()?);
        let errors = || attempts.iter().filter(|it| it.error.is_some());
        if paths?.is_empty() {
            for Attempt { path, .. } in &attempts {
                if !result.baseline.contains(path) && errors().all(|it| it.path != *path) {
                    result.baseline.push(path.clone());
                }
            }
            return Some(result);
        }
        let limit = patience::unreachable_for(
            &Service::stored(&row.goal.spec.definition).unwrap_or_default(),
        );
        for instance in probed {
            let Some(error) = errors()
                .find(|it| it.instance == instance)
                .and_then(|it| it.error.as_ref())
            else {
                result.reached.push(instance.number);
                continue;
            };
            let (first, latest) = self.failed.entry(instance).or_insert((now, now));
            *latest = now;
            let placed = services.instance(instance).and_then(|it| it.placed());
            if let Some(placed) = placed.filter(|it| it.serves() && now.since(*first) >= limit) {
                result.defect = placed.tasks(instance, id).first().map(|task| Defect {
                    task: task.to_string(),
                    why: format!(
                        "a new instance of {id} is unreachable: {error:.ROLLOUT_ERROR_BYTES$}"
                    ),
                });
            }
        }
        (result.defect.is_some() || !result.reached.is_empty()).then_some(result)
    }
}
