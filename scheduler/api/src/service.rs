//! Services: tasks that are to run for ever, so many of each, and how one is replaced by a newer one.
//!
//! What lives here is what a scheduler must understand of a service. The rest of its definition is kept in
//! the words of the dialect that it was written in, which only the border reads.

use std::fmt;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::holding::Holding;
use crate::id::{IdError, TaskId};
use crate::image::Image;
use crate::network::{Mapping, Network, Outside};
use crate::pod::Pod;
use crate::resource::Resources;
use crate::scaling::Scaling;
use crate::standing::{Offline, Priority, RestartPolicy, Restarts};
use crate::task::{Command, Demand, Uri};
use crate::time::Timestamp;

/// A service's name: a path from the root, such as `/shop/web`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Arc<str>", into = "Arc<str>")]
pub struct ServiceId(Arc<str>);

impl ServiceId {
    /// Bytes in it, so that its tasks' ids stay within their bound. Ours.
    pub const BYTES: usize = crate::limits::SERVICE_ID_BYTES;

    /// Reads a path from the root.
    ///
    /// # Errors
    /// What is wrong with it, for people.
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

    /// The service that a task is of, by the task's id.
    pub fn of_task(task: &str) -> Option<ServiceId> {
        let (instance, _) = parts(task);
        let (path, _) = instance.rsplit_once(".instance-")?;
        // A path has no such line, so that each stands for a slash.
        ServiceId::new(&format!("/{}", path.replace('_', "/"))).ok()
    }

    /// The path.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The group that it is in; none where that is the root.
    pub fn parent(&self) -> Option<ServiceId> {
        let (group, _) = self.0.rsplit_once('/')?;
        (!group.is_empty()).then(|| ServiceId(Arc::from(group)))
    }

    /// The ids of everything below a group; the root is an empty path.
    pub fn below(group: &str) -> Range<ServiceId> {
        let group = group.trim_end_matches('/');
        // The character after a slash is a zero.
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

/// One instance of a service, in one life: whoever takes its place is another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct InstanceId {
    /// The service's number, which is never given twice.
    pub service: u64,
    /// From 1.
    pub number: u64,
}

impl InstanceId {
    /// The id in the form of Marathon: the service's path, and what looks like a UUID.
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
        let (instance, _) = parts(id);
        let (name, numbers) = instance.split_at_checked(instance.len().checked_sub(36)?)?;
        name.strip_suffix(".instance-")?;
        let (service, number) = parse_uuid(numbers)?;
        Some(InstanceId { service, number })
    }
}

/// The id of an instance, and which of its tasks is meant, by the id of either. A container may have the name of what
/// stands before an instance's numbers.
pub(crate) fn parts(id: &str) -> (&str, Option<&str>) {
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

/// What each task of a service or a job is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskTemplate {
    /// What it runs.
    pub command: Command,
    /// What the dialect says of the service; the ports' variables win over these.
    pub context: Vec<(Arc<str>, Arc<str>)>,
    /// What its author wrote, which wins over everything.
    pub environment: Vec<(Arc<str>, Arc<str>)>,
    /// Under which user; the agent's own where absent.
    pub user: Option<Arc<str>>,
    /// What it uses beside its ports; never empty.
    pub resources: Resources,
    /// Fetched into its sandbox.
    pub uris: Vec<Uri>,
    /// Where it may be.
    pub constraints: Vec<Constraint>,
    /// Between TERM and KILL.
    pub kill_grace: Option<Duration>,
    /// The image whose files it sees; those of its machine without.
    pub image: Option<Image>,
}

