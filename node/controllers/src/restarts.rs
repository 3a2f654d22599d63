//! Restarts the services in the native format when a secret of theirs gets a new version.
//!
//! The transaction that sets the secret also writes a record for each such service. The leader turns each record into
//! a deployment once no other one locks the service, so neither a leader change nor an update loses the restart.
//!
//! A service restarts after those that it depends on. If its restart is rolled back, its [`SecretFallback`] pins the
//! earlier version, for it and for the dependent services that have not restarted.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use prost::Message;
use shoal_api::{ServiceId, Timestamp};
use shoal_builtin::services::{
    Others, SecretFallback, ServiceChange, ServiceRow, Wanted, secrets_of,
};
use shoal_builtin::{Services, ServicesCommand};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::{Answer, Request, View};

use crate::limits::LEADER_TICK;
use crate::rollouts::observe::locking;
use crate::{Controller, Inputs, Round};

/// The controller.
#[derive(Debug, Default)]
pub struct SecretRestarts {
    /// The records whose restart has begun, until they are deleted. A restart that is rolled back is not repeated.
    started: BTreeMap<String, Pending>,
}

impl Controller for SecretRestarts {
    const INTERVAL: Duration = LEADER_TICK;
    /// For a restart, its record.
    type Purpose = Option<(String, Pending)>;
    /// The id of a service whose restart has begun.
    type Effect = String;
    type Report = Infallible;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let (records, services) = (&view.state.records, &view.state.services);
        has_work(records).then(|| Inputs::default().module(services).value(records.revision()))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (records, services) = (&round.view.state.records, &round.view.state.services);
        self.started
            .retain(|service, started| records.get(service).as_ref() == Some(&*started));
        let mut transaction = Transaction::new(records);
        conclude(services, records, &mut transaction);
        for (service, pending) in records.list::<Pending>() {
            let step = match self.started.contains_key(service) {
                true => Step::Finish,
                false => next(services, records, service, &pending),
            };
            match step {
                Step::Wait => {}
                Step::Confirm(pending) => transaction.put(service, &pending),
                Step::Pin(name, fallback) => transaction.put(&name, &fallback),
                Step::Finish => transaction.delete::<Pending>(service),
                Step::Restart(command) => {
                    let purpose = Some((service.to_owned(), pending));
                    round
                        .requests
                        .push_back((Request::ChangeServices(command), purpose));
                }
            }
        }
        if !transaction.is_empty() {
            round
                .requests
                .push_front((Request::ChangeRecords(transaction), None));
        }
    }

    fn answered(&mut self, round: &mut Round<Self>, purpose: Self::Purpose, answer: Answer) {
        if let Some((service, pending)) = purpose
            && !matches!(answer, Answer::Refused(_))
        {
            self.started.insert(service.clone(), pending);
            round.effects.push(service);
        }
    }

    fn reset(&mut self) -> Vec<String> {
        self.started.clear();
        Vec::new()
    }
}

fn has_work(records: &Records) -> bool {
    records.list::<Pending>().next().is_some()
        || records
            .list::<SecretFallback>()
            .any(|(_, it)| it.pinned.is_none())
}

/// A restart that is due. The record's name is the id of the service.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Pending {
    /// The version of the service when the secret changed, in nanoseconds. Instances configured later have the new value.
    #[prost(int64, tag = "1")]
    version: i64,
    /// Whether `version` was read before the secret was committed. The service may have changed in between.
    #[prost(bool, tag = "2")]
    is_provisional: bool,
}

impl Record for Pending {
    const KIND: u32 = 8;
}

/// What the leader does about a [`Pending`] restart.
#[derive(Debug)]
enum Step {
    /// Wait for a deployment of the service, or for the restart of a dependency.
    Wait,
    /// Write this record, because a dependency has rejected the new version.
    Pin(String, SecretFallback),
    /// Replace a provisional record with this one.
    Confirm(Pending),
    /// Propose this restart.
    Restart(ServicesCommand),
    /// Delete the record: no instance has the old value.
    Finish,
}

