//! The document of `/shoal/v1/secrets/{secret}/users`. `shoal_client::secrets` has those of the other routes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What refers to a secret: services, jobs and unfinished runs. Without those, the tasks that still have it, and without those,
/// lanes and definitions for sites.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretUsers {
    /// Those that the caller may see.
    pub users: Vec<SecretUser>,
    /// The number of matching users that the caller may see.
    pub total: usize,
    /// The number of users that the token's prefix hides.
    pub hidden: usize,
}

/// Something that refers to a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretUser {
    /// `service`, `job`, `lane`, `run` or `task`.
    pub kind: String,
    /// Its name or id.
    pub name: String,
}
