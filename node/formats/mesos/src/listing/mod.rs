//! The v0 read endpoints that tools still use: `/version`, `/flags`, `/state` and a master's
//! smaller listings.
//!
//! The data comes from a [`Source`], which the node implements over the ledger. The output is
//! streamed in chunks. [`crate::operator`] has the v1 equivalents.

pub(crate) mod entry;
mod registry;
mod roles;
pub(crate) mod stream;
mod summary;
mod tasks;
pub(crate) mod values;

pub use registry::{Outside, registry};
pub use roles::{RoleEntry, role_entries, roles};
pub use summary::state_summary;
pub use tasks::{TaskQuery, tasks};
pub use values::{Allocations, Sum};

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::constraint::RoleConstraints;
use shoal_api::maintenance::InverseOffer;
use shoal_api::offer::Offer;
use shoal_api::operation::Change;
use shoal_api::task::Exit;
use shoal_api::{
    AgentId, AgentInfo, ContainerId, FrameworkId, FrameworkInfo, Quota, Reason, Resource,
    Resources, Role, TaskSpec, TaskState, Timestamp, Unavailability, UpdateId, Weight,
};

use crate::json::{Message as _, write};
use crate::master::{self, MASTER_CAPABILITIES, MESOS_VERSION, Master};
use crate::proto::v1;
use crate::resources;
use stream::Stream;

/// Build information. Its strings may be empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct Build<'a> {
    /// The build date, formatted.
    pub date: &'a str,
    /// The build date, as a timestamp.
    pub time: Timestamp,
    /// The branch of the source.
    pub branch: &'a str,
    /// The commit of the source.
    pub sha: &'a str,
}

/// The responding master, and its view of the cluster.
#[derive(Clone, Debug)]
pub struct Identity<'a> {
    /// The responding master.
    pub master: Master,
    /// The leader, if there is one.
    pub leader: Option<Master>,
    /// The cluster's name; may be empty, and is then left out.
    pub cluster: &'a str,
    /// When the answering process started.
    pub started: Timestamp,
    /// When the leader's process started, if known.
    pub leader_started: Option<Timestamp>,
    /// When the leader was elected.
    pub elected: Option<Timestamp>,
    /// The node's settings, sorted by name. They are omitted if empty.
    pub flags: &'a [(&'a str, String)],
    /// Its build.
    pub build: Build<'a>,
}

/// Whether an agent has a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It has a session.
    Connected,
    /// It has no session, but its lease is still valid.
    Disconnected,
    /// Its lease has expired. It is counted, but not listed.
    Unreachable,
}

/// An agent to list.
#[derive(Clone, Debug)]
pub struct AgentEntry<'a> {
    /// Its id.
    pub id: AgentId,
    /// Its description and resources.
    pub info: &'a AgentInfo,
    /// Whether it has a session.
    pub presence: Presence,
    /// When it was first seen.
    pub registered: Timestamp,
    /// When its newest session began, if it is not its first.
    pub reregistered: Option<Timestamp>,
    /// Whether it takes no new work.
    pub deactivated: bool,
    /// Its drain, if it has one.
    pub drain: Option<DrainEntry>,
    /// The resources allocated to its tasks.
    pub used: Allocations,
    /// The resources offered to frameworks.
    pub offered: Allocations,
    /// The roles that are hidden from the caller. Their resources count only in totals.
    pub hidden: BTreeSet<Role>,
}

impl AgentEntry<'_> {
    /// Its resources, except those reserved for hidden roles.
    pub fn shown_resources(&self) -> Cow<'_, Resources> {
        if self.hidden.is_empty() {
            return Cow::Borrowed(&self.info.resources);
        }
        let role = |resource: &Resource| resource.terms.as_ref()?.role().cloned();
        let is_shown = |r: &Resource| role(r).is_none_or(|role| !self.hidden.contains(&role));
        Cow::Owned(self.info.resources.filter(is_shown))
    }

    /// The allocations in `of`, except those of hidden roles.
    pub fn shown_allocations(&self, of: &Allocations) -> Vec<v1::Resource> {
        let is_hidden = |role: &str| self.hidden.iter().any(|hidden| hidden.as_str() == role);
        let mut list = resources::of_roles(of);
        list.retain(|resource| {
            let allocation = resource.allocation_info.as_ref();
            !allocation.is_some_and(|allocation| is_hidden(allocation.role()))
        });
        list
    }

    /// Whether it can be offered.
    pub fn is_active(&self) -> bool {
        self.presence == Presence::Connected && !self.deactivated
    }
}

