//! The messages on the keeper's socket. A frame is a 32-bit little-endian length and that many bytes of `postcard`.
//!
//! A client sends [`Request::Hello`] first. Responses come in order, each with the number of its request. After
//! [`Request::Subscribe`], task events are interleaved with them. A *key* is the client's name for a task.
//!
//! Released type names are frozen. These are their counterparts in the OCI runtime specification:
//!
//! - [`Spec`], [`Identity`] and [`Limit`]: `process`, with its `user` and `rlimits`.
//! - [`Confinement`] and [`Group`]: `linux.namespaces`, `linux.cgroupsPath` and `linux.resources`.
//! - [`Seclusion`]: the other security settings, such as `process.capabilities` and `linux.seccomp`.
//! - [`Root`] and [`Part`]: `root`, with its `mounts`, devices, and masked and read-only paths.
//! - [`Fixture`]: `mounts` and `linux.sysctl`, applied before `pivot_root`.

pub(crate) mod blocking;
mod framing;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use crate::protocol::framing::{FrameError, Frames, frame};

/// The latest protocol version. A keeper outlives its agent, so it may speak an older one.
pub const VERSION: u32 = 11;
/// The first version with [`Request::Confine`].
pub const CONFINES: u32 = 2;
/// The first version with [`Request::Seclude`].
pub const SECLUDES: u32 = 3;
/// The first version with [`Seclusion::root`] and [`Seclusion::network`].
pub const ROOTS: u32 = 4;
/// The first version with [`Request::Upgrade`].
pub const UPGRADES: u32 = 5;
/// The first version with [`Request::Account`].
pub const ACCOUNTS: u32 = 6;
/// The first version with [`Request::Stack`].
pub const STACKS: u32 = 7;
/// The first version with [`Request::Terminate`].
pub const TERMINATES: u32 = 8;
/// The first version with [`Request::Launch`].
pub const LAUNCHES: u32 = 8;
/// The first version with [`Part::Cgroup`].
pub const CGROUP_NAMESPACES: u32 = 9;
/// The first version with devices, hostnames, read-only roots, sysctls and file modes.
pub const CONTAINER_SETTINGS: u32 = 9;
/// The first version with [`Request::Lease`].
pub const LEASES: u32 = 10;
/// The first version with [`Part::Confined`] and [`Part::PidNamespace`].
pub const CONFINED_CONTAINERS: u32 = 11;
/// Where cgroups are mounted, on the host and in a container.
pub const CGROUP_MOUNT: &str = "/sys/fs/cgroup";
/// A root whose directory has this file outlives its process, so it is mounted without `volatile`.
pub const KEPT_ROOT: &str = "kept.json";
/// The name of the socket in the keeper's directory.
pub const SOCKET: &str = "keeper.sock";

/// A message from a client. New variants must be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Must be the first request.
    Hello {
        /// The highest version that the client speaks.
        version: u32,
    },
    /// Start a process. If the key is known, nothing starts, and the response has that task's state.
    Spawn { key: String, spec: Box<Spec> },
    /// Signal all processes in a task's cgroups or, if it has none, its process group.
    Signal {
        key: String,
        /// 1 to 64.
        signal: u8,
    },
    /// Return the state of all tasks.
    List,
    /// Return the state of all tasks, and then send each change.
    Subscribe,
    /// Forget a task that has ended, so that its key may be used again.
    Forget { key: String },
    /// Stop all tasks with TERM, and KILL after the grace period. The keeper then exits, which closes the connection.
    Shutdown { grace_ms: u64 },
    /// Like [`Request::Spawn`], with cgroups, rlimits and namespaces.
    Confine {
        key: String,
        spec: Box<Spec>,
        confinement: Confinement,
    },
    /// Like [`Request::Confine`], with sandboxing.
    Seclude {
        key: String,
        spec: Box<Spec>,
        confinement: Confinement,
        seclusion: Box<Seclusion>,
    },
    /// Execute another binary, keeping the pid and the tasks. Success closes all connections; only a failure has a
    /// response.
    Upgrade {
        /// A path in the keeper's mount namespace.
        program: String,
    },
    /// Report each later exit of a child as [`Body::Accounted`].
    Account {
        /// The cgroup files to read, at most [`crate::limits::ACCOUNT_FILES`]. They replace those of earlier requests.
        files: Vec<String>,
    },
    /// Mount the overlay of a [`Root`] in advance. Its directory may be renamed before the start. This is a hint that
    /// replaces the previous one, and the response is always [`Body::Done`].
    Stack {
        /// As [`Root::folder`]. No process may have used its current contents.
        folder: String,
        /// As [`Root::layers`].
        layers: u32,
    },
    /// Send TERM to all processes of a task, and KILL to those that outlast the grace period. The task runs until the
    /// last of them has exited. A repeated request sends no second TERM, and can only shorten the grace period.
    Terminate {
        key: String,
        /// The grace period, in milliseconds.
        grace_ms: u64,
    },
    /// The same as [`Request::Seclude`], with a [`Runtime`].
    Launch {
        key: String,
        spec: Box<Spec>,
        /// Its cgroups and limits.
        confinement: Confinement,
        /// Its sandboxing.
        seclusion: Box<Seclusion>,
        /// Its output, stop signal and IPC namespace.
        runtime: Runtime,
    },
    /// Set or renew the lease of a task, which need not have started yet. The task then also dies with the keeper.
    Lease { key: String, deadlines: Deadlines },
}

