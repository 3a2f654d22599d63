//! Writes one agent, framework, task or offer for a v0 listing.

use shoal_api::offer::Offer;
use shoal_api::{Capability, ContainerId, FrameworkInfo, Timestamp};

use super::stream::Stream;
use super::values::{self, Sum};
use super::{AgentEntry, FrameworkEntry, Source, StatusEntry, TaskEntry, Tasks};
use crate::call::{self, volume::without_secrets};
use crate::event::{container_status, has_container, usage};
use crate::json::{Message, write};
use crate::master::{self, AGENT_CAPABILITIES, MESOS_VERSION};
use crate::operator::show;
use crate::proto::v1;
use crate::resources;

/// An agent, as an item.
pub fn agent(out: &mut Stream<'_>, agent: &AgentEntry<'_>) {
    let mut object = write::Object::new(out.item());
    push_agent(&mut object, agent);
    object.end();
}

/// An agent with its resources in the v1 form too, as an item.
pub fn agent_in_full(out: &mut Stream<'_>, agent: &AgentEntry<'_>) {
    let mut object = write::Object::new(out.item());
    push_agent(&mut object, agent);
    let total = &agent.info.resources;
    let shown = agent.shown_resources();
    values::reserved_in_full(object.field(",\"reserved_resources_full\":"), &shown);
    let put = |out: &mut Vec<u8>, resource: &v1::Resource| resource.put(out);
    let lists = [
        (
            ",\"unreserved_resources_full\":",
            resources::of_nobody(resources::unreserved(total)),
        ),
        (
            ",\"used_resources_full\":",
            agent.shown_allocations(&agent.used),
        ),
        (
            ",\"offered_resources_full\":",
            agent.shown_allocations(&agent.offered),
        ),
    ];
    for (key, list) in lists {
        write::list(object.field(key), &list, put);
    }
    object.end();
}

/// Writes the fields that both forms of an agent share.
pub fn push_agent(object: &mut write::Object<'_>, agent: &AgentEntry<'_>) {
    let AgentEntry { info, .. } = agent;
    write::text(object.field(",\"id\":"), &agent.id.to_string());
    write::text(object.field(",\"hostname\":"), &info.http.host);
    write::integer(object.field(",\"port\":"), info.http.port);
    values::attributes(object.field(",\"attributes\":"), info);
    if let Some(domain) = info.domain() {
        master::domain(domain).put(object.field(",\"domain\":"));
    }
    write::text(
        object.field(",\"pid\":"),
        &format!("slave(1)@{}", info.http),
    );
    write::double(
        object.field(",\"registered_time\":"),
        agent.registered.as_seconds(),
    );
    if let Some(again) = agent.reregistered {
        write::double(object.field(",\"reregistered_time\":"), again.as_seconds());
    }
    let total = Sum::from(&info.resources);
    values::resources(object.field(",\"resources\":"), &total);
    let (used, offered) = (agent.used.total(), agent.offered.total());
    values::resources(object.field(",\"used_resources\":"), &used);
    values::resources(object.field(",\"offered_resources\":"), &offered);
    let shown = agent.shown_resources();
    values::reserved(object.field(",\"reserved_resources\":"), &shown);
    let unreserved = values::unreserved(&info.resources);
    values::resources(object.field(",\"unreserved_resources\":"), &unreserved);
    write::boolean(object.field(",\"active\":"), agent.is_active());
    write::boolean(object.field(",\"deactivated\":"), agent.deactivated);
    write::text(object.field(",\"version\":"), MESOS_VERSION);
    values::words(object.field(",\"capabilities\":"), AGENT_CAPABILITIES);
    if let Some(drain) = &agent.drain {
        show::drain(drain).put(object.field(",\"drain_info\":"));
        write::double(
            object.field(",\"estimated_drain_start_time_seconds\":"),
            drain.since.as_seconds(),
        );
    }
}

