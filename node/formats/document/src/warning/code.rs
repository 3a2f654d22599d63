//! The table of warning codes, by class.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a warning puts at risk.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "WarningClass")]
pub enum Class {
    /// Stored data.
    Data,
    /// The ability of clients and services to reach each other.
    Connections,
    /// The protection of a port, a route or a key.
    Exposure,
    /// What a service or a node needs to run.
    Needs,
    /// The meaning of a file.
    Definition,
    /// Anything else. A class of a later release is read as this one.
    #[serde(other)]
    Advice,
}

impl Class {
    /// The classes of consequences.
    pub const MODELS: [Class; 4] = [
        Class::Data,
        Class::Connections,
        Class::Exposure,
        Class::Needs,
    ];

    /// Its name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Class::Data => "data",
            Class::Connections => "connections",
            Class::Exposure => "exposure",
            Class::Needs => "needs",
            Class::Definition => "definition",
            Class::Advice => "advice",
        }
    }
}

macro_rules! codes {
    ($($class:ident { $($(#[$doc:meta])* $variant:ident,)* })*) => {
        /// The kind of a warning. A released name never changes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Code {
            $($($(#[$doc])* $variant,)*)*
            /// A code of a later release, or a warning of a release without codes.
            #[serde(other)]
            Other,
        }

        impl Code {
            /// Every code but [`Code::Other`].
            pub const ALL: &[Code] = &[$($(Code::$variant,)*)*];

            /// The class of all warnings with this code.
            pub fn class(self) -> Class {
                match self {
                    $($(Code::$variant)|* => Class::$class,)*
                    Code::Other => Class::Advice,
                }
            }
        }
    };
}

impl Code {
    /// The value of `accept` that consents to this code for an object.
    pub fn consent(self, object: impl std::fmt::Display) -> String {
        let name = serde_json::json!(self);
        format!("{}:{object}", name.as_str().unwrap_or_default())
    }
}

codes! {
    Data {
        /// A volume gets smaller.
        VolumeShrinks,
        /// A path with data gets another volume.
        VolumeReplaced,
        /// An external volume does not exist.
        VolumeMissing,
        /// A project that is named after its directory was created from another origin.
        OtherOrigin,
        /// A volume keeps its data, but no service mounts it.
        VolumeUnused,
        /// An existing volume ignores its new NFS options.
        VolumeStaysLocal,
        /// Volumes are deleted, or lost with their agent.
        VolumesLost,
        /// A volume loses its only snapshots with their agent.
        SnapshotsLost,
        /// An instance moves away from its host directory.
        HostDirectoryLeft,
        /// A service stays on the agent that has its host directory.
        StaysOnAgent,
        /// A volume gains a second writer.
        SecondWriter,
        /// A removed machine could run a service on an old copy of its volumes.
        OldCopyMayStart,
        /// The data in an image's `VOLUME` does not last.
        ImageVolumeDiscarded,
        /// Instances restart under other indexes, without their data.
        InstancesRenumbered,
        /// Snapshots or backups omit a mount.
        NotBackedUp,
        /// Local files or edits do not reach their destination.
        FilesNotCopied,
    }
    Connections {
        /// A service no longer reaches one that it uses.
        ConnectionBroken,
        /// A `site` separates services that share a private network.
        CutOffBySite,
        /// Services in the host's network run on different agents.
        LoopbackSplit,
        /// A host name or a published port is no longer served, or only at other addresses.
        RouteRemoved,
        /// Other agents will serve a service's ports and host names.
        SiteChanged,
        /// A new gossip key cuts agents off from their site.
        SiteSplit,
        /// Remote sites dial addresses that no master has.
        MastersMoved,
        /// Running instances expect another `proxy_protocol`.
        ProxyProtocolChanged,
        /// A route answers 503.
        RouteUnavailable,
        /// A host name lacks its certificate.
        CertificateMissing,
        /// An agent cannot publish a port, or all networks of its service are internal.
        PortNotPublished,
    }
    Exposure {
        /// A definition contains a private key in the clear.
        PrivateKeyInDefinition,
        /// A route loses its authentication or its allowlist.
        RouteUnprotected,
        /// A protected port has another way in.
        ProtectionBypassed,
        /// A service on internal networks publishes a port until its next update.
        InternalPortPublished,
        /// A service can reach the outside from a network that others declare internal.
        NetworkNotInternal,
        /// A port opens on the addresses of agents.
        HostPortOpens,
        /// A revoked or replaced token may still be accepted.
        TokenStillValid,
        /// The cluster does not enforce TLS and tokens.
        NotEnforced,
    }
    Needs {
        /// No agent can start a service or a job.
        CannotStart,
        /// A service loses instances that are not replaced.
        ServiceStops,
        /// The masters or a site lose their majority.
        MajorityLost,
        /// Instances are replaced on other agents.
        InstancesMove,
        /// A version needs a secret that the cluster lacks.
        SecretMissing,
        /// A provider of single sign-on loses its client secret.
        ClientSecretDropped,
        /// A file on an agent takes precedence over a secret.
        SecretHidden,
        /// An image's tag cannot be resolved.
        ImageUnresolved,
        /// An image's user and volumes are unknown.
        ImageUninspected,
        /// A feature needs upgraded nodes or command lines.
        NeedsUpgrade,
        /// Frameworks lose their tasks without a revoked token.
        FrameworksLoseTasks,
        /// No admin token is valid, or will be soon.
        NoAdminToken,
        /// A selector misses the agents or sites that it seems to name.
        NothingSelected,
        /// A node's settings are incomplete, or probably wrong.
        NodeSettings,
    }
    Definition {
        /// A file has an unknown key, or one that Shoal ignores or treats differently.
        KeyIgnored,
        /// A mount is read-only, because its service could not keep the writes.
        MountReadOnly,
        /// A file, a directory, a variable or standard input is not read.
        InputIgnored,
        /// An import or an export omits or changes something.
        NotConverted,
        /// A Compose service gets Docker's container rules, or keeps the earlier ones.
        ContainerRules,
        /// The token or an agent forbids `pid: host`.
        HostPidForbidden,
        /// A deployed service is not in its Compose file.
        Orphan,
    }
    Advice {
        /// An image's tag has this digest.
        ImageResolved,
        /// Instances may run different builds of one tag.
        BuildsDiffer,
        /// An image's `VOLUME` becomes an anonymous volume.
        ImageVolumeKept,
        /// Local files are copied to the cluster.
        FilesCopied,
        /// A Compose project stores a secret.
        SecretStored,
        /// `update.max_error_rate` misses requests.
        ErrorRateUnmeasured,
        /// A version has failed, earlier or in a site.
        VersionFailed,
        /// A rollback removes a definition from sites.
        SitesRemoved,
        /// A service may outlast its dependencies.
        StopOrder,
        /// A service does not wait for a dependency's health check.
        StartOrder,
        /// A command leaves an object as it is.
        Unchanged,
        /// A service that exited with 0 does not run again.
        NotRepeated,
        /// A job runs without a removed parent.
        JobLosesParent,
        /// A backfill may repeat runs that have succeeded.
        RunsRepeated,
        /// Some runs of a backfill may be skipped or cancelled.
        RunsDropped,
        /// A rerun uses the default parameters.
        ParametersLost,
        /// Commands use another token or context than the new one.
        OtherContext,
        /// The output is incomplete, or a check was not made.
        Incomplete,
        /// A step has failed, and the command continues.
        StepFailed,
    }
}

impl Code {
    /// Whether `--strict` refuses a file with this warning. The list is closed, because a longer one would fail
    /// pipelines that pass today.
    pub fn fails_strict(self) -> bool {
        [Code::KeyIgnored, Code::PrivateKeyInDefinition].contains(&self)
    }
}