/// The draining of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainEntry {
    /// Whether the drain is complete.
    pub is_over: bool,
    /// The maximum time between TERM and KILL.
    pub grace: Option<Duration>,
    /// Whether the agent is marked as gone once it is empty.
    pub mark_gone: bool,
    /// When it began.
    pub since: Timestamp,
}

/// A framework to list.
#[derive(Clone, Debug)]
pub struct FrameworkEntry<'a> {
    /// Its id.
    pub id: &'a FrameworkId,
    /// As subscribed.
    pub info: &'a FrameworkInfo,
    /// Its offer constraints.
    pub constraints: &'a [RoleConstraints],
    /// Whether it has a stream.
    pub connected: bool,
    /// The time of its first subscription.
    pub registered: Timestamp,
    /// The time of its latest subscription, if it has resubscribed.
    pub reregistered: Option<Timestamp>,
    /// When it was removed, if it was.
    pub unregistered: Option<Timestamp>,
    /// The resources allocated to its tasks.
    pub used: Allocations,
    /// The resources offered to it.
    pub offered: Allocations,
}

/// A task to list.
#[derive(Clone, Debug)]
pub struct TaskEntry<'a> {
    /// Its framework.
    pub framework: &'a FrameworkId,
    /// Its definition.
    pub spec: &'a TaskSpec,
    /// Where it runs.
    pub agent: AgentId,
    /// The address of that agent, if it is known.
    pub address: Option<IpAddr>,
    /// Its sandbox.
    pub container: ContainerId,
    /// The role that its resources are allocated to.
    pub role: &'a Role,
    /// Its state, as its framework sees it.
    pub state: TaskState,
    /// Its status updates, in order.
    pub statuses: Vec<StatusEntry<'a>>,
    /// When it was launched, or found.
    pub launched: Timestamp,
    /// Whether to omit its commands, their environment and its data.
    pub hides_values: bool,
}

impl TaskEntry<'_> {
    /// The task as its framework described it, for the fields that listings show.
    pub(crate) fn info(&self) -> v1::TaskInfo {
        let mut info =
            <v1::TaskInfo as prost::Message>::decode(&*self.spec.raw).unwrap_or_default();
        if self.hides_values {
            if let Some(check) = &mut info.health_check {
                check.command = None;
            }
            info.container.iter_mut().for_each(hide_options);
        }
        info
    }

    /// The executor as its framework described it.
    pub(crate) fn executor_info(&self) -> v1::ExecutorInfo {
        let mut info = crate::executor::info(self.spec, self.role);
        if self.hides_values {
            (info.command, info.data) = (None, None);
            info.container.iter_mut().for_each(hide_options);
        }
        info
    }
}

/// Docker's options can set variables.
fn hide_options(container: &mut v1::ContainerInfo) {
    if let Some(docker) = &mut container.docker {
        docker.parameters.clear();
    }
}

/// One status update of a task.
#[derive(Clone, Debug)]
pub struct StatusEntry<'a> {
    /// The state.
    pub state: TaskState,
    /// The source of the update.
    pub source: shoal_api::Source,
    /// The reason for the update.
    pub reason: Option<Reason>,
    /// A message, which may be empty.
    pub message: &'a str,
    /// The time of the update.
    pub timestamp: Timestamp,
    /// The id that its framework acknowledges.
    pub update: Option<UpdateId>,
    /// How the process ended.
    pub exit: Option<Exit>,
}

/// A finished operation that its framework has not acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct OperationEntry<'a> {
    /// Its framework.
    pub framework: &'a FrameworkId,
    /// The id that the framework chose.
    pub id: &'a str,
    /// Its agent.
    pub agent: AgentId,
    /// The id that its framework acknowledges.
    pub update: UpdateId,
    /// Its role and its change, if known.
    pub change: Option<(&'a Role, &'a Change)>,
}

/// Selects tasks of a framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tasks {
    /// Those that are neither unreachable nor completed.
    Live,
    /// Their agent is unreachable.
    Unreachable,
    /// Those whose terminal update was acknowledged.
    Completed,
}

/// An iterator over entries.
pub type Entries<'a, T> = Box<dyn Iterator<Item = T> + 'a>;

