//! What the gateway remembers of a framework, so that it can subscribe again in the driver's place.
//!
//! A connected driver ignores `FrameworkReregistered`, so its framework gets no cue to reconcile or to suppress again.

use std::collections::{BTreeMap, BTreeSet};

use shoal_mesos::codec::Codec;
use shoal_mesos::proto::v1::scheduler::call::{Reconcile, Subscribe, Type, reconcile};
use shoal_mesos::proto::v1::scheduler::{Call, Event};
use shoal_mesos::proto::v1::{AgentId, FrameworkId, TaskId, TaskState};

use crate::libprocess::limits;

/// Decodes a call. It removes the framework's principal, so that the masters use that of the token.
pub(super) fn decode(codec: Codec, body: &[u8]) -> Result<Call, String> {
    let mut call: Call = codec.decode(body).map_err(|error| error.to_string())?;
    let first = call.subscribe.iter_mut().map(|it| &mut it.framework_info);
    let updated = call
        .update_framework
        .iter_mut()
        .map(|it| &mut it.framework_info);
    for info in first.chain(updated).flatten() {
        info.principal = None;
    }
    Ok(call)
}

#[derive(Debug)]
pub(super) struct Framework {
    pub(super) id: Option<FrameworkId>,
    /// The ids of its outstanding offers, which the ledger bounds.
    pub(super) offers: BTreeSet<String>,
    subscribe: Subscribe,
    /// The tasks for which the driver expects an update, at most [`limits::GATEWAY_TASKS`].
    tasks: BTreeMap<String, reconcile::Task>,
}

impl Framework {
    pub(super) fn new(subscription: Call) -> Framework {
        Framework {
            id: subscription
                .framework_id
                .filter(|id| !id.value().is_empty()),
            offers: BTreeSet::new(),
            subscribe: subscription.subscribe.unwrap_or_default(),
            tasks: BTreeMap::new(),
        }
    }

    /// Empty before the first subscription of a new framework.
    pub(super) fn id_string(&self) -> String {
        self.id.as_ref().map_or("", |id| id.value()).to_owned()
    }

    /// Whether its tasks outlive its subscription.
    pub(super) fn has_failover_timeout(&self) -> bool {
        let info = self.subscribe.framework_info.as_ref();
        info.is_some_and(|it| it.failover_timeout() > 0.0)
    }

    fn call(&self, kind: Type) -> Call {
        Call {
            framework_id: self.id.clone(),
            r#type: Some(kind.into()),
            ..Call::default()
        }
    }

    /// A SUBSCRIBE that keeps the framework as it is.
    pub(super) fn subscription(&self) -> Call {
        let mut subscribe = self.subscribe.clone();
        if let Some(info) = &mut subscribe.framework_info {
            info.id.clone_from(&self.id);
        }
        Call {
            subscribe: Some(subscribe),
            ..self.call(Type::Subscribe)
        }
    }

    /// The calls that recover the updates of a broken stream. The last one asks for all tasks that the masters know.
    pub(super) fn reconciliation(&self) -> Vec<Call> {
        let tasks: Vec<_> = self.tasks.values().cloned().collect();
        let batches = tasks.chunks(limits::GATEWAY_RECONCILE).map(<[_]>::to_vec);
        let call = |tasks| Call {
            reconcile: Some(Reconcile { tasks }),
            ..self.call(Type::Reconcile)
        };
        batches.chain([Vec::new()]).map(call).collect()
    }

    /// Records a call that is about to be sent.
    pub(super) fn sending(&mut self, call: &Call) {
        let accepted = call.accept.iter().flat_map(|it| &it.offer_ids);
        for offer in accepted.chain(call.decline.iter().flat_map(|it| &it.offer_ids)) {
            self.offers.remove(offer.value());
        }
        for operation in call.accept.iter().flat_map(|it| &it.operations) {
            let single = operation.launch.iter().flat_map(|it| &it.task_infos);
            let groups = operation.launch_group.iter().flat_map(|it| &it.task_group);
            for task in single.chain(groups.flat_map(|it| &it.tasks)) {
                self.track(task.task_id.as_ref(), task.agent_id.as_ref());
            }
        }
        for task in call.reconcile.iter().flat_map(|it| &it.tasks) {
            self.track(task.task_id.as_ref(), task.agent_id.as_ref());
        }
        if let Some(kill) = &call.kill {
            self.track(kill.task_id.as_ref(), kill.agent_id.as_ref());
        }
    }

