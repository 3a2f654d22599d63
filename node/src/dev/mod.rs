//! `shoal dev`: runs a whole cluster on loopback for the lifetime of this process.
//!
//! One master with at most one agent runs inside this process. In larger clusters the nodes are
//! child processes. They are ordinary nodes: this module adds no features to them.

mod child;
mod control;
pub mod demo;
mod dns;
pub mod flags;
mod folder;
mod layout;
mod orphans;
mod sites;
mod tls;
mod upgrade;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use shoal_agent_shell::runtime::network;
use shoal_cli::{print_text, say};
use shoal_client::client::Client;
use shoal_config::node::NodeConfig;
use shoal_config::settings::Settings;
use shoal_disk::{DataDirectory, DirectoryError};
use shoal_host::failure::{Exit, Failure};
use shoal_host::io_runtime;
use shoal_host::roles::NodeRoles;
use shoal_host::stop::{self, Stop};
use shoal_v1::agents::AgentList;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::{limits, node};
use child::{Lifeline, Node};
use control::Switch;
use flags::DevFlags;
use folder::Clean;
use upgrade::Finalizer;

/// Runs the cluster until Ctrl-C or SIGTERM.
///
/// # Errors
/// The cluster cannot start, or did not stop cleanly.
pub fn run(flags: &DevFlags) -> Result<ExitCode, Failure> {
    if let Some(command) = &flags.command {
        return control::run(flags, command).map(|()| ExitCode::SUCCESS);
    }
    if flags.demo && flags.agents == 0 {
        let why = "--demo needs an agent to run its service and job";
        return Err(Failure::new(Exit::Usage, why, "set --agents to 1 or more"));
    }
    let data = layout::data_folder(flags)?;
    let mut nodes = layout::nodes(flags, &data, shoal_config::node::detect(&data)?)?;
    for node in &nodes {
        refuse_taken_ports(node)?;
    }
    if flags.clean {
        // Cleaning deletes the only record of these networks.
        leave_networks(&data);
    }
    folder::prepare(&data, if flags.clean { Clean::Yes } else { Clean::No })?;
    let _running = control::claim(&data)?;
    folder::refuse_other_size(&data, &masters(&nodes))?;
    folder::keys(&data)?;
    folder::secrets_key(&data)?;
    let published = flags.demo.then(|| demo::announce(&nodes)).flatten();
    dns::skip_taken(&mut nodes);
    orphans::adopt().map_err(|error| system("adopt orphans", &error))?;
    let runtime = io_runtime::runtime()?;
    let outcome = runtime.block_on(async {
        let mut signals = Signals::listen()?;
        let outcome = match <[Settings; 1]>::try_from(nodes) {
            Ok([single]) => run_here(single, published, flags, &data, &mut signals).await,
            Err(nodes) => run_children(nodes, published, flags, &data, &mut signals).await,
        };
        let left = orphans::end().await;
        outcome.and(left.map_err(|error| system("stop the remaining processes", &error)))
    });
    // A pending API request must not delay the exit.
    runtime.shutdown_background();
    leave_networks(&data);
    outcome.map(|()| ExitCode::SUCCESS)
}

/// Removes the networks of tasks. Agents normally do this, but here they stopped together with
/// their tasks.
fn leave_networks(data: &Path) {
    let entries = fs::read_dir(data).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    for node in paths.filter(|path| path.is_dir()) {
        network::clean_up(&DataDirectory::agent_of(&node));
    }
}

fn masters(nodes: &[Settings]) -> Vec<&str> {
    let masters = nodes
        .iter()
        .filter(|node| NodeRoles::of(&node.roles).master);
    let names = masters.filter_map(|node| node.name.as_ref());
    names.map(|name| name.as_str()).collect()
}

/// The signals that stop the cluster.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Signal,
}

impl Signals {
    fn listen() -> Result<Signals, Failure> {
        let listen = |kind| signal(kind).map_err(|error| system("listen for signals", &error));
        Ok(Signals {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hang_up: listen(SignalKind::hangup())?,
        })
    }

    async fn wanted(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hang_up.recv() => {}
        }
    }
}

fn system(what: &str, error: &std::io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("cannot {what}: {error}"), "")
}

/// Fails early if a port is in use. Otherwise the only symptom would be a node in a crash loop.
fn refuse_taken_ports(node: &Settings) -> Result<(), Failure> {
    for address in [node.http.primary, node.agent_http, node.peer, node.gossip] {
        std::net::TcpListener::bind(address).map_err(|error| {
            Failure::new(
                Exit::Failed,
                format!("cannot listen on {address}: {error}"),
                "another cluster may be running; move all ports with --http 127.0.0.1:PORT",
            )
        })?;
    }
    Ok(())
}