/// A framework with its tasks and offers, as an item.
pub fn framework(out: &mut Stream<'_>, framework: &FrameworkEntry<'_>, source: &dyn Source) {
    out.item();
    out.open('{');
    let details = call::details(framework.info);
    push_framework(out, framework, &details);
    for (name, group) in [
        ("tasks", Tasks::Live),
        ("unreachable_tasks", Tasks::Unreachable),
        ("completed_tasks", Tasks::Completed),
    ] {
        out.key(name);
        out.open('[');
        for entry in source.tasks(framework.id, group) {
            task(out, &entry);
        }
        out.close(']');
    }
    out.key("offers");
    out.open('[');
    for offer in source.offers(framework.id) {
        push_offer(out, offer);
    }
    out.close(']');
    out.key("executors");
    out.open('[');
    for entry in source.executors(framework.id) {
        push_executor(out, &entry);
    }
    out.close(']');
    if !details.labels.is_empty() {
        write::list(out.key("labels"), &details.labels, |out, (key, value)| {
            let mut label = write::Object::new(out);
            write::text(label.field(",\"key\":"), key);
            if let Some(value) = value {
                write::text(label.field(",\"value\":"), value);
            }
            label.end();
        });
    }
    let constraints = call::constraints_to_wire(framework.constraints);
    constraints.put(out.key("offer_constraints"));
    out.close('}');
}

/// An executor, as an item.
fn push_executor(out: &mut Stream<'_>, entry: &TaskEntry<'_>) {
    let info = entry.executor_info();
    out.item();
    out.open('{');
    write::text(out.key("executor_id"), entry.spec.id.executor().as_str());
    write::text(out.key("name"), info.name());
    write::text(out.key("framework_id"), entry.framework.as_str());
    if let Some(command) = &info.command {
        out.key("command");
        out.open('{');
        write::text(out.key("value"), command.value());
        let text = |out: &mut Vec<u8>, text: &String| write::text(out, text);
        write::list(out.key("argv"), &command.arguments, text);
        if let Some(environment) = &command.environment {
            environment.put(out.key("environment"));
        }
        write::list(out.key("uris"), &command.uris, |out, uri| uri.put(out));
        out.close('}');
    }
    let held = Sum::from(&entry.spec.resources);
    values::resources(out.key("resources"), &held);
    write::text(out.key("role"), entry.role.as_str());
    if let Some(labels) = info.labels.as_ref().filter(|all| !all.labels.is_empty()) {
        let put = |out: &mut Vec<u8>, label: &v1::Label| label.put(out);
        write::list(out.key("labels"), &labels.labels, put);
    }
    write::word(out.key("type"), info.r#type().as_str_name());
    write::text(out.key("slave_id"), &entry.agent.to_string());
    out.close('}');
}

/// Writes the fields that all forms of a framework share.
pub fn push_summary(out: &mut Stream<'_>, framework: &FrameworkEntry<'_>, details: &call::Details) {
    let FrameworkEntry { info, .. } = framework;
    write::text(out.key("id"), framework.id.as_str());
    write::text(out.key("name"), &info.name);
    values::resources(out.key("used_resources"), &framework.used.total());
    values::resources(out.key("offered_resources"), &framework.offered.total());
    values::words(
        out.key("capabilities"),
        info.capabilities.iter().map(|c| capability(*c)),
    );
    write::text(out.key("hostname"), &details.hostname);
    write::text(out.key("webui_url"), &details.webui_url);
    write::boolean(out.key("active"), framework.connected);
    write::boolean(out.key("connected"), framework.connected);
    write::boolean(out.key("recovered"), false);
}

fn push_framework(out: &mut Stream<'_>, framework: &FrameworkEntry<'_>, details: &call::Details) {
    let FrameworkEntry { info, .. } = framework;
    push_summary(out, framework, details);
    write::text(out.key("user"), &info.user);
    write::double(
        out.key("failover_timeout"),
        info.failover_timeout.as_secs_f64(),
    );
    write::boolean(out.key("checkpoint"), details.checkpoint);
    write::double(
        out.key("registered_time"),
        framework.registered.as_seconds(),
    );
    let ended = framework.unregistered.map_or(0.0, Timestamp::as_seconds);
    write::double(out.key("unregistered_time"), ended);
    if let Some(principal) = &info.principal {
        write::text(out.key("principal"), principal.as_str());
    }
    let mut all = framework.used.total();
    all.add_sum(&framework.offered.total());
    values::resources(out.key("resources"), &all);
    if let Some(again) = framework.reregistered {
        write::double(out.key("reregistered_time"), again.as_seconds());
    }
    push_roles(out, info);
}

/// `roles`, or `role` for a framework without the `MULTI_ROLE` capability.
pub fn push_roles(out: &mut Stream<'_>, info: &FrameworkInfo) {
    if info.can(Capability::MultiRole) {
        let roles: Vec<&str> = info.roles.iter().map(|role| role.as_str()).collect();
        write::list(out.key("roles"), &roles, |out, role| write::text(out, role));
    } else {
        let role = info.roles.first().map_or("*", |role| role.as_str());
        write::text(out.key("role"), role);
    }
}

/// The name of a capability on the wire.
pub fn capability(capability: Capability) -> &'static str {
    match capability {
        Capability::RevocableResources => "REVOCABLE_RESOURCES",
        Capability::TaskKillingState => "TASK_KILLING_STATE",
        Capability::GpuResources => "GPU_RESOURCES",
        Capability::SharedResources => "SHARED_RESOURCES",
        Capability::PartitionAware => "PARTITION_AWARE",
        Capability::MultiRole => "MULTI_ROLE",
        Capability::ReservationRefinement => "RESERVATION_REFINEMENT",
        Capability::RegionAware => "REGION_AWARE",
    }
}

