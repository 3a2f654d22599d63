//! The labels of `shoal apply --set` and `--revision`, and the removal of the objects that have left a set.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::project_operations::Kind;

/// `GET /SET` returns an [`ApplySet`]. `POST /SET/prune` takes a [`Prune`], and returns [`Pruned`].
pub const PATH: &str = "/shoal/v1/apply-sets";
/// `POST` takes [`ApplyLabels`], and returns [`Labelled`].
pub const LABELS_PATH: &str = "/shoal/v1/apply-labels";
/// Bytes of a revision.
pub const REVISION_BYTES: usize = 128;

/// Validates a revision.
///
/// # Errors
/// It is empty, too long, or not printable.
pub fn check_revision(text: &str) -> Result<String, String> {
    match !text.is_empty() && text.len() <= REVISION_BYTES && !text.contains(char::is_control) {
        true => Ok(text.to_owned()),
        false => Err(format!(
            "a revision has 1 to {REVISION_BYTES} bytes, and no control character"
        )),
    }
}

/// A service, a job or a lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetObject {
    /// What it is.
    pub kind: Kind,
    /// The absolute id of a service, or another name.
    pub name: String,
}

/// The objects that were last applied with the name of a set.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ApplySet {
    /// Its full name. A name without a leading slash is below the token's prefix.
    pub name: String,
    /// Its objects.
    pub members: Vec<SetMember>,
}

/// An object of a set.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetMember {
    /// Its kind and name.
    pub object: SetObject,
    /// Always false: pruning keeps sized volumes. The command line of release 0.5.0 requires the field.
    pub sized_volumes: bool,
    /// Whether it has `sites`, and is already being removed from them.
    pub removing: bool,
}

/// Labels objects that were just applied.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApplyLabels {
    /// The set of `objects`. An object belongs to at most one.
    pub set: Option<String>,
    /// The objects of the files.
    pub objects: Vec<SetObject>,
    /// The revision of `versions`, such as a commit.
    pub revision: Option<String>,
    /// The new version of each changed service, by its id: a timestamp, or a number for a service with `sites`.
    pub versions: std::collections::BTreeMap<String, String>,
}

/// The result of labelling.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Labelled {
    /// The objects that belonged to another set before.
    pub moved: Vec<SetObject>,
}

/// Removes objects. Those that do not belong to the set are left alone.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Prune {
    /// What has left the files.
    pub objects: Vec<SetObject>,
    /// Cancel the deployments in progress for the same services.
    pub force: bool,
    /// Also remove a service with a protected route that an open one would then serve.
    pub force_prune: bool,
}

/// The result of pruning.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Pruned {
    /// What was removed.
    pub removed: Vec<SetObject>,
    /// The deployment that stops the services, if there are any.
    pub deployment: Option<String>,
}
