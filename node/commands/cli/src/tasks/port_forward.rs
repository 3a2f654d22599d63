//! `shoal port-forward`: relays connections from a loopback port to a port of a task or a host, through a master.

use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;

use shoal_client::client::{Client, Upgraded};
use shoal_client::port_forward::{PROTOCOL, PortForward, describe};
use shoal_host::failure::{Exit, Failure};
use tokio::sync::Semaphore;

use crate::limits;
use crate::names::{self, Kind, Need, Resolved};
use crate::output::{print_text, say};
use crate::response::to_json;
use crate::task_log::task_path;
use crate::tasks::flags::{PortForwardFlags, PortSpec};

/// `shoal port-forward`. It runs until a signal stops the process.
///
/// # Errors
/// The name or the port is unknown, or the local port cannot be used.
pub fn run(client: &Client, flags: &PortForwardFlags) -> Result<(), Failure> {
    if flags.host {
        return to_host(client, &flags.target.name, &flags.port);
    }
    let resolved = names::require(client, &flags.target.name)?;
    let container = flags.target.container.as_deref();
    let task = names::choose(&resolved, container, Need::Running)?;
    let mut request = PortForward {
        port: flags.port.remote.clone(),
    };
    let label = names::label(&resolved, task);
    let hint = "only the ports in the task's definition can be forwarded";
    let port = request.select(&label, &task.ports);
    let port = port.map_err(|error| Failure::new(Exit::NotFound, error, hint))?;
    // Another instance has the same name for the port, but another number on its host.
    request.port = port.name.clone().unwrap_or(request.port);
    if let Some(notice) = names::notice(&resolved, task) {
        say(format_args!("shoal: {notice}"));
    }
    let description = format!("{} of {label}", describe(port));
    let forwarder = Forwarder {
        client: client.clone(),
        container: flags.target.container.clone(),
        request,
        task: task.reference(),
        resolved,
    };
    forward(
        &flags.port,
        &description,
        Arc::new(move || forwarder.connect()),
    )
}

fn to_host(client: &Client, agent: &str, spec: &PortSpec) -> Result<(), Failure> {
    let request = PortForward {
        port: spec.remote.clone(),
    };
    let port = request
        .on_host()
        .map_err(|why| Failure::new(Exit::Usage, why, ""))?;
    let (client, path) = (
        client.clone(),
        crate::tasks::exec::host_path(agent, "port-forward"),
    );
    let connect = move || client.upgrade(&path, &to_json(&request), PROTOCOL);
    // A refusal must end the command now, and not appear at the first connection.
    drop(connect()?);
    forward(spec, &format!("{port} of host {agent}"), Arc::new(connect))
}

/// Opens the remote end of one connection.
type Connect = Arc<dyn Fn() -> Result<Upgraded, Failure> + Send + Sync>;

fn forward(spec: &PortSpec, description: &str, connect: Connect) -> Result<(), Failure> {
    let listener = listen(spec)?;
    let local = listener.local_addr().map_err(|error| failed(&error))?;
    print_text(&format!("forwarding {local} to port {description}\n"))?;
    serve(&listener, &connect).map_err(|error| failed(&error))
}

fn failed(error: &io::Error) -> Failure {
    let error = format!("cannot accept connections: {error}");
    Failure::new(Exit::Failed, error, "")
}

/// Without LOCAL, listens on the remote port's number if that is given and available, and otherwise on a free port.
fn listen(spec: &PortSpec) -> Result<TcpListener, Failure> {
    let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let bound = match spec.local {
        Some(port) => bind(port),
        None => bind(spec.remote.parse().unwrap_or(0)).or_else(|_| bind(0)),
    };
    bound.map_err(|error| {
        let port = spec.local.unwrap_or(0);
        let error = format!("cannot listen on 127.0.0.1:{port}: {error}");
        Failure::new(
            Exit::Failed,
            error,
            "choose another LOCAL port, or 0 for a free one",
        )
    })
}

fn serve(listener: &TcpListener, connect: &Connect) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let slots = Arc::new(Semaphore::new(limits::FORWARDED_CONNECTIONS));
    loop {
        let local = match listener.accept() {
            Ok((local, _)) => local,
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(error) => return Err(error),
        };
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
            let most = limits::FORWARDED_CONNECTIONS;
            say(format_args!(
                "shoal: connection refused: {most} are already open"
            ));
            continue;
        };
        let connect = Arc::clone(connect);
        runtime.spawn(async move {
            match tokio::task::spawn_blocking(move || connect()).await {
                // Either peer sees a reset as the end of its connection.
                Ok(Ok(remote)) => drop(relay(local, remote).await),
                Ok(Err(failure)) => say(format_args!("shoal: cannot forward: {failure}")),
                Err(error) => say(format_args!("shoal: cannot forward: {error}")),
            }
            drop(slot);
        });
    }
}

async fn relay(local: TcpStream, mut remote: Upgraded) -> io::Result<()> {
    local.set_nonblocking(true)?;
    local.set_nodelay(true)?;
    let mut local = tokio::net::TcpStream::from_std(local)?;
    tokio::io::copy_bidirectional(&mut local, &mut remote).await?;
    Ok(())
}

/// The destination of each connection.
struct Forwarder {
    client: Client,
    resolved: Resolved,
    container: Option<String>,
    request: PortForward,
    /// The task that was chosen at the start.
    task: String,
}

impl Forwarder {
    fn connect(&self) -> Result<Upgraded, Failure> {
        let path = task_path(&self.current_task()?).replacen('?', "/port-forward?", 1);
        self.client
            .upgrade(&path, &to_json(&self.request), PROTOCOL)
    }

    /// The first task while it runs, and its replacement afterwards.
    fn current_task(&self) -> Result<String, Failure> {
        if self.resolved.kind == Kind::Task {
            return Ok(self.task.clone());
        }
        let mut resolved = names::require(&self.client, &self.resolved.qualified())?;
        let first = resolved.tasks.iter().find(|it| it.reference() == self.task);
        if let Some(first) = first.filter(|it| it.phase == shoal_client::resolve::Phase::Running) {
            resolved.tasks = vec![first.clone()];
        }
        let task = names::choose(&resolved, self.container.as_deref(), Need::Running)?;
        Ok(task.reference())
    }
}
