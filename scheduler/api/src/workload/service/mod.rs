//! Services: replicated long-running tasks, and their update policies.
//!
//! These types hold what the scheduler needs. The rest of a definition is stored in its original format, which only the
//! API layer reads.

pub mod dependencies;
mod mobility;
pub mod pod;
pub mod policy;
pub mod reservation;
pub mod scaling;
pub mod supervision;

use std::fmt;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::base::id::{IdError, TaskId};
use crate::base::time::Timestamp;
use crate::resource::Resources;
use crate::workload::container::image::Image;
use crate::workload::network::{Mapping, Network, Outside};
use crate::workload::service::pod::Pod;
use crate::workload::service::policy::{Offline, Priority, RestartPolicy, Restarts};
use crate::workload::service::reservation::Holding;
use crate::workload::service::scaling::Scaling;
use crate::workload::task::{Command, Demand, Uri};

/// A service's name: a path from the root, such as `/shop/web`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Arc<str>", into = "Arc<str>")]
pub struct ServiceId(Arc<str>);

impl ServiceId {
    /// The maximum length, which keeps task ids within their limit. Ours.
    pub const BYTES: usize = crate::limits::SERVICE_ID_BYTES;

    /// Validates an absolute path.
    ///
    /// # Errors
    /// A message for the user.
    pub fn new(path: &str) -> Result<ServiceId, String> {
        if path.len() > ServiceId::BYTES {
            return Err(format!("is longer than {} bytes", ServiceId::BYTES));
        }
        let segments = path.strip_prefix('/');
        let segments = segments.ok_or_else(|| "does not begin with a slash".to_owned())?;
        match segments.split('/').find(|segment| !is_segment(segment)) {
            None => Ok(ServiceId(Arc::from(path))),
            Some(segment) => Err(format!(
                "has the part '{segment}': lower-case letters, digits, '-' and '.' make one"
            )),
        }
    }