/// The end of a lease, on `CLOCK_BOOTTIME`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadlines {
    /// From then on the task is terminated, and cannot start.
    pub term_at: Duration,
    /// When it is killed.
    pub kill_at: Duration,
}

impl Request {
    /// The version that a keeper must speak to understand it.
    pub fn since(&self) -> u32 {
        match self {
            Request::Hello { .. }
            | Request::Spawn { .. }
            | Request::Signal { .. }
            | Request::List
            | Request::Subscribe
            | Request::Forget { .. }
            | Request::Shutdown { .. } => 1,
            Request::Confine { .. } => CONFINES,
            Request::Seclude { seclusion, .. } | Request::Launch { seclusion, .. }
                if seclusion
                    .parts()
                    .any(|it| matches!(it, Part::Confined { .. } | Part::PidNamespace(_))) =>
            {
                CONFINED_CONTAINERS
            }
            Request::Seclude { seclusion, .. } | Request::Launch { seclusion, .. }
                if seclusion.has_container_settings() =>
            {
                CONTAINER_SETTINGS
            }
            // An older keeper would ignore these fields, and leave the process with the host's files and network.
            Request::Seclude { seclusion, .. }
                if seclusion.root.is_some() || seclusion.network.is_some() =>
            {
                ROOTS
            }
            Request::Seclude { .. } => SECLUDES,
            Request::Upgrade { .. } => UPGRADES,
            Request::Account { .. } => ACCOUNTS,
            Request::Stack { .. } => STACKS,
            Request::Terminate { .. } => TERMINATES,
            Request::Launch { .. } => LAUNCHES,
            Request::Lease { .. } => LEASES,
        }
    }

    /// Replaces [`Part::Cgroup`] with the host's cgroups, for a keeper below [`CGROUP_NAMESPACES`].
    pub fn share_host_cgroups(&mut self) {
        if let Request::Seclude { seclusion, .. } | Request::Launch { seclusion, .. } = self {
            for part in seclusion.root.iter_mut().flat_map(|root| &mut root.parts) {
                if matches!(part, Part::Cgroup { .. }) {
                    *part = Part::host_cgroups();
                }
            }
        }
    }

    /// The closest request that a keeper of release 0.1 understands. It still needs a newer one if a terminal or an IPC
    /// namespace would be lost.
    #[must_use]
    pub fn downgraded(self) -> Request {
        if let Request::Terminate { key, .. } = self {
            return Request::Signal { key, signal: 15 };
        }
        if let Request::Launch { runtime, .. } = &self
            && (runtime.ipc.is_some() || matches!(runtime.output, Output::Terminal { .. }))
        {
            return self;
        }
        let Request::Launch {
            key,
            spec,
            confinement,
            seclusion,
            ..
        } = self
        else {
            return self;
        };
        Request::Seclude {
            key,
            spec,
            confinement,
            seclusion,
        }
    }
}

/// What a container runtime provides for a process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runtime {
    /// How its output reaches [`Spec::stdout`] and [`Spec::stderr`].
    pub output: Output,
    /// Replaces TERM in a termination. If the first process handles it, no other process receives it.
    pub stop_signal: Option<u8>,
    /// Overrides the IPC namespace that follows from [`Confinement::private`].
    pub ipc: Option<IpcNamespace>,
}

