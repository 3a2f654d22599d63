//! The agent's side: each executor driver is represented by one v1 stream.

pub(crate) mod calls;
mod events;
mod record;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::agent::execute_for_executor;
use shoal_host::stop::Stop;
use shoal_http::reply::Reply;
use shoal_http::server::Held;
use shoal_mesos::executor::{Asked, receive};
use shoal_mesos::proto::v1::executor::Event;
use shoal_mesos::proto::v1::executor::event::{Subscribed, Type};
use shoal_serve_core::authentication::TokenOptional;
use shoal_serve_core::state::Api;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::libprocess::limits;
use crate::libprocess::link::{Link, Outgoing};
use crate::libprocess::message::{Message, Refused};
use crate::libprocess::registry::{Counted, Registry, lock};
use crate::libprocess::v1::{self, Events, Failure};
use crate::libprocess::wire::Writer;
use calls::Translated;
use record::Record;

/// The executor drivers of one agent.
#[derive(Debug)]
pub(crate) struct Executors {
    drivers: Registry<Driver>,
    /// Holds one [`Record`] per driver.
    directory: PathBuf,
    /// Whether drivers are served although the cluster enforces TLS.
    is_exempt: bool,
    stop: Stop,
}

#[derive(Debug)]
struct Driver {
    link: Link,
    record: Record,
    /// The connection on which the driver sends. libmesos treats its closing as the exit of the
    /// agent.
    connection: Mutex<Option<Held>>,
    _counted: Counted,
}

/// Builds the answer to a registration.
type Greeting = fn(&Subscribed, &Record) -> Outgoing;

impl Executors {
    /// Asks the drivers that were registered before a restart to reconnect.
    pub(crate) fn start(
        api: &Arc<Api>,
        data: &Path,
        tokens: Option<TokenOptional>,
        stop: &Stop,
    ) -> Arc<Executors> {
        let executors = Arc::new(Executors {
            drivers: Registry::new(limits::EXECUTORS),
            directory: data.join("libprocess"),
            is_exempt: tokens.is_some(),
            stop: stop.clone(),
        });
        for record in Record::load(&executors.directory) {
            let (executors, api) = (Arc::clone(&executors), Arc::clone(api));
            tokio::spawn(async move {
                // mesos-go exits if it cannot reach the agent, whose port is bound before the agent starts.
                while api.agent.get().is_none() && !executors.stop.is_wanted() {
                    sleep(limits::RECOVERY_PAUSE).await;
                }
                executors.reconnect(&api, record).await;
            });
        }
        executors
    }

    /// Handles a message that was posted to the agent.
    pub(crate) async fn receive(
        self: &Arc<Self>,
        api: &Arc<Api>,
        message: &Message,
    ) -> Result<(), Refused> {
        let (call, greeting): (_, Greeting) = match calls::translate(&message.name, &message.body) {
            None => return Err(Refused::malformed(&message.name)),
            Some(Translated::Register(call)) => (call, events::registered),
            Some(Translated::Reregister(call)) => (call, events::reregistered),
            Some(Translated::Call(call)) => {
                // The driver keeps an update until it is acknowledged, and repeats it when it reconnects.
                let Some(driver) = self.drivers.get(&message.peer) else {
                    let pid = &message.peer.pid;
                    return Err(Refused::dropped(format!(
                        "the executor {pid} is not registered"
                    )));
                };
                *lock(&driver.connection) = Held::current();
                return Ok(driver.call(api, &call).await?);
            }
        };
        let Err(failure) = self.register(api, message, &call, greeting).await else {
            return Ok(());
        };
        if !failure.is_temporary {
            Link::refuse(&message.peer, &message.receiver, events::shutdown()).await;
        }
        Err(failure.into())
    }

