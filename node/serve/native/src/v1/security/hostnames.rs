//! Lists the owners of host names, and releases names.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use shoal_api::Feature;
use shoal_auth::authorize::List;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::hostnames::{self, HostnameRecord};
use shoal_master::{Refused, State};
use shoal_v1::teams::{HostnameList, HostnameRelease, OwnedHostname};

use super::{Call, Outcome, problem, refusal};

/// The services that use each name, oldest first.
type Users = BTreeMap<String, Vec<String>>;

pub(super) fn hostnames(call: &Call<'_>, state: &State) -> Reply {
    let (sight, users) = (call.sight(), users(state));
    // ACLs select services by their user, which is unknown for a removed service.
    let sees_all = [List::ViewFrameworks, List::ViewTasks]
        .into_iter()
        .all(|it| sight.sees_all(it));
    let all = state.records.list::<HostnameRecord>();
    let visible = all.filter(|(_, it)| sees_all && sight.covers(&it.service));
    let hostnames = Vec::from_iter(visible.map(|(name, record)| OwnedHostname {
        hostname: name.to_owned(),
        owner: record.service,
        in_use: users.contains_key(name),
    }));
    reply::json(StatusCode::OK, &HostnameList { hostnames })
}

pub(super) async fn release_hostnames(call: &Call<'_>, state: &State) -> Outcome {
    let names = call.json::<HostnameRelease>()?.hostnames;
    let names = BTreeSet::from_iter(names.iter().map(|it| it.to_ascii_lowercase()));
    if !state.level().supports(Feature::HostnameOwners) {
        return Err(Box::new(refusal(&Refused::NeedsLevel(
            Feature::HostnameOwners.level(),
        ))));
    }
    let users = users(state);
    let write = |records: &_, writes: &mut _| release(records, writes, &names, &users);
    let hostnames = super::update_records(call, write).await?;
    Ok(reply::json(StatusCode::OK, &HostnameList { hostnames }))
}

fn users(state: &State) -> Users {
    let mut all = Users::new();
    for (id, spec) in hostnames::definitions(&state.services) {
        for name in hostnames::of(spec) {
            all.entry(name).or_default().push(id.as_str().to_owned());
        }
    }
    all
}

/// Returns the names that pass to another service, because it uses them.
fn release(
    records: &Records,
    writes: &mut Transaction,
    names: &BTreeSet<String>,
    users: &Users,
) -> Result<Vec<OwnedHostname>, Box<Reply>> {
    let mut passed = Vec::new();
    for name in names {
        let Some(HostnameRecord { service }) = records.get(name) else {
            let why = format!("the host name '{name:.253}' has no owner");
            return Err(problem(
                StatusCode::NOT_FOUND,
                why,
                "`shoal team hostnames` lists the names",
            ));
        };
        match users.get(name) {
            Some(all) if all.contains(&service) => {
                let why = format!("{service} still uses the host name {name}");
                let hint = "remove the name or the service, and wait for that deployment";
                return Err(problem(StatusCode::CONFLICT, why, hint));
            }
            Some(all) => {
                let service = all[0].clone();
                passed.push(OwnedHostname {
                    hostname: name.clone(),
                    owner: service.clone(),
                    in_use: true,
                });
                writes.put(name, &HostnameRecord { service });
            }
            None => writes.delete::<HostnameRecord>(name),
        }
    }
    Ok(passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_name_is_free_unless_a_service_uses_it() {
        for (user, expected) in [(None, true), (Some("/blog"), true), (Some("/shop"), false)] {
            let (mut records, name) = (Records::default(), "a.test");
            let (mut writes, service) = (Transaction::new(&records), "/shop".to_owned());
            writes.put(name, &HostnameRecord { service });
            assert!(records.apply(writes));
            let users =
                Users::from_iter(user.map(|it: &str| (name.to_owned(), vec![it.to_owned()])));
            let mut writes = Transaction::new(&records);
            let result = release(&records, &mut writes, &[name.to_owned()].into(), &users);
            assert_eq!(result.is_ok(), expected);
            assert!(records.apply(writes));
            let owner = records.get::<HostnameRecord>(name).map(|it| it.service);
            assert_eq!(owner.as_deref(), user);
        }
    }
}
