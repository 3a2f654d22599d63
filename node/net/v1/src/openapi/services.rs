//! The operations on services.

use super::Operation;
use crate::apply_sets::{ApplyLabels, ApplySet, Labelled, Prune, Pruned};
use crate::project_operations::{
    AlterProject, ApplyProject, ProjectOperation, ProjectOperations, StartedOperation, StopProject,
};
use crate::services::{
    AlterService, FilePlan, RollBackService, ScaleService, ServiceChanged, ServiceEntry,
    ServiceList, SpecText, StopService, TomlPlanRequest,
};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("services", "List services")
            .paged()
            .query::<String>("state", "Only services in this state, such as `down`.")
            .returns::<ServiceList>(),
        Operation::get("services/{service}", "Get a service").returns::<ServiceEntry>(),
        Operation::post("services/{service}/scale", "Scale a service")
            .adds_writers()
            .takes::<ScaleService>()
            .returns::<ServiceChanged>(),
        Operation::post("services/{service}/restart", "Start a rolling restart")
            .takes::<AlterService>()
            .returns::<ServiceChanged>(),
        Operation::post("services/{service}/rollback", "Restore an earlier version")
            .adds_writers()
            .takes::<RollBackService>()
            .returns::<ServiceChanged>(),
        Operation::post("services/{service}/promote", "Promote the canaries")
            .returns::<ServiceChanged>(),
        Operation::post("services/{service}/stop", "Remove a service")
            .takes::<StopService>()
            .returns::<ServiceChanged>(),
        Operation::post("groups/{group}/stop", "Remove a group and its services")
            .takes::<StopService>()
            .returns::<ServiceChanged>(),
        Operation::get("specs/{name}/toml", "Get a definition as TOML")
            .query::<String>("kind", "Only a `service`, a `job` or a `lane`.")
            .query::<u64>("version", "The number of a version of a service.")
            .stale()
            .returns::<SpecText>(),
        Operation::post("plan-toml", "Check a TOML file, and plan its changes")
            .takes::<TomlPlanRequest>()
            .returns::<FilePlan>(),
    ]
}

pub(super) fn of_projects() -> Vec<Operation> {
    vec![
        Operation::post("projects/{project}/apply", "Create or update a project")
            .adds_writers()
            .takes::<ApplyProject>()
            .returns::<StartedOperation>(),
        Operation::post("projects/{project}/restart", "Restart a project")
            .takes::<AlterProject>()
            .returns::<StartedOperation>(),
        Operation::post("projects/{project}/suspend", "Scale a project to 0")
            .takes::<AlterProject>()
            .returns::<StartedOperation>(),
        Operation::post("projects/{project}/resume", "Start a suspended project")
            .takes::<AlterProject>()
            .returns::<StartedOperation>(),
        Operation::post(
            "projects/{project}/rollback",
            "Undo the last release of a project",
        )
        .adds_writers()
        .takes::<AlterProject>()
        .returns::<StartedOperation>(),
        Operation::post("projects/{project}/stop", "Remove a project")
            .takes::<StopProject>()
            .returns::<StartedOperation>(),
        Operation::get("project-operations", "List project operations")
            .returns::<ProjectOperations>(),
        Operation::get("apply-sets/{set}", "List the objects of a set").returns::<ApplySet>(),
        Operation::post("apply-sets/{set}/prune", "Remove objects of a set")
            .takes::<Prune>()
            .returns::<Pruned>(),
        Operation::post(
            "apply-labels",
            "Label applied objects with a set or a revision",
        )
        .takes::<ApplyLabels>()
        .returns::<Labelled>(),
        Operation::get("project-operations/{id}", "Get a project operation")
            .returns::<ProjectOperation>(),
    ]
}
