//! Lists, changes and removes teams.

use http::StatusCode;
use shoal_api::policy::Priority;
use shoal_api::{Feature, Role};
use shoal_auth::prefix::Prefix;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::Refused;
use shoal_master::teams::{SHARE_DEPTH, TeamRecord};
use shoal_serve_core::route::security::TeamRoute;
use shoal_serve_core::teams::export_in_use;
use shoal_v1::teams::{Team, TeamChange, TeamList};

use super::hostnames;
use super::{Call, Outcome, problem, refusal};
use crate::limits::{TEAM_EXPORTS, TEAM_ROLES, TEAMS};

pub(super) async fn teams(call: &Call<'_>, route: TeamRoute) -> Outcome {
    let state = call.view().await?.state;
    let describe = |(prefix, record): (&str, TeamRecord)| Team {
        prefix: prefix.to_owned(),
        roles: record.roles,
        nfs_exports: record.nfs_exports,
        max_priority: record.max_priority,
        kv_quota_bytes: record.kv_quota,
        kv_bytes: state.kv.subtree_bytes(prefix),
    };
    let (name, mut change) = match route {
        TeamRoute::List => {
            let own = call.caller.prefix();
            let visible = state
                .records
                .list()
                .filter(|(name, _)| own.is_none_or(|it| it.covers(name) || it.is_below(name)));
            let teams = visible.map(describe).collect();
            return Ok(reply::json(StatusCode::OK, &TeamList { teams }));
        }
        TeamRoute::Set(name) => (name, Some(call.json::<TeamChange>()?)),
        TeamRoute::Remove(name) => (name, None),
        TeamRoute::Hostnames => return Ok(hostnames::hostnames(call, &state)),
        TeamRoute::Release => return hostnames::release_hostnames(call, &state).await,
    };
    let exports = change.as_mut().and_then(|it| it.nfs_exports.as_mut());
    let level = if exports.is_some() {
        Feature::Nfs.level()
    } else {
        Feature::Teams.level()
    };
    match exports {
        // Exports also apply in a cluster without tokens.
        Some(all) => normalize(all).map_err(|why| problem(StatusCode::BAD_REQUEST, why, ""))?,
        None => _ = super::trust(call)?,
    }
    if state.level() < level {
        return Err(Box::new(refusal(&Refused::NeedsLevel(level))));
    }
    let prefix = validate(&name, change.as_ref())
        .map_err(|why| problem(StatusCode::BAD_REQUEST, why, ""))?;
    let kept = change
        .as_ref()
        .map_or(Some(&[][..]), |it| it.nfs_exports.as_deref());
    if let Some(why) = kept.and_then(|it| export_in_use(&state, &prefix, it)) {
        return Err(problem(
            StatusCode::CONFLICT,
            why,
            "remove that workload or its volume first",
        ));
    }
    let write = |records: &_, writes: &mut _| write(records, writes, &prefix, change.clone());
    let record = super::update_records(call, write).await?;
    Ok(reply::json(StatusCode::OK, &describe((&prefix, record))))
}

fn normalize(exports: &mut [String]) -> Result<(), String> {
    if exports.len() > TEAM_EXPORTS {
        return Err(format!("a team has at most {TEAM_EXPORTS} NFS exports"));
    }
    for export in exports {
        *export = shoal_api::nfs::export(export)
            .map_err(|why| format!("the NFS export '{export:.100}' {why}"))?;
    }
    Ok(())
}

/// Checks a request, and returns its normalized prefix.
fn validate(name: &str, change: Option<&TeamChange>) -> Result<String, String> {
    if name.trim_matches('/').is_empty() || name.trim_matches('/').split('/').count() > SHARE_DEPTH
    {
        return Err(format!(
            "the prefix of a team has 1 to {SHARE_DEPTH} segments, as in /shop"
        ));
    }
    let prefix = Prefix::parse(name).map_err(|why| format!("the prefix {why}"))?;
    let roles = change
        .and_then(|it| it.roles.as_deref())
        .unwrap_or_default();
    if roles.len() > TEAM_ROLES {
        return Err(format!("a team has at most {TEAM_ROLES} roles"));
    }
    for role in roles {
        Role::new(role).map_err(|why| format!("invalid role '{role:.100}': {why}"))?;
    }
    if change.and_then(|it| it.max_priority) > Some(Priority::MOST.unsigned_abs().into()) {
        return Err(format!(
            "the highest priority is from 0 to {}",
            Priority::MOST
        ));
    }
    Ok(prefix.to_string())
}

/// Applies a change, or removes the team if there is none.
fn write(
    records: &Records,
    writes: &mut Transaction,
    prefix: &str,
    change: Option<TeamChange>,
) -> Result<TeamRecord, Box<Reply>> {
    let old = records.get::<TeamRecord>(prefix);
    let Some(change) = change else {
        writes.delete::<TeamRecord>(prefix);
        let why = format!("no team has the prefix {prefix}");
        return old.ok_or_else(|| {
            problem(
                StatusCode::NOT_FOUND,
                why,
                "`shoal team list` shows the teams",
            )
        });
    };
    if old.is_none() && records.list::<TeamRecord>().count() >= TEAMS {
        let why = format!("the cluster has {TEAMS} teams, which is the limit");
        return Err(problem(
            StatusCode::CONFLICT,
            why,
            "remove those that are not in use",
        ));
    }
    let old = old.unwrap_or_default();
    let new = TeamRecord {
        roles: change.roles.unwrap_or(old.roles),
        nfs_exports: change.nfs_exports.unwrap_or(old.nfs_exports),
        max_priority: change.max_priority.unwrap_or(old.max_priority),
        kv_quota: change
            .kv_quota_bytes
            .or(old.kv_quota)
            .filter(|bytes| *bytes > 0),
    };
    writes.put(prefix, &new);
    Ok(new)
}
