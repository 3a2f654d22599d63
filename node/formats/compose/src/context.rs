//! What a translation needs to know about the cluster.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a service is translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rules {
    /// Exactly as by release 0.3.0, so that applying an unchanged file restarts nothing.
    Level3,
    /// The container behaves as under Docker.
    Docker,
}

/// The cluster's part in a translation. The default gives every service Docker's rules.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The Compose names of the services that keep [`Rules::Level3`].
    pub level3: BTreeSet<String>,
    /// Whether all services keep them.
    pub is_all_level3: bool,
    /// The native names of the volumes whose NFS options are ignored.
    pub local_volumes: BTreeSet<String>,
    /// Whether the cluster can store the key `expose`.
    pub stores_expose: bool,
    /// Whether the cluster can store the key `update.whole_batch`.
    pub stores_whole_batch: bool,
    /// Present if Traefik's labels become routes.
    pub traefik: Option<TraefikContext>,
}

/// What the translation of Traefik's labels needs from the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TraefikContext {
    /// The middlewares of other projects within the caller's prefix: by name, the definition that each service has.
    pub middlewares: BTreeMap<String, BTreeMap<String, String>>,
    /// The lowest TCP port that each image declares, by service id and sidecar. The main container has the empty name.
    pub image_ports: BTreeMap<String, BTreeMap<String, u16>>,
}

impl Context {
    /// Every service keeps [`Rules::Level3`].
    pub fn earlier() -> Context {
        Context {
            is_all_level3: true,
            ..Context::default()
        }
    }

    /// The rules of the service with this Compose name.
    pub fn rules(&self, name: &str) -> Rules {
        match self.is_all_level3 || self.level3.contains(name) {
            true => Rules::Level3,
            false => Rules::Docker,
        }
    }
}

/// How the services of a project relate to native ones.
#[derive(Clone, Debug, Default)]
pub struct Outline {
    /// The absolute id for each Compose name. A sidecar has the id of its pod.
    pub ids: BTreeMap<String, String>,
    /// For each id, the services whose volumes it mounts, and whether it does so read-only.
    pub volumes_from: BTreeMap<String, BTreeMap<String, bool>>,
}

impl Outline {
    /// The context in which the services with these ids keep [`Rules::Level3`], and these volumes stay local.
    pub fn keeping(&self, ids: &[String], local_volumes: &BTreeSet<String>) -> Context {
        let kept = self.ids.iter().filter(|(_, id)| ids.contains(id));
        Context {
            level3: kept.map(|(name, _)| name.clone()).collect(),
            local_volumes: local_volumes.clone(),
            ..Context::default()
        }
    }
}
