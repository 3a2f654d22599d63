//! The terms of a project operation that the ledger and the API share. The numbers are stored.

use prost::Enumeration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What an operation does to a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ProjectVerb")]
pub enum Verb {
    /// Creates or updates it.
    Apply = 0,
    /// Replaces its instances, dependencies first.
    Restart = 1,
    /// Scales its services to 0, dependents first.
    Suspend = 2,
    /// Returns its suspended services to their former scale, dependencies first.
    Resume = 3,
    /// Undoes its last release, dependencies first.
    Rollback = 4,
    /// Removes it, dependents first.
    Stop = 5,
}

impl Verb {
    /// The command, which is also the last segment of the route.
    pub fn as_str(self) -> &'static str {
        match self {
            Verb::Apply => "apply",
            Verb::Restart => "restart",
            Verb::Suspend => "suspend",
            Verb::Resume => "resume",
            Verb::Rollback => "rollback",
            Verb::Stop => "stop",
        }
    }

    /// Its name in a sentence.
    pub fn noun(self) -> &'static str {
        match self {
            Verb::Apply | Verb::Restart | Verb::Rollback => self.as_str(),
            Verb::Suspend => "suspension",
            Verb::Resume => "resumption",
            Verb::Stop => "removal",
        }
    }
}

/// The state of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ProjectOperationState")]
pub enum State {
    /// The leader has changes left to make.
    Running = 0,
    /// All changes are made. The deployments of the last stage may still be in progress.
    Finished = 1,
    /// A stage failed, so the later ones never start.
    Failed = 2,
    /// A later operation on the project has replaced it.
    Superseded = 3,
}

impl State {
    /// Its name in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Running => "running",
            State::Finished => "finished",
            State::Failed => "failed",
            State::Superseded => "superseded",
        }
    }
}

/// The kind of object that a change is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ProjectChangeKind")]
pub enum Kind {
    /// A service.
    Service = 0,
    /// A job.
    Job = 1,
    /// A lane.
    Lane = 2,
    /// A named volume.
    Volume = 3,
}

/// What a change does to its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ProjectChangeAction")]
pub enum Action {
    /// Writes its definition, or the edited files of a volume.
    Write = 0,
    /// Replaces its instances.
    Restart = 1,
    /// Sets its number of instances.
    Scale = 2,
    /// Restores an earlier version.
    Rollback = 3,
    /// Removes it. A volume moves to the trash.
    Remove = 4,
}

/// Whether a project contains a service or a volume with this absolute id, or a job with this name. The root is no project.
pub fn contains(project: &str, name: &str) -> bool {
    let prefix = match name.starts_with('/') {
        true => format!("{project}/"),
        false => format!("{}_", project.trim_start_matches('/').replace('/', "_")),
    };
    project != "/" && name.starts_with(&prefix)
}

#[cfg(test)]
mod tests {
    use super::contains;

    #[test]
    fn a_project_has_whole_segments_and_is_never_the_root() {
        let names = [
            "/shop",
            "/shop/db",
            "/shopping/db",
            "shop",
            "shop_backup",
            "_a",
        ];
        let members = |path| Vec::from_iter(names.into_iter().filter(|it| contains(path, it)));
        assert_eq!(members("/shop"), ["/shop/db", "shop_backup"]);
        assert!(members("/").is_empty());
    }
}
