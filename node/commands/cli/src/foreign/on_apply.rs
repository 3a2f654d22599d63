//! Keeps `restart.on_apply` of running Compose services while the master runs release 0.4.
//!
//! That release set the key for every service, and its masters replace the instances when it changes.

use serde_json::json;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_spec::export;
use shoal_v1::services;
use shoal_workload::Workload;

use crate::definitions::Definition;
use crate::response::found;
use crate::site_rollouts;

/// Keeps the stored `restart.on_apply` in the definitions of running services. A finished service
/// takes the new value, so that later applies do not restart it.
pub fn keep_stored(client: &Client, all: &mut [Definition]) -> Result<(), Failure> {
    let changed = all.iter_mut().filter_map(|it| match &mut it.native {
        Some(Workload::Service(own))
            if own.project.is_some() && own.restart.on_apply == Some(false) =>
        {
            Some((&it.name, &mut own.restart.on_apply, &mut it.sites))
        }
        Some(Workload::Service(_) | Workload::Job(_) | Workload::Lane(_)) | None => None,
    });
    let changed = Vec::from_iter(changed);
    if changed.is_empty() || !is_release_0_4(client)? {
        return Ok(());
    }
    for (id, on_apply, sites) in changed {
        if let Some(sites) = sites {
            let stored = site_rollouts::find_exact(client, sites.kind, id)?;
            if stored.is_some_and(|it| json!(it.wanted.definition)["restart"]["on_apply"] == true)
                && let Some(restart) = sites.definition.get_mut("restart")
            {
                restart["on_apply"] = json!(true);
                *on_apply = Some(true);
            }
        } else if runs_with_on_apply(client, id)? {
            *on_apply = Some(true);
        }
    }
    Ok(())
}

fn is_release_0_4(client: &Client) -> Result<bool, Failure> {
    let session = found(client.get("/shoal/v1/session"))?.unwrap_or_default();
    let version = session["version"].as_str();
    Ok(version.is_some_and(|it| it.starts_with("0.4.")))
}

fn runs_with_on_apply(client: &Client, id: &str) -> Result<bool, Failure> {
    let get = |path: &str| found(client.get(&format!("{path}/{}", encode(id))));
    let state = get(services::PATH)?.unwrap_or_default();
    if state["details"]["running"].as_u64().unwrap_or(0) == 0 {
        return Ok(false);
    }
    let stored = get(export::PATH)?.unwrap_or_default();
    Ok(stored["document"]["service"][id.trim_start_matches('/')]["restart"]["on_apply"] == true)
}
