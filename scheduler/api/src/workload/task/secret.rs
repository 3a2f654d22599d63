//! References from tasks to secrets: cluster secrets, or files in an agent's `secrets_dir`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::workload::task::{Demand, TaskSpec};

/// One secret of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// Its path, without a leading slash.
    pub name: Arc<str>,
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
    /// Only in its rendered templates. Requires format level 2.
    Template,
    /// It is a value of the key-value store for its templates, which is delivered like a secret. Requires format level 2.
    KvValue,
}

impl Secret {
    /// Whether it holds registry credentials.
    pub fn is_pull_config(&self) -> bool {
        self.place == SecretPlace::PullConfig
    }

    /// The absolute path of its node, if it refers to the key-value store.
    pub fn kv_path(&self) -> Option<String> {
        (self.place == SecretPlace::KvValue).then(|| format!("/{}", self.name))
    }

    /// Whether release 0.1.0 cannot decode it.
    pub fn needs_level_2(&self) -> bool {
        matches!(
            self.place,
            SecretPlace::PullConfig | SecretPlace::Template | SecretPlace::KvValue
        )
    }

    /// Validates the name and the destination.
    ///
    /// # Errors
    /// The name or the destination is invalid.
    pub fn check(&self) -> Result<(), String> {
        let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('\0');
        let is_path = |path: &str| path.split('/').all(is_plain);
        let name = &self.name;
        match &self.place {
            _ if !is_path(name) => Err(format!(
                "secret name '{name}' must be a path without empty parts, '.' and '..'"
            )),
            SecretPlace::Variable(variable)
                if variable.is_empty() || variable.contains(['=', '\0']) =>
            {
                Err(format!(
                    "secret '{name}': '{variable}' is not a valid environment variable name"
                ))
            }
            SecretPlace::File(at) if !is_path(at.strip_prefix('/').unwrap_or(at)) => Err(format!(
                "secret '{name}': file '{at}' must be a path without empty parts, '.' and '..'"
            )),
            SecretPlace::Variable(_)
            | SecretPlace::File(_)
            | SecretPlace::PullConfig
            | SecretPlace::Template
            | SecretPlace::KvValue => Ok(()),
        }
    }
}

impl TaskSpec {
    pub fn secrets(&self) -> impl Iterator<Item = &Secret> {
        self.demands.iter().flat_map(|demand| {
            let Demand::Secrets(secrets) = demand else {
                return &[][..];
            };
            &secrets[..]
        })
    }
}
