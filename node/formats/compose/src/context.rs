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
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Context {
    /// The Compose names of the services that keep [`Rules::Level3`].
    pub level3: BTreeSet<String>,
    /// Whether all services keep them.
    pub is_all_level3: bool,
    /// The Compose names of the services whose mounts stay as release 0.5.0 translated them, so that applying an unchanged
    /// file restarts nothing. Those with [`Rules::Level3`] need no entry.
    pub kept_mounts: BTreeSet<String>,
    /// Whether the mounts of all services stay so.
    pub keeps_all_mounts: bool,
    /// The Compose names of the unchanged services whose ports and networks stay as open as they are deployed.
    pub kept_exposure: BTreeSet<String>,
    /// Whether those of all services stay so.
    pub keeps_all_exposure: bool,
    /// The full names of the networks that a deployed service has as internal.
    pub internal_networks: BTreeSet<String>,
    /// Where the project's data is today.
    pub storage: Storage,
    /// The native names of the volumes whose NFS options are ignored.
    pub local_volumes: BTreeSet<String>,
    /// Whether the cluster can store the key `expose`.
    pub stores_expose: bool,
    /// Whether the cluster can store the key `update.whole_batch`.
    pub stores_whole_batch: bool,
    /// Present if Traefik's labels become routes.
    pub traefik: Option<TraefikContext>,
}

/// The volumes and the copies that a project has in a cluster. A path keeps the volume that holds its data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Storage {
    /// The full names of the volumes that exist, or that the launch of a deployed service creates.
    pub volumes: BTreeSet<String>,
    /// The full names of the volumes for which a deployed service has the first files.
    pub seeded: BTreeSet<String>,
    /// The full names of the volumes that hold one mounted file.
    pub files: BTreeSet<String>,
    /// The id of each deployed service with the target of each directory that it has as a copy.
    pub copies: BTreeSet<(String, String)>,
}

impl Storage {
    /// The full name of the volume that a service of a project mounts as `source`.
    pub fn full_name(project: &str, source: &str) -> String {
        match source.contains('/') {
            true => format!("/{}", source.trim_start_matches('/')),
            false => format!("/{project}/{source}"),
        }
    }
}

/// What the translation of Traefik's labels needs from the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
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

    /// Whether the service with this Compose name keeps the mounts of an earlier release.
    pub fn keeps_mounts(&self, name: &str) -> bool {
        self.keeps_all_mounts
            || self.kept_mounts.contains(name)
            || self.rules(name) == Rules::Level3
    }

    /// Whether the service with this Compose name keeps the ports and the networks of an earlier apply.
    pub fn keeps_exposure(&self, name: &str) -> bool {
        self.keeps_all_exposure || self.kept_exposure.contains(name)
    }

    /// Whether the service with this Compose name inherits `internal` for a network. The name of one that belongs to its
    /// own project has no slash.
    pub(crate) fn joins_internal(&self, name: &str, network: &str) -> bool {
        let full = format!("/{}", network.trim_start_matches('/'));
        network.contains('/')
            && self.internal_networks.contains(&full)
            && !self.keeps_exposure(name)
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
