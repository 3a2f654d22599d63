//! Decides which secrets a master sends to an agent.

use std::collections::BTreeSet;

use shoal_api::task::Assignment;
use shoal_api::{AgentId, InstanceId, NodeId, ServiceId};
use shoal_client::secrets::SecretName;
use shoal_kv::{Caller, Kv, Scope, path};
use shoal_ledger::records::Records;
use shoal_master::{State, services_framework};
use shoal_offers::{Standing, TaskRow};
use shoal_pki::ClusterKey;

use crate::limits::TASK_BYTES;
use crate::protocol::{Name, Outcome, Request, Values};
use crate::store::{self, StoreError};

/// Answers the agent whose certificate names `node`. `state` must come from a linearizable read, so that it contains
/// every launch that the agent has received.
pub fn answer(state: &State, key: &ClusterKey, node: NodeId, request: &Request) -> Outcome {
    let task = request.task().and_then(|task| state.offers.task(&task));
    let service = task.and_then(|task| service_of(state, &task.assignment));
    deliver(
        &state.records,
        &state.kv,
        key,
        state.offers.agent_of(node),
        task,
        |secret| {
            state
                .services
                .definitions
                .restored_secret(&state.records, service?, secret)
        },
    )
}

/// The service of an instance or a standby.
fn service_of<'a>(state: &'a State, task: &'a Assignment) -> Option<&'a ServiceId> {
    if task.key.framework != services_framework() {
        return task.spec.site_task().map(|it| &it.service);
    }
    Some(
        state
            .services
            .service_of(InstanceId::parse(task.key.task.as_str())?)?
            .0,
    )
}

fn deliver(
    records: &Records,
    kv: &Kv,
    key: &ClusterKey,
    agent: Option<AgentId>,
    task: Option<&TaskRow>,
    restored: impl Fn(&str) -> Option<u64>,
) -> Outcome {
    // The definition of an orphan comes from its agent, so it could name any secret.
    let is_entitled = |task: &&TaskRow| {
        Some(task.assignment.agent) == agent && task.holds() && task.standing == Standing::Launched
    };
    let Some(task) = task.filter(is_entitled) else {
        let why = "the ledger has no live task that a master launched on this agent under this id";
        return Outcome::Refused(why.to_owned());
    };
    let names = task.assignment.spec.secrets();
    let names: BTreeSet<Name> = names.filter_map(Name::of).collect();
    // A local rollback needs the previous release's secrets. They are added last, and are left out
    // if they do not fit.
    let previous = task.assignment.spec.rolled_back();
    let spare = BTreeSet::from_iter(
        previous
            .iter()
            .flat_map(|it| it.secrets())
            .filter_map(Name::of),
    );
    let mut required = None;
    let (mut values, mut bytes) = (Values::default(), 0);
    let get =
        |secret: &SecretName| match store::get(records, key, secret, restored(secret.as_str())) {
            // Newer versions have displaced the restored one.
            Err(StoreError::NoVersion { .. }) => store::get(records, key, secret, None),
            found => found,
        };
    for name in names.iter().chain(spare.difference(&names)) {
        if !names.contains(name) {
            required.get_or_insert_with(|| values.clone());
        }
        match name {
            Name::Secret(secret) => match get(secret) {
                Ok(revealed) => values.insert(name, revealed.value.expose()),
                // The agent may have it in `secrets_dir`.
                Err(StoreError::NotFound(_)) => {}
                Err(error) => return Outcome::Unavailable(error.to_string()),
            },
            Name::Kv(path) => {
                if let Ok(node) = kv.readable(&anyone(), path) {
                    values.insert(name, node.data.as_deref().unwrap_or_default());
                }
            }
        }
        bytes += values.expose(name).map_or(0, <[u8]>::len);
        if bytes > TASK_BYTES {
            if let Some(values) = required {
                return Outcome::Delivered(values);
            }
            return Outcome::Refused(format!(
                "a task has at most {TASK_BYTES} bytes of secrets and stored values"
            ));
        }
    }
    Outcome::Delivered(values)
}

