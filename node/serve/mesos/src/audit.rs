//! Names the Mesos calls that change something, and their objects, for the audit log.

use shoal_api::maintenance::Machine;
use shoal_api::{FrameworkId, Role, Weight};
use shoal_auth::audit::request::{name_call, name_object};
use shoal_mesos::call::Request;
use shoal_mesos::proto::v1::{agent, master, scheduler};
use shoal_offers::{MaintenanceOrder, QuotaChange};

/// Whether an operator call only reads. A call that a later version adds counts as a change.
fn is_read(name: &str) -> bool {
    let prefixes = ["GET_", "LIST_", "READ_", "WAIT_", "SUBSCRIBE", "UNKNOWN"];
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// A call of the master's operator API. Its handler names the object, because most handlers also serve version 0.
pub fn operator_call(call: &master::Call) {
    let name = call.r#type().as_str_name();
    if !is_read(name) {
        name_call("operator", name);
    }
}

/// A call of the agent's operator API.
pub fn agent_call(call: &agent::Call) {
    let name = call.r#type().as_str_name();
    if !is_read(name) {
        name_call("agent", name);
    }
    if let Some(path) = shoal_mesos::nested::container_of(call) {
        name_object(&path.to_string());
    }
}

/// A scheduler call. Those that a framework sends for every offer or task are recorded only when they are refused.
pub fn scheduler_call(call: &Request) {
    use scheduler::call::Type::{Teardown, UpdateFramework};
    match call {
        Request::Subscribe { framework, .. } => {
            name_call("scheduler", "SUBSCRIBE");
            if let Ok(framework) = framework {
                name_object(&framework.info.name);
                name_object(framework.info.id.as_ref().map_or("", FrameworkId::as_str));
            }
        }
        Request::Call(received) => {
            if let kind @ (Teardown | UpdateFramework) = received.kind() {
                name_call("scheduler", kind.as_str_name());
            }
            name_object(received.framework());
        }
    }
}

/// The roles whose weights change.
pub fn weights(weights: &[(Role, Weight)]) {
    weights
        .iter()
        .for_each(|(role, _)| name_object(role.as_str()));
}

/// The roles whose quotas change.
pub fn quotas(change: &QuotaChange) {
    match change {
        QuotaChange::Update { quotas, .. } => quotas
            .iter()
            .for_each(|(role, _)| name_object(role.as_str())),
        QuotaChange::Set { role, .. } | QuotaChange::Remove { role } => name_object(role.as_str()),
    }
}

/// The machines of a maintenance order.
pub fn maintenance(order: &MaintenanceOrder) {
    let name = |machines: &[Machine]| {
        for machine in machines {
            name_object(if machine.hostname.is_empty() {
                &machine.ip
            } else {
                &machine.hostname
            });
        }
    };
    match order {
        MaintenanceOrder::Schedule(windows) => {
            windows.iter().for_each(|window| name(&window.machines))
        }
        MaintenanceOrder::Plan(window) => name(&window.machines),
        MaintenanceOrder::Cancel(machines)
        | MaintenanceOrder::Down(machines)
        | MaintenanceOrder::Up(machines) => name(machines),
    }
}
