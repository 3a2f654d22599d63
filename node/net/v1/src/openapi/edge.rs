//! The operations on sites, rollouts across sites, and lanes.

use shoal_client::lanes::{Lanes, Line, NODE_PARAMETER, Run, Usage};
use shoal_spec::read::Kind;
use shoal_spec::site_rollouts::{AppliedSites, ApplySites, SiteRollout, SiteRollouts};

use super::Operation;
use super::tasks::usage_history;
use crate::local::{LocalAction, LocalRestore, LocalRun, LocalVolumes, RestoreLocally};
use crate::responses::SlowResult;
use crate::sites::{SiteSettings, SiteStatus, Sites};
use crate::usage_history::{AgentHistory, ServiceHistory};

pub(super) fn operations() -> Vec<Operation> {
    let mut operations = vec![
        Operation::get("sites", "List sites")
            .query::<String>("state", "Only the sites in this state, such as `dark`.")
            .paged()
            .stale()
            .returns::<Sites>(),
        Operation::get("sites/{site}", "Get a site")
            .stale()
            .returns::<SiteStatus>(),
        Operation::post("sites/{site}/set", "Change the settings of a site")
            .takes::<SiteSettings>()
            .returns::<SiteSettings>(),
        Operation::get("site", "Get the site of this agent").returns::<SiteStatus>(),
        Operation::post("apply-sites", "Deploy a definition to many sites")
            .adds_writers()
            .takes::<ApplySites>()
            .returns::<AppliedSites>(),
        Operation::get("site-rollouts", "List rollouts across sites")
            .paged()
            .returns::<SiteRollouts>(),
    ];
    operations.extend(of_one_rollout());
    operations.extend(of_lanes());
    operations.extend(of_local_control());
    operations
}

fn of_one_rollout() -> [Operation; 5] {
    let operations = [
        Operation::get("site-rollouts/{name}", "Get a rollout across sites")
            .query::<bool>("rollback", "Whether to add `rollback_warnings`."),
        Operation::post("site-rollouts/{name}/pause", "Pause a rollout"),
        Operation::post(
            "site-rollouts/{name}/resume",
            "Resume a rollout, or promote its canary sites",
        ),
        Operation::post(
            "site-rollouts/{name}/rollback",
            "Roll out the last complete version again",
        ),
        Operation::post(
            "site-rollouts/{name}/remove",
            "Remove a definition from all its sites",
        ),
    ];
    let kind = "With `job`, the name is a job even if a service has it too.";
    operations.map(|it| it.query::<Kind>("kind", kind).returns::<SiteRollout>())
}

fn of_lanes() -> [Operation; 5] {
    let operations = [
        Operation::get("lanes", "List lanes")
            .paged()
            .returns::<Lanes>(),
        Operation::get("lane-usage", "List the lanes of this agent").returns::<Vec<Usage>>(),
        Operation::new("DELETE", "lanes/{lane}", "Delete a lane").responds_raw(204, ""),
        Operation::post("lanes/{lane}/run", "Run a batch of tasks in a lane")
            .takes::<Run>()
            .responds::<Line>(200, "application/x-ndjson"),
        Operation::post("lanes/{lane}/stream", "Open a lane stream between nodes")
            .responds_raw(101, ""),
    ];
    let node = "The id of the intended node. Any other node answers 503.";
    operations.map(|it| it.query::<String>(NODE_PARAMETER, node))
}

fn of_local_control() -> impl Iterator<Item = Operation> {
    let of_services = [
        Operation::get(
            "site/services/{service}",
            "Get the progress of a local action",
        ),
        Operation::post(
            "site/services/{service}/restart",
            "Restart a service locally",
        ),
        Operation::post(
            "site/services/{service}/rollback",
            "Roll a service back locally",
        ),
        Operation::post(
            "site/services/{service}/suspend",
            "Suspend a service locally",
        ),
        Operation::post("site/services/{service}/resume", "End a local suspension"),
        Operation::post(
            "site/services/{service}/clear",
            "Clear a local override at an agent",
        ),
        Operation::new(
            "DELETE",
            "site-overrides/{service}",
            "Clear a local override at a master",
        ),
    ];
    of_services
        .into_iter()
        .map(|it| it.returns::<LocalAction>())
        .chain([
            Operation::post("site/jobs/{job}/run", "Run a site job locally").returns::<LocalRun>(),
            Operation::get("site/runs/{task}", "Get a local run")
                .query::<String>("agent", "The name of the run's agent.")
                .returns::<LocalRun>(),
            Operation::get("site/volumes", "List a site's volumes and snapshots")
                .query::<String>("name", "Only those of this service or named volume.")
                .returns::<LocalVolumes>(),
            Operation::post("site/volumes/restore", "Restore volumes in place")
                .takes::<RestoreLocally>()
                .returns::<SlowResult<LocalRestore>>(),
            Operation::get(
                "site/snapshots/{snapshot}",
                "Stream a snapshot between agents",
            )
            .query::<String>("volumes", "Positions in the snapshot, such as `0,1`.")
            .responds_raw(200, "application/octet-stream"),
            usage_history("site/usage-history", "Get the past usage of a site's host")
                .query::<String>("agent", "The name of a member. Default: this agent.")
                .returns::<AgentHistory>(),
            usage_history(
                "site/services/{service}/usage-history",
                "Get the past usage of a site's service",
            )
            .returns::<ServiceHistory>(),
            Operation::get("site/audit", "Read the audit log of this agent")
                .returns::<shoal_auth::audit::query::Report>(),
        ])
}
