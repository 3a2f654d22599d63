//! What a translation needs to know about the cluster.

use std::collections::BTreeSet;

/// How a service is translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
}

impl Context {
    /// The rules of the service with this Compose name.
    pub fn rules(&self, name: &str) -> Rules {
        match self.level3.contains(name) {
            true => Rules::Level3,
            false => Rules::Docker,
        }
    }
}