/// Adds a restart of each service that uses a secret to the transaction that sets it.
/// `replaced` is the version that a rollback restores. It must be `None` below format level 3.
pub fn request(
    services: &Services,
    records: &Records,
    (name, replaced): (&str, Option<u64>),
    transaction: &mut Transaction,
) {
    let name = name.trim_start_matches('/');
    for (key, _) in records.list::<SecretFallback>() {
        if key
            .split_once('@')
            .is_some_and(|(_, secret)| secret == name)
        {
            transaction.delete::<SecretFallback>(key);
        }
    }
    let is_affected = |row: &ServiceRow| {
        // An update can still roll back to the former definition.
        let former = row.goal.former.iter().map(|former| &former.spec);
        let mut specs = former.chain([&row.spec, &row.goal.spec]);
        specs.any(|spec| secrets_of(spec).contains(name))
            && shoal_workload::extension_of(&row.spec.definition).is_some()
    };
    for (id, row) in services.services().filter(|(_, row)| is_affected(row)) {
        if let Some(replaced) = replaced {
            let fallback = SecretFallback::of(records, (id, row), name).unwrap_or_default();
            transaction.put(
                &SecretFallback::name(id, name),
                &fallback.rotated(row, replaced),
            );
        }
        let version = row.version.as_nanos();
        transaction.put(
            id.as_str(),
            &Pending {
                version,
                is_provisional: true,
            },
        );
    }
}

/// Confirms the restart that [`request`] added to `records`, if `change` is committed with it. The change requires the
/// version that was read, and the instances that it starts have the new value.
pub fn confirm(records: &Records, change: &ServiceChange, transaction: &mut Transaction) {
    if let Some(pending) = records.get::<Pending>(change.service.as_str()) {
        transaction.put(
            change.service.as_str(),
            &Pending {
                is_provisional: false,
                ..pending
            },
        );
    }
}

/// Pins the fallbacks of the restarts that were rolled back, and deletes those of the others.
fn conclude(services: &Services, records: &Records, transaction: &mut Transaction) {
    for (name, mut fallback) in records.list::<SecretFallback>() {
        let (service, secret) = name.split_once('@').unwrap_or_default();
        let id = ServiceId::new(service).ok();
        let Some(id) = id.filter(|_| services.numbered(fallback.service).is_some()) else {
            transaction.delete::<SecretFallback>(name);
            continue;
        };
        if fallback.pinned.is_some() || records.get::<Pending>(service).is_some() {
            continue;
        }
        fallback.pinned = services.definitions.restored_secret(records, &id, secret);
        if fallback.pinned.is_some() {
            transaction.put(name, &fallback);
        } else if locking(services, &id).is_none() {
            transaction.delete::<SecretFallback>(name);
        }
    }
}

/// The step that the dependencies of a service require in place of its restart.
fn follow_upstream(
    services: &Services,
    records: &Records,
    (id, row): (&ServiceId, &ServiceRow),
) -> Option<Step> {
    let (upstream, own) = (services.definitions.upstream(id), secrets_of(&row.spec));
    let is_rotating = |other: &&ServiceId| {
        let shares = |it: &ServiceRow| !secrets_of(&it.spec).is_disjoint(&own);
        records.get::<Pending>(other.as_str()).is_some()
            || services.service(other).is_some_and(shares) && locking(services, other).is_some()
    };
    if upstream.iter().any(is_rotating) {
        return Some(Step::Wait);
    }
    own.iter().find_map(|secret| {
        let fallback = SecretFallback::of(records, (id, row), secret);
        let mut fallback = fallback.filter(|it| it.pinned.is_none())?;
        let version = upstream
            .iter()
            .find_map(|other| services.definitions.restored_secret(records, other, secret))?;
        fallback.pinned = Some(version);
        Some(Step::Pin(SecretFallback::name(id, secret), fallback))
    })
}