    async fn register(
        self: &Arc<Self>,
        api: &Arc<Api>,
        message: &Message,
        call: &Writer,
        greeting: Greeting,
    ) -> Result<(), Failure> {
        let connection = Mutex::new(Held::current());
        let asked = parse(call)?;
        let mut events = Events::of(subscribe(api, &asked).await?);
        let first: Option<Event> = events.next().await;
        let Some(subscribed) = first.and_then(|first| first.subscribed) else {
            return Err(Failure::permanent("the executor is being shut down"));
        };
        let agent = subscribed
            .agent_info
            .as_ref()
            .and_then(|info| info.id.as_ref());
        let record = Record {
            pid: message.peer.pid.to_string(),
            source: message.peer.source.to_string(),
            agent_pid: message.receiver.clone(),
            agent: agent.map_or("", |id| id.value()).to_owned(),
            framework: asked.framework.to_string(),
            executor: asked.executor.to_string(),
        };
        let driver = self.drivers.insert(&message.peer, || Driver {
            link: Link::open(&message.peer, &message.receiver),
            record,
            connection,
            _counted: Counted::new(),
        });
        let driver =
            driver.ok_or_else(|| Failure::permanent("this agent has too many v0 drivers"))?;
        let (executors, api) = (Arc::clone(self), Arc::clone(api));
        tokio::spawn(async move {
            let record = driver.record.clone();
            executors.save(record.clone()).await;
            driver.link.send(greeting(&subscribed, &record)).await;
            let is_shut_down = driver.forward(&api, &mut events, &subscribed).await;
            // An executor's last update can arrive after its port has closed.
            sleep(limits::LINGER).await;
            drop((driver, events));
            match is_shut_down {
                true => executors.forget(record).await,
                false => executors.reconnect(&api, record).await,
            }
        });
        Ok(())
    }

    async fn save(&self, record: Record) {
        let directory = self.directory.clone();
        if let Ok(Err(error)) = spawn_blocking(move || record.save(&directory)).await {
            tracing::error!(%error, "cannot save the pid of a v0 executor; it will not survive a restart of the agent");
        }
    }

    /// Asks a driver to register again, unless a driver of the same executor already has. Then
    /// removes the record if its driver is still not registered.
    async fn reconnect(&self, api: &Api, record: Record) {
        if self.stop.is_wanted() {
            return;
        }
        let is_same = |driver: &Driver| {
            driver.record.framework == record.framework && driver.record.executor == record.executor
        };
        if self.drivers.count(is_same) == 0
            && let Some(peer) = record.peer()
            && peer.may_be_dialled(&api.facts.libprocess_networks)
            && (self.is_exempt || !api.requires_tokens())
        {
            let link = Link::open(&peer, &record.agent_pid);
            link.send(events::reconnect(&record)).await;
            let _still_open = timeout(limits::RECONNECT, link.closed()).await;
        }
        self.forget(record).await;
    }

    /// Removes the record of a driver, unless the driver is registered or the next agent needs the record.
    async fn forget(&self, record: Record) {
        let is_registered = record
            .peer()
            .is_some_and(|peer| self.drivers.get(&peer).is_some());
        if !is_registered && !self.stop.is_wanted() {
            let directory = self.directory.clone();
            let _stopping = spawn_blocking(move || record.remove(&directory)).await;
        }
    }
}

impl Driver {
    async fn call(&self, api: &Api, call: &Writer) -> Result<(), Failure> {
        let call = calls::addressed(call, &self.record.framework, &self.record.executor);
        execute(api, parse(&call)?).await.map(drop)
    }

    /// Forwards events until the stream or the connection ends. Returns whether SHUTDOWN was among them.
    async fn forward(&self, api: &Api, events: &mut Events, subscribed: &Subscribed) -> bool {
        let mut is_shut_down = false;
        loop {
            let event = tokio::select! {
                event = events.next::<Event>() => event,
                () = self.link.closed() => None,
            };
            let Some(event) = event else {
                return is_shut_down;
            };
            is_shut_down |= event.r#type() == Type::Shutdown;
            if let Some(message) = events::translate(&event, subscribed, &self.record) {
                self.link.send(message).await;
            }
            let group = event.launch_group.and_then(|launch| launch.task_group);
            for task in group.unwrap_or_default().tasks {
                let update = calls::reject_grouped(task.task_id.unwrap_or_default().value());
                if let Err(Failure { why, .. }) = self.call(api, &update).await {
                    tracing::warn!(why, "cannot reject a task group for a v0 executor");
                }
            }
        }
    }
}

fn parse(call: &Writer) -> Result<Asked, Failure> {
    receive(&v1::head(None, None), call.as_ref()).map_err(Failure::permanent)
}

/// A driver has no token, so an agent that requires executor tokens refuses it.
async fn execute(api: &Api, asked: Asked) -> Result<Reply, Failure> {
    let window = api
        .agent
        .get()
        .ok_or_else(|| Failure::temporary("the agent has not started"))?;
    v1::succeeded(execute_for_executor(window, asked, None).await).await
}

/// Waits for the agent's recovery, because a driver registers only once.
async fn subscribe(api: &Api, asked: &Asked) -> Result<Reply, Failure> {
    for _ in 1..limits::RECOVERY_ATTEMPTS {
        match execute(api, asked.clone()).await {
            Err(failure) if failure.is_temporary => sleep(limits::RECOVERY_PAUSE).await,
            result => return result,
        }
    }
    execute(api, asked.clone()).await
}