/// A task has no identity for ACLs. The prefix of its author's token was checked when it was submitted.
fn anyone() -> Caller {
    let everywhere = Scope {
        path: path::ROOT.to_owned(),
        may_write: false,
    };
    Caller {
        scopes: vec![everywhere],
        ..Caller::default()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use shoal_api::secret::{Secret, SecretPlace};
    use shoal_api::task::Demand;
    use shoal_api::{
        FrameworkId, LaunchIndex, Origin, Resources, Role, TaskId, TaskKey, TaskSpec, TaskState,
        Timestamp,
    };

    use super::*;
    use crate::store::tests::store;

    fn agent(number: u64) -> AgentId {
        let origin = Origin(1);
        AgentId { origin, number }
    }

    pub fn assignment(id: &str, secrets: &[&str]) -> Assignment {
        let secrets = secrets.iter().map(|name| Secret {
            name: Arc::from(*name),
            place: SecretPlace::Variable(Arc::from("V")),
        });
        let spec = TaskSpec {
            id: TaskId::new(id).unwrap(),
            name: Arc::from(id),
            resources: Resources::new(),
            command: None,
            environment: shoal_api::Environment::default(),
            user: None,
            kill_grace: None,
            unsupported: None,
            raw: Vec::new().into(),
            demands: vec![Demand::Secrets(secrets.collect())].into(),
        };
        Assignment {
            key: TaskKey {
                framework: FrameworkId::new("f").unwrap(),
                task: spec.id.clone(),
                launch: LaunchIndex(1),
            },
            agent: agent(1),
            role: Role::new("web").unwrap(),
            spec: Arc::new(spec),
            framework_user: Arc::from(""),
            framework_name: Arc::from(""),
        }
    }

    fn row(secrets: &[&str]) -> TaskRow {
        TaskRow {
            assignment: shoal_ledger::Sealed::new(Arc::new(assignment("t", secrets))),
            reported: TaskState::Staging,
            sequence: 0,
            statuses: Vec::new(),
            pending: Vec::new(),
            kill: None,
            unreachable_since: None,
            standing: Standing::Launched,
            launched: Timestamp::from_nanos(1),
        }
    }

    #[test]
    fn only_the_agent_of_a_live_launched_task_receives_its_secrets() {
        let (mut records, key) = (Records::default(), ClusterKey::generate());
        store(&mut records, &key, "shop/db", b"one").unwrap();
        store(&mut records, &key, "shop/db", b"rolled back").unwrap();
        store(&mut records, &key, "bank/db", b"two").unwrap();
        let task = row(&["shop/db", "shop/../bank/db", "shop/missing"]);
        let mut expected = Values::default();
        expected.insert(&Name::Secret("/shop/db".parse().unwrap()), b"one");
        let outcome = deliver(
            &records,
            &Kv::default(),
            &key,
            Some(agent(1)),
            Some(&task),
            |_| Some(1),
        );
        assert_eq!(format!("{outcome:?}"), r#"Delivered({"/shop/db"})"#);
        assert_eq!(outcome, Outcome::Delivered(expected));

        let (mut ended, mut orphan) = (task.clone(), task.clone());
        ended.reported = TaskState::Finished;
        orphan.standing = Standing::Orphan;
        for (agent, task) in [
            (Some(agent(2)), Some(&task)),
            (None, Some(&task)),
            (Some(agent(1)), Some(&ended)),
            (Some(agent(1)), Some(&orphan)),
            (Some(agent(1)), None),
        ] {
            let outcome = deliver(&records, &Kv::default(), &key, agent, task, |_| None);
            assert!(matches!(outcome, Outcome::Refused(_)), "{agent:?} {task:?}");
        }
    }
}