/// The next step for the record of a service.
fn next(services: &Services, records: &Records, service: &str, pending: &Pending) -> Step {
    let id = ServiceId::new(service).ok();
    let Some((row, id)) = id.and_then(|id| Some((services.service(&id)?, id))) else {
        return Step::Finish;
    };
    if pending.is_provisional {
        return Step::Confirm(Pending {
            version: row.version.as_nanos(),
            is_provisional: false,
        });
    }
    if locking(services, &id).is_some() {
        return Step::Wait;
    }
    let mut instances = services.instances_of(row.number);
    if !instances.any(|(_, one)| one.configured <= Timestamp::from_nanos(pending.version)) {
        return Step::Finish;
    }
    if let Some(step) = follow_upstream(services, records, (&id, row)) {
        return step;
    }
    let secrets = secrets_of(&row.spec);
    let keeps = |secret: &&str| {
        SecretFallback::of(records, (&id, row), secret)
            .map(|it| it.pinned.is_some() && it.pinned == it.in_use(row))
    };
    if secrets
        .iter()
        .filter_map(keeps)
        .reduce(|all, one| all && one)
        == Some(true)
    {
        return Step::Finish;
    }
    Step::Restart(ServicesCommand::Change {
        changes: vec![ServiceChange {
            service: id,
            known: Some(row.version),
            wanted: Wanted::Restart,
        }],
        groups: Vec::new(),
        others: Others::Respect,
    })
}

#[cfg(test)]
mod rollback_tests;

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shoal_api::Instant;
    use shoal_api::service::DeploymentId;
    use shoal_builtin::services::{Cancel, Moment};
    use shoal_workload::compile;

    use super::*;

    fn apply(services: &mut Services, command: ServicesCommand) -> Option<DeploymentId> {
        let now = Moment::new(Instant::default(), Timestamp::from_nanos(1_000_000_000));
        let made = services.apply(now.without_agents(), command, &mut Vec::new());
        made.unwrap().map(|made| made.deployment)
    }

    fn deploy(services: &mut Services, id: &str, secret: &str, is_native: bool) -> DeploymentId {
        let keys = json!({ "command": "serve", "env": { "S": { "secret": secret } } });
        let (id, mut spec) = compile::service(id, &serde_json::from_value(keys).unwrap()).unwrap();
        if !is_native {
            spec.definition = r#"{"cmd":"serve"}"#.into();
        }
        let change = ServiceChange {
            service: id,
            known: None,
            wanted: Wanted::Spec(Box::new(spec)),
        };
        let command = ServicesCommand::Change {
            changes: vec![change],
            groups: Vec::new(),
            others: Others::Respect,
        };
        apply(services, command).unwrap()
    }

    fn set(services: &Services, records: &mut Records) -> Pending {
        let mut transaction = Transaction::new(records);
        request(services, records, ("/db", None), &mut transaction);
        assert!(records.apply(transaction));
        records.get("/web").unwrap()
    }

    fn confirm(services: &Services, pending: &Pending) -> Pending {
        let Step::Confirm(confirmed) = next(services, &Records::default(), "/web", pending) else {
            panic!("a new record is provisional");
        };
        confirmed
    }

    #[test]
    fn only_native_services_that_use_the_secret_are_restarted() {
        let (mut services, mut records) = (Services::default(), Records::default());
        deploy(&mut services, "/web", "db", true);
        deploy(&mut services, "/other", "key", true);
        deploy(&mut services, "/marathon", "db", false);
        set(&services, &mut records);
        let names: Vec<&str> = records.list::<Pending>().map(|(name, _)| name).collect();
        assert_eq!(names, ["/web"]);
    }

    #[test]
    fn a_restart_follows_a_deployment_and_does_not_lose_a_later_change() {
        let (mut services, mut records) = (Services::default(), Records::default());
        let deployment = deploy(&mut services, "/web", "db", true);
        let first = confirm(&services, &set(&services, &mut records));
        assert!(matches!(
            next(&services, &records, "/web", &first),
            Step::Wait
        ));
        let how = Cancel::Stop;
        apply(&mut services, ServicesCommand::Cancel { deployment, how });
        let Step::Restart(restart) = next(&services, &records, "/web", &first) else {
            panic!("an instance has the old value");
        };
        // The API reads the service, the restart begins, and only then is the second value committed.
        let stale = services.clone();
        let deployment = apply(&mut services, restart).unwrap();
        let second = confirm(&services, &set(&stale, &mut records));
        assert_ne!(first, second);
        apply(&mut services, ServicesCommand::Cancel { deployment, how });
        assert!(matches!(
            next(&services, &records, "/web", &second),
            Step::Restart(_)
        ));
        assert!(matches!(
            next(&services, &records, "/gone", &second),
            Step::Finish
        ));
    }
}
