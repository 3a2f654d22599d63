//! Opens the control socket of an agent in a site, and starts its audit reports.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_agent_shell::settings::isolation::CGROUP_PARENT;
use shoal_auth::audit::{Event, Outcome};
use shoal_config::node::NodeConfig;
use shoal_host::cgroups;
use shoal_host::control_socket::{ControlSocket, DIRECTORY};
use shoal_host::stop::Stop;
use shoal_http::{reply, server};
use shoal_peer::Identity;
use shoal_serve_core::root::AtSocket;
use shoal_serve_core::route::Door;
use shoal_serve_core::state::Api;
use shoal_serve_edge::sites::control::report;
use tokio::net::UnixListener;
use tokio::net::unix::UCred;

use crate::{dispatch, limits, uplink};

/// Starts an agent's snapshot inventory reports. In a site, it also opens the control socket and
/// starts the audit reports. A node whose socket cannot be created runs without it.
pub fn start(
    config: &NodeConfig,
    api: &Arc<Api>,
    me: &Identity,
    masters: &uplink::Masters,
    stop: &Stop,
) {
    if let Some(window) = api.agent.get() {
        let addresses = masters.addresses.clone();
        tokio::spawn(shoal_serve_edge::inventory::run(
            me.clone(),
            addresses,
            window.clone(),
        ));
    }
    let Some(window) = api.agent.get().filter(|it| it.info.site().is_some()) else {
        return;
    };
    // On a master, the node's own listener would route to the master's log, which `shoal audit`
    // reads anyway.
    let door = if config.roles.master {
        Door::Agent
    } else {
        Door::Node
    };
    if !config.roles.master {
        let cursor = config.data.join("audit/reported.json");
        tokio::spawn(report::run(
            me.clone(),
            masters.addresses.clone(),
            window.status.clone(),
            cursor,
        ));
    }
    let api = Arc::clone(api);
    let admit = move |peer: UCred| {
        let (api, checked) = (Arc::clone(&api), check(peer));
        move |request| Box::pin(answer(Arc::clone(&api), door, checked, request))
    };
    match bind(config) {
        Ok(socket) => drop(tokio::spawn(server::serve_unix(
            socket,
            admit,
            stop.clone(),
        ))),
        Err(error) => {
            tracing::error!(%error, "cannot create the control socket; local commands need a token")
        }
    }
}

async fn answer(
    api: Arc<Api>,
    door: Door,
    checked: Result<(), &'static str>,
    mut request: Request<Incoming>,
) -> reply::Reply {
    if let Err(why) = checked {
        let action = format!("{} {}", request.method(), request.uri().path());
        Event::new(&action, Outcome::Refused).detail(why).record();
        let hint = "run the command as root on the machine itself, or use a token with --addr https://AGENT:5051";
        return reply::problem(
            StatusCode::FORBIDDEN,
            "the control socket refuses this process",
            why,
            hint,
        );
    }
    request.extensions_mut().insert(AtSocket);
    dispatch::handle(
        api,
        door,
        SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        request,
    )
    .await
}

/// The lock of the data directory guarantees that an existing socket is stale.
fn bind(config: &NodeConfig) -> io::Result<UnixListener> {
    let directory = config.data.join(DIRECTORY);
    shoal_disk::create_private_directory(&directory)?;
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o700))?;
    let socket = ControlSocket::open(&config.data)?;
    let _absent = [socket.path(), socket.master_marker()].map(fs::remove_file);
    if config.roles.master {
        fs::write(socket.master_marker(), "")?;
    }
    UnixListener::bind(socket.path())
}

/// Admits root and the node's own user, outside of tasks and containers. A process that cannot be examined is refused.
fn check(peer: UCred) -> Result<(), &'static str> {
    const IN_CONTAINER: &str = "it runs in a container";
    let own = rustix::process::geteuid().as_raw();
    if peer.uid() != own {
        // An unprivileged node cannot examine root's processes, and has no task among them.
        return (peer.uid() == 0)
            .then_some(())
            .ok_or("its user is not root");
    }
    let pid = peer
        .pid()
        .and_then(|it| u32::try_from(it).ok())
        .ok_or(IN_CONTAINER)?;
    let inode = |path: String| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let is_shared =
        |part: &&str| inode(format!("/proc/{pid}/{part}")) == inode(format!("/proc/self/{part}"));
    if !["root", "ns/pid", "ns/user"].iter().all(is_shared) {
        return Err(IN_CONTAINER);
    }
    let own_groups = cgroups::groups_in(CGROUP_PARENT, std::process::id());
    let in_task_group = cgroups::groups_in(CGROUP_PARENT, pid)
        .iter()
        .any(|it| !own_groups.contains(it));
    match in_task_group || descends_from_node(pid) != Some(false) {
        true => Err("it belongs to a task"),
        false => Ok(()),
    }
}

/// Whether this node, a keeper or the supervisor of an `exec` is among the ancestors. The last two adopt orphans.
fn descends_from_node(mut pid: u32) -> Option<bool> {
    for _ in 0..limits::PEER_ANCESTORS {
        let process = Path::new("/proc").join(pid.to_string());
        let command = fs::read(process.join("cmdline")).ok()?;
        let words = Vec::from_iter(command.split(|byte| *byte == 0).skip(1).take(2));
        if pid == std::process::id() || matches!(words[..], [b"keeper", _] | [b"enter", b""]) {
            return Some(true);
        }
        let status = fs::read_to_string(process.join("status")).ok()?;
        pid = status
            .lines()
            .find_map(|it| it.strip_prefix("PPid:"))?
            .trim()
            .parse()
            .ok()?;
        if pid == 0 {
            return Some(false);
        }
    }
    None
}