/// Prints the line with a node's addresses.
fn announce(node: &Settings, pid: u32) -> Result<(), Failure> {
    let roles = NodeRoles::of(&node.roles);
    let name = node.name.as_ref().expect("a dev node has a name");
    let agent_http = match roles.agent {
        true => node.agent_http.to_string(),
        false => "-".to_owned(),
    };
    print_text(&format!(
        "node {name} pid {pid} roles {roles} http {} agent-http {agent_http} gossip {} peer {} \
         data {}\n",
        node.http.primary,
        node.gossip,
        node.peer,
        node.data.display()
    ))
}

/// Runs a single node in this process.
async fn run_here(
    settings: Settings,
    published: Option<SocketAddr>,
    flags: &DevFlags,
    data: &Path,
    signals: &mut Signals,
) -> Result<(), Failure> {
    tls::provision(&settings)?;
    announce(&settings, std::process::id())?;
    let api = settings.http.primary.to_string();
    let lifeline = Lifeline::new().map_err(|error| system("create a socket pair", &error))?;
    let keeper = lifeline
        .far_end()
        .map_err(|error| system("copy a socket", &error))?;
    let dns = settings.dns;
    let config = NodeConfig::of(settings)?;
    let (stop_node, stopped) = stop::pair();
    let life = node::run(config, Some(keeper), stopped, |_, _, _| ());
    tokio::pin!(life);
    let usable = announce_usable(api, dns, published, flags, data);
    tokio::pin!(usable);
    let mut announced = false;
    loop {
        tokio::select! {
            result = &mut life => {
                result?;
                break;
            }
            result = &mut usable, if !announced => {
                result?;
                announced = true;
            }
            () = signals.wanted() => {
                stop_node.stop();
            }
        }
    }
    lifeline
        .cut(limits::DEV_END)
        .await
        .map_err(|error| system("stop the tasks", &error))
}

/// Runs the nodes as child processes, and restarts any that exits.
async fn run_children(
    nodes: Vec<Settings>,
    published: Option<SocketAddr>,
    flags: &DevFlags,
    data: &Path,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let api: Vec<String> = nodes
        .iter()
        .filter(|node| NodeRoles::of(&node.roles).master)
        .map(|node| node.http.primary.to_string())
        .collect();
    let dns = dns::address(&nodes);
    let sites = sites::instructions(flags, &nodes);
    let (end, ended) = stop::pair();
    let mut lives = JoinSet::new();
    tokio::spawn(orphans::reap());
    for settings in nodes {
        let mut node =
            Node::new(settings).map_err(|error| system("create a socket pair", &error))?;
        start(&mut node)?;
        lives.spawn(keep_alive(node, ended.clone()));
    }
    let usable = announce_usable(api.join(","), dns, published, flags, data);
    tokio::pin!(usable);
    let mut announced = false;
    loop {
        tokio::select! {
            () = signals.wanted() => break,
            result = &mut usable, if !announced => {
                result?;
                print_text(&sites)?;
                announced = true;
            }
            Some(result) = lives.join_next() => {
                result.expect("a supervisor does not panic")?;
            }
        }
    }
    end.stop();
    let mut outcome = Ok(());
    while let Some(result) = lives.join_next().await {
        outcome = outcome.and(result.expect("a supervisor does not panic"));
    }
    outcome
}

fn start(node: &mut Node) -> Result<(), Failure> {
    tls::provision(node.settings())?;
    let pid = orphans::exempt(node.settings().data.clone(), || node.start())
        .map_err(|error| system("start a node", &error))?;
    Switch::of(&node.settings().data).report(Some(pid))?;
    announce(node.settings(), pid)
}

/// Restarts a node whenever it exits, until the cluster stops or the node's agent is marked gone.
async fn keep_alive(mut node: Node, mut end: Stop) -> Result<(), Failure> {
    let switch = Switch::of(&node.settings().data);
    loop {
        let status = tokio::select! {
            biased;
            () = switch.killed() => {
                let killed = node.kill(limits::DEV_END).await;
                killed.map_err(|error| system("kill a node and its tasks", &error))?;
                switch.report(None)?;
                tokio::select! {
                    () = switch.started() => start(&mut node)?,
                    () = end.wanted() => break,
                }
                continue;
            }
            status = node.ended() => status.map_err(|error| system("wait for a node", &error))?,
            () = end.wanted() => break,
        };
        let name = node
            .settings()
            .name
            .as_ref()
            .map_or("", |name| name.as_str());
        say(format_args!(
            "shoal: node {name} ended ({status}), see {}",
            node.log().display()
        ));
        if status.code() == Some(i32::from(Exit::Gone.code())) {
            say(format_args!(
                "shoal: {name} was removed permanently; {}",
                node::GONE
            ));
            end.wanted().await;
            break;
        }
        tokio::select! {
            () = rest(&node.settings().data) => start(&mut node)?,
            () = end.wanted() => break,
        }
    }
    node.terminate();
    node.end(limits::DEV_END)
        .await
        .map_err(|error| system("stop a node and its tasks", &error))
}

