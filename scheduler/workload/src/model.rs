//! The types of the native format.
//!
//! The doc comments of the fields are written for users: they become the JSON Schema and the reference page. A key
//! that is absent keeps its `Default` here, and [`crate::compile`] applies the documented default.

use shoal_api::Feature;

use std::collections::BTreeMap;

/// The format level of each key and value that release 0.3.0 lacks. A master of an older release cannot decode a
/// definition that has one, so it is refused until the upgrade is finalized.
///
/// A path starts at a service, a job, a lane or a sidecar. It passes through lists, `*` stands for any name, and
/// `=WORD` at its end stands for one value. It also covers the keys below it.
pub const KEY_LEVELS: &[(&str, Feature)] = &[
    ("colocate", Feature::HostDirectories),
    ("digests", Feature::DockerRules),
    ("digests.*.architectures", Feature::ImagePlatforms),
    ("dns", Feature::DockerRules),
    ("expose", Feature::NeighbourFailures),
    ("groups", Feature::DockerRules),
    ("health.update_failures", Feature::UpdateProbes),
    ("image.confined", Feature::DockerRules),
    ("image.docker_rules", Feature::DockerRules),
    ("image.inspected", Feature::DockerRules),
    ("image.keep_volumes", Feature::DockerRules),
    ("image.non_root", Feature::DockerRules),
    ("image.pin", Feature::DockerRules),
    ("image.platform", Feature::DockerRules),
    ("init_process", Feature::DockerRules),
    ("kill_first=highest_index", Feature::Shards),
    ("no_new_privileges", Feature::DockerRules),
    ("pid", Feature::DockerRules),
    ("pid=private", Feature::HostPidPermissions),
    ("pids_limit", Feature::DockerRules),
    ("ports.*.http", Feature::RouteOptions),
    ("ports.*.http.after_auth", Feature::RouteRules),
    ("ports.*.http.before_auth", Feature::RouteRules),
    ("ports.*.http.closed", Feature::RouteRules),
    ("ports.*.http.exempt_preflight", Feature::RouteRules),
    ("ports.*.http.keep_authorization", Feature::RouteRules),
    ("ports.*.http.middlewares", Feature::RouteRules),
    ("ports.*.http.priority", Feature::RouteRules),
    ("ports.*.http.redirect_to_slash", Feature::RouteRules),
    ("ports.*.http.user_header", Feature::RouteRules),
    ("ports.*.issuer", Feature::Issuers),
    ("post_start", Feature::DockerRules),
    ("private_network.numbered_aliases", Feature::DockerRules),
    ("project", Feature::DockerRules),
    ("restart.per_index", Feature::Shards),
    ("snapshots.failover", Feature::VolumeGenerations),
    ("stay_on_agent", Feature::HostDirectories),
    ("tmpfs.noexec", Feature::DockerRules),
    ("update.check_start", Feature::StartChecks),
    ("update.max_error_rate", Feature::RouteOptions),
    ("update.whole_batch", Feature::WholeBatches),
    ("volumes.anonymous", Feature::DockerRules),
    ("volumes.bundle", Feature::Bundles),
    ("volumes.external", Feature::DockerRules),
    ("volumes.file.owner", Feature::DockerRules),
    ("volumes.files.*.owner", Feature::DockerRules),
    ("volumes.files_owner", Feature::DockerRules),
    ("volumes.nfs", Feature::Nfs),
    ("volumes.nfs_options", Feature::Nfs),
    ("volumes.on_write", Feature::SeededVolumes),
    ("volumes.scratch", Feature::SeededVolumes),
    ("volumes.subpath", Feature::SeededVolumes),
    ("wait_for_start", Feature::DependencyOrder),
];

/// Declares a table whose keys are optional, are omitted when absent, and are the only ones that it accepts.
macro_rules! table {
    ($(#[$meta:meta])* pub struct $name:ident { $($(#[$key_meta:meta])* pub $key:ident: $type:ty,)* }) => {
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        $(#[$meta])*
        #[serde(default, deny_unknown_fields, expecting = "a table")]
        pub struct $name {
            $($(#[$key_meta])* #[serde(skip_serializing_if = "crate::model::is_default")] pub $key: $type,)*
        }
    };
}

/// Declares a value that is one of a few words.
macro_rules! words {
    ($(#[$meta:meta])* pub enum $name:ident { $($variants:tt)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(rename_all = "kebab-case")]
        pub enum $name { $($variants)* }
    };
}

mod check;
mod compose;
mod constraint;
mod container;
mod digest;
mod effective;
mod file;
mod forms;
mod job;
mod level;
mod network;
mod policy;
mod private_network;
mod route;
mod scalar;
mod sites;
mod task;
mod workload;

pub use check::{Check, Health, PortRef, Ready};
pub use compose::ProjectVolumes;
pub use constraint::Constraint;
pub use container::{Capabilities, Device, Dns, Hook, Pid, Tmpfs, Ulimit, UlimitRange, Word};
pub use digest::ImageDigest;
pub use effective::NetworkMode;
pub use file::File;
pub use forms::{OneOrMany, Short, Shorthand};
pub use job::{
    CatchUp, Delivery, Event, Overlap, Parameter, RepeatedHour, SkippedHour, UntrustedClock,
};
pub use level::keys_above;
pub use network::{HostPort, Network, Port, PortMapping, Protocol, ProxyProtocol};
pub use policy::{
    Autoscale, Backoff, KillFirst, Offline, OnFailure, Pod, Priority, Restart, ServiceEvent,
    Snapshots, Unreachable, Update,
};
pub use private_network::PrivateNetwork;
pub use route::{
    ForwardAuth, HttpOptions, HttpProtocol, MIDDLEWARE_LABEL, Redirect, Rewrite, has_path_pattern,
};
pub use scalar::{Cpus, Duration, Instances, Limit, Mode, Percent, Share, Size};
pub use sites::Sites;
pub use sites::is_site_name;
pub use task::{
    Command, DiskType, EnvValue, Fetch, Image, Inspected, Ipc, Limits, Pull, Runtime, SecretRef,
    Template, Volume,
};
pub use workload::{Container, Job, Lane, Service};

table! {
    /// A file of services and jobs.
    pub struct Document {
        /// The defaults of the variables that strings refer to as `${var.NAME}`. `--var` and `--var-file` override them.
        pub variables: BTreeMap<String, serde_json::Value>,
        /// The services, by name. `web` is the service `/web`, and `"shop/web"` is `/shop/web`.
        pub service: BTreeMap<String, Service>,
        /// The jobs, by name.
        pub job: BTreeMap<String, Job>,
        /// The lanes, by name.
        pub lane: BTreeMap<String, Lane>,
    }
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
