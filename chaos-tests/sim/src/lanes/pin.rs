//! The pin of the simulated lane.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::lane::{LaneGuard, LanePin};
use shoal_api::site::PINS_FRAMEWORK;
use shoal_api::task::{Assignment, Demand};
use shoal_api::{
    AgentId, Command, FrameworkId, LaunchIndex, Origin, Resources, Role, TaskId, TaskKey, TaskSpec,
};

pub(super) fn agent_id(agent: usize) -> AgentId {
    AgentId {
        origin: Origin(1),
        number: agent as u64,
    }
}

pub(super) fn cpus(count: u32) -> Resources {
    Resources::parse(&format!("cpus:{count}")).expect("the text is well formed")
}

/// A pin with one CPU per slot.
pub(super) fn pin(agent: usize, version: u64, slots: u32) -> Arc<Assignment> {
    let id = TaskId::new(&format!("quick.lane-{version}")).expect("the id is well formed");
    let lane = LanePin {
        lane: Arc::from("quick"),
        version,
        slots,
        slot: cpus(1),
        guard: LaneGuard::default(),
        is_command_fixed: false,
        timeout: Duration::from_secs(20),
    };
    Arc::new(Assignment {
        key: TaskKey {
            framework: FrameworkId::new(PINS_FRAMEWORK).expect("the id is well formed"),
            task: id.clone(),
            launch: LaunchIndex(version),
        },
        agent: agent_id(agent),
        role: Role::any(),
        spec: Arc::new(TaskSpec {
            id,
            name: Arc::from("quick"),
            resources: cpus(slots),
            command: Some(Command::Shell(Arc::from("true"))),
            environment: shoal_api::Environment::default(),
            user: None,
            kill_grace: None,
            unsupported: None,
            raw: bytes::Bytes::new(),
            demands: vec![Demand::Lane(Arc::new(lane))].into(),
        }),
        framework_user: Arc::from(""),
        framework_name: Arc::from(""),
    })
}
