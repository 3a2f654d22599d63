//! Services, jobs and sidecars. Macros declare the keys that they share, so each key has one meaning and one text.

use std::collections::BTreeMap;

use super::check::{Check, Health, Ready};
use super::constraint::Constraint;
use super::container::{Capabilities, Device, Dns, Hook, Pid, Tmpfs, Ulimit, Word};
use super::digest::ImageDigest;
use super::forms::{OneOrMany, Short};
use super::job::{
    CatchUp, Delivery, Event, Overlap, Parameter, RepeatedHour, SkippedHour, UntrustedClock,
};
use super::network::{Network, Port, PortMapping};
use super::policy::{
    Autoscale, Backoff, KillFirst, Pod, Priority, Restart, ServiceEvent, Snapshots, Unreachable,
    Update,
};
use super::scalar::{Cpus, Duration, Instances, Size};
use super::sites::Sites;
use super::task::{Command, EnvValue, Fetch, Image, Ipc, Limits, Template, Volume};

/// Adds the keys of everything that runs a command.
macro_rules! task {
    ($(#[$meta:meta])* pub struct $name:ident { $($keys:tt)* }) => {
        table! {
            $(#[$meta])*
            pub struct $name {
                /// What to run. A string runs in a shell. A list is a program and its arguments, and runs without a
                /// shell. With an image, a list replaces the image's command and follows its entrypoint, as in
                /// `docker run`.
                pub command: Option<Command>,
                /// Arguments for the image's entrypoint, or more arguments for a `command` that is a list.
                pub args: Vec<String>,
                /// The container image, such as `"nginx:1.27"`. Without one, the command runs on the agent's file system.
                pub image: Option<Short<Image>>,
                /// The CPUs to reserve. Default: 0.1.
                pub cpus: Option<Cpus>,
                /// The memory to reserve. Default: `"128MiB"`.
                pub memory: Option<Size>,
                /// The disk space to reserve for the sandbox. Default: none for a service, `"256MiB"` for a job.
                pub disk: Option<Size>,
                /// The user that runs the command. Default: the agent's choice.
                pub user: Option<String>,
                /// Environment variables. A value is a string, or `{ secret = "NAME" }`.
                pub env: BTreeMap<String, EnvValue>,
                /// Files of `NAME=VALUE` lines, relative to the file that names them. A later file overrides an earlier
                /// one, and `env` overrides them all. The values are stored in the clear.
                pub env_file: OneOrMany<String>,
                /// URLs to download into the sandbox before the command starts. Archives are extracted.
                pub fetch: Vec<Short<Fetch>>,
                /// Persistent volumes, host paths and secrets to mount.
                pub volumes: Vec<Volume>,
                /// The GPUs to reserve. Not for lanes. Default: 0.
                pub gpus: Option<u32>,
                /// How far the task may exceed `cpus` and `memory`.
                pub limits: Limits,
                /// The time between SIGTERM and SIGKILL. Default: the agent's setting.
                pub kill_timeout: Option<Duration>,
                /// Whether the command gets a terminal. Default: false.
                pub tty: bool,
                /// The name of a seccomp profile on the agent, or `"unconfined"`. Default: the agent's profile.
                pub seccomp: Option<String>,
                /// The IPC namespace. Default: the agent's setting.
                pub ipc: Option<Ipc>,
                /// The size of `/dev/shm`. It implies `ipc = "private"`.
                pub shm_size: Option<Size>,
                /// Replaces the image's entrypoint, and discards the image's command. `command` and `args` follow it.
                pub entrypoint: Option<Vec<String>>,
                /// The working directory in the image. It is created if it is missing. Default: the image's `WORKDIR`.
                pub working_dir: Option<String>,
                /// The container's hostname. It needs an `image`. Default: the agent's, or an id in a container network.
                pub hostname: Option<String>,
                /// More entries for the image's `/etc/hosts`, such as `{ db = "10.0.0.5" }`. `"host-gateway"` is the agent.
                pub extra_hosts: BTreeMap<String, OneOrMany<String>>,
                /// Empty directories in memory, such as `["/tmp", { path = "/run", size = "16MiB" }]`.
                pub tmpfs: Vec<Short<Tmpfs>>,
                /// Whether the image's files are read-only. Volumes, `tmpfs` and the sandbox stay writable. Default: false.
                pub read_only: bool,
                /// The signal that stops the task, such as `"SIGQUIT"`. Default: the image's `STOPSIGNAL`, or SIGTERM.
                pub stop_signal: Option<Word>,
                /// Limits on each process, with Docker's names and units, such as `{ nofile = 65536 }`.
                pub ulimits: BTreeMap<String, Ulimit>,
                /// Kernel parameters of the task's own network or IPC namespace, such as `{ "net.core.somaxconn" = 1024 }`.
                pub sysctls: BTreeMap<String, Word>,
                /// The Linux capabilities to add and to drop.
                pub capabilities: Capabilities,
                /// Devices for the container, such as `["/dev/ttyUSB0"]`. The agent's `allowed_devices` must list them.
                pub devices: Vec<Short<Device>>,
                /// Whether PID 1 of the container is an init process that forwards signals and reaps orphans. Default: false.
                pub init_process: bool,
                /// More groups for the container's user, as names in the image or as numbers.
                pub groups: Vec<Word>,
                /// The most processes and threads in the container. Default: the agent's setting.
                pub pids_limit: Option<u32>,
                /// The PID namespace that the container joins. Default: one of its own.
                pub pid: Option<Pid>,
                /// Whether the container's programs cannot gain privileges. Default: false.
                pub no_new_privileges: bool,
                /// The container's name servers, search domains and resolver options.
                pub dns: Dns,
                /// Commands that run in order in the container after each start. If one fails, the task fails.
                pub post_start: Vec<Short<Hook>>,
                /// Free-form metadata. Changing a label of a service replaces its instances. The tasks of a job or a
                /// lane find the label `team` in `$SHOAL_LABEL_TEAM`.
                pub labels: BTreeMap<String, String>,
                $($keys)*
            }
        }
    };
}

/// Adds the keys that a service shares with its sidecars.
macro_rules! container {
    ($next:ident, $(#[$meta:meta])* pub struct $name:ident { $($keys:tt)* }) => {
        $next! {
            $(#[$meta])*
            pub struct $name {
                /// The ports, by name. The number of the port `http` is in `$PORT_HTTP`. Default: no port.
                pub ports: BTreeMap<String, Port>,
                /// The health check, or a list of them. An unhealthy instance gets no traffic and is replaced.
                pub health: OneOrMany<Health>,
                /// An informational check. Its result is reported, and never restarts a task.
                pub check: Option<Check>,
                $($keys)*
            }
        }
    };
}

/// Adds the keys that services and jobs share.
macro_rules! workload {
    ($(#[$meta:meta])* pub struct $name:ident { $($keys:tt)* }) => {
        task! {
            $(#[$meta])*
            pub struct $name {
                /// Which agents may run it, such as `["rack == r1", "unique hostname"]`. A job takes only comparisons.
                pub constraints: Vec<Constraint>,
                /// The site whose agents run it, also while they cannot reach a master: the agents with the attribute
                /// `site:NAME`. A job with a site needs a `schedule`, and one of those agents runs each due time.
                pub site: Option<String>,
                /// Deploys it to every site that matches, in a rollout with canary sites and waves. Each site gets the
                /// service `NAME/SITE`, or the job `NAME_SITE`.
                pub sites: Option<Sites>,
                /// `"host"`, `"bridge"`, `"none"`, the name of a CNI network, or a list of such names. Default: `"host"`.
                pub network: OneOrMany<Short<Network>>,
                /// The private networks to join, such as `"shop/default"`. Their tasks reach each other by name, across agents.
                pub private_network: OneOrMany<Short<super::PrivateNetwork>>,
                /// Files that the agent renders before the command starts, by path.
                pub templates: BTreeMap<String, Template>,
                /// Commands that run in order before `command`. If one fails, the task fails.
                pub init: Vec<Command>,
                /// A command that runs in the task before it receives SIGTERM.
                pub pre_stop: Option<Command>,
                /// How long `pre_stop` may run. Default: `"30s"`.
                pub pre_stop_timeout: Option<Duration>,
                $($keys)*
            }
        }
    };
}

container! {
    task,
    /// A sidecar: a container that runs beside each instance of a service, in the same network.
    pub struct Container {
        /// Files that the agent renders before the command starts, by path.
        pub templates: BTreeMap<String, Template>,
    }
}

container! {
    workload,
    /// A long-running process. Shoal keeps its instances running, and replaces them in a rolling update.
    pub struct Service {
        /// The number of instances, or `"all"` for one on every agent that the constraints allow. Default: 1.
        pub instances: Option<Instances>,
        /// How many prepared instances the `site` keeps in reserve, to replace those of failed agents. Default: 0.
        pub standby: Option<u32>,
        /// How long an agent must be silent before the standbys of its `site`, or `snapshots.failover`, replace its
        /// instances. At least `"15s"`. Default: `"30s"`.
        pub takeover_after: Option<Duration>,
        /// Whether the `site` prefers an outage to a second process. The service then runs only under a lease from a
        /// majority of at least three agents. Default: false.
        pub exclusive: bool,
        /// The TCP ports besides `ports` that neighbours in a `private_network` use. An update fails if one of them stops
        /// accepting connections. A change restarts nothing.
        pub expose: Vec<u16>,
        /// The readiness check. An update waits until each new instance passes it.
        pub ready: Option<Ready>,
        /// The time between leaving the routes and `pre_stop` or SIGTERM. Default: `"2s"` with a published port or a
        /// `private_network`.
        pub shutdown_delay: Option<Duration>,
        /// How a rolling update proceeds, and when it rolls back.
        pub update: Update,
        /// Adjusts the number of instances to the load.
        pub autoscale: Option<Autoscale>,
        /// When an instance that has exited is restarted.
        pub restart: Restart,
        /// Whether each instance runs to completion, once for each change of the definition. The deployment, and
        /// the services that depend on this one, wait until it has exited with 0. Default: false.
        pub oneshot: bool,
        /// The delay before a failed instance is restarted.
        pub backoff: Backoff,
        /// What happens to an instance whose agent is unreachable.
        pub unreachable: Unreachable,
        /// Whether a single instance stays on the agent that has its writable host directories. A change restarts nothing.
        /// Default: true.
        pub stay_on_agent: Option<bool>,
        /// Whether a Compose service in the host's network prefers the agent of its project's other such services. A change
        /// restarts nothing. Default: true.
        pub colocate: Option<bool>,
        /// Lets the service preempt services of a lower priority, and be preempted by those of a higher one.
        pub priority: Option<Priority>,
        /// Takes crash-consistent snapshots of its volumes, and keeps them on another agent. Only a change of `failover` restarts it.
        pub snapshots: Option<Snapshots>,
        /// Which instances are stopped first when the service is scaled down. Default: `"youngest"`.
        pub kill_first: Option<KillFirst>,
        /// Services or groups that must be healthy before this service is deployed, such as `["db", "shop/cache"]`.
        /// A job without a schedule runs after them, once for each rollout, and must succeed.
        pub depends_on: Vec<String>,
        /// The entries of `depends_on` that need only have started, and need not be healthy yet.
        pub wait_for_start: Vec<String>,
        /// The role whose quota and reservations the service uses. Default: `"*"`, or `"marathon"` with a persistent volume.
        pub role: Option<String>,
        /// The resources to use: `"*"` for unreserved ones, the service's role for its reservations. Default: both.
        pub resource_roles: Vec<String>,
        /// The events that send a notification, such as `["down", "crash-loop", "recovered"]`. Default: none.
        pub notify: Vec<ServiceEvent>,
        /// The email addresses that receive the notifications, separated by commas.
        pub owner: Option<String>,
        /// The Compose project that deployed the service, for `shoal apply --remove-orphans`. A change restarts nothing.
        pub project: Option<String>,
        /// The build of each image name. `shoal apply` sets this key, and `shoal get` omits it.
        pub digests: BTreeMap<String, ImageDigest>,
        /// More containers in each instance, by name. They make the service a pod.
        pub sidecars: BTreeMap<String, Container>,
        /// The settings of the pod as a whole. This key makes a pod even without sidecars.
        pub pod: Option<Pod>,
    }
}

workload! {
    /// A command that runs to completion: on a schedule, after other jobs, or by `shoal job run`.
    pub struct Job {
        /// A cron expression such as `"0 3 * * *"`, or an ISO 8601 interval such as `"R/2030-01-01T00:00:00Z/PT1H"`.
        /// Without `schedule` and `depends_on`, only `shoal job run` starts the job.
        pub schedule: Option<String>,
        /// The time zone of the schedule, such as `"Europe/Berlin"`. Default: UTC.
        pub timezone: Option<String>,
        /// The job runs each time that all of these jobs have succeeded. A job that a service depends on can also name
        /// services of the same file, which are then deployed before it runs.
        pub depends_on: Vec<String>,
        /// The role whose quota and reservations the runs use. Default: `"*"`.
        pub role: Option<String>,
        /// A run that takes longer is killed and fails. Default: no limit.
        pub timeout: Option<Duration>,
        /// How many times a failed run is retried. Default: 0.
        pub retries: Option<u32>,
        /// The delay before a retry.
        pub backoff: Backoff,
        /// Values for `shoal job run --param NAME=VALUE`, each with its default or `{ required = true }`. The parameter
        /// `target` is in `$PARAM_TARGET`.
        pub parameters: BTreeMap<String, Parameter>,
        /// What happens when a run is due while another is active. Default: `"skip"`.
        pub overlap: Option<Overlap>,
        /// A run that cannot start within this time is skipped. Default: until the next run is due.
        pub start_deadline: Option<Duration>,
        /// Which missed runs start after an outage of the masters. Default: `"last"`, or `"all"` with `start_deadline`.
        pub catch_up: Option<CatchUp>,
        /// What happens to a run whose agent is unreachable. Default: `"at-most-once"`.
        pub delivery: Option<Delivery>,
        /// With `delivery = "local"`, what an agent does while its clock looks wrong. Default: `"run"`.
        pub untrusted_clock: Option<UntrustedClock>,
        /// What happens to a time that daylight saving skips. Default: `"run"`.
        pub skipped_hour: Option<SkippedHour>,
        /// What happens to a time that daylight saving repeats. Default: `"once"`.
        pub repeated_hour: Option<RepeatedHour>,
        /// Fixed host ports that lead into the job's `network`.
        pub port_mappings: Vec<PortMapping>,
        /// Whether the job is paused. Without it, an apply does not undo `shoal job disable`. Default: false.
        pub disabled: bool,
        /// Whether dependent jobs run even if this job fails. Default: false.
        pub allow_failure: bool,
        /// Whether its runs are placed before those of other jobs. Default: false.
        pub high_priority: bool,
        /// Whether a run stays active until its result is reported through the Chronos API. Default: false.
        pub async_completion: bool,
        /// Chronos' `dataProcessingJobType` flag, for clients that read it. Default: false.
        pub data_processing: bool,
        /// The events that send a notification. Default: `["failure", "disabled", "removed"]`.
        pub notify: Option<Vec<Event>>,
        /// The email addresses that receive the notifications, separated by commas.
        pub owner: Option<String>,
        /// The name of the owner.
        pub owner_name: Option<String>,
        /// What the job is for.
        pub description: Option<String>,
    }
}

task! {
    /// Slots that are reserved on agents for short tasks, which `shoal run --lane` starts without a master. `cpus`,
    /// `memory` and `disk` are those of one slot, and no disk is reserved by default. With `command`, callers only
    /// append arguments.
    pub struct Lane {
        /// The number of slots on each agent that `constraints` and `site` allow. Default: 1.
        pub slots: Option<u32>,
        /// Which agents get slots, such as `["rack == r1"]`. Only comparisons are allowed.
        pub constraints: Vec<Constraint>,
        /// Limits the slots to the agents of this site.
        pub site: Option<String>,
        /// `"host"`, `"bridge"`, `"none"` or the name of a CNI network. Default: `"host"`.
        pub network: OneOrMany<Short<Network>>,
        /// The role whose quota the slots count for. Default: `"*"`.
        pub role: Option<String>,
        /// A task that takes longer is killed. Default: `"10m"`.
        pub timeout: Option<Duration>,
    }
}

/// Copies the shared keys between a workload and its own container.
macro_rules! own_container {
    ($name:ident $($key:ident)*) => {
        own_container!($name: command args image cpus memory disk user env env_file fetch volumes gpus limits kill_timeout tty
            seccomp ipc shm_size entrypoint working_dir hostname extra_hosts tmpfs read_only stop_signal ulimits sysctls
            capabilities devices init_process groups pids_limit pid no_new_privileges dns post_start labels $($key)*);
    };
    ($name:ident: $($key:ident)*) => {
        impl $name {
            /// The keys of its own container.
            pub fn container(&self) -> Container {
                let mut container = Container::default();
                $(container.$key.clone_from(&self.$key);)*
                container
            }
        }

        impl From<Container> for $name {
            fn from(container: Container) -> $name {
                $name { $($key: container.$key,)* ..$name::default() }
            }
        }
    };
}

own_container!(Lane);
own_container!(Job templates);
own_container!(Service templates ports health check);
