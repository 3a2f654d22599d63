//! The operations that deploy services, describe their versions and addresses, and restore their volumes.

use shoal_client::trash::{Entry, Listing, Preview, Restored, Target};
use shoal_spec::apply::{Applied, Apply};
use shoal_spec::export::Specs;

use super::Operation;
use crate::deployments::{Deployment, DeploymentList};
use crate::named_volumes::{NamedVolume, NamedVolumeList};
use crate::networks::{NetworkList, NetworkRange};
use crate::placement::PlanRequest;
use crate::published::Published;
use crate::responses::{Empty, SlowResult};
use crate::rollouts::{History, Rollouts, StoredDefinition};
use crate::scaling::AutoscalingList;
use crate::services::Plan;
use crate::targets::ScrapeTarget;
use crate::traefik::Configuration;
use crate::why::Diagnosis;

pub(super) fn operations() -> Vec<Operation> {
    let areas = [definitions(), deployments(), discovery(), trash()];
    let all = areas.into_iter().flatten();
    all.map(|it| if it.method() == "GET" { it.stale() } else { it })
        .collect()
}

fn definitions() -> Vec<Operation> {
    vec![
        Operation::post("apply", "Create or update services, jobs and lanes")
            .adds_writers()
            .takes::<Apply>()
            .returns::<Applied>(),
        Operation::post(
            "plan-project",
            "Compare a Compose project with the cluster, and inspect its images",
        )
        .takes::<crate::projects::ProjectRequest>()
        .returns::<crate::projects::ProjectPlan>(),
        Operation::post("plan", "Check whether definitions would fit")
            .adds_writers()
            .takes::<PlanRequest>()
            .returns::<Plan>(),
        Operation::get("specs", "List definitions in the native format")
            .paged()
            .returns::<Specs>(),
        Operation::get("specs/{name}", "Get the definitions of a name or a group")
            .paged()
            .returns::<Specs>(),
        Operation::get("history/{service}", "List the versions of a service")
            .query::<u64>("rollback", "The version that gets `rollback_warnings`.")
            .returns::<History>(),
        Operation::get("definitions/{service}", "Get a stored definition")
            .query::<String>("version", "The timestamp of an earlier version.")
            .returns::<StoredDefinition>(),
    ]
}

fn deployments() -> Vec<Operation> {
    vec![
        Operation::get("deployments", "List deployments")
            .query::<bool>("ended", "Also list the last 100 finished deployments.")
            .paged()
            .returns::<DeploymentList>(),
        Operation::get("deployments/{deployment}", "Get a deployment").returns::<Deployment>(),
        Operation::post("deployments/{deployment}/pause", "Pause a deployment").returns::<Empty>(),
        Operation::post(
            "deployments/{deployment}/resume",
            "Resume a deployment, or promote its canaries",
        )
        .returns::<Empty>(),
        Operation::get("rollouts", "Report whether the newest definitions work")
            .query::<String>(
                "deployment",
                "Only the services that this deployment has reached.",
            )
            .returns::<Rollouts>(),
        Operation::get("scaling", "List the services with autoscaling")
            .returns::<AutoscalingList>(),
        Operation::get(
            "why/{name}",
            "Explain why a service, a job, a task or a framework is waiting",
        )
        .returns::<Diagnosis>(),
    ]
}

fn discovery() -> Vec<Operation> {
    vec![
        Operation::get("networks", "List private networks")
            .query::<String>("workload", "Only this service or job, and no agents.")
            .returns::<NetworkList>(),
        Operation::post("networks/range", "Change the range of private networks")
            .takes::<NetworkRange>()
            .returns::<NetworkRange>(),
        Operation::get("published", "List published ports")
            .query::<bool>("unpublished", "Also list the ports of the other services.")
            .paged()
            .returns::<Published>(),
        Operation::get("traefik", "Get the configuration for Traefik")
            .query::<String>(
                "cert_resolver",
                "The certificate resolver of the routers with TLS.",
            )
            .returns::<Configuration>(),
        Operation::get("targets", "List the scrape targets for Prometheus")
            .returns::<Vec<ScrapeTarget>>(),
    ]
}

fn trash() -> Vec<Operation> {
    const AGENT: &str = "Search only this agent, given by name or id.";
    vec![
        Operation::get("named-volumes", "List the named volumes").returns::<NamedVolumeList>(),
        Operation::post(
            "named-volumes/{volume}/remove",
            "Move an unused named volume to the trash",
        )
        .returns::<NamedVolume>(),
        Operation::get("trash", "List the volumes in the trash")
            .query::<String>("service", "Only the entries of this service.")
            .query::<String>("agent", AGENT)
            .returns::<Listing>(),
        Operation::get("trash/preview", "Preview what a removal does to volumes")
            .requires::<String>("service", "The service that would be removed.")
            .returns::<Preview>(),
        Operation::get("trash/{entry}/archive", "Download a trash entry")
            .query::<String>("agent", AGENT)
            .responds_raw(200, "application/x-tar"),
        Operation::post("trash/{entry}/restore", "Restore a trash entry")
            .query::<String>("agent", AGENT)
            .takes::<Target>()
            .returns::<SlowResult<Restored>>(),
        Operation::post("trash/{entry}/purge", "Delete a trash entry permanently")
            .query::<String>("agent", AGENT)
            .returns::<SlowResult<Entry>>(),
    ]
}
