//! The values of the keys that describe one task: its command, image, environment and files.

use std::collections::BTreeMap;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, MapAccess, SeqAccess};
use serde::{Deserialize, Serialize};

use super::constraint::Constraint;
use super::container::Word;
use super::file::File;
use super::forms::{Forms, OneOrMany, Shorthand, by_forms};
use super::scalar::{Cpus, Limit, Mode, Size};

/// A command line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Command {
    /// Runs in a shell.
    Shell(String),
    /// A program and its arguments.
    Exec(Vec<String>),
}

impl Forms for Command {
    const EXPECTED: &str =
        "a command: a string for a shell, or a list of a program and its arguments";

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        Ok(Command::Shell(text.to_owned()))
    }

    fn list<'de, A: SeqAccess<'de>>(list: A) -> Result<Self, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Command::Exec)
    }
}

by_forms!(Command, |_| {
    "description": "A string, which runs in a shell, or a list of a program and its arguments.",
    "anyOf": [{ "type": "string" }, { "type": "array", "items": { "type": "string" } }],
});

/// The value of an environment variable.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum EnvValue {
    /// The value itself.
    Text(String),
    /// The secret that holds it.
    Secret(SecretRef),
}

table! {
    /// A value that is read from a secret when the task starts.
    #[schemars(extend("required" = ["secret"]))]
    pub struct SecretRef {
        /// The name of the secret, such as `"shop/db"`.
        pub secret: String,
    }
}

impl Forms for EnvValue {
    const EXPECTED: &str = r#"a string in quotes, or { secret = "NAME" }"#;

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        Ok(EnvValue::Text(text.to_owned()))
    }

    // A decimal number is refused, because its spelling is lost: 1.10 would become 1.1.
    fn integer<E: Error>(number: i128) -> Result<Self, E> {
        Self::text(&number.to_string())
    }

    fn flag<E: Error>(flag: bool) -> Result<Self, E> {
        Self::text(&flag.to_string())
    }

    fn table<'de, A: MapAccess<'de>>(table: A) -> Result<Self, A::Error> {
        SecretRef::deserialize(MapAccessDeserializer::new(table)).map(EnvValue::Secret)
    }
}

by_forms!(EnvValue, |generator| {
    "description": "A string, or `{ secret = \"NAME\" }`.",
    "anyOf": [{ "type": ["string", "integer", "boolean"] }, generator.subschema_for::<SecretRef>()],
});

table! {
    /// A container image. A string is short for `{ name = "..." }`.
    #[schemars(extend("required" = ["name"]))]
    pub struct Image {
        /// The image's reference, such as `"nginx:1.27"`.
        pub name: String,
        /// When the image is pulled. Default: `"missing"`.
        pub pull: Option<Pull>,
        /// Whether a service's release records the digest of the tag. With false, each agent resolves it. Default: true.
        pub pin: Option<bool>,
        /// Whose conventions apply to the container. Default: `"docker"`. A pod supports only `"mesos"`.
        pub runtime: Option<Runtime>,
        /// The secret that holds a Docker `config.json` with the registry's credentials.
        pub auth_secret: Option<String>,
        /// Whether a `command` that is a list also replaces the entrypoint. Default: false.
        pub override_entrypoint: bool,
        /// Whether the image's user applies even if it is root, `user` names a user of the image, and `$HOST` and `$PORT`
        /// are not set. Unless `user` is numeric, the token must be allowed to run tasks as root. Default: false.
        pub docker_defaults: bool,
        /// Whether the container starts, restarts and is named as under Docker. It implies `docker_defaults` and
        /// `confined`. Default: false, and true in a Compose file.
        pub docker_rules: bool,
        /// Whether the container has Docker's capabilities, seccomp filter, masked paths and device rules. Default: false.
        pub confined: bool,
        /// Whether the container runs as a user of its image, and the agent refuses to start it as root. It implies
        /// `confined`, and needs no token that may run tasks as root. Default: false.
        pub non_root: bool,
        /// The variant of the image, such as `"linux/arm64"`. Default: that of the agent.
        pub platform: Option<String>,
        /// Whether `shoal apply` gives a single instance an anonymous volume for each `VOLUME` of
        /// the image. Such a volume pins the service to its agent. Default: true.
        pub keep_volumes: Option<bool>,
        /// What an agent found in the image when it was applied with `docker_rules`. It does not affect the tasks.
        pub inspected: Option<Inspected>,
        /// Whether the container has all capabilities and devices. It must run as root, on an agent with
        /// `allow_privileged` or a Docker daemon. Default: false.
        pub privileged: bool,
        /// Options of `docker run`, such as `{ cap-add = ["NET_ADMIN", "SYS_TIME"] }`. They need a Docker daemon.
        pub docker_options: BTreeMap<String, OneOrMany<String>>,
    }
}

