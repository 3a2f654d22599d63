//! Simulated agents that report each task as running, and check what they are given.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::task::Assignment;
use shoal_api::{Attribute, AttributeValue, HostPort, Index, Resources};
use shoal_host::failure::Failure;
use shoal_peer::Connection;
use tokio::task::JoinSet;

use crate::guest::{OPENING, Played, failed};
use crate::runners::{STARTED, started};
use crate::tls::Tls;

/// Room for 256 tasks of 0.25 CPUs, so that a cluster with 200 on each agent is 78% full.
const RESOURCES: &str = "cpus:64;mem:262144;disk:500000;ports:[31000-32000]";
/// Agents and services are divided into this many zones. A service's name starts with its zone.
pub(super) const ZONES: u32 = 5;

/// What all agents have seen.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Tasks whose launch has arrived. A master sends it only after the commit.
    pub placed: u64,
    /// The accepts that they came in. An entry has at most one for each agent, so its index identifies it.
    pub accepts: u64,
    /// Tasks whose TASK_RUNNING is committed.
    pub running: u64,
    /// Launches that exceeded their agent's resources.
    pub overcommitted: u64,
    /// Launches of an instance that was launched before.
    pub duplicates: u64,
    /// Launches on an agent outside the service's zone.
    pub misplaced: u64,
    /// Sessions that ended, and kills.
    pub disturbed: u64,
    /// A hash of each launched instance's service and index.
    instances: HashSet<u64>,
    hasher: RandomState,
}

/// A shared [`Tally`].
#[derive(Clone, Debug, Default)]
pub(super) struct Fleet(Arc<Mutex<Tally>>);

struct Agent {
    zone: String,
    free: Resources,
    /// Launch numbers. A master may repeat a launch.
    launches: HashSet<u64>,
    /// Those of them that are not confirmed as running.
    starting: HashSet<u64>,
    /// The ledger index of the latest launch.
    index: Option<Index>,
    fleet: Fleet,
}

impl Fleet {
    /// Connects the agents, spread over the masters.
    pub async fn connect(
        count: u32,
        masters: &[HostPort],
        tls: Option<&Tls>,
    ) -> Result<Fleet, Failure> {
        let fleet = Fleet::default();
        let mut opening: JoinSet<Result<(), Failure>> = JoinSet::new();
        for (number, master) in (0..count).zip(masters.iter().cycle()) {
            if opening.len() == OPENING {
                opening
                    .join_next()
                    .await
                    .expect("the set is not empty")
                    .map_err(failed)??;
            }
            let agent = Agent {
                zone: format!("z{}", number % ZONES),
                free: Resources::parse(RESOURCES).expect("the text is well formed"),
                launches: HashSet::new(),
                starting: HashSet::new(),
                index: None,
                fleet: fleet.clone(),
            };
            let (master, tls) = (master.clone(), tls.cloned());
            opening.spawn(async move {
                let mut played = Played::new(number)?.certified(tls).await?;
                played.resources = Some(agent.free.clone());
                played.attributes.push(Attribute {
                    name: "zone".into(),
                    value: AttributeValue::Text(agent.zone.as_str().into()),
                });
                tokio::spawn(agent.run(played.open(&master).await?.0));
                Ok(())
            });
        }
        opening
            .join_all()
            .await
            .into_iter()
            .collect::<Result<(), Failure>>()?;
        Ok(fleet)
    }

    pub fn tally(&self) -> MutexGuard<'_, Tally> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Agent {
    async fn run(mut self, mut connection: Connection) {
        let _ended = self.serve(&mut connection).await;
        self.fleet.tally().disturbed += 1;
    }

    /// Answers all messages that have arrived with one write, as a real agent does.
    async fn serve(&mut self, connection: &mut Connection) -> Result<(), Failure> {
        let mut replies = Vec::new();
        loop {
            let payload = tokio::select! {
                biased;
                payload = connection.reader.next() => payload.map_err(failed)?,
                () = std::future::ready(()), if !replies.is_empty() => {
                    connection.writer.write(&mut replies).await.map_err(failed)?;
                    replies.clear();
                    continue;
                }
            };
            let Some(payload) = payload else {
                return Ok(());
            };
            if let Some(reply) = self.handle(postcard::from_bytes(&payload).map_err(failed)?) {
                replies.push(Bytes::from(postcard::to_vec(&reply).map_err(failed)?));
            }
        }
    }

    fn handle(&mut self, message: MasterMessage) -> Option<AgentMessage> {
        if let MasterMessage::Launch { assignment, fence } = &message {
            self.launch(assignment, fence.index);
            return Some(started(&assignment.key));
        } else if let MasterMessage::UpdateDurable {
            task,
            sequence: STARTED,
        } = &message
        {
            self.fleet.tally().running += u64::from(self.starting.remove(&task.launch.0));
        } else if matches!(
            message,
            MasterMessage::Kill { .. } | MasterMessage::KillAloud { .. }
        ) {
            self.fleet.tally().disturbed += 1;
        }
        matches!(message, MasterMessage::Ping).then_some(AgentMessage::Pong)
    }

    fn launch(&mut self, task: &Assignment, entry: Index) {
        if !self.launches.insert(task.key.launch.0) {
            return;
        }
        self.starting.insert(task.key.launch.0);
        let (spec, mut tally) = (&task.spec, self.fleet.tally());
        let index = spec
            .environment
            .first(shoal_builtin::services::INDEX_VARIABLE);
        let instance = tally.hasher.hash_one((&spec.name, index));
        tally.placed += 1;
        tally.accepts += u64::from(self.index.replace(entry) != Some(entry));
        tally.duplicates += u64::from(!tally.instances.insert(instance));
        tally.overcommitted += u64::from(self.free.subtract(&spec.resources).is_err());
        tally.misplaced += u64::from(!spec.name.starts_with(&self.zone));
    }
}
