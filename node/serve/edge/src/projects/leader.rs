//! Runs the controller of project operations, and performs its effects.

use std::sync::Arc;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_auth::prefix::Prefix;
use shoal_builtin::services::ServiceChange;
use shoal_controllers::projects::record::Operation;
use shoal_controllers::projects::{Admission, Effect, ProjectOperations};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master_shell::controllers::Driver;
use shoal_serve_core::publishing;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::copy::Copier;
use shoal_serve_native::v1::write_edits;
use shoal_spec::operations::State;

/// Runs until it is dropped.
pub async fn run(driver: Driver, api: Arc<Api>) {
    for state in [State::Finished, State::Failed] {
        counter(&catalogue::PROJECT_OPERATIONS, &[state.as_str()]).increment(0);
    }
    let new = || ProjectOperations::new(Ports(Arc::clone(&api)));
    let driving = driver.run(new, |effect, tasks| match effect {
        Effect::WriteFiles(edits) => {
            let copier = Copier {
                tunnels: api.tunnels.clone(),
                master: tasks.master.clone(),
            };
            tasks.spawn(async move {
                let written = write_edits(&copier, &edits).await;
                (edits.task, written)
            });
        }
        Effect::Advanced(operation) => report(&operation),
    });
    driving.await;
}

fn report(operation: &Operation) {
    let (project, verb, state) = (
        &operation.project,
        operation.verb().as_str(),
        operation.state(),
    );
    match &operation.error {
        Some(error) => tracing::warn!(project, verb, error, "a project operation failed"),
        None => tracing::info!(
            project,
            verb,
            stage = operation.started(),
            state = state.as_str(),
            "a project operation advanced"
        ),
    }
    if state != State::Running {
        counter(&catalogue::PROJECT_OPERATIONS, &[state.as_str()]).increment(1);
    }
}

#[derive(Debug)]
struct Ports(Arc<Api>);

impl Admission for Ports {
    fn conflict(
        &self,
        state: &shoal_master::State,
        prefix: Option<&str>,
        changes: &[ServiceChange],
    ) -> Option<String> {
        let covers =
            |path: &str| prefix.is_none_or(|it| Prefix::parse(it).is_ok_and(|it| it.covers(path)));
        let may_share = |id: &ServiceId, _: &ServiceSpec| covers(id.as_str());
        // `shoal status` shows this error, so it names no other service.
        let checked =
            publishing::check_as(&self.0, &|_, _| false, &may_share, &covers, state, changes);
        checked.err().map(|conflict| conflict.error)
    }
}
