//! Opens a TCP connection to a port of a running task, by the same path as a health check.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use shoal_api::TaskKey;
use tokio::net::TcpStream;

use super::handle::AgentSnapshot;
use crate::limits;
use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::health::connect::Host;
use crate::runtime::health::probe::{AgentFault, ProbeError};

/// Where a task listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskAddress {
    /// On this port of the agent's host.
    Host(u16),
    /// On this port of its own network.
    Container(u16),
}

pub(crate) async fn connect(
    context: &AgentContext,
    seen: &AgentSnapshot,
    key: &TaskKey,
    address: TaskAddress,
) -> Result<TcpStream, String> {
    let not_running = || format!("task {} is not running", key.task.executor());
    let mut tasks = seen.view.tasks.iter();
    let task = tasks.find(|task| task.assignment.key == *key && !task.state.is_terminal());
    let task = task.ok_or_else(not_running)?;
    let connecting = async {
        let known = seen.pids.get(key).copied();
        let pid = context.pid_of(&task.assignment, known).await;
        let pid = pid.ok_or_else(not_running)?;
        let (host, port) = match address {
            TaskAddress::Host(port) => (Host::named(&context.http.host), port),
            TaskAddress::Container(port) => {
                let mut reported = task.updates.iter().map(|it| it.source.networks());
                let networks = reported.rfind(|it| !it.is_empty()).unwrap_or_default();
                let addresses = networks.iter().flat_map(|network| &network.addresses);
                (Host::at(addresses.copied().collect()), port)
            }
        };
        // If the process is gone, the socket opens in the host's network namespace, where an
        // unrelated program may listen on the container's port.
        let is_confined = || address == TaskAddress::Host(port) || has_own_network(pid);
        if !is_confined() {
            return Err(not_running());
        }
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        match host.reach(loopback, Some(pid)).await {
            Ok(connection) if is_confined() => Ok(connection.stream),
            Ok(_) => Err(not_running()),
            Err(ProbeError::Task(why) | ProbeError::Agent(AgentFault(why))) => Err(why),
        }
    };
    let connected = tokio::time::timeout(limits::FORWARD_CONNECT, connecting).await;
    let stream = connected.map_err(|_| "the connection to the task timed out".to_owned())??;
    stream.set_nodelay(true).map_err(|it| it.to_string())?;
    Ok(stream)
}

fn has_own_network(pid: u32) -> bool {
    let own = fs::read_link("/proc/self/ns/net");
    let theirs = fs::read_link(format!("/proc/{pid}/ns/net"));
    matches!((own, theirs), (Ok(own), Ok(theirs)) if own != theirs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_of_the_host_or_a_missing_one_has_no_network_of_its_own() {
        assert!(!has_own_network(std::process::id()));
        assert!(!has_own_network(u32::MAX));
    }
}