    /// Extracts the service from a task id.
    pub fn of_task(task: &str) -> Option<ServiceId> {
        let (instance, _) = split_task_id(task);
        let (path, _) = instance.rsplit_once(".instance-")?;
        // A path cannot contain an underscore, so each one encodes a slash.
        ServiceId::new(&format!("/{}", path.replace('_', "/"))).ok()
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Its group. `None` in the root group.
    pub fn parent(&self) -> Option<ServiceId> {
        let (group, _) = self.0.rsplit_once('/')?;
        (!group.is_empty()).then(|| ServiceId(Arc::from(group)))
    }

    /// The ids of everything below a group; the root is an empty path.
    pub fn below(group: &str) -> Range<ServiceId> {
        let group = group.trim_end_matches('/');
        // In ASCII, `0` follows `/`.
        let bound = |end: char| ServiceId(Arc::from(format!("{group}{end}")));
        bound('/')..bound('0')
    }

    /// Whether it is below a group, or the group is the root.
    pub fn is_below(&self, group: &str) -> bool {
        let group = group.trim_end_matches('/');
        let rest = self.0.strip_prefix(group);
        rest.is_some_and(|rest| rest.starts_with('/'))
    }
}

/// Source: Marathon, the rule of path segments.
fn is_segment(segment: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_label = |label: &str| {
        !label.is_empty()
            && label.chars().all(plain)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    segment.split('.').all(is_label)
}

impl TryFrom<Arc<str>> for ServiceId {
    type Error = String;

    fn try_from(path: Arc<str>) -> Result<ServiceId, String> {
        ServiceId::new(&path)
    }
}

impl From<ServiceId> for Arc<str> {
    fn from(id: ServiceId) -> Arc<str> {
        id.0
    }
}

impl fmt::Display for ServiceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Identifies an instance. A replacement gets a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct InstanceId {
    /// The service's number, which is never reused.
    pub service: u64,
    /// From 1.
    pub number: u64,
}

impl InstanceId {
    /// The id in Marathon's format: the service's path, then both numbers as a UUID.
    pub fn name(self, service: &ServiceId) -> String {
        let mut name = String::with_capacity(service.as_str().len() + 64);
        let path = service.as_str().trim_start_matches('/').chars();
        name.extend(path.map(|it| if it == '/' { '_' } else { it }));
        name.push_str(".instance-");
        push_uuid(&mut name, self.service, self.number);
        name
    }

    /// The id of its task.
    ///
    /// # Errors
    /// [`IdError`] if the path is too long.
    pub fn task_id(self, service: &ServiceId) -> Result<TaskId, IdError> {
        TaskId::new(&(self.name(service) + "._app.1"))
    }

    /// The instance that an id made by [`InstanceId::name`] or [`InstanceId::task_id`] names.
    pub fn parse(id: &str) -> Option<InstanceId> {
        let (instance, _) = split_task_id(id);
        let (name, numbers) = instance.split_at_checked(instance.len().checked_sub(36)?)?;
        name.strip_suffix(".instance-")?;
        let (service, number) = parse_uuid(numbers)?;
        Some(InstanceId { service, number })
    }
}

/// Splits a task id into the instance id and the container name, and returns an instance id unchanged. It splits from
/// the end, because a container name may start with `instance-`.
pub(crate) fn split_task_id(id: &str) -> (&str, Option<&str>) {
    let task = id.strip_suffix(".1").and_then(|id| id.rsplit_once('.'));
    task.map_or((id, None), |(instance, name)| (instance, Some(name)))
}

/// Two numbers in the form of a UUID.
pub fn uuid(high: u64, low: u64) -> String {
    let mut text = String::with_capacity(36);
    push_uuid(&mut text, high, low);
    text
}

fn push_uuid(text: &mut String, high: u64, low: u64) {
    let bytes = high.to_be_bytes().into_iter().chain(low.to_be_bytes());
    for (at, byte) in bytes.enumerate() {
        if matches!(at, 4 | 6 | 8 | 10) {
            text.push('-');
        }
        for digit in [byte >> 4, byte & 0xf] {
            text.push(char::from(b"0123456789abcdef"[usize::from(digit)]));
        }
    }
}

/// The numbers that [`uuid`] wrote.
pub fn parse_uuid(text: &str) -> Option<(u64, u64)> {
    let (mut bits, mut digits) = (0_u128, 0);
    for byte in text.bytes().filter(|byte| *byte != b'-') {
        bits = (bits << 4) | u128::from(char::from(byte).to_digit(16)?);
        digits += 1;
    }
    (text.len() == 36 && digits == 32).then_some(((bits >> 64) as u64, bits as u64))
}

/// The template for the tasks of a service or a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskTemplate {
    pub command: Command,
    /// The variables that Marathon or Chronos would set. Port variables override them.
    pub context: Vec<(Arc<str>, Arc<str>)>,
    /// The user's variables. In a service, they override all others.
    pub environment: Vec<(Arc<str>, Arc<str>)>,
    /// The default is the agent's user.
    pub user: Option<Arc<str>>,
    /// Excludes a service's ports. Never empty.
    pub resources: Resources,
    /// Fetched into its sandbox.
    pub uris: Vec<Uri>,
    pub constraints: Vec<Constraint>,
    /// Between TERM and KILL.
    pub kill_grace: Option<Duration>,
    /// Without an image, tasks use the host's file system.
    pub image: Option<Image>,
}

/// The compiled definition of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    pub instances: u32,
    /// For a pod, the total of its containers, each of which has its own command.
    pub task: TaskTemplate,
    /// Ports on the agent's machine, in order.
    pub ports: Vec<ServicePort>,
    pub kind: ServiceKind,
    /// An instance is healthy if all of these pass. Without any, a running instance is healthy.
    pub health: Vec<ServiceHealth>,
    /// Must pass once before a deployment counts the instance.
    pub readiness: Option<Readiness>,
    /// An informational check. Mutually exclusive with `readiness`.
    pub check: Option<ServiceCheck>,
    /// The bounds of a rolling update.
    pub upgrade: Upgrade,
    /// The failure criteria and canary steps of an update.
    pub trial: Trial,
    pub backoff: Backoff,
    pub unreachable: Unreachable,
    pub victim: Victim,
    /// Services, and groups of them, that are deployed before it.
    pub dependencies: Vec<Arc<str>>,
    /// A hash of the definition without `instances` and `trial`. If it changes, the instances are replaced.
    pub config: u64,
    /// The whole definition, in its original format.
    pub definition: Bytes,
    /// Caches the decoded `definition`.
    #[serde(skip)]
    pub decoded: crate::memo::Memo,
    /// The containers, if it is a pod.
    pub pod: Option<Box<Pod>>,
    /// The container networks, without port mappings. Empty for the host's network.
    pub networks: Vec<Network>,
    /// Its role, reservations and persistent volumes.
    pub holding: Holding,
    /// The optional settings of its task. The containers of a pod have their own.
    pub demands: Vec<Demand>,
    /// Without a priority, it neither preempts nor is preempted.
    pub priority: Option<Priority>,
    pub restarts: Restarts,
}

