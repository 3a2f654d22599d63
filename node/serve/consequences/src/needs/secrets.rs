//! The secrets that a new definition lacks, and those that a deletion takes from their users.

use std::collections::BTreeSet;

use shoal_client::secrets::SecretName;
use shoal_secrets::references::service_uses;
use shoal_secrets::store;
use shoal_v1::warning::{Code, Kind, Warning};

use crate::definition::{Definition, Id};
use crate::index::Link;
use crate::releases::{locking, rollback_target};
use crate::report::listed;
use crate::world::{Comparison, World};

/// Whether a task would get a secret. Without a key, all secrets are files on the agents, which may report none.
fn exists(world: &World<'_>, name: &str) -> bool {
    let (context, records) = (world.context, &world.state.records);
    let is_stored = |key| {
        name.parse()
            .is_ok_and(|it| store::get(records, key, &it, None).is_ok())
    };
    let is_stored = || context.key.is_none_or(is_stored);
    world
        .change
        .secrets
        .get(name)
        .copied()
        .unwrap_or_else(is_stored)
        || context.reports.has_secret_file(name)
}

fn missing(name: &str, message: String, users: &BTreeSet<Id>) -> Warning {
    let finding = users
        .iter()
        .fold(Warning::new(Code::SecretMissing, message), |finding, it| {
            it.tag(finding)
        });
    finding
        .about(Kind::Secret, name)
        .with_remedy(format!("run `shoal secret set {name}`"))
}

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let world = &both.after;
    let mut added = std::collections::BTreeMap::<String, BTreeSet<Id>>::new();
    for edit in &both.edits {
        let [old, new] = [&edit.old, &edit.new].map(|it| {
            it.as_ref()
                .map(Definition::task_secrets)
                .unwrap_or_default()
        });
        // A running instance has read its secrets, and its replacement reads them again.
        for name in new
            .into_iter()
            .filter(|it| edit.replaces || !old.contains(it))
        {
            added.entry(name).or_default().insert(edit.id.clone());
        }
    }
    for (name, users) in added.iter().filter(|it| !exists(world, it.0)) {
        out.push(missing(
            name,
            format!("{} cannot start without the secret {name}", listed(users)),
            users,
        ));
    }
    for (name, _) in world.change.secrets.iter().filter(|it| !*it.1) {
        deleted(world, name, out);
    }
}

fn deleted(world: &World<'_>, name: &str, out: &mut Vec<Warning>) {
    let linked = world.linked(&Link::Secret(name.to_owned()));
    let users = |test: &dyn Fn(&Definition<'_>) -> bool| {
        BTreeSet::from_iter(linked.iter().filter(|it| test(it)).map(Definition::id))
    };
    let is_file = exists(world, name);
    let tasks = users(&|it| !is_file && it.task_secrets().contains(name));
    let routes = users(&|it| it.route_secrets().contains(name));
    if !tasks.is_empty() {
        let message = format!(
            "{} cannot start again without the secret {name}",
            listed(&tasks)
        );
        out.push(missing(name, message, &tasks));
    }
    if !routes.is_empty() {
        let message = format!(
            "the routes of {} will fail without the secret {name}, which has their passwords or their certificate",
            listed(&routes)
        );
        let finding = missing(name, message, &routes);
        let code = Code::RouteUnavailable;
        out.push(Warning {
            code,
            class: code.class(),
            ..finding
        });
    }
    let earlier = &(&users(&|it| rollback_needs(world, it, name)) - &tasks) - &routes;
    if !earlier.is_empty() {
        let message = format!(
            "the previous version of {} uses secret {name}, so a rollback fails",
            listed(&earlier)
        );
        out.push(missing(name, message, &earlier));
    }
}

/// Whether a rollback of the service would need this secret. The deletion must warn of that,
/// because a rollback by a master, a site or a Marathon client cannot show a warning.
fn rollback_needs(world: &World<'_>, own: &Definition<'_>, name: &str) -> bool {
    let Some(((id, _), name)) = own.service().zip(name.parse::<SecretName>().ok()) else {
        return false;
    };
    let running = locking(&world.state.services, id).flat_map(|it| &it.1.before);
    let mut reverted = running
        .filter(|it| it.0 == *id)
        .filter_map(|it| it.1.as_deref());
    reverted.any(|it| service_uses(it, &name))
        || rollback_target(world.context.view, id).is_some_and(|it| service_uses(it.spec, &name))
}
