//! The messages of peer connections with the purpose `Secrets`: one request, then one response.

use std::collections::BTreeMap;
use std::fmt;

use prost::{Message, Oneof};
use shoal_api::secret::Secret;
use shoal_api::{FrameworkId, LaunchIndex, TaskId, TaskKey};
use shoal_client::secrets::SecretName;

/// Asks for the secrets of a task. It names no secret: the master reads the names from the ledger.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Request {
    #[prost(string, tag = "1")]
    framework: String,
    #[prost(string, tag = "2")]
    task: String,
    #[prost(uint64, tag = "3")]
    launch: u64,
}

impl Request {
    pub(crate) fn new(task: &TaskKey) -> Request {
        Request {
            framework: task.framework.to_string(),
            task: task.task.to_string(),
            launch: task.launch.0,
        }
    }

    /// The task, if its ids are valid.
    pub fn task(&self) -> Option<TaskKey> {
        Some(TaskKey {
            framework: FrameworkId::new(&self.framework).ok()?,
            task: TaskId::new(&self.task).ok()?,
            launch: LaunchIndex(self.launch),
        })
    }
}

/// A master's response.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Response {
    /// Absent if a newer master sent an unknown outcome.
    #[prost(oneof = "Outcome", tags = "1, 2, 3")]
    pub outcome: Option<Outcome>,
}

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Outcome {
    /// The latest version of each existing secret that the task refers to.
    #[prost(message, tag = "1")]
    Delivered(Values),
    /// Why the agent does not get them. Every master would give this answer.
    #[prost(string, tag = "2")]
    Refused(String),
    /// Why this master cannot answer now.
    #[prost(string, tag = "3")]
    Unavailable(String),
}

/// What a task refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// A cluster secret.
    Secret(SecretName),
    /// A node of the key-value store, by its absolute path.
    Kv(String),
}

impl Name {
    /// `None` for a secret whose name is valid only in `secrets_dir`.
    pub fn of(secret: &Secret) -> Option<Name> {
        let kv = secret.kv_path().map(Name::Kv);
        kv.or_else(|| secret.name.parse().ok().map(Name::Secret))
    }

    /// The name of a secret starts with a slash, so the two kinds cannot collide.
    fn key(&self) -> String {
        match self {
            Name::Secret(name) => name.to_string(),
            Name::Kv(path) => format!("kv:{path}"),
        }
    }
}

/// Plaintext values by name. Debug output shows only the names.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Values {
    #[prost(btree_map = "string, bytes", tag = "1")]
    by_name: BTreeMap<String, Vec<u8>>,
}

impl Values {
    /// The plaintext of a secret. Never log it.
    pub fn expose(&self, name: &Name) -> Option<&[u8]> {
        self.by_name.get(&name.key()).map(Vec::as_slice)
    }

    pub(crate) fn insert(&mut self, name: &Name, value: &[u8]) {
        self.by_name.insert(name.key(), value.to_vec());
    }
}

impl fmt::Debug for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}