/// Waits until the node with this data directory may be restarted. A halted master would halt
/// again, so this prints the remedy once and waits until the user has applied it.
async fn rest(data: &Path) {
    let mut told = false;
    loop {
        tokio::time::sleep(limits::DEV_RESTART).await;
        match DataDirectory::look(data) {
            Err(DirectoryError::Halted { .. }) if told => {}
            Err(why @ DirectoryError::Halted { .. }) => {
                say(format_args!(
                    "shoal: {why}; the node then restarts automatically"
                ));
                told = true;
            }
            Ok(_) | Err(_) => return,
        }
    }
}

/// Waits until there is a leader and all agents can be offered, finalizes an upgrade, then prints where the API is.
async fn announce_usable(
    api: String,
    dns: Option<SocketAddr>,
    published: Option<SocketAddr>,
    flags: &DevFlags,
    data: &Path,
) -> Result<(), Failure> {
    let first = api.split(',').next().unwrap_or_default().to_owned();
    let (masters, agents) = (usize::from(flags.masters), layout::agents(flags) as usize);
    let (client, scheme) = match flags.tls {
        true => (tls::client(data, &api)?, "https"),
        false => (Client::new(&api)?, "http"),
    };
    let mut finalizer = Finalizer::new(data);
    let started = Instant::now();
    let mut next_word = limits::DEV_WORD;
    loop {
        let ask = client.clone();
        let state = tokio::task::spawn_blocking(move || {
            let state = usable(&ask, agents).and_then(|voters| {
                finalizer.attempt(&ask).map_err(|failure| failure.error)?;
                Ok(voters)
            });
            (state, finalizer)
        });
        let answer;
        (answer, finalizer) = state.await.expect("asking does not panic");
        match answer {
            Ok(voters) => {
                if voters < masters {
                    say(format_args!(
                        "shoal: {voters} of {masters} masters vote; to restore a removed master, stop the cluster, run \
                         `shoal quorum reset` on its data, start again and run `shoal quorum promote`"
                    ));
                }
                let dns = dns
                    .map(|address| format!("dns {address}\n"))
                    .unwrap_or_default();
                print_text(&format!("api {scheme}://{first}\n{dns}"))?;
                if let Some(context) = demo::context_in_use() {
                    say(format_args!(
                        "shoal: commands use context {context}; for this cluster, run `export SHOAL_ADDR={first}`"
                    ));
                }
                return match flags.demo {
                    true => demo::run(&client, published).await,
                    false => Ok(()),
                };
            }
            Err(missing) if started.elapsed() >= next_word => {
                say(format_args!(
                    "shoal: not usable after {} s: {missing}",
                    started.elapsed().as_secs()
                ));
                next_word += limits::DEV_WORD;
            }
            Err(_) => {}
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the number of voters if the cluster can run tasks, or else what it is waiting for. All
/// initial masters vote from the start, so a lower number than were started means that some were
/// removed.
fn usable(client: &Client, agents: usize) -> Result<usize, String> {
    client
        .get("/shoal/v1/leader")
        .map_err(|failure| failure.error)?;
    let quorum: shoal_v1::quorum::Quorum = client
        .get("/shoal/v1/quorum")
        .and_then(|document| shoal_cli::response::read(&document))
        .map_err(|failure| failure.error)?;
    let voters: Vec<_> = quorum.masters.iter().filter(|row| row.voter).collect();
    let named = voters.iter().filter(|row| row.name.is_some()).count();
    if voters.is_empty() || named < voters.len() {
        return Err(format!(
            "{named} of {} masters have registered",
            voters.len()
        ));
    }
    let document = client.get(shoal_v1::agents::PATH);
    let list = document.and_then(|document| shoal_cli::response::read::<AgentList>(&document));
    let rows = list.map_err(|failure| failure.error)?.agents.into_iter();
    let rows = rows.filter(|row| row.status == "connected").count();
    if rows < agents {
        return Err(format!("{rows} of {agents} agents are connected"));
    }
    Ok(voters.len())
}