/// The data for listings: a snapshot view of the ledger.
pub trait Source {
    /// All agents, in order of id.
    fn agents(&self) -> Entries<'_, AgentEntry<'_>>;
    /// The numbers of active, inactive and unreachable agents. It is called before any output, so
    /// an implementation should avoid a full scan.
    fn agent_counts(&self) -> [u64; 3] {
        let mut counts = [0; 3];
        for agent in self.agents() {
            match agent.presence {
                Presence::Connected if agent.is_active() => counts[0] += 1,
                Presence::Connected | Presence::Disconnected => counts[1] += 1,
                Presence::Unreachable => counts[2] += 1,
            }
        }
        counts
    }
    /// The URL scheme of the agents' APIs.
    fn scheme(&self) -> &'static str {
        "http"
    }
    /// One agent as it describes itself.
    fn agent_info(&self, agent: AgentId) -> Option<&AgentInfo>;
    /// All frameworks that were not removed.
    fn frameworks(&self) -> Entries<'_, FrameworkEntry<'_>>;
    /// The removed frameworks that are still in the history.
    fn completed_frameworks(&self) -> Entries<'_, FrameworkEntry<'_>>;
    /// Tasks of one framework.
    fn tasks<'a>(&'a self, framework: &'a FrameworkId, tasks: Tasks) -> Entries<'a, TaskEntry<'a>>;
    /// Executors of one framework that have not ended.
    fn executors<'a>(&'a self, framework: &'a FrameworkId) -> Entries<'a, TaskEntry<'a>>;
    /// The weights that an operator gave roles, in order of role.
    fn weights(&self) -> Entries<'_, (&Role, Weight)>;
    /// Whether a role may be listed.
    fn shows_role(&self, role: &Role) -> bool;
    /// The quotas that an operator gave roles at the top, in order of role.
    fn quotas(&self) -> Entries<'_, (&Role, &Quota)>;
    /// The outstanding offers of one framework.
    fn offers<'a>(&'a self, framework: &'a FrameworkId) -> Entries<'a, &'a Offer>;
    /// The planned maintenance of an agent's machine, if any.
    fn unavailability(&self, agent: AgentId) -> Option<Unavailability>;
    /// The outstanding inverse offers of one framework.
    fn inverse_offers<'a>(&'a self, framework: &'a FrameworkId) -> Entries<'a, InverseOffer>;
}

/// Writes the build information into the open object.
pub(crate) fn push_build(out: &mut Stream<'_>, build: &Build<'_>) {
    write::text(out.key("version"), MESOS_VERSION);
    write::text(out.key("git_sha"), build.sha);
    write::text(out.key("git_branch"), build.branch);
    write::text(out.key("build_date"), build.date);
    write::double(out.key("build_time"), build.time.as_seconds());
    write::text(out.key("build_user"), "");
}

/// The body of `/version`.
pub fn version(build: &Build<'_>) -> Bytes {
    let mut out = Vec::new();
    let mut object = write::Object::new(&mut out);
    write::text(object.field(",\"build_date\":"), build.date);
    write::double(object.field(",\"build_time\":"), build.time.as_seconds());
    write::text(object.field(",\"build_user\":"), "");
    write::text(object.field(",\"git_branch\":"), build.branch);
    write::text(object.field(",\"git_sha\":"), build.sha);
    write::text(object.field(",\"version\":"), MESOS_VERSION);
    object.end();
    Bytes::from(out)
}

/// Writes the body of `/state`, in chunks.
pub fn state(identity: &Identity<'_>, source: &dyn Source, sink: &mut dyn FnMut(Bytes)) {
    let mut out = Stream::new(sink);
    out.open('{');
    push_identity(&mut out, identity);
    push_counts(&mut out, source);
    push_leader(&mut out, identity);
    if !identity.flags.is_empty() {
        push_log_dir(&mut out, identity.flags);
        push_flags(&mut out, identity.flags);
    }
    out.key("slaves");
    out.open('[');
    for agent in listed(source) {
        entry::agent(&mut out, &agent);
    }
    out.close(']');
    push_empty(&mut out, "recovered_slaves");
    push_frameworks(&mut out, source, None);
    push_empty(&mut out, "orphan_tasks");
    push_empty(&mut out, "unregistered_frameworks");
    out.close('}');
    out.finish();
}

/// Writes the body of `/frameworks`, in chunks. `only` selects one framework.
pub fn frameworks(source: &dyn Source, only: Option<&str>, sink: &mut dyn FnMut(Bytes)) {
    let mut out = Stream::new(sink);
    out.open('{');
    push_frameworks(&mut out, source, only);
    push_empty(&mut out, "unregistered_frameworks");
    out.close('}');
    out.finish();
}

