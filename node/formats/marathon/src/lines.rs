//! The plain-text list of an app's task addresses, for scripts. Until 1.9, Marathon sends it to
//! clients that accept only plain text. Source: Marathon.

use shoal_api::{HostPort, ServiceId, TaskState};
use shoal_builtin::Services;
use shoal_builtin::services::{Placed, ServiceRow};

/// One line for each service port of an app, with the address of each running task.
pub fn lines(services: &Services, id: &ServiceId, row: &ServiceRow) -> String {
    let name = id.as_str().trim_start_matches('/').replace('/', "_");
    let instances = services.instances_of(row.number);
    let placed = instances.filter_map(|(_, instance)| instance.placed());
    let running = placed.filter(|placed| placed.state == TaskState::Running);
    let running: Vec<&Placed> = running.collect();
    if row.spec.ports.is_empty() {
        let hosts = running.iter().map(|placed| format!("{} ", placed.host));
        return format!("{name}\t \t{}\n", hosts.collect::<String>());
    }
    let lines = row.spec.ports.iter().enumerate().map(|(at, port)| {
        let tasks = running.iter().map(|placed| {
            let (address, port) = placed.place(&row.spec, at);
            let host = address.map_or_else(|| placed.host.to_string(), |own| own.to_string());
            format!("{}\t", HostPort::new(&host, port.unwrap_or_default()))
        });
        format!("{name}\t{}\t{}\n", port.port, tasks.collect::<String>())
    });
    lines.collect()
}