/// What a service wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    /// How many instances.
    pub instances: u32,
    /// What each is. Of a pod: what all of its containers are together, which run other commands than this one.
    pub task: TaskTemplate,
    /// Ports on the agent's machine, in order.
    pub ports: Vec<ServicePort>,
    /// Where that number comes from.
    pub kind: ServiceKind,
    /// How an instance is known to be healthy: by all of these. A running one is where there are none.
    pub health: Vec<ServiceHealth>,
    /// What an instance must show once before a deployment counts it.
    pub readiness: Option<Readiness>,
    /// What is told of each instance, and nothing follows from; not beside `readiness`.
    pub check: Option<ServiceCheck>,
    /// How instances are replaced by those of a newer definition.
    pub upgrade: Upgrade,
    /// When that has failed, and where it stops.
    pub trial: Trial,
    /// How long a service waits that fails again and again.
    pub backoff: Backoff,
    /// What to do about an instance whose agent cannot be reached.
    pub unreachable: Unreachable,
    /// Which instance goes first when there are too many.
    pub victim: Victim,
    /// Services, and groups of them, that are deployed before it.
    pub dependencies: Vec<Arc<str>>,
    /// Stands for all of it but the number of instances and the trial: where it is another, instances are replaced.
    pub config: u64,
    /// All of it, in the words that it was written in.
    pub definition: Bytes,
    /// Caches the decoded `definition`.
    #[serde(skip)]
    pub decoded: crate::memo::Memo,
    /// What runs together, if an instance is more than one task.
    pub pod: Option<Box<Pod>>,
    /// Networks that each instance has for itself, without ports; it is in that of its machine if there are none.
    pub networks: Vec<Network>,
    /// On what terms instances have what they use.
    pub holding: Holding,
    /// What else each asks of its agent, unless it is a pod.
    pub demands: Vec<Demand>,
    /// Who makes room for its instances, and for whom these do; nobody without.
    pub priority: Option<Priority>,
    /// When what has ended is not started again.
    pub restarts: Restarts,
}

impl ServiceSpec {
    /// Whether its instances come back to volumes that wait for them.
    pub fn is_resident(&self) -> bool {
        !self.holding.volumes.is_empty()
    }

    /// What has the agent of an instance start that again by itself, if it is to.
    pub fn restart_demand(&self) -> Option<Demand> {
        let (restarts, backoff) = (self.restarts, self.backoff);
        let demand = || Demand::Restart(Arc::new(RestartPolicy { restarts, backoff }));
        (restarts.offline != Offline::Wait).then(demand)
    }

    /// The higher it is the sooner its instances have a place.
    pub fn level(&self) -> i16 {
        self.priority.map_or(0, |priority| priority.level)
    }
}

/// A port of each instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePort {
    /// By which others find the service; the port on the machine, too, where that is `fixed`.
    pub port: u16,
    /// For people and variables.
    pub name: Option<Arc<str>>,
    /// Whether the machine's port has that number; any free one otherwise.
    pub fixed: bool,
    /// How it is had in networks of the instance's own; absent where that is in its machine's.
    pub mapping: Option<Mapping>,
}

impl ServicePort {
    /// The port of the machine that it wants.
    pub fn outside(&self) -> Outside {
        match &self.mapping {
            Some(mapping) => mapping.outside,
            None if self.fixed => Outside::Number(self.port),
            None => Outside::Any,
        }
    }

    /// Whether it has a port of the machine.
    pub fn is_of_machine(&self) -> bool {
        self.outside() != Outside::Nothing
    }
}

/// What of an agent a constraint looks at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    /// The name of its machine.
    Hostname,
    /// Its region.
    Region,
    /// Its zone.
    Zone,
    /// The attribute of that name.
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

/// Where an instance may be. Source: Marathon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// What is looked at.
    pub field: Field,
    /// How.
    pub rule: Rule,
}

/// How a value is held against those of the other instances, or against a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    /// Each instance has another one.
    Unique,
    /// All have this one, or that of the first.
    Cluster(Option<Arc<str>>),
    /// The instances are spread evenly over so many values at least.
    GroupBy(u32),
    /// It matches the pattern as a whole.
    Like(Arc<str>),
    /// It does not.
    Unlike(Arc<str>),
    /// At most so many instances have one value.
    MaxPer(u32),
    /// It is this one.
    Is(Arc<str>),
}