table! {
    /// The properties of an image that decide how a Compose service is deployed.
    pub struct Inspected {
        /// The digest of the image's configuration, which Docker calls its id.
        pub digest: String,
        /// Its `USER`. Empty for root.
        pub user: String,
        /// The paths that it declares as `VOLUME`.
        pub volumes: Vec<String>,
        /// The retries of its `HEALTHCHECK`, if it has one.
        pub retries: Option<u32>,
    }
}

impl Shorthand for Image {
    fn expand(text: &str) -> Image {
        Image {
            name: text.to_owned(),
            ..Image::default()
        }
    }

    fn key(&self) -> &str {
        &self.name
    }
}

words! {
    /// When an image is pulled.
    pub enum Pull {
        /// Only if the agent does not have it.
        Missing,
        /// Before every start.
        Always,
    }
}

words! {
    /// Whose conventions apply to a container.
    pub enum Runtime {
        /// Those of Docker.
        Docker,
        /// Those of the Mesos containerizer.
        Mesos,
    }
}

table! {
    /// A download. A string is short for `{ url = "..." }`.
    #[schemars(extend("required" = ["url"]))]
    pub struct Fetch {
        /// The URL, or a path on the agent. End it with `#sha256=DIGEST` to verify the file.
        pub url: String,
        /// The file's path in the sandbox. Default: the last segment of the URL.
        pub path: Option<String>,
        /// Whether an archive is extracted. Default: true.
        pub extract: Option<bool>,
        /// Whether the file is made executable. An executable file is never extracted. Default: false.
        pub executable: bool,
        /// Whether the agent may cache the file. Default: false.
        pub cache: bool,
    }
}

impl Shorthand for Fetch {
    fn expand(text: &str) -> Fetch {
        Fetch {
            url: text.to_owned(),
            ..Fetch::default()
        }
    }

    fn key(&self) -> &str {
        &self.url
    }
}

