//! Services on private networks, placed on simulated agents that follow the feed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use http::Method;
use serde_json::{Map, Value, json};
use shoal_api::network::{Attached, Joined};
use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::{NodeId, Resources, Source, StatusUpdate, TaskKey, TaskState};
use shoal_host::failure::Failure;
use shoal_peer::Connection;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::followers::{Followers, Held};
use super::{BATCH, POLL, STALL};
use crate::Measured;
use crate::api::Http;
use crate::cluster::{Cluster, Plan, Security};
use crate::figure::Figure;
use crate::flags::ScaleFlags;
use crate::guest::{OPENING, Played, failed, hear, say};
use crate::runners::{KILLED, STARTED, STARTING, update};

const INSTANCES: usize = 5;
/// Room for [`INSTANCES`] tasks. There are as many agents as services, so every agent becomes a peer.
const RESOURCES: &str = "cpus:5.5;mem:16384;disk:500000;ports:[31000-32000]";
const SERVICES_PER_NETWORK: u32 = 10;
/// The default range has too few subnets.
const RANGE: &str = "10.208.0.0/13";

/// The address of each running task, as its agent has reported it.
type Addresses = BTreeMap<String, u32>;

/// Runs the measurement.
pub(super) async fn run(flags: &ScaleFlags) -> Result<Measured, Failure> {
    let size = flags.services;
    let measure = async |cluster: &Cluster| measure(cluster, size).await;
    Ok(Measured {
        figures: Plan::masters(3)
            .run_with(Security::Tls, &flags.cluster, measure)
            .await?,
        setup: vec![format!(
            "3 masters on loopback, fsync and TLS on; {size} simulated agents, each with a session and a feed \
             connection; equal updates are decoded once; {size} services of {INSTANCES} instances, \
             {SERVICES_PER_NETWORK} in each private network; bytes are those that one agent receives on the feed, \
             without TLS; verified: every agent's table has all peers, services and reported addresses"
        )],
    })
}

async fn measure(cluster: &Cluster, size: u32) -> Result<Vec<Figure>, Failure> {
    cluster.whole().await?;
    let api = Http::of(cluster)?;
    api.send(
        Method::POST,
        "/shoal/v1/networks/range",
        &json!({ "range": RANGE }),
    )
    .await?;
    let mut fleet = Fleet::connect(cluster, size).await?;
    let term = cluster.leader().await?.term;
    let began = Instant::now();
    for batch in Vec::from_iter(0..size).chunks(BATCH) {
        let batch: Map<String, Value> = batch.iter().copied().map(service).collect();
        api.send(
            Method::POST,
            "/shoal/v1/apply",
            &json!({ "service": batch }),
        )
        .await?;
    }
    let table = fleet.converge(&Addresses::new()).await?;
    let deployed = began.elapsed().as_secs_f64();
    let bytes = fleet.followers.received().bytes;
    let task = table.ready.keys().next().expect("the table has tasks");
    let began = Instant::now();
    api.send(
        Method::POST,
        &format!("/shoal/v1/tasks/{task}/kill"),
        &json!({}),
    )
    .await?;
    fleet.converge(&table.ready).await?;
    let restarted = began.elapsed().as_secs_f64();
    let restart_bytes = fleet.followers.received().bytes - bytes;
    let elections = cluster.leader().await?.term - term;
    let each = |bytes: u64| bytes as f64 / f64::from(size);
    Ok(vec![
        Figure::new("scale.feed_converged", deployed, "s"),
        Figure::new("scale.feed_bytes", each(bytes), "bytes")
            .beside("the final table", table.table.bytes().len() as f64),
        Figure::new("scale.feed_restart", restarted, "s"),
        Figure::new("scale.feed_restart_bytes", each(restart_bytes), "bytes"),
        Figure::new("scale.elections", elections as f64, "elections"),
    ])
}

fn service(number: u32) -> (String, Value) {
    let definition = json!({
        "command": "./serve",
        "instances": INSTANCES,
        "cpus": 1,
        "memory": "512MiB",
        "private_network": format!("net-{}", number / SERVICES_PER_NETWORK),
    });
    (format!("app-{number}"), definition)
}

struct Fleet {
    followers: Followers,
    sessions: JoinSet<Result<(), Failure>>,
    tables: Vec<watch::Receiver<Arc<Held>>>,
    addresses: watch::Sender<Addresses>,
}