/// What the standard output and error of a process are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Output {
    /// The log files themselves.
    #[default]
    Files,
    /// Two FIFOs, which the keeper copies to the log files.
    Pipes,
    /// A pseudo-terminal, which the keeper copies to [`Spec::stdout`]. It is the standard input, too.
    Terminal {
        /// Its height.
        rows: u16,
        /// Its width.
        columns: u16,
    },
}

/// The IPC namespace of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpcNamespace {
    /// A new one.
    New,
    /// The one that the keeper finds at this path.
    At(String),
}

/// A process to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spec {
    /// A path, or a name that is looked up in the `PATH` of `environment`.
    pub program: String,
    /// Includes `argv[0]`.
    pub arguments: Vec<String>,
    /// The complete environment. The keeper adds only `SHOAL_TASK_KEY`.
    pub environment: Vec<(String, String)>,
    /// The absolute path of the working directory.
    pub directory: String,
    /// The absolute path of the file to which standard output is appended.
    pub stdout: String,
    /// The absolute path of the file to which standard error is appended.
    pub stderr: String,
    /// `None` keeps the keeper's user.
    pub identity: Option<Identity>,
    pub umask: u32,
}

/// The cgroups, rlimits and namespaces of a process and its descendants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confinement {
    /// One cgroup in each hierarchy. They are created for the task, and removed when it ends.
    pub groups: Vec<Group>,
    /// Sets `no_new_privs`, so that setuid programs gain no privileges.
    pub no_new_privileges: bool,
    pub limits: Vec<Limit>,
    /// If set, the process gets new PID, mount, IPC and UTS namespaces, with these mounts in order.
    pub private: Option<Vec<Mount>>,
}

/// The sandboxing of a process, in addition to its [`Confinement`]. Without a `root`, each of `writes`, `filter` and
/// `fixtures` implies `no_new_privs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seclusion {
    /// `None` keeps the default capabilities of its user.
    pub capabilities: Option<Capabilities>,
    /// If set, Landlock allows writes only to these paths, which must exist. File permissions still apply.
    pub writes: Option<Vec<Place>>,
    /// A seccomp BPF program, or empty for none. From the highest bit, an instruction has 16 bits of opcode, 8 for each
    /// jump and 32 of operand.
    pub filter: Vec<u64>,
    /// Applied in order, in a new mount namespace.
    pub fixtures: Vec<Fixture>,
    /// Gives it a network namespace with only a loopback interface.
    pub no_network: bool,
    /// If set, it runs in a user namespace that maps ids 0 to 65535 to the host's ids from this one. [`Spec::identity`]
    /// holds host ids in that range.
    pub users: Option<u32>,
    /// `None` keeps the host's root file system.
    pub root: Option<Root>,
    /// `None` keeps the host's network namespace.
    pub network: Option<OwnNetwork>,
}

impl Seclusion {
    /// The parts of its root, if it has one.
    pub fn parts(&self) -> impl Iterator<Item = &Part> {
        self.root.iter().flat_map(|root| &root.parts)
    }

    fn has_container_settings(&self) -> bool {
        let is_new =
            |it: &Fixture| matches!(it, Fixture::FileWithMode { .. } | Fixture::Sysctl { .. });
        self.fixtures.iter().any(is_new)
            || self.parts().any(|it| {
                matches!(
                    it,
                    Part::Device { .. } | Part::Hostname(_) | Part::ReadOnly { .. }
                )
            })
    }
}

/// A network namespace that the agent has created for a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnNetwork {
    /// The absolute path of the namespace file.
    pub space: String,
    /// Set in a new UTS namespace.
    pub hostname: String,
}

/// A container's root file system. It is mounted in the container's mount namespace, and unmounted with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    /// A directory that only the keeper's user can enter, as an absolute path without symlinks. Its subdirectory `root`
    /// holds the files, or is the overlay's mount point.
    pub folder: String,
    /// The number of overlay layers. The symlinks `0`, `1` and so on in the directory lead to them, topmost first.
    /// `changes` is the upper directory and `work` the work directory. With 0, `root` holds the files.
    pub layers: u32,
    /// The uid and gid of the mount points and parent directories that are created.
    pub owner: u32,
    /// Applied in order.
    pub parts: Vec<Part>,
}

