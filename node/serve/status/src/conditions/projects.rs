//! Project operations that failed between two stages, and so left a project partly changed.

use crate::conditions;
use shoal_controllers::projects::record::{Change, Operation};
use shoal_spec::operations::{Action, Kind, Verb};
use shoal_v1::status::{Object, Problem, Severity};

use super::{Inspector, problem};

/// One problem for each such operation. Its object is the first service that it did not change.
pub(super) fn incomplete_operations(inspector: &Inspector<'_>) -> Vec<Problem> {
    let state = &inspector.view.state;
    let sees = |change: &Change| match change
        .service()
        .and_then(|id| Some((state.services.service(&id)?, id)))
    {
        Some((row, id)) => inspector.sight.service(&id, &row.spec),
        None => inspector.sight.covers(&change.name) || inspector.sight.covers_name(&change.name),
    };
    let problems = Operation::all(&state.records).filter_map(|operation| {
        let left = Vec::from_iter(operation.left_over(&state.services));
        let is_visible = inspector.sight.covers(&operation.project)
            && operation.stages.iter().flat_map(|it| &it.changes).all(sees);
        let first = left.first().filter(|_| is_visible)?;
        let (project, verb, error) = (
            &operation.project,
            operation.verb(),
            operation.error.as_deref().unwrap_or_default(),
        );
        let names = Vec::from_iter(left.iter().map(|it| it.name.as_str())).join(", ");
        let message = format!(
            "project {project}: its {} stopped before it changed {names:.300}: {error}",
            verb.noun()
        );
        let next = match (first.kind(), first.action()) {
            (Kind::Volume, Action::Remove) => format!("shoal volumes remove {}", first.name),
            _ if verb == Verb::Apply => "shoal apply FILE".to_owned(),
            // A repeated rollback of the project would undo the stages that succeeded.
            _ if verb == Verb::Rollback => format!("shoal rollback {}", first.name),
            _ => format!("shoal {} {project}", verb.as_str()),
        };
        Some(
            problem(
                Severity::Warning,
                conditions::PROJECT_INCOMPLETE,
                message,
                next,
            )
            .about(match first.kind() {
                Kind::Volume => Object::volume(&first.name),
                Kind::Job => Object::job(&first.name),
                _ => Object::service(&first.name),
            }),
        )
    });
    problems.collect()
}
