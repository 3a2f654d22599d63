//! What is said on the keeper's socket: frames of a length (four bytes, little endian) and that many
//! bytes of `postcard`.
//!
//! A client says [`Request::Hello`] first. Requests are answered in order, each answer with the number
//! of its request; changes of tasks come in between, once subscribed.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use crate::framing::{FrameError, Frames, frame};

/// The version of this protocol; a keeper outlives the agent that started it, so it may be older.
pub const VERSION: u32 = 11;
/// Since this version there is [`Request::Confine`].
pub const CONFINES: u32 = 2;
/// Since this version there is [`Request::Seclude`].
pub const SECLUDES: u32 = 3;
/// Since this version there are [`Seclusion::root`] and [`Seclusion::network`].
pub const ROOTS: u32 = 4;
/// Since this version there is [`Request::Upgrade`].
pub const UPGRADES: u32 = 5;
/// Since this version there is [`Request::Account`].
pub const ACCOUNTS: u32 = 6;
/// Since this version there is [`Request::Stack`].
pub const STACKS: u32 = 7;
/// Since this version there is [`Request::Terminate`].
pub const TERMINATES: u32 = 8;
/// Since this version there is [`Request::Launch`].
pub const LAUNCHES: u32 = 8;
/// Since this version there is [`Part::Cgroup`].
pub const CGROUP_NAMESPACES: u32 = 9;
/// Since this version there are devices, hostnames, read-only roots, sysctls and file modes.
pub const CONTAINER_SETTINGS: u32 = 9;
/// Since this version there is [`Request::Lease`].
pub const LEASES: u32 = 10;
/// Since this version there are [`Part::Confined`] and [`Part::PidNamespace`].
pub const CONFINED_CONTAINERS: u32 = 11;
/// Where cgroups are mounted, on the host and in a container.
pub const CGROUP_MOUNT: &str = "/sys/fs/cgroup";
/// A root whose directory has this file outlives its process, so it is mounted without `volatile`.
pub const KEPT_ROOT: &str = "kept.json";
/// The name of the socket in the keeper's folder.
pub const SOCKET: &str = "keeper.sock";

/// From client to keeper. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Once, first.
    Hello {
        /// The highest version that the client speaks.
        version: u32,
    },
    /// Start a process; a key that is known is not started again, and the answer says how it is.
    Spawn {
        /// The client's name for the task.
        key: String,
        /// What to start.
        spec: Box<Spec>,
    },
    /// Send a signal to a task's process group.
    Signal {
        /// Which task.
        key: String,
        /// 1 to 64.
        signal: u8,
    },
    /// Say how all tasks are.
    List,
    /// Say how all tasks are, and each change from here on.
    Subscribe,
    /// Forget a task that has ended, so that its key may be used again.
    Forget {
        /// Which.
        key: String,
    },
    /// End all tasks, then the keeper: TERM, and KILL after the grace. The connection ends with it.
    Shutdown {
        /// In milliseconds.
        grace_ms: u64,
    },
    /// The same as a spawn, of a process that is held.
    Confine {
        /// The client's name for the task.
        key: String,
        /// What to start.
        spec: Box<Spec>,
        /// By what it is held.
        confinement: Confinement,
    },
    /// The same, of a process that has to do without more.
    Seclude {
        /// The client's name for the task.
        key: String,
        /// What to start.
        spec: Box<Spec>,
        /// By what it is held.
        confinement: Confinement,
        /// What else it does without.
        seclusion: Box<Seclusion>,
    },
    /// Go on as another program, with the same process and tasks. All connections end with it, and the next one is
    /// to that program; an answer says why the keeper goes on as it is.
    Upgrade {
        /// The path of the program, as the keeper finds it.
        program: String,
    },
    /// Tell of the end of each child by [`Body::Accounted`] from here on.
    Account {
        /// What is read of its control groups; at most [`crate::limits::ACCOUNT_FILES`] names. The latest request counts.
        files: Vec<String>,
    },
    /// A process may soon come whose [`Root`] is this folder, by whatever name: its layers are put together ahead. Only
    /// a hint, of which the latest counts; the answer is [`Body::Done`] whatever comes of it.
    Stack {
        /// As [`Root::folder`]; no process has had it as it is.
        folder: String,
        /// As [`Root::layers`].
        layers: u32,
    },
    /// Send TERM to all processes of a task, and KILL to those that outlast the grace period. The task runs until the
    /// last of them has exited. A repeated request sends no second TERM, and can only shorten the grace period.
    Terminate {
        /// The client's name for the task.
        key: String,
        /// The grace period, in milliseconds.
        grace_ms: u64,
    },
    /// The same as [`Request::Seclude`], with a [`Runtime`].
    Launch {
        /// The client's name for the task.
        key: String,
        /// What to start.
        spec: Box<Spec>,
        /// Its cgroups and limits.
        confinement: Confinement,
        /// Its sandboxing.
        seclusion: Box<Seclusion>,
        /// Its output, stop signal and IPC namespace.
        runtime: Runtime,
    },
    /// Set or renew the lease of a task, which need not have started yet. The task then also dies with the keeper.
    Lease {
        /// The client's name for the task.
        key: String,
        /// When the lease ends.
        deadlines: Deadlines,
    },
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
            // An older one would not see them, and leave the process the machine's files and network.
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
    /// A path, or a word that is looked up in the PATH of `environment`.
    pub program: String,
    /// What the program sees, its own name first.
    pub arguments: Vec<String>,
    /// Everything that it sees, apart from the marker that the keeper adds.
    pub environment: Vec<(String, String)>,
    /// Where it starts; absolute.
    pub directory: String,
    /// Its output is appended to this file; absolute.
    pub stdout: String,
    /// Its errors are appended to this file; absolute.
    pub stderr: String,
    /// Under whom it runs; the keeper's own where absent.
    pub identity: Option<Identity>,
    /// The file mode bits that it takes away by default.
    pub umask: u32,
}