/// A mount, file or setting of a [`Root`]. Paths and symlinks resolve inside that root. Missing parents are created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// A bind mount from the host.
    Bind {
        /// An absolute host path without symlinks.
        source: String,
        target: String,
        /// Whether a missing mount point is created as a directory.
        is_folder: bool,
        read_only: bool,
    },
    /// A mount of a virtual file system.
    System {
        /// The file system type, such as `proc`.
        kind: String,
        target: String,
        /// Names and values, as in mount(8).
        options: Vec<(String, String)>,
        /// `MOUNT_ATTR_*` bits.
        flags: u32,
    },
    /// A symlink. Its path must not exist.
    Link { path: String, to: String },
    /// A directory, unless the path exists.
    Folder { path: String, mode: u32 },
    /// Makes a path read-only if it exists, like OCI's `readonlyPaths`.
    Fixed { path: String },
    /// Masks a path if it exists, like OCI's `maskedPaths`.
    Hidden { path: String },
    /// The process' own v2 cgroup, read-only at [`CGROUP_MOUNT`], as the root of a new cgroup namespace.
    Cgroup {
        /// Its directory on the host.
        source: String,
    },
    /// A new device node, which replaces a file at its path.
    Device {
        path: String,
        /// Its file type and permissions, as in `st_mode`.
        mode: u32,
        /// Its major and minor number, as in `st_rdev`.
        number: u64,
        /// Its user and group.
        owner: (u32, u32),
    },
    /// The hostname in the process' own UTS namespace.
    Hostname(String),
    /// Makes the root's own files read-only, so it comes last. Mounts stay as they are.
    ReadOnly {
        /// The directories that stay writable.
        except: Vec<String>,
    },
    /// Root in the container is not trusted. This part comes first: it checks the mount points of the others.
    Confined {
        /// The one of [`Confinement::groups`] that enforces the rules for devices.
        cgroup: String,
        /// The only devices that the process may open or create.
        devices: Vec<DeviceRule>,
    },
    /// The PID namespace at this path, for a process without [`Confinement::private`].
    PidNamespace(String),
}

/// Permission to read a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceRule {
    /// Whether it is a block device.
    pub is_block: bool,
    /// Its major number.
    pub major: u32,
    /// Its minor number, or `None` for all.
    pub minor: Option<u32>,
    /// Whether the process may also write to it.
    pub may_write: bool,
    /// Whether the process may create a node for it.
    pub may_create: bool,
}

impl Part {
    /// All cgroups of the host, read-only.
    pub fn host_cgroups() -> Part {
        Part::Bind {
            source: CGROUP_MOUNT.to_owned(),
            target: CGROUP_MOUNT.to_owned(),
            is_folder: true,
            read_only: true,
        }
    }
}

/// A mount, file or sysctl in a process' own namespaces. Paths are absolute and have no symlinks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fixture {
    /// A recursive bind mount.
    Bind {
        source: String,
        /// Must exist, and be a directory exactly if the source is one.
        target: String,
        read_only: bool,
    },
    /// An empty tmpfs.
    Memory {
        /// An existing directory.
        target: String,
        /// Names and values, as in tmpfs(5).
        options: Vec<(String, String)>,
    },
    /// A new file with mode 0400.
    File {
        /// A path that does not exist.
        path: String,
        bytes: Vec<u8>,
        /// Its user and group, or else the keeper's.
        owner: Option<(u32, u32)>,
    },
    /// A [`Fixture::File`] with other permissions.
    FileWithMode {
        /// A path that does not exist.
        path: String,
        bytes: Vec<u8>,
        /// Its user and group, or else the keeper's.
        owner: Option<(u32, u32)>,
        /// Its permission bits.
        mode: u32,
    },
    /// A kernel parameter. The client ensures that it belongs to a namespace of the process.
    Sysctl {
        /// Its name, with dots.
        name: String,
        /// What is written to its file.
        value: String,
    },
}

/// Capability sets, as bit masks indexed by the kernel's capability numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// No `exec` can grant a capability outside this set.
    pub bounding: u64,
    /// The effective, permitted, inheritable and ambient sets, for any user. `None` keeps the user's defaults.
    pub effective: Option<u64>,
}

/// A path to which Landlock allows writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// Everything below this directory, except the creation of device nodes.
    Folder(String),
    File(String),
}

/// An rlimit. Source: setrlimit(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// An `RLIMIT_*` number.
    pub resource: u32,
    /// `u64::MAX` means unlimited.
    pub soft: u64,
    /// The ceiling for the soft limit.
    pub hard: u64,
}

/// The arguments of mount(2).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub source: String,
    /// An absolute path.
    pub target: String,
    /// The file system type.
    pub kind: String,
    /// `MS_*` bits.
    pub flags: u32,
    /// The `data` argument.
    pub options: String,
}

