//! One driver at the gateway, across its subscriptions at the masters.
//!
//! Calls are sent one at a time, in order, and wait while no master answers. A call with an unknown result is repeated,
//! except for ACCEPT and MESSAGE. A new subscription invalidates the old stream's calls, so the reconciliation that
//! follows it shows whether a launch was applied.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use shoal_host::stop::Stop;
use shoal_http::server::Held;
use shoal_mesos::codec::Codec;
use shoal_mesos::proto::v1::scheduler::Call;
use shoal_mesos::proto::v1::scheduler::call::Type;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::framework::{self, Framework};
use super::masters::{Calls, Events, Masters, Problem, Subscription};
use crate::libprocess::limits;
use crate::libprocess::link::Link;
use crate::libprocess::message::{Message, Refused};
use crate::libprocess::registry::lock;
use crate::libprocess::scheduler::calls::{self, Translated};
use crate::libprocess::scheduler::{OTHER_CONNECTION, events};
use crate::libprocess::wire::Writer;

/// An authenticated driver.
pub(super) struct Session {
    link: Link,
    /// The only connection on which its messages are accepted.
    connection: Option<Held>,
    queue: mpsc::Sender<Call>,
    framework: Mutex<Framework>,
}

/// The calls that no master has answered yet.
pub(super) struct Backlog {
    /// Sent first on the next subscription.
    unanswered: Option<Call>,
    queued: mpsc::Receiver<Call>,
}

/// Why a subscription ended.
enum End {
    /// The gateway subscribes again.
    Interrupted(String),
    /// The driver has exited, or has removed its framework.
    Finished,
    /// The driver receives this error, and aborts.
    Failed(String),
}

impl Session {
    /// The session for the current request, which is a subscription.
    pub(super) fn open(message: &Message, framework: Framework) -> (Session, Backlog) {
        let (queue, queued) = mpsc::channel(limits::GATEWAY_CALLS);
        let session = Session {
            link: Link::open(&message.peer, &message.receiver),
            connection: Held::current(),
            queue,
            framework: Mutex::new(framework),
        };
        (
            session,
            Backlog {
                unanswered: None,
                queued,
            },
        )
    }

    /// Handles a message that names this driver as its sender.
    pub(super) async fn receive(&self, message: &Message) -> Result<(), Refused> {
        if !self.connection.as_ref().is_some_and(Held::is_current) {
            return Err(Refused::dropped(OTHER_CONNECTION));
        }
        match calls::translate(&message.name, &message.body) {
            None => Err(Refused::malformed(&message.name)),
            // A driver repeats its subscription until the answer arrives.
            Some(Translated::Subscribe { .. }) => Ok(()),
            Some(Translated::Call(call)) => self.enqueue(&call).await,
            Some(Translated::Deactivate(suppress)) => {
                self.enqueue(&suppress).await?;
                let offers = lock(&self.framework).offers.clone();
                self.enqueue(&calls::decline(&self.id(), offers)).await
            }
        }
    }

    async fn enqueue(&self, call: &Writer) -> Result<(), Refused> {
        let call = framework::decode(Codec::Protobuf, call.as_ref()).map_err(Refused::dropped)?;
        let queued = self.queue.send(call).await;
        queued.map_err(|_| Refused::dropped("the driver's session has ended"))
    }

    fn id(&self) -> String {
        lock(&self.framework).id_string()
    }

    fn is_disconnected(&self) -> bool {
        self.link.is_closed() || !self.connection.as_ref().is_some_and(Held::is_open)
    }

    /// Keeps the framework subscribed until the driver exits or must abort.
    pub(super) async fn run(
        self: Arc<Self>,
        backlog: Backlog,
        masters: Arc<Masters>,
        mut stop: Stop,
    ) {
        let result = tokio::select! {
            result = self.relay(backlog, &masters) => result,
            () = stop.wanted() => Err("Framework disconnected: the gateway has stopped".to_owned()),
        };
        let framework = self.id();
        let Err(why) = result else {
            return tracing::info!(framework, "a driver's session ended");
        };
        tracing::warn!(framework, why, "aborting a driver");
        self.link.send(events::error(&why)).await;
    }

