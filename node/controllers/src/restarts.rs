//! Restarts the services in the native format when a secret of theirs gets a new version.
//!
//! The transaction that sets the secret also writes a record for each such service. The leader turns each record into
//! a deployment once no other one locks the service, so neither a leader change nor an update loses the restart.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use prost::Message;
use shoal_api::secret::Secret;
use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec, Timestamp};
use shoal_builtin::services::{Others, ServiceChange, ServiceRow, Wanted};
use shoal_builtin::{Services, ServicesCommand};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::{Answer, Request};

use crate::limits::LEADER_TICK;
use crate::rollouts::observe::locking;
use crate::{Controller, Round};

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

    fn has_work(&self, records: &Records, _: Timestamp) -> bool {
        records.list::<Pending>().next().is_some()
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (records, services) = (&round.view.state.records, &round.view.state.services);
        self.started
            .retain(|service, started| records.get(service).as_ref() == Some(&*started));
        let mut transaction = Transaction::new(records);
        for (service, pending) in records.list::<Pending>() {
            let step = match self.started.contains_key(service) {
                true => Step::Finish,
                false => next(services, service, &pending),
            };
            match step {
                Step::Wait => {}
                Step::Confirm(pending) => transaction.put(service, &pending),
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
    /// Wait for a deployment of the service to end.
    Wait,
    /// Replace a provisional record with this one.
    Confirm(Pending),
    /// Propose this restart.
    Restart(ServicesCommand),
    /// Delete the record: no instance has the old value.
    Finish,
}

/// Adds a restart of each service that uses a secret to the transaction that sets it.
pub fn request(services: &Services, name: &str, transaction: &mut Transaction) {
    let is_affected = |row: &ServiceRow| {
        // An update can still roll back to the former definition.
        let former = row.goal.former.iter().map(|former| &former.spec);
        let mut specs = former.chain([&row.spec, &row.goal.spec]);
        specs.any(|spec| uses(spec, name))
            && shoal_workload::extension_of(&row.spec.definition).is_some()
    };
    for (id, row) in services.services().filter(|(_, row)| is_affected(row)) {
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

/// Registry credentials do not count, because a running task no longer needs them.
fn uses(spec: &ServiceSpec, name: &str) -> bool {
    let name = name.trim_start_matches('/');
    let is_it = |it: &Secret| !it.is_pull_config() && it.name.trim_start_matches('/') == name;
    let containers = spec.containers().iter().flat_map(|one| &one.demands);
    let mut demands = spec.demands.iter().chain(containers);
    demands.any(|demand| matches!(demand, Demand::Secrets(all) if all.iter().any(is_it)))
}

/// The next step for the record of a service.
fn next(services: &Services, service: &str, pending: &Pending) -> Step {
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
mod tests {
    use serde_json::{Value, json};
    use shoal_api::Instant;
    use shoal_api::service::DeploymentId;
    use shoal_builtin::services::{Cancel, Moment};
    use shoal_marathon::App;

    use super::*;

    fn apply(services: &mut Services, command: ServicesCommand) -> Option<DeploymentId> {
        let now = Moment::new(Instant::default(), Timestamp::from_nanos(1_000_000_000));
        let made = services.apply(now.without_agents(), command, &mut Vec::new());
        made.unwrap().map(|made| made.deployment)
    }

    fn deploy(services: &mut Services, id: &str, secret: &str, shoal: &Value) -> DeploymentId {
        let app = json!({
            "id": id, "cmd": "serve", "shoal": shoal,
            "secrets": { "s": { "source": secret } }, "env": { "S": { "secret": "s" } },
        });
        let App { id, spec } = App::read_named(app.as_object().unwrap()).unwrap();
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
        request(services, "/db", &mut transaction);
        assert!(records.apply(transaction));
        records.get("/web").unwrap()
    }

    fn confirm(services: &Services, pending: &Pending) -> Pending {
        let Step::Confirm(confirmed) = next(services, "/web", pending) else {
            panic!("a new record is provisional");
        };
        confirmed
    }

    #[test]
    fn only_native_services_that_use_the_secret_are_restarted() {
        let (mut services, mut records) = (Services::default(), Records::default());
        deploy(&mut services, "/web", "db", &json!({}));
        deploy(&mut services, "/other", "key", &json!({}));
        deploy(&mut services, "/marathon", "db", &Value::Null);
        set(&services, &mut records);
        let names: Vec<&str> = records.list::<Pending>().map(|(name, _)| name).collect();
        assert_eq!(names, ["/web"]);
    }

    #[test]
    fn a_restart_follows_a_deployment_and_does_not_lose_a_later_change() {
        let (mut services, mut records) = (Services::default(), Records::default());
        let deployment = deploy(&mut services, "/web", "db", &json!({}));
        let first = confirm(&services, &set(&services, &mut records));
        assert!(matches!(next(&services, "/web", &first), Step::Wait));
        let how = Cancel::Stop;
        apply(&mut services, ServicesCommand::Cancel { deployment, how });
        let Step::Restart(restart) = next(&services, "/web", &first) else {
            panic!("an instance has the old value");
        };
        // The API reads the service, the restart begins, and only then is the second value committed.
        let stale = services.clone();
        let deployment = apply(&mut services, restart).unwrap();
        let second = confirm(&services, &set(&stale, &mut records));
        assert_ne!(first, second);
        apply(&mut services, ServicesCommand::Cancel { deployment, how });
        assert!(matches!(next(&services, "/web", &second), Step::Restart(_)));
        assert!(matches!(next(&services, "/gone", &second), Step::Finish));
    }
}
