//! The operations on services.

use super::Operation;
use crate::services::{
    AlterService, FilePlan, RollBackService, ScaleService, ServiceChanged, ServiceEntry,
    ServiceList, SpecText, TomlPlanRequest,
};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("services", "List services")
            .paged()
            .query::<String>("state", "Only services in this state, such as `down`.")
            .returns::<ServiceList>(),
        Operation::get("services/{service}", "Get a service").returns::<ServiceEntry>(),
        Operation::post("services/{service}/scale", "Scale a service")
            .takes::<ScaleService>()
            .returns::<ServiceChanged>(),
        Operation::post("services/{service}/restart", "Start a rolling restart")
            .takes::<AlterService>()
            .returns::<ServiceChanged>(),
        Operation::post("services/{service}/rollback", "Restore an earlier version")
            .takes::<RollBackService>()
            .returns::<ServiceChanged>(),
        Operation::post("services/{service}/promote", "Promote the canaries")
            .returns::<ServiceChanged>(),
        Operation::post("services/{service}/stop", "Remove a service")
            .takes::<AlterService>()
            .returns::<ServiceChanged>(),
        Operation::post("groups/{group}/stop", "Remove a group and its services")
            .takes::<AlterService>()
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
