//! Checks new host names against their owners, which need not run any more.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{Feature, ServiceId, ServiceSpec};
use shoal_master::State;
use shoal_master::hostnames::{self, HostnameRecord};

use crate::conflict::Conflict;
use crate::exposure::{Location, exposures};
use crate::limits::{OWNED_HOSTNAMES, OWNED_HOSTNAMES_PER_DIRECTORY};

/// Checks the entries that definitions add. `acts_for` says whether the changes may use the names of the service
/// at a path. A name without an owner counts as part of the wildcard that matches it.
///
/// # Errors
/// A name belongs to another team, or there are too many names. The error does not name the owner.
pub fn check(
    state: &State,
    acts_for: &dyn Fn(&str) -> bool,
    changes: &[(&ServiceId, Option<&ServiceSpec>)],
) -> Result<(), Conflict> {
    let owner_of = |host: &str| Some(state.records.get::<HostnameRecord>(host)?.service);
    let mut unowned = BTreeMap::new();
    for (id, spec) in changes
        .iter()
        .filter_map(|(id, spec)| Some((*id, (*spec)?)))
    {
        let old = state.services.service(id).map(|row| locations(&row.spec));
        for Location { host, .. } in &locations(spec) - &old.unwrap_or_default() {
            let owner = owner_of(&host).or_else(|| {
                unowned.insert(host.clone(), id);
                owner_of(&format!("*.{}", host.split_once('.')?.1))
            });
            // While the owner uses the name, the rules of `conflict` decide which services share it.
            if owner.is_some_and(|it| !acts_for(&it) && !uses(state, &it, &host)) {
                return Err(Conflict {
                    service: Some(id.clone()),
                    error: format!(
                        "{id} cannot use the host name {host:?}: it belongs to another team"
                    ),
                    hint: "use another host name, or ask an administrator to run `shoal team release`",
                });
            }
        }
    }
    match unowned.is_empty() || !state.level().supports(Feature::HostnameOwners) {
        true => Ok(()),
        false => check_room(state, unowned.into_values()),
    }
}

fn locations(spec: &ServiceSpec) -> BTreeSet<Location> {
    let entries = exposures(spec).into_values().flat_map(|it| it.hostnames);
    entries.filter_map(|it| Location::parse(&it)).collect()
}

fn uses(state: &State, service: &str, host: &str) -> bool {
    let row = ServiceId::new(service)
        .ok()
        .and_then(|id| state.services.service(&id));
    row.is_some_and(|row| hostnames::of(&row.spec).contains(host))
}

/// `claimants` has one item for each new name.
fn check_room<'a>(
    state: &State,
    claimants: impl Iterator<Item = &'a ServiceId>,
) -> Result<(), Conflict> {
    let (mut total, mut counts) = (0, BTreeMap::<String, usize>::new());
    let mut add = |service: &str| {
        let directory = service.split('/').nth(1).unwrap_or_default();
        let count = counts.entry(directory.to_owned()).or_default();
        *count += 1;
        total += 1;
        total <= OWNED_HOSTNAMES && *count <= OWNED_HOSTNAMES_PER_DIRECTORY
    };
    for (_, record) in state.records.list::<HostnameRecord>() {
        add(&record.service);
    }
    for id in claimants {
        if !add(id.as_str()) {
            return Err(Conflict {
                service: Some(id.clone()),
                error: format!(
                    "{id} cannot add a host name: the limit is {OWNED_HOSTNAMES_PER_DIRECTORY} for a top-level directory, \
                     and {OWNED_HOSTNAMES} for the cluster"
                ),
                hint: "ask an administrator to free unused names with `shoal team release`",
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(id: &str, entry: &str) -> shoal_marathon::App {
        let app = json!({
            "id": id, "cmd": "true", "portDefinitions": [{ "name": "http" }],
            "shoal": { "ports": { "http": { "hostnames": [entry] } } },
        });
        shoal_marathon::App::read_named(app.as_object().unwrap()).unwrap()
    }

    #[test]
    fn a_name_stays_with_the_team_of_its_first_service() {
        let mut state = State::default();
        let removed = [
            service("/shop/web", "Shop.test/api"),
            service("/blog/web", "shop.test/blog"),
            service("/blog/web", "blog.apps.test"),
            service("/shop/web", "*.apps.test"),
        ];
        hostnames::claim(
            &mut state.records,
            removed.iter().map(|it| (&it.id, &it.spec)),
        );
        for (entry, expected) in [
            ("SHOP.test/other", [true, false]),
            ("*.apps.test/api", [true, false]),
            ("new.apps.test", [true, false]),
            ("blog.apps.test", [false, true]),
            ("a.b.apps.test", [true, true]),
        ] {
            let accepted = ["/shop/", "/blog/"].map(|team| {
                let new = service(&format!("{team}new"), entry);
                check(
                    &state,
                    &|it| it.starts_with(team),
                    &[(&new.id, Some(&new.spec))],
                )
                .is_ok()
            });
            assert_eq!(accepted, expected, "{entry}");
        }
    }

    #[test]
    fn a_full_directory_leaves_room_for_others() {
        let [shop, blog] = ["/shop/web", "/blog/web"].map(|it| ServiceId::new(it).unwrap());
        let full = std::iter::repeat_n(&shop, OWNED_HOSTNAMES_PER_DIRECTORY);
        assert!(check_room(&State::default(), full.clone().chain([&blog])).is_ok());
        assert!(check_room(&State::default(), full.chain([&shop])).is_err());
    }
}
