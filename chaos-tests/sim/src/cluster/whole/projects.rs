//! A project of three services, which operations restart and remove in stages.

use std::time::Duration;

use shoal_api::{Amount, Resources, ServiceId};
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_builtin::{Services, ServicesCommand};
use shoal_controllers::projects::record::{Change, Operation, Stage};
use shoal_controllers::projects::{Admission, Effect, ProjectOperations, start};
use shoal_controllers::rollouts::PortCheck;
use shoal_ledger::Proto;
use shoal_ledger::records::Transaction;
use shoal_master::batch::Step;
use shoal_master::{Request, State, View};
use shoal_spec::operations::{self, Action, Kind, Verb};

use super::{Feature, Phase};
use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::builtin::steady_service;
use crate::cluster::controllers::effects::Ports;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::services::change;

const SERVICES: [&str; 3] = ["/wiki/db", "/wiki/app", "/wiki/proxy"];
const TIMEOUT: Duration = Duration::from_secs(40);

impl Admission for Ports {
    fn conflict(
        &self,
        state: &State,
        _: Option<&str>,
        changes: &[ServiceChange],
    ) -> Option<String> {
        PortCheck::conflict(self, state, changes)
    }
}

impl Simulated for ProjectOperations<Ports> {
    fn perform(world: &mut Cluster, effect: Effect, _: &mut Tasks<Self::Report>) {
        let Effect::Advanced(operation) = effect else {
            unreachable!("the workload edits no files");
        };
        world.count_effect("project stages");
        if world.bug == Some(Bug::ProjectStagesOverlap)
            && operation.state() == operations::State::Running
            && let Some(request) = world
                .dated_view()
                .map(|it| it.0)
                .and_then(|view| next_stage(&view, *operation))
        {
            world.ask_leader(request);
        }
    }
}

impl Cluster {
    /// Creates a missing service of the project, or starts an operation if none is in progress.
    pub(super) fn operate_project(&mut self) -> Option<Request> {
        let whole = self.whole.as_ref()?;
        let is_supported = self
            .newest
            .1
            .level()
            .supports(shoal_api::Feature::ProjectOperations);
        if whole.phase != Phase::Operating
            || !whole.features.has(Feature::Services)
            || !is_supported
        {
            return None;
        }
        let view = self
            .dated_view()
            .map(|it| it.0)
            .filter(|_| self.unfinished_operation().is_none())?;
        let (rng, services) = (&mut self.whole.as_mut()?.rng, &view.state.services);
        let ids = SERVICES.map(|it| ServiceId::new(it).expect("it is a path"));
        if let Some(id) = ids.iter().find(|it| services.service(it).is_none()) {
            let mut spec = steady_service(rng, 1);
            spec.task.resources = Resources::scalar_of("cpus", Amount(10));
            return Some(Request::ChangeServices(change(
                id,
                None,
                Wanted::Spec(Box::new(spec)),
            )));
        }
        let (verb, action, wanted) = match rng.below(16) {
            0 => (Verb::Stop, Action::Remove, Wanted::Nothing),
            1..4 => (Verb::Restart, Action::Restart, Wanted::Restart),
            _ => return None,
        };
        let mut operation = Operation::new(&view, "/wiki", verb, TIMEOUT);
        operation.stages = Vec::from_iter(
            ids.into_iter()
                .map(|id| stage(services, id, action, wanted.clone())),
        );
        next_stage(&view, operation)
    }

    pub(super) fn unfinished_operation(&self) -> Option<String> {
        let running = Operation::all(&self.newest.1.records)
            .find(|it| it.state() == operations::State::Running)?;
        Some(format!("project operation {} is still running", running.id))
    }
}

fn stage(services: &Services, service: ServiceId, action: Action, wanted: Wanted) -> Stage {
    let (mut stage, known) = (
        Stage::default(),
        services.service(&service).map(|it| it.version),
    );
    stage
        .changes
        .push(Change::new(Kind::Service, &service, action));
    let changes = vec![ServiceChange {
        service,
        known,
        wanted,
    }];
    stage.push(&Step::Services(ServicesCommand::Change {
        changes,
        groups: Vec::new(),
        others: Others::Respect,
    }));
    stage
}

/// Starts the next stage at once, as the API does with the first.
fn next_stage(view: &View, mut operation: Operation) -> Option<Request> {
    let mut writes = Transaction::new(&view.state.records);
    let mut steps = start(&mut operation, view, &mut writes).ok()?;
    writes.put(&Operation::key(operation.id), &operation);
    steps.push(Step::Records(Proto(writes)));
    Some(Request::Batch(steps))
}