/// Writes the body of `/slaves`, in chunks. `only` selects one agent.
pub fn slaves(source: &dyn Source, only: Option<&str>, sink: &mut dyn FnMut(Bytes)) {
    let mut out = Stream::new(sink);
    out.open('{');
    out.key("slaves");
    out.open('[');
    for agent in listed(source) {
        if only.is_none_or(|only| agent.id.to_string() == only) {
            entry::agent_in_full(&mut out, &agent);
        }
    }
    out.close(']');
    push_empty(&mut out, "recovered_slaves");
    out.close('}');
    out.finish();
}

/// The body of `/flags`.
pub fn flags(flags: &[(&str, String)]) -> Bytes {
    let mut pieces = Vec::new();
    let mut sink = |piece: Bytes| pieces.push(piece);
    let mut out = Stream::new(&mut sink);
    out.open('{');
    push_flags(&mut out, flags);
    out.close('}');
    out.finish();
    Bytes::from(pieces.concat())
}

/// The agents to list: all but the unreachable ones.
pub(crate) fn listed<'a>(source: &'a dyn Source) -> impl Iterator<Item = AgentEntry<'a>> {
    source
        .agents()
        .filter(|agent| agent.presence != Presence::Unreachable)
}

fn push_identity(out: &mut Stream<'_>, identity: &Identity<'_>) {
    let Identity {
        master: own, build, ..
    } = identity;
    push_build(out, build);
    write::double(out.key("start_time"), identity.started.as_seconds());
    if let Some(elected) = identity.elected {
        write::double(out.key("elected_time"), elected.as_seconds());
    }
    write::text(out.key("id"), &own.id);
    write::text(out.key("pid"), &own.pid());
    write::text(out.key("hostname"), &own.http.host);
    values::words(out.key("capabilities"), MASTER_CAPABILITIES);
    if let Some(domain) = &own.domain {
        master::domain(domain).put(out.key("domain"));
    }
}

fn push_counts(out: &mut Stream<'_>, source: &dyn Source) {
    let counts = source.agent_counts();
    write::double(out.key("activated_slaves"), counts[0] as f64);
    write::double(out.key("deactivated_slaves"), counts[1] as f64);
    write::double(out.key("unreachable_slaves"), counts[2] as f64);
}

fn push_leader(out: &mut Stream<'_>, identity: &Identity<'_>) {
    if let Some(leader) = &identity.leader {
        let pid = leader.pid();
        write::text(out.key("leader"), &pid);
        let mut info = write::Object::new(out.key("leader_info"));
        write::text(info.field(",\"id\":"), &leader.id);
        write::text(info.field(",\"pid\":"), &pid);
        write::integer(info.field(",\"port\":"), leader.http.port);
        write::text(info.field(",\"hostname\":"), &leader.http.host);
        if let Some(domain) = &leader.domain {
            master::domain(domain).put(info.field(",\"domain\":"));
        }
        info.end();
    }
    if !identity.cluster.is_empty() {
        write::text(out.key("cluster"), identity.cluster);
    }
}

/// `/state` repeats this flag at its top level.
pub(crate) fn push_log_dir(out: &mut Stream<'_>, flags: &[(&str, String)]) {
    if let Some((_, directory)) = flags.iter().find(|(name, _)| *name == "log_dir") {
        write::text(out.key("log_dir"), directory);
    }
}

pub(crate) fn push_flags(out: &mut Stream<'_>, flags: &[(&str, String)]) {
    let mut object = write::Object::new(out.key("flags"));
    for (name, value) in flags {
        write::text(object.entry(name), value);
    }
    object.end();
}

fn push_frameworks(out: &mut Stream<'_>, source: &dyn Source, only: Option<&str>) {
    let groups = [
        ("frameworks", source.frameworks()),
        ("completed_frameworks", source.completed_frameworks()),
    ];
    for (name, group) in groups {
        out.key(name);
        out.open('[');
        for framework in group.filter(|f| only.is_none_or(|only| f.id.as_str() == only)) {
            entry::framework(out, &framework, source);
        }
        out.close(']');
    }
}

pub(crate) fn push_empty(out: &mut Stream<'_>, name: &'static str) {
    out.key(name).extend_from_slice(b"[]");
}
