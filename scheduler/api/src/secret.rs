//! Secrets that tasks have by name: an agent knows them, and no master does.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::task::{Demand, TaskSpec};

/// One secret of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// By which the task's agent knows it.
    pub name: Arc<str>,
    /// Where the task finds it.
    pub place: SecretPlace,
}

/// Where a task finds a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecretPlace {
    /// In the variable of that name.
    Variable(Arc<str>),
    /// In a file at this path of its own.
    File(Arc<str>),
    /// Nowhere: the agent pulls the task's image with this Docker `config.json`. Requires format level 2.
    PullConfig,
}

impl Secret {
    /// Whether it holds registry credentials.
    pub fn is_pull_config(&self) -> bool {
        self.place == SecretPlace::PullConfig
    }
}

impl TaskSpec {
    /// The secrets that it has by name.
    pub fn secrets(&self) -> impl Iterator<Item = &Secret> {
        self.demands.iter().flat_map(|demand| {
            let Demand::Secrets(secrets) = demand else {
                return &[][..];
            };
            &secrets[..]
        })
    }
}
