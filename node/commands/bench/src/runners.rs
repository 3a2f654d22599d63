//! Simulated agents of an ordinary size that report each task as running, and start no process.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::{
    Attribute, AttributeValue, HostPort, Resources, Source, StatusUpdate, TaskKey, TaskState,
    UpdateId, site,
};
use shoal_host::failure::Failure;
use shoal_peer::Connection;
use tokio::task::JoinSet;

use crate::guest::{OPENING, Played, failed, hear, say};

pub const RESOURCES: &str = "cpus:16;mem:65536;disk:500000;ports:[31000-32000]";
/// Every tenth agent is in a site.
const SITE_EVERY: u32 = 10;
/// The number of agents in each site.
const SITE_AGENTS: u32 = 5;
/// The sequence numbers of a task's updates.
pub const STARTING: u64 = 1;
pub const STARTED: u64 = 2;
pub const KILLED: u64 = 3;

/// Connects the agents, and returns a counter of the tasks that the ledger has recorded as running.
///
/// # Errors
/// The master refuses a session.
pub async fn connect(count: u32, master: &HostPort) -> Result<Arc<AtomicU32>, Failure> {
    let running = Arc::new(AtomicU32::new(0));
    let mut opening: JoinSet<Result<(), Failure>> = JoinSet::new();
    for number in 0..count {
        if opening.len() == OPENING {
            let opened = opening.join_next().await.expect("the set is not empty");
            opened.map_err(failed)??;
        }
        let (master, running) = (master.clone(), Arc::clone(&running));
        opening.spawn(async move {
            let (connection, _) = agent(number)?.open(&master).await?;
            tokio::spawn(serve(connection, running));
            Ok(())
        });
    }
    while let Some(opened) = opening.join_next().await {
        opened.map_err(failed)??;
    }
    Ok(running)
}

fn agent(number: u32) -> Result<Played, Failure> {
    let mut played = Played::new(number)?;
    played.resources = Some(Resources::parse(RESOURCES).expect("the text is well formed"));
    if number % SITE_EVERY == SITE_EVERY - 1 {
        let name = format!("site-{}", number / SITE_EVERY / SITE_AGENTS);
        played.attributes.push(Attribute {
            name: site::ATTRIBUTE.into(),
            value: AttributeValue::Text(name.into()),
        });
    }
    Ok(played)
}

/// Answers a session until it ends, and counts the tasks that the ledger has recorded as running.
pub async fn serve(mut connection: Connection, running: Arc<AtomicU32>) -> Result<(), Failure> {
    loop {
        let reply = match hear(&mut connection).await? {
            MasterMessage::Ping => AgentMessage::Pong,
            MasterMessage::Launch { assignment, .. } => started(&assignment.key),
            MasterMessage::Kill { task, .. } | MasterMessage::KillAloud { task, .. } => {
                AgentMessage::Update(update(task, KILLED, TaskState::Killed))
            }
            MasterMessage::UpdateDurable { sequence, .. } => {
                running.fetch_add(u32::from(sequence == STARTED), Ordering::Relaxed);
                continue;
            }
            MasterMessage::Welcome { .. }
            | MasterMessage::Refused(_)
            | MasterMessage::Forget { .. }
            | MasterMessage::Move { .. }
            | MasterMessage::ReadFile(_)
            | MasterMessage::Words(_)
            | MasterMessage::OpenTunnel(_)
            | MasterMessage::SitePlan { .. }
            | MasterMessage::SitePlanUpdate { .. }
            | MasterMessage::TrashVolume { .. }
            | MasterMessage::TrashDiverged { .. }
            | MasterMessage::Dependencies { .. }
            | MasterMessage::LeasesGranted(_)
            | MasterMessage::RemoveVolume { .. } => continue,
        };
        say(&mut connection, &reply).await?;
    }
}

/// What a real agent sends when the process of a service or a run has started.
pub fn started(task: &TaskKey) -> AgentMessage {
    AgentMessage::Updates(vec![
        update(task.clone(), STARTING, TaskState::Starting),
        update(task.clone(), STARTED, TaskState::Running),
    ])
}

/// A status update from the executor.
pub fn update(task: TaskKey, sequence: u64, state: TaskState) -> StatusUpdate {
    let pid = 1_000 + (task.launch.0 % 30_000) as u32;
    StatusUpdate {
        id: UpdateId((u128::from(task.launch.0) << 64) | u128::from(sequence)),
        task,
        sequence,
        state,
        source: Source::Executor.with_pid(pid),
        reason: None,
        message: Arc::from(""),
        timestamp: shoal_host::clock::calendar(),
        exit: None,
    }
}
