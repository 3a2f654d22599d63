//! Restarts the services in the native format when a secret of theirs gets a new version.
//!
//! The transaction that sets the secret also writes a record for each such service. The leader turns each record into
//! a deployment once no other one locks the service, so neither a leader change nor an update loses the restart.

use prost::Message;
use shoal_api::secret::Secret;
use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec, Timestamp};
use shoal_builtin::services::{Others, ServiceChange, ServiceRow, Wanted};
use shoal_builtin::{Services, ServicesCommand, extension};
use shoal_client::secrets::SecretName;
use shoal_ledger::records::{Record, Records, Transaction};

/// A restart that is due. The record's name is the id of the service.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Pending {
    /// The version of the service when the secret changed, in nanoseconds. Instances configured later have the new value.
    #[prost(int64, tag = "1")]
    version: i64,
}

impl Record for Pending {
    const KIND: u32 = 8;
}

/// What the leader does about a [`Pending`] restart.
#[derive(Debug)]
pub enum Step {
    /// Wait for a deployment of the service to end.
    Wait,
    /// Propose this restart, and then [`finish`].
    Restart(ServicesCommand),
    /// Only [`finish`]: no instance has the old value.
    Finish,
}

/// Adds a restart of each service that uses a secret to the transaction that sets it.
pub fn request(services: &Services, name: &SecretName, transaction: &mut Transaction) {
    let is_affected = |row: &ServiceRow| {
        // An update can still roll back to the former definition.
        let former = row.goal.former.iter().map(|former| &former.spec);
        let mut specs = former.chain([&row.spec, &row.goal.spec]);
        specs.any(|spec| uses(spec, name))
            && extension::of_definition(&row.spec.definition).is_some()
    };
    for (id, row) in services.services().filter(|(_, row)| is_affected(row)) {
        let version = row.version.as_nanos();
        transaction.put(id.as_str(), &Pending { version });
    }
}

/// Registry credentials do not count, because a running task no longer needs them.
fn uses(spec: &ServiceSpec, name: &SecretName) -> bool {
    let is_it = |it: &Secret| !it.is_pull_config() && it.name.parse().as_ref() == Ok(name);
    let containers = spec.containers().iter().flat_map(|one| &one.demands);
    let mut demands = spec.demands.iter().chain(containers);
    demands.any(|demand| matches!(demand, Demand::Secrets(all) if all.iter().any(is_it)))
}

/// The next step for the record of a service.
pub fn next(services: &Services, service: &str, pending: &Pending) -> Step {
    let id = ServiceId::new(service).ok();
    let Some((row, id)) = id.and_then(|id| Some((services.service(&id)?, id))) else {
        return Step::Finish;
    };
    let mut running = services.deployments().filter(|(_, row)| row.runs());
    if running.any(|(_, row)| row.before.iter().any(|(locked, _)| *locked == id)) {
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

/// Deletes a record, unless a later change of a secret has replaced it.
pub fn finish(records: &Records, transaction: &mut Transaction, service: &str, done: &Pending) {
    if records.get::<Pending>(service).as_ref() == Some(done) {
        transaction.delete::<Pending>(service);
    }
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
        request(services, &"/db".parse().unwrap(), &mut transaction);
        assert!(records.apply(transaction));
        records.get("/web").unwrap()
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
        let first = set(&services, &mut records);
        assert!(matches!(next(&services, "/web", &first), Step::Wait));
        let how = Cancel::Stop;
        apply(&mut services, ServicesCommand::Cancel { deployment, how });
        let Step::Restart(restart) = next(&services, "/web", &first) else {
            panic!("an instance has the old value");
        };
        apply(&mut services, restart).unwrap();

        let second = set(&services, &mut records);
        for (done, is_deleted) in [(first, false), (second.clone(), true)] {
            let mut transaction = Transaction::new(&records);
            finish(&records, &mut transaction, "/web", &done);
            assert_eq!(!transaction.is_empty(), is_deleted);
        }
        assert!(matches!(next(&services, "/gone", &second), Step::Finish));
    }
}