/// What holds a process, and everything that it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confinement {
    /// Control groups that are made for it and removed after its end, one in each hierarchy.
    pub groups: Vec<Group>,
    /// Whether it and all that it starts can only lose rights from here on: programs that run as their
    /// owner do not.
    pub no_new_privileges: bool,
    /// Limits of the kernel.
    pub limits: Vec<Limit>,
    /// It has namespaces of its own for processes, mounts, shared memory and the machine's name; and then
    /// this is mounted there, in order.
    pub private: Option<Vec<Mount>>,
}

/// What a process does without, beside what a [`Confinement`] keeps from it, and what it sees instead. Without a root,
/// places, a filter or fixtures imply `no_new_privs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seclusion {
    /// Its rights of root; those that its user has without it.
    pub capabilities: Option<Capabilities>,
    /// It writes to these places only, as far as its user may; wherever that may without it. Each is there.
    pub writes: Option<Vec<Place>>,
    /// A program for the kernel that decides over its system calls; it makes all of them if this is empty. Each
    /// number has an instruction's code in its highest 16 bits, then 8 bits for each of its jumps, and 32 for its
    /// operand.
    pub filter: Vec<u64>,
    /// What it finds at paths of its own, set up in order in a mount namespace of its own.
    pub fixtures: Vec<Fixture>,
    /// Its network is its own loopback.
    pub no_network: bool,
    /// Users and groups from 0 to 65535 are to it those that the machine knows from this one on: as root it is root
    /// nowhere else. Its identity is among them, as the machine knows that.
    pub users: Option<u32>,
    /// The files that it sees as all that there are; those of the machine without.
    pub root: Option<Root>,
    /// The network that it is in; that of the machine without.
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

/// A network that was made for a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnNetwork {
    /// The file that holds its namespace; absolute.
    pub space: String,
    /// What the process finds as the name of its machine.
    pub hostname: String,
}

/// Files of a process' own. They are put together in its mount namespace, and are gone with that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    /// A folder that only the keeper's user can look into, absolute and without links. The files are in its folder
    /// `root`, or are seen there as long as the process runs.
    pub folder: String,
    /// So many folders are seen as one: those that `0`, `1` and so on in the folder link to, the first on top. What the
    /// process changes is kept in `changes`, and the kernel needs `work` for that. With 0 `root` has the files.
    pub layers: u32,
    /// User and group of what is made on the way to the parts.
    pub owner: u32,
    /// What is found there beside the files, in order.
    pub parts: Vec<Part>,
}

/// Something that is found in a [`Root`] beside its own files. Paths are from there, and links are followed within it.
/// What is missing on the way is made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// What the machine has.
    Bind {
        /// There; absolute and without links.
        source: String,
        /// Here.
        target: String,
        /// Whether that is a folder, if it has to be made.
        is_folder: bool,
        /// Whether it cannot be changed here.
        read_only: bool,
    },
    /// A file system of the kernel's.
    System {
        /// Its kind, as `proc`.
        kind: String,
        /// Where.
        target: String,
        /// Names and values, as mount(8) has them.
        options: Vec<(String, String)>,
        /// The kernel's attributes of a mount.
        flags: u32,
    },
    /// A link, where nothing is.
    Link {
        /// Where.
        path: String,
        /// To what.
        to: String,
    },
    /// A folder, if nothing is there.
    Folder {
        /// Where.
        path: String,
        /// Its mode.
        mode: u32,
    },
    /// What is there cannot be changed, if something is.
    Fixed {
        /// Where.
        path: String,
    },
    /// What is there cannot be seen, if something is.
    Hidden {
        /// Where.
        path: String,
    },
    /// The process' own v2 cgroup, read-only at [`CGROUP_MOUNT`], as the root of a new cgroup namespace.
    Cgroup {
        /// Its directory on the host.
        source: String,
    },
    /// A new device node, which replaces a file at its path.
    Device {
        /// Its path.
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

/// Something that a process finds at a path where others do not. Paths are absolute and without links.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fixture {
    /// What is at one path is at another one, too.
    Bind {
        /// What.
        source: String,
        /// Where; it is there, and as much a folder as the source.
        target: String,
        /// Whether it cannot be changed there.
        read_only: bool,
    },
    /// An empty folder in memory.
    Memory {
        /// Where; a folder.
        target: String,
        /// Names and values, as tmpfs(5) has them.
        options: Vec<(String, String)>,
    },
    /// A new file that only its owner reads.
    File {
        /// Where; nothing is there.
        path: String,
        /// What is in it.
        bytes: Vec<u8>,
        /// User and group; the keeper's own where absent.
        owner: Option<(u32, u32)>,
    },
    /// A [`Fixture::File`] with other permissions.
    FileWithMode {
        /// A path that does not exist.
        path: String,
        /// Its content.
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

/// Capabilities, each the bit of its number in the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// No program can give it others.
    pub bounding: u64,
    /// It has these from the first, whoever its user is; what that user has without it.
    pub effective: Option<u64>,
}

/// Where a process may write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// To all that is below this folder; it makes no devices there.
    Folder(String),
    /// To this file.
    File(String),
}