impl ServiceSpec {
    /// Whether its instances have persistent volumes. Marathon calls such a service resident.
    pub fn is_resident(&self) -> bool {
        !self.holding.volumes.is_empty()
    }

    /// The demand that lets a disconnected agent restart an instance, if the policy allows that.
    pub fn restart_demand(&self) -> Option<Demand> {
        let (restarts, backoff) = (self.restarts, self.backoff);
        let demand = || Demand::Restart(Arc::new(RestartPolicy { restarts, backoff }));
        (restarts.offline != Offline::Wait).then(demand)
    }

    /// Its priority, 0 by default. Higher priorities are placed first.
    pub fn level(&self) -> i16 {
        self.priority.map_or(0, |priority| priority.level)
    }
}

/// A port of each instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePort {
    /// The service port, for discovery. With `fixed`, it is also the host port.
    pub port: u16,
    /// Used for display and in the names of variables.
    pub name: Option<Arc<str>>,
    /// Whether the host port is `port`. Otherwise it is dynamic.
    pub fixed: bool,
    /// `None` on the host's network.
    pub mapping: Option<Mapping>,
}

impl ServicePort {
    /// The host port that it requests.
    pub fn outside(&self) -> Outside {
        match &self.mapping {
            Some(mapping) => mapping.outside,
            None if self.fixed => Outside::Number(self.port),
            None => Outside::Any,
        }
    }

    /// Whether it uses a host port.
    pub fn has_host_port(&self) -> bool {
        self.outside() != Outside::Nothing
    }
}

/// The property of an agent that a constraint tests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    Hostname,
    Region,
    Zone,
    Attribute(Arc<str>),
}

impl Field {
    /// The field that a constraint names.
    pub fn named(name: &str) -> Field {
        match name {
            "hostname" | "@hostname" => Field::Hostname,
            "@region" => Field::Region,
            "@zone" => Field::Zone,
            name => Field::Attribute(Arc::from(name)),
        }
    }
}

/// A placement constraint. Source: Marathon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    pub field: Field,
    pub rule: Rule,
}

/// A constraint's operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    /// No two instances share a value.
    Unique,
    /// All instances have this value, or by default that of the first instance.
    Cluster(Option<Arc<str>>),
    /// Instances are spread evenly over at least this many values.
    GroupBy(u32),
    /// The pattern matches the whole value.
    Like(Arc<str>),
    /// The pattern does not match the whole value.
    Unlike(Arc<str>),
    /// At most this many instances share a value.
    MaxPer(u32),
    /// The value equals this one.
    Is(Arc<str>),
}

/// The port that a probe connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbePort {
    /// An index into the service's ports.
    Index(u16),
    Number(u16),
}

/// A probe whose port is resolved when the instance is placed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceProbe {
    /// Runs in the instance's sandbox.
    Command(Command),
    Http {
        port: ProbePort,
        /// Begins with a slash.
        path: Arc<str>,
    },
    Tcp {
        port: ProbePort,
    },
    /// The certificate is not verified.
    Https {
        port: ProbePort,
        /// Begins with a slash.
        path: Arc<str>,
    },
}

/// A health check of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceHealth {
    pub probe: ServiceProbe,
    /// The address of its own host that the agent connects to.
    pub host: IpAddr,
    pub pace: crate::check::Pace,
    /// Failures within this time of the start are ignored.
    pub grace: Duration,
    /// The number of consecutive failures after which the instance is replaced. With 0, it never is.
    pub failures: u32,
}

/// An informational check: its result is reported, and never kills the task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCheck {
    pub probe: ServiceProbe,
    pub pace: crate::check::Pace,
}

