//! Lanes: slots that the ledger reserves on agents, and that any node fills with short tasks without a master.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::{Role, TaskKey};
use crate::resource::Resources;
use crate::workload::service::TaskTemplate;
use crate::workload::task::demands::find_demand;
use crate::workload::task::{Demand, TaskSpec};

/// The definition of a lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneSpec {
    /// The number of slots on each matching agent.
    pub slots: u32,
    /// What each task inherits. Its resources are those of one slot.
    pub task: TaskTemplate,
    /// Whether callers only append arguments to the command of `task`. Otherwise they replace it.
    pub is_command_fixed: bool,
    /// The secrets, limits and mounts of each task.
    pub demands: Vec<Demand>,
    /// The role whose quota the slots count for.
    pub role: Role,
    /// How long a task may run.
    pub timeout: Duration,
}

/// A task without a process that holds a lane's slots on one agent. Its command, user, environment and other demands
/// are those of the lane's tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LanePin {
    pub lane: Arc<str>,
    /// Changes with the lane's definition.
    pub version: u64,
    pub slots: u32,
    /// The resources of one slot.
    pub slot: Resources,
    /// See [`LaneSpec::is_command_fixed`].
    pub is_command_fixed: bool,
    /// How long a task may run.
    pub timeout: Duration,
    /// What the agent must check before it accepts a caller without a token.
    pub guard: LaneGuard,
}

/// The checks that masters apply to callers without a token. An agent that lacks one of them refuses such callers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneGuard {
    /// Whether callers need a password.
    pub password: bool,
    /// Whether ACLs apply.
    pub acls: bool,
}

impl LaneGuard {
    /// The checks of both.
    #[must_use]
    pub fn union(self, other: LaneGuard) -> LaneGuard {
        LaneGuard {
            password: self.password || other.password,
            acls: self.acls || other.acls,
        }
    }

    /// Whether it has every check of `other`.
    pub fn includes(self, other: LaneGuard) -> bool {
        self.union(other) == self
    }
}

/// One attempt of a lane task. Only its agent stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneTask {
    /// The pin whose slot it occupies.
    pub pin: TaskKey,
    /// The random id of its batch.
    pub batch: u128,
    /// Its position in the batch, from 0.
    pub index: u32,
    /// From 0.
    pub attempt: u32,
}

impl TaskSpec {
    /// The slots that it holds, if it is the pin of a lane.
    pub fn lane_pin(&self) -> Option<&Arc<LanePin>> {
        find_demand!(self.demands, Lane)
    }

    /// Which lane task it is, if it is one.
    pub fn lane_task(&self) -> Option<&Arc<LaneTask>> {
        find_demand!(self.demands, LaneTask)
    }
}