/// A limit of the kernel on a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// The kernel's number of what is limited.
    pub resource: u32,
    /// What holds; the highest number is no limit.
    pub soft: u64,
    /// Up to where the process may raise it.
    pub hard: u64,
}

/// Something to mount, as mount(2) takes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// What.
    pub source: String,
    /// Where; absolute.
    pub target: String,
    /// The kind of file system.
    pub kind: String,
    /// The kernel's flags.
    pub flags: u32,
    /// Of the file system.
    pub options: String,
}

/// A control group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Its folder; absolute. The one around it is made if it is missing, and removed if nobody uses it.
    pub folder: String,
    /// What to write into which file of the one around it before that, in order.
    pub around: Vec<(String, String)>,
    /// What to write into which of its files, in order.
    pub values: Vec<(String, String)>,
    /// The same once the process has begun: whatever keeps it from a processor would hold up the keeper,
    /// which waits for that.
    pub later: Vec<(String, String)>,
}

/// A user, in numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The user.
    pub uid: u32,
    /// Its main group.
    pub gid: u32,
    /// Its further groups.
    pub groups: Vec<u32>,
}

/// A task and how it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The client's name for it.
    pub key: String,
    /// How it is.
    pub state: State,
}

/// How a task is. Times are nanoseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// Its process runs.
    Running {
        /// The process, and its group.
        pid: u32,
        /// Since when.
        since: i64,
    },
    /// Its process ended.
    Ended {
        /// How.
        end: End,
        /// When that was seen.
        at: i64,
    },
    /// No process was ever started.
    NotStarted {
        /// Why.
        failure: Failure,
        /// When.
        at: i64,
    },
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// By itself, with this code.
    Code(u8),
    /// By a signal.
    Signal(u8),
    /// While no keeper watched.
    Unknown,
    /// Not well, and the kernel killed processes of it because it had no memory left. In bytes.
    OutOfMemory {
        /// The limit that it reached, or 0 if the host ran out of memory.
        limit: u64,
        /// What it had at most.
        used: u64,
    },
    /// Not well, and the kernel had refused it a process or a thread.
    OutOfProcesses {
        /// How many it may have.
        limit: u64,
        /// How it ended.
        exit: Exit,
    },
}

/// What a parent is told of the end of its child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    /// By itself, with this code.
    Code(u8),
    /// By a signal.
    Signal(u8),
}

/// Why no process was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// The program could not be executed; the cause is also in the task's stderr.
    Exec(String),
    /// Something before that failed.
    Setup(String),
}

/// From keeper to client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The place of the request on this connection, from 1; 0 is a change that was subscribed to.
    pub request: u64,
    /// What.
    pub body: Body,
}

/// What a keeper says. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// To a hello.
    Hello {
        /// The version that is spoken from here on.
        version: u32,
        /// The keeper's process.
        pid: u32,
        /// It is about to end: ask its successor.
        stopping: bool,
    },
    /// To a spawn, or a change.
    Task(Task),
    /// To a list or a subscription, by key.
    Tasks(Vec<Task>),
    /// It was done, or there was nothing to do.
    Done,
    /// No task of that key is there, or it is not in the state for that.
    NoSuchTask,
    /// It is not done.
    Refused(String),
    /// To a spawn: the keeper is about to end and starts nothing; ask its successor.
    Ending,
    /// A change: a task has ended, and has used this. It is said once, and is not in the journal.
    Accounted(Task, Account),
}

/// What a task has used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// By its first process.
    pub spent: Spent,
    /// By its control groups: the files that were asked for and are there, each with its first 2 048 bytes.
    pub files: Vec<(String, String)>,
}

/// What a process has used, with the children that it waited for. Source: getrusage(2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// Of a processor, in programs.
    pub user: Duration,
    /// The same, in the kernel.
    pub system: Duration,
    /// The most that one of them had in memory.
    pub peak_bytes: u64,
    /// From disks.
    pub read_bytes: u64,
    /// To disks.
    pub written_bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_cut_wherever_they_arrive() {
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