    /// Records a call that a master has accepted.
    pub(super) fn applied(&mut self, call: Call) {
        let kind = call.r#type();
        if kind == Type::Suppress {
            let mut roles = self.roles_or_all(call.suppress.unwrap_or_default().roles);
            roles.extend(self.subscribe.suppressed_roles.drain(..));
            self.subscribe.suppressed_roles.extend(roles);
        } else if kind == Type::Revive {
            let roles = self.roles_or_all(call.revive.unwrap_or_default().roles);
            self.subscribe
                .suppressed_roles
                .retain(|role| !roles.contains(role));
        } else if let (Type::UpdateFramework, Some(update)) = (kind, call.update_framework) {
            self.subscribe = Subscribe {
                framework_info: update.framework_info,
                suppressed_roles: update.suppressed_roles,
                offer_constraints: update.offer_constraints,
            };
        }
    }

    /// Records an event that is passed to the driver.
    pub(super) fn received(&mut self, event: &Event) {
        crate::libprocess::scheduler::events::track_offers(&mut self.offers, event);
        let Some(status) = event.update.as_ref().and_then(|it| it.status.as_ref()) else {
            return;
        };
        let is_live = matches!(
            status.state(),
            TaskState::TaskStaging
                | TaskState::TaskStarting
                | TaskState::TaskRunning
                | TaskState::TaskKilling
                | TaskState::TaskUnreachable
        );
        if is_live {
            self.track(status.task_id.as_ref(), status.agent_id.as_ref());
        } else if let Some(id) = &status.task_id {
            self.tasks.remove(id.value());
        }
    }

    fn track(&mut self, task: Option<&TaskId>, agent: Option<&AgentId>) {
        if let Some(id) = task.filter(|_| self.tasks.len() < limits::GATEWAY_TASKS) {
            let (task_id, agent_id) = (task.cloned(), agent.cloned());
            self.tasks
                .insert(id.value().to_owned(), reconcile::Task { task_id, agent_id });
        }
    }

    /// The roles to which a SUPPRESS or a REVIVE applies. The masters ignore one that names a foreign role.
    fn roles_or_all(&self, named: Vec<String>) -> BTreeSet<String> {
        use shoal_mesos::proto::v1::framework_info::capability::Type::MultiRole;
        let info = self.subscribe.framework_info.clone().unwrap_or_default();
        let own = match info.capabilities.iter().any(|it| it.r#type() == MultiRole) {
            true => BTreeSet::from_iter(info.roles),
            false => BTreeSet::from([info.role().to_owned()]),
        };
        match BTreeSet::from_iter(named) {
            named if named.is_empty() => own,
            named if named.is_subset(&own) => named,
            _ => BTreeSet::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(json: &str) -> Call {
        Codec::Json
            .decode(json.replace('\'', "\"").as_bytes())
            .unwrap()
    }

    fn framework() -> Framework {
        let info =
            "{'user':'u','name':'n','roles':['a','b'],'capabilities':[{'type':'MULTI_ROLE'}]}";
        Framework::new(call(&format!(
            "{{'subscribe':{{'framework_info':{info}}}}}"
        )))
    }

    #[test]
    fn a_new_subscription_keeps_roles_suppressed() {
        let mut framework = framework();
        for (json, expected) in [
            ("{'type':'SUPPRESS','suppress':{'roles':['x']}}", ""),
            ("{'type':'SUPPRESS','suppress':{'roles':['b']}}", "b"),
            ("{'type':'SUPPRESS'}", "ab"),
            ("{'type':'REVIVE','revive':{'roles':['b']}}", "a"),
            ("{'type':'REVIVE'}", ""),
        ] {
            framework.applied(call(json));
            let subscribe = framework.subscription().subscribe.unwrap();
            assert_eq!(subscribe.suppressed_roles.concat(), expected, "{json}");
        }
    }

    #[test]
    fn a_launch_is_reconciled_until_its_task_ends() {
        let mut framework = framework();
        framework.sending(&call(
            "{'accept':{'operations':[{'launch':{'task_infos':[\
             {'name':'n','task_id':{'value':'t'},'agent_id':{'value':'a'}}]}}]}}",
        ));
        let sizes = |framework: &Framework| -> Vec<usize> {
            let calls = framework.reconciliation().into_iter();
            calls.map(|it| it.reconcile.unwrap().tasks.len()).collect()
        };
        assert_eq!(sizes(&framework), [1, 0]);
        let lost = br#"{"update":{"status":{"task_id":{"value":"t"},"state":"TASK_LOST"}}}"#;
        framework.received(&Codec::Json.decode(lost).unwrap());
        assert_eq!(sizes(&framework), [0]);
    }

    #[test]
    fn a_framework_has_no_failover_timeout_by_default() {
        let mut framework = framework();
        assert!(!framework.has_failover_timeout());
        let info = framework.subscribe.framework_info.as_mut().unwrap();
        info.failover_timeout = Some(60.0);
        assert!(framework.has_failover_timeout());
    }
}