/// Where an instance listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbePort {
    /// At its port of that place in the list.
    Index(u16),
    /// At this one.
    Number(u16),
}

/// How an instance is looked at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceProbe {
    /// By a command in its sandbox.
    Command(Command),
    /// By HTTP.
    Http {
        /// Where.
        port: ProbePort,
        /// Begins with a slash.
        path: Arc<str>,
    },
    /// By a connection.
    Tcp {
        /// Where.
        port: ProbePort,
    },
    /// By HTTP over TLS; any certificate will do.
    Https {
        /// Where.
        port: ProbePort,
        /// Begins with a slash.
        path: Arc<str>,
    },
}

/// When an instance is healthy, and how often it may not be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceHealth {
    /// How.
    pub probe: ServiceProbe,
    /// By which address of its own its machine is asked.
    pub host: IpAddr,
    /// When.
    pub pace: crate::check::Pace,
    /// Failures so soon after its start do not count.
    pub grace: Duration,
    /// After so many in a row it is replaced; never with 0.
    pub failures: u32,
}

/// How an instance is looked at for those who want to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCheck {
    /// How.
    pub probe: ServiceProbe,
    /// When.
    pub pace: crate::check::Pace,
}

/// What an instance answers once it is ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// How it is asked: by HTTP, or by HTTPS.
    pub probe: ServiceProbe,
    /// When.
    pub pace: crate::check::Pace,
    /// Any of these.
    pub statuses: Vec<u16>,
}

/// How instances are replaced, in thousandths of their number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// So many stay healthy.
    pub minimum: u16,
    /// There are at most so many more.
    pub surplus: u16,
}

impl Upgrade {
    /// At least so many are healthy, and at most so many there, while instances are replaced. Where the two
    /// leave no room to begin, there is one more.
    pub fn bounds(self, instances: u32) -> (u32, u32) {
        let part = |share: u16| u64::from(instances) * u64::from(share.min(1000));
        let least = part(self.minimum).div_ceil(1000) as u32;
        let most = instances.saturating_add((part(self.surplus) / 1000) as u32);
        (least, most.max(least.saturating_add(1)).max(1))
    }

    /// Whether there are never more than are wanted, not even while one ends.
    pub fn is_strict(self) -> bool {
        self.minimum == 0 && self.surplus == 0
    }
}

/// Where the number of instances of a service comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceKind {
    /// Its author says it.
    Counted,
    /// There is one on each agent that its constraints allow; none where its author wants none.
    Everywhere,
    /// There are as many as it needs; none where its author wants none.
    Scaled(Arc<Scaling>),
}

impl ServiceKind {
    /// By what it scales itself, if it does.
    pub fn scaling(&self) -> Option<&Arc<Scaling>> {
        match self {
            ServiceKind::Scaled(scaling) => Some(scaling),
            ServiceKind::Counted | ServiceKind::Everywhere => None,
        }
    }
}

/// By what an update is judged, and where it stops. The default judges nothing, as Marathon does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// So many instances of the newer definition may fail; any number where absent.
    pub failures: Option<u32>,
    /// It takes that long at most.
    pub limit: Option<Duration>,
    /// An instance counts once it has served for that long without a break.
    pub watch: Duration,
    /// What becomes of an update that has failed.
    pub verdict: Verdict,
    /// So many are replaced at first; it goes on when somebody says so. Each is more than the one before.
    pub stops: Vec<Share>,
    /// So many are replaced at once, and the next follow by themselves when all of these have proved themselves.
    pub batch: Option<Share>,
}

/// What becomes of an update that has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Everything that its deployment changes is made what it was.
    #[default]
    Undo,
    /// It stops where it is until somebody says more.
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

