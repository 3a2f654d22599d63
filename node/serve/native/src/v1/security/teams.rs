//! Lists, changes and removes teams.

use http::StatusCode;
use shoal_api::Role;
use shoal_api::standing::Priority;
use shoal_auth::prefix::Prefix;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::Refused;
use shoal_master::teams::{LEVEL, SHARE_DEPTH, TeamRecord};
use shoal_serve_core::route::security::TeamRoute;
use shoal_v1::teams::{Team, TeamChange, TeamList};

use super::{Call, Outcome, problem, refusal};
use crate::limits::{TEAM_ROLES, TEAMS};

impl Call<'_> {
    pub(super) async fn teams(&self, route: TeamRoute) -> Outcome {
        let state = self.view().await?.state;
        let describe = |(prefix, record): (&str, TeamRecord)| Team {
            prefix: prefix.to_owned(),
            roles: record.roles,
            max_priority: record.max_priority,
            kv_quota_bytes: record.kv_quota,
            kv_bytes: state.kv.subtree_bytes(prefix),
        };
        let (name, change) = match route {
            TeamRoute::List => {
                let own = self.caller.prefix();
                let visible = state
                    .records
                    .list()
                    .filter(|(name, _)| own.is_none_or(|it| it.covers(name) || it.is_below(name)));
                let teams = visible.map(describe).collect();
                return Ok(reply::json(StatusCode::OK, &TeamList { teams }));
            }
            TeamRoute::Set(name) => (name, Some(self.json::<TeamChange>()?)),
            TeamRoute::Remove(name) => (name, None),
        };
        self.trust()?;
        if state.level() < LEVEL {
            return Err(Box::new(refusal(&Refused::NeedsLevel(LEVEL))));
        }
        let prefix = validate(&name, change.as_ref())
            .map_err(|why| problem(StatusCode::BAD_REQUEST, why, ""))?;
        let write = |records: &_, writes: &mut _| write(records, writes, &prefix, change.clone());
        let record = self.update_records(write).await?;
        Ok(reply::json(StatusCode::OK, &describe((&prefix, record))))
    }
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
        max_priority: change.max_priority.unwrap_or(old.max_priority),
        kv_quota: change
            .kv_quota_bytes
            .or(old.kv_quota)
            .filter(|bytes| *bytes > 0),
    };
    writes.put(prefix, &new);
    Ok(new)
}