/// A readiness check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// HTTP or HTTPS.
    pub probe: ServiceProbe,
    pub pace: crate::check::Pace,
    /// The HTTP statuses that mean ready.
    pub statuses: Vec<u16>,
}

/// The bounds of a rolling update, in thousandths of the instance count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The minimum healthy capacity.
    pub minimum: u16,
    /// The maximum surge.
    pub surplus: u16,
}

impl Upgrade {
    /// The minimum number of healthy instances and the maximum total during an update. The maximum always exceeds the
    /// minimum, so that the update can progress.
    pub fn bounds(self, instances: u32) -> (u32, u32) {
        let part = |share: u16| u64::from(instances) * u64::from(share.min(1000));
        let least = part(self.minimum).div_ceil(1000) as u32;
        let most = instances.saturating_add((part(self.surplus) / 1000) as u32);
        (least, most.max(least.saturating_add(1)).max(1))
    }

    /// Whether the desired count is never exceeded, even by instances that are stopping.
    pub fn is_strict(self) -> bool {
        self.minimum == 0 && self.surplus == 0
    }
}

/// Where the number of instances of a service comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceKind {
    /// The definition sets the count.
    Counted,
    /// A system service: one instance on each matching agent, or none if it is scaled to 0.
    Everywhere,
    /// The autoscaler sets the count, unless the service is scaled to 0.
    Scaled(Arc<Scaling>),
}

impl ServiceKind {
    /// Its autoscaling policy.
    pub fn scaling(&self) -> Option<&Arc<Scaling>> {
        match self {
            ServiceKind::Scaled(scaling) => Some(scaling),
            ServiceKind::Counted | ServiceKind::Everywhere => None,
        }
    }
}

/// The failure criteria and canary steps of an update. By default an update never fails, as in Marathon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// How many new instances may fail. `None` is unlimited.
    pub failures: Option<u32>,
    /// The time limit of the update.
    pub limit: Option<Duration>,
    /// How long an instance must be continuously healthy to count as updated.
    pub watch: Duration,
    pub verdict: Verdict,
    /// The canary steps, in ascending order. The update pauses after each until it is promoted.
    pub stops: Vec<Share>,
    /// The batch size. The next batch starts automatically when all of this one have passed `watch`.
    pub batch: Option<Share>,
}

/// The action after a failed update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Rolls back the whole deployment.
    #[default]
    Undo,
    /// Pauses the deployment until an operator acts.
    Pause,
    /// An update fails at the first failure of a new instance. Creating and scaling the service are not watched.
    /// Requires format level 2.
    Guarded {
        /// Replaces [`Trial::watch`] during an update.
        watch: Duration,
        /// Whether a failed update pauses. Otherwise it is rolled back.
        pauses: bool,
    },
}

impl Verdict {
    /// Whether a failed update pauses. Otherwise it is rolled back.
    pub fn pauses(self) -> bool {
        match self {
            Verdict::Undo => false,
            Verdict::Pause => true,
            Verdict::Guarded { pauses, .. } => pauses,
        }
    }
}

/// An absolute or relative number of instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Share {
    Count(u32),
    /// In thousandths. Rounds down, to at least one instance.
    Part(u16),
}

impl Share {
    /// Resolves it against a total, which it never exceeds.
    pub fn of(self, instances: u32) -> u32 {
        match self {
            Share::Count(count) => count.min(instances),
            Share::Part(part) => {
                let part = u64::from(instances) * u64::from(part.min(1000)) / 1000;
                (part as u32).max(1).min(instances)
            }
        }
    }
}

impl Trial {
    /// The next canary step after `proved` updated instances. `None` if no step is left.
    pub fn stop_after(&self, proved: u32, instances: u32) -> Option<u32> {
        let mut stops = self.stops.iter().map(|share| share.of(instances));
        stops.find(|stop| *stop > proved && *stop < instances)
    }

    /// The next canary step or the end of the next batch, whichever comes first.
    pub fn next_after(&self, proved: u32, instances: u32) -> Option<u32> {
        let batch = self.batch.map(|share| share.of(instances).max(1));
        let batch = batch.map(|batch| proved.saturating_add(batch));
        let next = batch.into_iter().chain(self.stop_after(proved, instances));
        next.min().filter(|next| *next < instances)
    }