impl Fleet {
    /// Returns when every agent has a session and has had a response on its feed.
    async fn connect(cluster: &Cluster, size: u32) -> Result<Fleet, Failure> {
        let mut fleet = Fleet {
            followers: Followers::start()?,
            sessions: JoinSet::new(),
            tables: Vec::new(),
            addresses: watch::Sender::default(),
        };
        let mut masters = cluster.peers();
        for batch in Vec::from_iter(0..size).chunks(OPENING) {
            let mut opening = JoinSet::new();
            for &number in batch {
                masters.rotate_left(1);
                let (masters, tls) = (masters.clone(), cluster.tls().cloned());
                opening.spawn(async move {
                    let mut played = Played::new(number)?.certified(tls).await?;
                    played.resources =
                        Some(Resources::parse(RESOURCES).expect("the text is well formed"));
                    let (connection, _) = played.open(&masters[0]).await?;
                    Ok::<_, Failure>((played.identity, masters, connection))
                });
            }
            while let Some(opened) = opening.join_next().await {
                let (me, masters, connection) = opened.map_err(failed)??;
                let agent = Agent {
                    node: me.node,
                    table: fleet.followers.add(me, masters),
                    launches: BTreeSet::new(),
                    waiting: Vec::new(),
                    addresses: fleet.addresses.clone(),
                };
                fleet.tables.push(agent.table.clone());
                fleet.sessions.spawn(agent.serve(connection));
            }
        }
        for table in &mut fleet.tables {
            let answered = timeout(STALL, table.changed()).await;
            answered
                .map_err(|_| failed("no master answered on an agent's feed"))?
                .map_err(failed)?;
        }
        Ok(fleet)
    }

    /// Waits until the tasks differ from `before`, and every agent has the table with exactly those tasks.
    async fn converge(&mut self, before: &Addresses) -> Result<Arc<Held>, Failure> {
        let (size, began) = (self.tables.len(), Instant::now());
        loop {
            sleep(POLL).await;
            if self.sessions.try_join_next().is_some() {
                return Err(failed("a master closed the session of a simulated agent"));
            }
            if self.followers.received().rejected > 0 {
                return Err(failed(
                    "verification failed: an update did not apply to its table",
                ));
            }
            let held = Arc::clone(&self.tables[0].borrow());
            let addresses = self.addresses.borrow();
            let equal = self
                .tables
                .iter()
                .filter(|it| Arc::ptr_eq(&it.borrow(), &held))
                .count();
            let peers = held.peers.values().filter(|it| it.1).count();
            if [equal, peers, held.services] == [size; 3]
                && held.ready == *addresses
                && held.ready != *before
                && BTreeSet::from_iter(held.ready.values()).len() == size * INSTANCES
            {
                return Ok(held);
            }
            if began.elapsed() > STALL * 3 {
                return Err(failed(format!(
                    "the feed did not converge: {} tasks run, and {equal} of {size} agents have a table with {peers} \
                     tunnels, {} services and {} ready tasks",
                    addresses.len(),
                    held.services,
                    held.ready.len()
                )));
            }
        }
    }
}

/// Starts a task once its table admits it, as a real agent does.
struct Agent {
    node: NodeId,
    table: watch::Receiver<Arc<Held>>,
    /// A master may repeat a launch.
    launches: BTreeSet<u64>,
    /// Each with its offset in the agent's subnet.
    waiting: Vec<(TaskKey, u32)>,
    addresses: watch::Sender<Addresses>,
}

impl Agent {
    async fn serve(mut self, mut connection: Connection) -> Result<(), Failure> {
        loop {
            let reply = tokio::select! {
                message = hear(&mut connection) => self.handle(message?),
                Ok(()) = self.table.changed(), if !self.waiting.is_empty() => None,
            };
            for message in [reply, self.start_admitted()].into_iter().flatten() {
                say(&mut connection, &message).await?;
            }
        }
    }

    fn handle(&mut self, message: MasterMessage) -> Option<AgentMessage> {
        if let MasterMessage::Launch { assignment, .. } = &message
            && self.launches.insert(assignment.key.launch.0)
        {
            let task = assignment.key.clone();
            self.waiting
                .push((task.clone(), self.launches.len() as u32 + 1));
            return Some(AgentMessage::Update(update(
                task,
                STARTING,
                TaskState::Starting,
            )));
        }
        if let MasterMessage::Kill { task, .. } | MasterMessage::KillAloud { task, .. } = &message {
            self.addresses
                .send_modify(|all| _ = all.remove(task.task.as_str()));
            return Some(AgentMessage::Update(update(
                task.clone(),
                KILLED,
                TaskState::Killed,
            )));
        }
        matches!(message, MasterMessage::Ping).then_some(AgentMessage::Pong)
    }

    fn start_admitted(&mut self) -> Option<AgentMessage> {
        let held = Arc::clone(&self.table.borrow_and_update());
        let (subnet, _) = held.peers.get(&self.node).filter(|it| it.1)?;
        let mut updates = Vec::new();
        for (task, offset) in self
            .waiting
            .extract_if(.., |it| it.0.launch.0 <= held.launched)
        {
            let address = subnet.address + offset;
            self.addresses
                .send_modify(|all| _ = all.insert(task.task.to_string(), address));
            let attached = Attached {
                findings: Default::default(),
                networks: vec![Joined {
                    name: Arc::from(shoal_api::private_network::JOINED),
                    addresses: vec![IpAddr::V4(address.into())],
                    ports: Vec::new(),
                    is_local: true,
                }],
            };
            updates.push(StatusUpdate {
                source: Source::Attached(Arc::new(attached)).with_pid(1_000 + offset),
                ..update(task, STARTED, TaskState::Running)
            });
        }
        (!updates.is_empty()).then_some(AgentMessage::Updates(updates))
    }
}