fn push_offer(out: &mut Stream<'_>, offer: &Offer) {
    let mut object = write::Object::new(out.item());
    write::text(object.field(",\"id\":"), &offer.id.to_string());
    write::text(object.field(",\"framework_id\":"), offer.framework.as_str());
    let mut allocation = write::Object::new(object.field(",\"allocation_info\":"));
    write::text(allocation.field(",\"role\":"), offer.role.as_str());
    allocation.end();
    write::text(object.field(",\"slave_id\":"), &offer.agent.to_string());
    values::resources(
        object.field(",\"resources\":"),
        &Sum::from(&offer.resources),
    );
    object.end();
}

/// A task, as an item. A command task has no executor id.
pub fn task(out: &mut Stream<'_>, task: &TaskEntry<'_>) {
    let TaskEntry { spec, .. } = task;
    let mut object = write::Object::new(out.item());
    write::text(object.field(",\"id\":"), spec.id.as_str());
    write::text(object.field(",\"name\":"), &spec.name);
    write::text(object.field(",\"framework_id\":"), task.framework.as_str());
    let executor = spec.host().map_or("", |host| host.executor.as_str());
    write::text(object.field(",\"executor_id\":"), executor);
    write::text(object.field(",\"slave_id\":"), &task.agent.to_string());
    write::word(object.field(",\"state\":"), task.state.as_str());
    values::resources(object.field(",\"resources\":"), &Sum::from(&spec.resources));
    write::text(object.field(",\"role\":"), task.role.as_str());
    write::list(
        object.field(",\"statuses\":"),
        &task.statuses,
        |out, entry| status(out, entry, task),
    );
    let raw = task.info();
    if !raw.limits.is_empty() {
        let limits = object.field(",\"limits\":");
        write::map(limits, &raw.limits, |out, limit| {
            write::double(out, limit.value());
        });
    }
    if let Some(labels) = raw.labels.filter(|labels| !labels.labels.is_empty()) {
        write::list(
            object.field(",\"labels\":"),
            &labels.labels,
            |out, label| label.put(out),
        );
    }
    if let Some(discovery) = &raw.discovery {
        discovery.put(object.field(",\"discovery\":"));
    }
    if let Some(container) = raw.container {
        without_secrets(container).put(object.field(",\"container\":"));
    }
    if let Some(check) = &raw.health_check {
        check.put(object.field(",\"health_check\":"));
    }
    if let Some(user) = &spec.user {
        write::text(object.field(",\"user\":"), user);
    }
    object.end();
}

fn status(out: &mut Vec<u8>, entry: &StatusEntry<'_>, task: &TaskEntry<'_>) {
    let (state, time) = (entry.state, entry.timestamp);
    let mut object = write::Object::new(out);
    write::word(object.field(",\"state\":"), state.as_str());
    write::double(object.field(",\"timestamp\":"), time.as_seconds());
    if has_container(state, &entry.source) {
        let executor = task.spec.host();
        let executor = executor.map(|host| ContainerId::of(task.agent, host.launch));
        let networks = entry.source.networks();
        let mut container = container_status(task.container, executor, networks, task.address);
        container.executor_pid = entry.source.pid();
        container.usage = entry.source.used().map(usage);
        container.put(object.field(",\"container_status\":"));
    }
    if let Some(healthy) = entry.source.findings().healthy {
        write::boolean(object.field(",\"healthy\":"), healthy);
    }
    object.end();
}