    /// Whether the update continues without promotion once `count` instances are updated.
    pub fn goes_on(&self, count: u32, instances: u32) -> bool {
        let mut stops = self.stops.iter().map(|share| share.of(instances));
        self.batch.is_some() && !stops.any(|stop| stop == count)
    }
}

/// Exponential backoff after failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    /// The initial delay.
    pub first: Duration,
    /// The multiplier, in thousandths.
    pub factor: u32,
    /// The maximum delay.
    pub most: Duration,
}

impl Backoff {
    /// The delay that follows `last`, which is zero before the first failure.
    pub fn after(self, last: Duration) -> Duration {
        if last.is_zero() {
            return self.first.min(self.most);
        }
        let longer = last.as_nanos().saturating_mul(u128::from(self.factor)) / 1000;
        let longer = Duration::from_nanos(u64::try_from(longer).unwrap_or(u64::MAX));
        longer.min(self.most)
    }
}

/// What to do about an instance whose agent cannot be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unreachable {
    /// Waits for the agent indefinitely.
    Wait,
    /// Starts a replacement, and kills the surplus instance if the agent returns.
    Replace {
        /// The time until the replacement starts.
        inactive: Duration,
        /// The time until the instance is expunged.
        expunge: Duration,
    },
}

/// Which instance a scale-down kills first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Victim {
    /// The one that was placed last.
    Youngest,
    /// The one that was placed first.
    Oldest,
}

/// A deployment's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DeploymentId(pub u64);

impl DeploymentId {
    /// Parses the `Display` format.
    pub fn parse(text: &str) -> Option<DeploymentId> {
        let (high, low) = parse_uuid(text)?;
        (high == 0).then_some(DeploymentId(low))
    }
}

impl fmt::Display for DeploymentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&uuid(0, self.0))
    }
}

/// The result of a change to services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployed {
    pub deployment: DeploymentId,
    /// The new version of every changed service.
    pub version: Timestamp,
}

/// Why a services command was refused. The state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum ServiceRefusal {
    #[error("service {0} does not exist")]
    NotFound(ServiceId),
    #[error("deployment {0} does not exist")]
    NoDeployment(DeploymentId),
    /// A concurrent request changed the service.
    #[error("service '{0}' was just changed by another request")]
    Changed(ServiceId),
    /// A service and a group of others would have one path.
    #[error("{0} cannot be both a service and a group of services; rename one of them")]
    Clash(ServiceId),
    /// A request to resume a running deployment, or to pause a paused one.
    #[error("deployment {0} {state}", state = deployment_state(.1))]
    NotSo(DeploymentId, Arc<str>),
    /// Other deployments are under way for the same services.
    #[error("deployments are in progress for the same services")]
    Locked(Vec<DeploymentId>),
    #[error("services have cyclic dependencies: {0}")]
    Cycle(Arc<str>),
    /// The change would exceed a limit.
    #[error("the existing {what} plus those of this change would exceed the limit of {limit}")]
    TooMany {
        /// The kind of object, in the plural.
        what: Arc<str>,
        limit: u64,
    },
    /// An app would become a pod, or a pod an app.
    #[error("only a native file can add the first sidecar to service {0}, or remove its last")]
    OtherKind(ServiceId),
    /// Marathon's API, or a ledger below level 3, cannot change what is reserved for an instance.
    #[error(
        "service '{0}' has persistent volumes or would get some; to change its volumes or resources, apply a native \
         file, after `shoal upgrade finalize` if the cluster was upgraded"
    )]
    Resident(ServiceId),
    /// A change of volumes does not fit, or would lose data.
    #[error("{0}")]
    Volume(Arc<str>),
    /// An exclusive service would have more than one instance.
    #[error("service '{0}' is exclusive, so it cannot have more than one instance")]
    Exclusive(ServiceId),
}

/// The text to display for [`ServiceRefusal::NotSo`]. The stored text is part of the ledger's hash, so it is fixed.
fn deployment_state(stored: &str) -> &str {
    match stored {
        "stands still already" => "is already paused",
        "goes on by itself" => "is not paused",
        other => other,
    }
}