    async fn relay(&self, mut backlog: Backlog, masters: &Masters) -> Result<(), String> {
        let Some(mut current) = self.subscribe(masters, Duration::ZERO).await? else {
            return Ok(());
        };
        self.announce("FrameworkRegistered", &current).await;
        if !lock(&self.framework).has_failover_timeout() {
            tracing::warn!(
                framework = self.id(),
                "the framework has no `failover_timeout`, so stopping the gateway or revoking its \
                 token kills the framework's tasks"
            );
        }
        let mut recovery = Vec::new();
        loop {
            let end = tokio::select! {
                biased;
                end = self.forward_events(&mut current.events) => end,
                end = self.forward_calls(&current.calls, recovery, &mut backlog) => end,
            };
            match end {
                End::Finished => return Ok(()),
                End::Failed(why) => return Err(why),
                End::Interrupted(why) => {
                    tracing::warn!(framework = self.id(), why, "lost the subscription")
                }
            }
            let withdrawn = std::mem::take(&mut lock(&self.framework).offers);
            for offer in withdrawn {
                self.link.send(events::rescind(&offer)).await;
            }
            sleep(limits::GATEWAY_PAUSE).await;
            // The old stream stays open until it is replaced, because closing it starts the failover timeout.
            match self.subscribe(masters, limits::GATEWAY_TOKEN_GRACE).await? {
                Some(next) => current = next,
                None => return Ok(()),
            }
            self.announce("FrameworkReregistered", &current).await;
            recovery = lock(&self.framework).reconciliation();
        }
    }

    /// Tries until a master decides, or the token has been rejected for `grace`. `None` if the driver has gone: a
    /// subscription would then replace that of its successor.
    async fn subscribe(
        &self,
        masters: &Masters,
        grace: Duration,
    ) -> Result<Option<Subscription>, String> {
        let call = lock(&self.framework).subscription();
        let (mut rejected, mut logged, mut pause) = (None, String::new(), limits::GATEWAY_PAUSE);
        while !self.is_disconnected() {
            let why = match masters.subscribe(&call).await {
                Ok(subscription) => return Ok(Some(subscription)),
                Err(Problem::Refused(why)) => return Err(why),
                Err(Problem::Token(why))
                    if rejected.get_or_insert_with(Instant::now).elapsed() >= grace =>
                {
                    return Err(why);
                }
                Err(Problem::Token(why) | Problem::Unavailable(why)) => why,
            };
            if why != logged {
                tracing::warn!(framework = self.id(), why, "cannot subscribe; retrying");
                logged = why;
            }
            sleep(pause).await;
            pause = (pause * 2).min(limits::GATEWAY_LONGEST_PAUSE);
        }
        Ok(None)
    }

    async fn announce(&self, name: &'static str, subscription: &Subscription) {
        let Subscription {
            subscribed, calls, ..
        } = subscription;
        lock(&self.framework)
            .id
            .clone_from(&subscribed.framework_id);
        let framework = self.id();
        tracing::info!(
            framework,
            master = calls.master.first_address(),
            "subscribed"
        );
        let body = Writer::new()
            .id(1, &framework)
            .message(2, subscribed.master_info.as_ref());
        self.link.send((name, body)).await;
    }

    async fn forward_events(&self, stream: &mut Events) -> End {
        let id = self.id();
        while let Some(event) = stream.next().await {
            if let Some(error) = &event.error {
                return End::Failed(error.message().to_owned());
            }
            if let Some(message) = events::translate(&event, &id, self.link.sender()) {
                self.link.send(message).await;
            }
            lock(&self.framework).received(&event);
        }
        End::Interrupted("the event stream ended".to_owned())
    }

    async fn forward_calls(
        &self,
        calls: &Calls,
        recovery: Vec<Call>,
        backlog: &mut Backlog,
    ) -> End {
        for call in recovery {
            if let Some(end) = self.send(calls, call).await {
                return end;
            }
        }
        while let Some(call) = self.next_call(backlog).await {
            if !matches!(call.r#type(), Type::Accept | Type::Message) {
                backlog.unanswered = Some(call.clone());
            }
            lock(&self.framework).sending(&call);
            if let Some(end) = self.send(calls, call).await {
                return end;
            }
            backlog.unanswered = None;
        }
        End::Finished
    }

    /// `None` once the driver has gone and its last calls, such as TEARDOWN, have been taken.
    async fn next_call(&self, backlog: &mut Backlog) -> Option<Call> {
        if let Some(call) = backlog.unanswered.take() {
            return Some(call);
        }
        loop {
            let was_disconnected = self.is_disconnected();
            match tokio::time::timeout(limits::LINGER, backlog.queued.recv()).await {
                Ok(call) => return call,
                Err(_) if was_disconnected => return None,
                Err(_) => {}
            }
        }
    }

    /// `None` if the subscription continues.
    async fn send(&self, calls: &Calls, call: Call) -> Option<End> {
        match calls.send(&call).await {
            Ok(()) if call.r#type() == Type::Teardown => return Some(End::Finished),
            Ok(()) => lock(&self.framework).applied(call),
            Err(Problem::Refused(why)) => {
                tracing::warn!(call = ?call.r#type(), why, "a master refused a call")
            }
            Err(Problem::Unavailable(why) | Problem::Token(why)) => {
                return Some(End::Interrupted(why));
            }
        }
        None
    }
}
