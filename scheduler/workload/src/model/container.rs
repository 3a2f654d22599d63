//! The values of the keys that configure a container as Docker's options do.

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess};
use serde::{Deserialize, Serialize};

use super::forms::{Forms, Shorthand, by_forms};
use super::scalar::{Limit, Mode, Size};

/// A string that can be written as an integer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Word(pub String);

impl Forms for Word {
    const EXPECTED: &str = "a string or an integer";

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        Ok(Word(text.to_owned()))
    }

    fn integer<E: Error>(number: i128) -> Result<Self, E> {
        Ok(Word(number.to_string()))
    }
}

by_forms!(Word, |_| {
    "description": "A string or an integer.",
    "type": ["string", "integer"],
});

table! {
    /// An empty directory in memory. A string is short for `{ path = "..." }`.
    #[schemars(extend("required" = ["path"]))]
    pub struct Tmpfs {
        /// Where the task sees it. A relative path is in the sandbox.
        pub path: String,
        /// Its capacity. Its contents count as the task's memory. Default: `memory`.
        pub size: Option<Size>,
        /// Its permissions. Default: `"1777"`, or with `image.docker_rules` those of the directory that it covers.
        pub mode: Option<Mode>,
        /// Its owner, as `USER[:GROUP]`. Default: the task's user.
        pub owner: Option<Word>,
        /// Whether programs in it cannot be executed. It needs `image.docker_rules`. Default: false.
        pub noexec: bool,
    }
}

impl Shorthand for Tmpfs {
    fn expand(text: &str) -> Tmpfs {
        Tmpfs {
            path: text.to_owned(),
            ..Tmpfs::default()
        }
    }

    fn key(&self) -> &str {
        &self.path
    }
}

table! {
    /// A device of the agent, or a directory of devices. A string is short for `{ host = "..." }`.
    #[schemars(extend("required" = ["host"]))]
    pub struct Device {
        /// Its path on the agent, such as `"/dev/ttyUSB0"`.
        pub host: String,
        /// Its path in the container, below `/dev`. Default: `host`.
        pub path: Option<String>,
        /// Whether the task can only read it. For a task that runs as root, this needs a Docker daemon. Default: false.
        pub read_only: bool,
    }
}

impl Shorthand for Device {
    fn expand(text: &str) -> Device {
        Device {
            host: text.to_owned(),
            ..Device::default()
        }
    }

    fn key(&self) -> &str {
        &self.host
    }
}

table! {
    /// Changes to the Linux capabilities of a task. Root starts from Docker's default set, and other users from none.
    pub struct Capabilities {
        /// The capabilities to add, such as `["NET_ADMIN"]`, or `["ALL"]`.
        pub add: Vec<String>,
        /// The capabilities to remove, or `["ALL"]`.
        pub drop: Vec<String>,
    }
}

/// A limit of the kernel on each process.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Ulimit {
    /// The soft and the hard limit.
    Both(Limit<u64>),
    /// Two different limits.
    Range(UlimitRange),
}

table! {
    /// A soft and a hard limit.
    #[schemars(extend("required" = ["soft", "hard"]))]
    pub struct UlimitRange {
        /// The limit that applies, or `"unlimited"`.
        pub soft: Option<Limit<u64>>,
        /// The value to which a process may raise it, or `"unlimited"`.
        pub hard: Option<Limit<u64>>,
    }
}

impl Forms for u64 {
    const EXPECTED: &str = r#"a whole number from 0, or "unlimited""#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        // A stored number is read back through `f64`, which is exact up to this bound.
        let number = text
            .parse()
            .ok()
            .filter(|it| *it < 1_u64 << f64::MANTISSA_DIGITS);
        number.ok_or_else(|| Self::invalid(text))
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        Self::text(&number.to_string())
    }
}

impl Forms for Ulimit {
    const EXPECTED: &str = r#"a number, "unlimited", or { soft = ..., hard = ... }"#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        Limit::text(text).map(Ulimit::Both)
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        Limit::number(number).map(Ulimit::Both)
    }

    fn table<'de, A: MapAccess<'de>>(table: A) -> Result<Self, A::Error> {
        UlimitRange::deserialize(MapAccessDeserializer::new(table)).map(Ulimit::Range)
    }
}

by_forms!(Ulimit, |generator| {
    "description": "A number, \"unlimited\", or `{ soft = 1024, hard = 4096 }`.",
    "anyOf": [{ "type": "integer", "minimum": 0 }, { "const": "unlimited" }, generator.subschema_for::<UlimitRange>()],
});

table! {
    /// A command that runs in a container. A string is short for `{ command = "..." }`.
    #[schemars(extend("required" = ["command"]))]
    pub struct Hook {
        /// A line for `/bin/sh`, or a program and its arguments.
        pub command: Option<super::Command>,
        /// `USER[:GROUP]` in the image. It needs `image.docker_rules`, and the permission to run the container as root.
        /// Default: the container's user.
        pub user: Option<Word>,
        /// The working directory. Default: the container's.
        pub working_dir: Option<String>,
        /// More environment variables.
        pub env: std::collections::BTreeMap<String, String>,
    }
}

impl Shorthand for Hook {
    fn expand(text: &str) -> Hook {
        Hook {
            command: Some(super::Command::Shell(text.to_owned())),
            ..Hook::default()
        }
    }

    fn key(&self) -> &str {
        match &self.command {
            Some(super::Command::Shell(line)) => line,
            Some(super::Command::Exec(_)) | None => "",
        }
    }
}

table! {
    /// How a container resolves names outside the cluster.
    pub struct Dns {
        /// The IP addresses of the name servers. Default: those of the agent.
        pub servers: Vec<String>,
        /// The search domains. Default: those of the agent.
        pub search: Vec<String>,
        /// The options of `resolv.conf`, such as `["ndots:2"]`. Default: those of the agent.
        pub options: Vec<String>,
    }
}

words! {
    /// A PID namespace that a container joins.
    pub enum Pid {
        /// That of the agent.
        Host,
        /// That of the main container of its pod.
        Pod,
        /// Its own, as without this key. It also records that a Compose file's `pid: host` was dropped.
        Private,
    }
}