impl ServiceRefusal {
    /// Whether the request lost a race, and can be retried against the current state.
    pub fn is_race(&self) -> bool {
        matches!(self, ServiceRefusal::Changed(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_follow_the_rule_of_marathon() {
        for good in ["/a", "/a/b-1", "/a.b/c", "/0"] {
            assert!(ServiceId::new(good).is_ok(), "{good}");
        }
        let long = format!("/{}", "a".repeat(ServiceId::BYTES));
        for bad in [
            "", "/", "a", "/A", "/a/", "/-a", "/a-", "/a..b", "/a_b", &long,
        ] {
            assert!(ServiceId::new(bad).is_err(), "{bad}");
        }
        let id = ServiceId::new("/a/b/c").unwrap();
        assert!(id.is_below("/a") && id.is_below("/a/b") && id.is_below("/"));
        assert!(!id.is_below("/a/b/c") && !id.is_below("/a/bc"));
        for other in ["/a", "/a-b", "/a/b", "/a/b/c", "/a/b.c", "/a0", "/b"] {
            let other = ServiceId::new(other).unwrap();
            for group in ["", "/", "/a", "/a/b"] {
                let is_in = ServiceId::below(group).contains(&other);
                assert_eq!(is_in, other.is_below(group), "{other} in '{group}'");
            }
        }
        let groups = std::iter::successors(Some(id), ServiceId::parent);
        let groups: Vec<String> = groups.map(|id| id.to_string()).collect();
        assert_eq!(groups, ["/a/b/c", "/a/b", "/a"]);
    }

    #[test]
    fn an_instance_id_round_trips_through_its_task_id() {
        let service = ServiceId::new("/shop/web").unwrap();
        let id = InstanceId {
            service: 5,
            number: u64::MAX,
        };
        let task = id.task_id(&service).unwrap();
        let expected = "shop_web.instance-00000000-0000-0005-ffff-ffffffffffff._app.1";
        assert_eq!(task.as_str(), expected);
        assert_eq!(InstanceId::parse(task.as_str()), Some(id));
        assert_eq!(ServiceId::of_task(task.as_str()), Some(service.clone()));
        assert_eq!(InstanceId::parse(&id.name(&service)), Some(id));
        for bad in ["a.1.2", "a.instance-x._app.1", "a.instance-"] {
            assert_eq!(InstanceId::parse(bad), None, "{bad}");
        }
        let longest = ServiceId::new(&format!("/{}", "a".repeat(ServiceId::BYTES - 1))).unwrap();
        assert!(id.task_id(&longest).is_ok());
        let deployment = DeploymentId(7);
        assert_eq!(
            DeploymentId::parse(&deployment.to_string()),
            Some(deployment)
        );
    }

    #[test]
    fn update_bounds_always_allow_progress() {
        let bounds = |minimum, surplus, instances| Upgrade { minimum, surplus }.bounds(instances);
        assert_eq!(bounds(1000, 1000, 3), (3, 6));
        assert_eq!(bounds(1000, 0, 3), (3, 4));
        assert_eq!(bounds(500, 0, 3), (2, 3));
        assert_eq!(bounds(0, 0, 1), (0, 1));
        assert_eq!(bounds(0, 0, 0), (0, 1));
    }

    #[test]
    fn canary_steps_scale_with_the_instance_count() {
        let trial = Trial {
            stops: vec![Share::Count(1), Share::Part(500), Share::Part(1000)],
            ..Trial::default()
        };
        let stops = |instances| {
            let mut proved = Some(0);
            let next = std::iter::from_fn(|| {
                proved = trial.stop_after(proved?, instances);
                proved
            });
            next.collect::<Vec<u32>>()
        };
        assert_eq!(stops(10), [1, 5]);
        assert_eq!(stops(2), [1]);
        assert_eq!(stops(1), []);
        assert_eq!(Share::Part(1).of(10), 1);
        assert_eq!(Share::Part(1).of(0), 0);
    }

    #[test]
    fn backoff_grows_to_its_maximum() {
        let backoff = Backoff {
            first: Duration::from_secs(1),
            factor: 1500,
            most: Duration::from_secs(2),
        };
        let first = backoff.after(Duration::ZERO);
        let second = backoff.after(first);
        assert_eq!(second, Duration::from_millis(1500));
        assert_eq!(backoff.after(second), Duration::from_secs(2));
    }
}
