//! The document of an operation, and which callers can read it.

use shoal_auth::authorize::{Caller, Sight};
use shoal_controllers::projects::record::{Change, Operation, Stage};
use shoal_master::State;
use shoal_v1::project_operations::{Action, Kind, ProjectChange, ProjectOperation, ProjectStage};

pub(super) fn describe(state: &State, operation: &Operation, is_stored: bool) -> ProjectOperation {
    let stages = operation.stages.iter().map(|stage| ProjectStage {
        started: stage.after.is_some(),
        optional: stage.patience.is_some(),
        warning: stage.overtaken.clone(),
        changes: stage
            .changes
            .iter()
            .map(|it| change(state, stage, it))
            .collect(),
    });
    ProjectOperation {
        id: is_stored.then_some(operation.id),
        project: operation.project.clone(),
        verb: operation.verb(),
        state: operation.state(),
        error: operation.error.clone(),
        author: operation.author.clone(),
        stages: stages.collect(),
    }
}

fn change(state: &State, stage: &Stage, change: &Change) -> ProjectChange {
    let made = stage.deployment(change, &state.services);
    ProjectChange {
        kind: change.kind(),
        name: change.name.clone(),
        sites: change.has_sites,
        action: change.action(),
        number: matches!(change.action(), Action::Scale | Action::Rollback)
            .then_some(change.number),
        unchanged: change.is_unchanged,
        done: change.is_done,
        message: change.message.clone(),
        deployment: made.map(|it| it.deployment.to_string()),
        version: made.map(|it| it.version.to_string()),
    }
}

/// Its author can read an operation, and so can a caller that sees all its objects.
pub(super) fn is_visible(
    state: &State,
    caller: &Caller,
    sight: &Sight,
    operation: &Operation,
) -> bool {
    let sees = |change: &Change| match (change.service(), change.kind()) {
        (Some(id), _) => {
            sight.covers(&change.name)
                && state
                    .services
                    .service(&id)
                    .is_none_or(|row| sight.service(&id, &row.spec))
        }
        (None, Kind::Service | Kind::Volume) => sight.covers(&change.name),
        (None, Kind::Job | Kind::Lane) => sight.covers_name(&change.name),
    };
    let principal = caller.principal.as_ref().map(ToString::to_string);
    let is_author = principal.is_some()
        && principal == operation.author
        && caller.prefix().map(ToString::to_string) == operation.prefix;
    is_author || operation.stages.iter().flat_map(|it| &it.changes).all(sees)
}