/// A cgroup. Its settings are pairs of a file name and a value, and are written in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Its absolute path. The parent is created if it is missing, and removed when it is unused.
    pub folder: String,
    /// The parent's settings, which are written first.
    pub around: Vec<(String, String)>,
    /// Settings that are written before the process starts.
    pub values: Vec<(String, String)>,
    /// Settings that are written after `exec`. The keeper blocks until then, so a CPU limit would delay it.
    pub later: Vec<(String, String)>,
}

/// The user and groups of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// The supplementary groups.
    pub groups: Vec<u32>,
}

/// A task's key and state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub key: String,
    pub state: State,
}

/// The state of a task. Times are nanoseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    Running {
        /// Also the id of its process group.
        pid: u32,
        since: i64,
    },
    Ended {
        end: End,
        /// When the keeper observed the exit.
        at: i64,
    },
    /// No process was ever started.
    NotStarted { failure: Failure, at: i64 },
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// It exited with this code.
    Code(u8),
    /// This signal killed it.
    Signal(u8),
    /// It was not a child of this keeper, or it exited with 0 during the keeper's shutdown.
    Unknown,
    /// It failed after an OOM kill in the task. Amounts are bytes.
    OutOfMemory {
        /// The limit that it reached, or 0 if the host ran out of memory.
        limit: u64,
        /// Its peak usage.
        used: u64,
    },
    /// It failed after the pids controller had refused it a process or a thread.
    OutOfProcesses {
        /// The value of `pids.max`.
        limit: u64,
        exit: Exit,
    },
}

/// The wait status of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    /// It exited with this code.
    Code(u8),
    /// This signal killed it.
    Signal(u8),
}

/// Why no process was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// The program could not be executed; the cause is also in the task's stderr.
    Exec(String),
    /// A step before `exec` failed.
    Setup(String),
}

/// A response or an event from the keeper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The number of the request on this connection, from 1. Events have 0.
    pub request: u64,
    pub body: Body,
}

/// The content of an [`Answer`]. New variants must be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    Hello {
        /// The negotiated version.
        version: u32,
        /// The keeper's pid.
        pid: u32,
        /// The keeper is shutting down. The client must wait for the next one.
        stopping: bool,
    },
    /// The response to a spawn, or an event.
    Task(Task),
    /// The response to a list or a subscription, sorted by key.
    Tasks(Vec<Task>),
    /// The request succeeded, or there was nothing to do.
    Done,
    /// The key is unknown, or its task is not running.
    NoSuchTask,
    /// The request failed for this reason.
    Refused(String),
    /// The keeper is shutting down. The client must repeat the request with the next one.
    Ending,
    /// An exit event with the task's resource usage. The usage is sent once, and is not journaled.
    Accounted(Task, Account),
}

/// The resource usage of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The usage of its first process.
    pub spent: Spent,
    /// The name and the first 2,048 bytes of each requested cgroup file that exists.
    pub files: Vec<(String, String)>,
}

/// The resource usage of a process and the children that it has reaped. Source: getrusage(2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// CPU time in user mode.
    pub user: Duration,
    /// CPU time in the kernel.
    pub system: Duration,
    /// The largest resident size of any one of the processes.
    pub peak_bytes: u64,
    /// Block device reads.
    pub read_bytes: u64,
    /// Block device writes.
    pub written_bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_decoded_from_any_chunking() {
        let requests = [
            Request::Hello { version: 1 },
            Request::Signal {
                key: "a".into(),
                signal: 15,
            },
            Request::List,
        ];
        let mut bytes = Vec::new();
        for request in &requests {
            bytes.extend(frame(request).unwrap());
        }
        for step in 1..bytes.len() {
            let mut frames = Frames::default();
            let mut seen = Vec::new();
            for piece in bytes.chunks(step) {
                frames.push(piece);
                while let Some(request) = frames.take::<Request>().unwrap() {
                    seen.push(request);
                }
            }
            assert_eq!(seen, requests);
        }
    }

    #[test]
    fn garbage_is_an_error() {
        let mut frames = Frames::default();
        frames.push(&[0xff; 64]);
        assert_eq!(
            frames.take::<Request>(),
            Err(FrameError::TooLong(0xffff_ffff))
        );
        let mut frames = Frames::default();
        frames.push(&[1, 0, 0, 0, 0x77]);
        assert!(matches!(
            frames.take::<Request>(),
            Err(FrameError::Malformed(_))
        ));
    }
}