/// A part of the instances of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Share {
    /// So many.
    Count(u32),
    /// So many thousandths, and one at least.
    Part(u16),
}

impl Share {
    /// How many of so many.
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
    /// How many are to be of the newer definition when so many of them have proved themselves; `None` is all.
    pub fn stop_after(&self, proved: u32, instances: u32) -> Option<u32> {
        let mut stops = self.stops.iter().map(|share| share.of(instances));
        stops.find(|stop| *stop > proved && *stop < instances)
    }

    /// The same with the end of the next batch, whichever comes first.
    pub fn next_after(&self, proved: u32, instances: u32) -> Option<u32> {
        let batch = self.batch.map(|share| share.of(instances).max(1));
        let batch = batch.map(|batch| proved.saturating_add(batch));
        let next = batch.into_iter().chain(self.stop_after(proved, instances));
        next.min().filter(|next| *next < instances)
    }

    /// Whether it goes on by itself once so many are of the newer definition.
    pub fn goes_on(&self, count: u32, instances: u32) -> bool {
        let mut stops = self.stops.iter().map(|share| share.of(instances));
        self.batch.is_some() && !stops.any(|stop| stop == count)
    }
}

/// How long a service waits after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    /// After the first.
    pub first: Duration,
    /// After each further one so many thousandths of the last wait.
    pub factor: u32,
    /// At most.
    pub most: Duration,
}

impl Backoff {
    /// The wait that follows one of `last`; zero is none so far.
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
    /// Wait until it can.
    Wait,
    /// Start another one, and end it should it come back.
    Replace {
        /// After that long another one is started.
        inactive: Duration,
        /// After that long it is given up.
        expunge: Duration,
    },
}

/// Which instance goes first when there are too many.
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
    /// Reads what its display writes.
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

/// What a change of services brought.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployed {
    /// What brings it about.
    pub deployment: DeploymentId,
    /// The version of all that was changed.
    pub version: Timestamp,
}

/// Why services are not changed. Nothing was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum ServiceRefusal {
    /// There is no such service.
    #[error("service {0} does not exist")]
    NotFound(ServiceId),
    /// There is no such deployment.
    #[error("deployment {0} does not exist")]
    NoDeployment(DeploymentId),
    /// Somebody else changed it at the same time.
    #[error("service '{0}' was just changed by another request")]
    Changed(ServiceId),
    /// A service and a group of others would have one path.
    #[error("{0} cannot be both a service and a group of services; rename one of them")]
    Clash(ServiceId),
    /// A deployment that goes on by itself is to go on, or one that has stopped is to stop.
    #[error("deployment {0} {state}", state = deployment_state(.1))]
    NotSo(DeploymentId, Arc<str>),
    /// Other deployments are under way for the same services.
    #[error("deployments are in progress for the same services")]
    Locked(Vec<DeploymentId>),
    /// Services wait for each other.
    #[error("services have cyclic dependencies: {0}")]
    Cycle(Arc<str>),
    /// There are too many of something.
    #[error("the existing {what} plus those of this change would exceed the limit of {limit}")]
    TooMany {
        /// Of what.
        what: Arc<str>,
        /// How many there may be.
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
    /// Whether somebody else was faster, so that the same may be asked again of what there is then.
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
    fn an_instance_is_known_by_its_task() {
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
    fn an_upgrade_always_has_room_to_begin() {
        let bounds = |minimum, surplus, instances| Upgrade { minimum, surplus }.bounds(instances);
        assert_eq!(bounds(1000, 1000, 3), (3, 6));
        assert_eq!(bounds(1000, 0, 3), (3, 4));
        assert_eq!(bounds(500, 0, 3), (2, 3));
        assert_eq!(bounds(0, 0, 1), (0, 1));
        assert_eq!(bounds(0, 0, 0), (0, 1));
    }

    #[test]
    fn an_update_stops_where_it_is_to() {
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
    fn waits_grow_to_a_bound() {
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