table! {
    /// A mount. Set one of `source`, `size`, `host`, `nfs`, `secret`, `file` and `files`. With none of them it is a scratch
    /// directory, which the containers of a pod can share.
    #[schemars(extend("required" = ["path"]))]
    pub struct Volume {
        /// Where the task sees it. A relative path is in the sandbox.
        pub path: String,
        /// Mounts this named volume, which outlives the services and jobs that share it. A name without a slash is in
        /// the service's group: `"data"` in `shop/db` means `"shop/data"`.
        pub source: Option<String>,
        /// Mounts only this relative path of the named volume. A missing one is created as a directory.
        pub subpath: Option<String>,
        /// Whether the named volume is created only when a task changes its `file` or `files`. Until then each task gets its
        /// own copy, and the service can move. Only for a service without `site`, `snapshots.failover` and `instances = "all"`. Default: false.
        pub on_write: bool,
        /// Whether an empty named volume stays empty, instead of getting the image's files at `path`. Default: false.
        pub no_copy: bool,
        /// Whether the named volume belongs to one container. The service then cannot have several instances. Default: false.
        pub anonymous: bool,
        /// Whether `shoal stop --volumes` keeps this named volume. A change restarts nothing. Default: false.
        pub external: bool,
        /// Makes a persistent volume of this size, which pins the instance to its agent. Not for jobs.
        pub size: Option<Size>,
        /// Mounts this path of the agent. A relative path is in the sandbox.
        pub host: Option<String>,
        /// Mounts this NFS export, as `SERVER:/PATH`. It needs `image`, and `shoal team set --nfs` must allow it. Unless it is
        /// `read_only`, `update` and `unreachable` have the defaults of a persistent volume.
        pub nfs: Option<String>,
        /// The mount options of `nfs`, such as `["vers=4.2"]`.
        pub nfs_options: Vec<String>,
        /// Mounts this secret as a file.
        pub secret: Option<String>,
        /// Mounts this file. Each task gets its own copy. With `source` and `subpath`, a new volume starts with it.
        pub file: Option<File>,
        /// Mounts a directory with these files, by relative path. Each task gets its own copy. A container has at
        /// most 1,000 such files, of 1 MiB in all. With `source`, a new volume starts with them.
        pub files: BTreeMap<String, File>,
        /// The owner of `files` and their directories, as `UID:GID`. Default: the task's user.
        pub files_owner: Option<String>,
        /// Whether the writes to a Compose service's `file` or `files` are disposable. `shoal apply` sets it. A change restarts nothing. Default: false.
        pub scratch: bool,
        /// Mounts files that `shoal apply` has uploaded for a Compose project, as `/NAME@sha256:ID`. It needs `image`
        /// and `read_only`.
        pub bundle: Option<String>,
        /// The permissions of a `secret` file. Default: `"0400"`.
        pub mode: Option<Mode>,
        /// The owner of a `secret` file, as `USER[:GROUP]`. Default: the task's user.
        pub owner: Option<Word>,
        /// Whether a `host`, `source`, `nfs`, `file` or `files` mount is read-only. Default: false.
        pub read_only: bool,
        /// Identifies a persistent or scratch volume. The containers of a pod share volumes of the same name.
        /// Default: derived from `path`.
        pub name: Option<String>,
        /// The kind of disk for a persistent volume. Default: `"root"`, or `"mount"` with `disk_profile`.
        pub disk_type: Option<DiskType>,
        /// The profile that the disk must have.
        pub disk_profile: Option<String>,
        /// The largest `"mount"` disk to take.
        pub max_size: Option<Size>,
        /// Constraints on the disk's `path`, such as `["path =~ /mnt/ssd.*"]`.
        pub disk_constraints: Vec<Constraint>,
    }
}

words! {
    /// A kind of disk.
    pub enum DiskType {
        /// The disk of the agent's work directory.
        Root,
        /// Another disk, which volumes share.
        Path,
        /// Another disk, which one volume takes whole.
        Mount,
    }
}

table! {
    /// A file that is rendered for each task. Set `content` or `source`.
    pub struct Template {
        /// The text. It can contain `{{ port.NAME }}`, `{{ index }}`, `{{ env.NAME }}`, `{{ secret "NAME" }}` and `{{ kv "PATH" }}`.
        pub content: Option<String>,
        /// A file that holds the text, relative to the file that names it.
        pub source: Option<String>,
        /// The permissions of the rendered file. Default: `"0644"`, or `"0400"` if it contains a secret.
        pub mode: Option<Mode>,
        /// The owner of the rendered file, as `USER[:GROUP]`. Default: the task's user.
        pub owner: Option<Word>,
        /// Whether the text is copied unchanged: `{{` has no meaning, nor has `${var.NAME}` in a `source`. Default: false.
        pub verbatim: bool,
    }
}

table! {
    /// Upper bounds above the reserved resources.
    pub struct Limits {
        /// The most CPUs that the task may use, or `"unlimited"`.
        pub cpus: Option<Limit<Cpus>>,
        /// The most memory that the task may use, or `"unlimited"`. Default: `memory`.
        pub memory: Option<Limit<Size>>,
    }
}

words! {
    /// An IPC namespace.
    pub enum Ipc {
        /// A namespace and a `/dev/shm` of its own.
        Private,
        /// Those of the agent. For a container in a pod, those of the pod.
        Shared,
    }
}
