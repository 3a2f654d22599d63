//! A task for the tests of this crate and of the agent API, and for the trial of an upgrade.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::task::{Assignment, Command};
use shoal_api::{
    AgentId, FrameworkId, LaunchIndex, Origin, Resources, Role, TaskId, TaskKey, TaskSpec,
};

/// A task of that command and environment.
pub fn assignment(command: Option<Command>, environment: &[(&str, &str)]) -> Assignment {
    let task = TaskId::new("t1").unwrap();
    let environment = environment
        .iter()
        .map(|(name, value)| (Arc::from(*name), Arc::from(*value)));
    Assignment {
        key: TaskKey {
            framework: FrameworkId::new("f1").unwrap(),
            task: task.clone(),
            launch: LaunchIndex(1),
        },
        agent: AgentId {
            origin: Origin(1),
            number: 2,
        },
        role: Role::any(),
        spec: Arc::new(TaskSpec {
            id: task,
            name: Arc::from("t"),
            resources: Resources::parse("cpus:1").unwrap(),
            command,
            environment: environment.collect(),
            user: None,
            kill_grace: None,
            unsupported: None,
            raw: Bytes::new(),
            demands: shoal_api::Demands::default(),
        }),
        framework_user: Arc::from("no-such-user"),
        framework_name: Arc::from("f"),
    }
}
