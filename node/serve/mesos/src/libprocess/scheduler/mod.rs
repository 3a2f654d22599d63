//! The master's side: each scheduler driver is represented by one v1 stream.
//!
//! The only durable state is the pid of a framework's driver, which is stored with its `FrameworkInfo`.

pub(crate) mod calls;
mod driver;
pub(crate) mod events;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use crate::scheduler::execute;
use crate::v1::STREAM_ID;
use shoal_api::call::Call;
use shoal_api::{FrameworkId, StreamId};
use shoal_auth::authorize::Caller;
use shoal_master::Request as Read;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::call::{Request, receive, set_driver};
use shoal_mesos::proto::v1::scheduler::{Event, event};
use shoal_serve_core::lease::Lease;
use shoal_serve_core::route::Door;
use shoal_serve_core::state::Api;
use tokio::sync::Notify;

use crate::libprocess::authentication::{self, Authentication, Identity, Verifier};
use crate::libprocess::limits;
use crate::libprocess::link::Link;
use crate::libprocess::message::{Message, Refused};
use crate::libprocess::pid::Peer;
use crate::libprocess::registry::{Registry, lock};
use crate::libprocess::v1::{self, Events, Failure};
use crate::libprocess::wire::{Fields, Writer};
use calls::Translated;
use driver::{Driver, FAILED_OVER, Forwarder, Ownership, Subscription};

pub(crate) const OTHER_CONNECTION: &str = "this pid has authenticated on another connection";

/// The scheduler drivers of one master.
#[derive(Debug)]
pub(crate) struct Schedulers {
    authentication: Authentication,
    drivers: Registry<Driver>,
    /// Notified when a driver should subscribe again and has no way to know.
    pub(crate) stranded: Arc<Notify>,
    /// Drivers without a session for which `stranded` was notified, at most [`limits::SCHEDULERS`].
    reported: Mutex<BTreeSet<Peer>>,
}

/// A message that is being handled.
#[derive(Clone, Copy)]
struct Context<'a> {
    api: &'a Arc<Api>,
    master: &'a Mailbox,
    from: SocketAddr,
    message: &'a Message,
}

impl Context<'_> {
    fn caller(self, identity: &Identity) -> Caller {
        if let Some(principal) = &identity.principal {
            shoal_auth::audit::request::identify(principal.as_str());
        }
        Caller {
            principal: identity.principal.clone(),
            from: self.from,
            grant: None,
        }
    }

    async fn ownership(self, read: Read, framework: &FrameworkId) -> Option<Ownership> {
        Ownership::of(self.master, read, framework, &self.message.peer.pid).await
    }
}

/// A v1 stream that has delivered SUBSCRIBED.
struct Opened {
    framework: FrameworkId,
    stream: StreamId,
    subscribed: event::Subscribed,
    events: Events,
}

impl Schedulers {
    pub(crate) fn new() -> Schedulers {
        Schedulers {
            authentication: Authentication::new(),
            drivers: Registry::new(limits::SCHEDULERS),
            stranded: Arc::default(),
            reported: Mutex::default(),
        }
    }

    /// Handles a message that was posted to the master.
    pub(crate) async fn receive(
        &self,
        api: &Arc<Api>,
        from: SocketAddr,
        message: &Message,
    ) -> Result<(), Refused> {
        let Some(master) = api.master.get() else {
            return Err(Refused::dropped(
                "this node is not a master of a running cluster",
            ));
        };
        if message.name.starts_with("Authenticat") {
            return self
                .authentication
                .receive(Verifier::Node(api), message)
                .await;
        }
        let context = Context {
            api,
            master,
            from,
            message,
        };
        match calls::translate(&message.name, &message.body) {
            None => Err(Refused::malformed(&message.name)),
            Some(Translated::Call(call)) => self.call(context, &call).await.map(drop),
            Some(Translated::Deactivate(suppress)) => {
                let (driver, framework) = self.call(context, &suppress).await?;
                let offers = lock(&driver.offers).clone();
                self.call(context, &calls::decline(framework.as_str(), offers))
                    .await
                    .map(drop)
            }
            Some(Translated::Subscribe { call, force }) => {
                let Err(failure) = self.subscribe(context, &call, force).await else {
                    return Ok(());
                };
                // Without an answer, the driver repeats its subscription.
                if !failure.is_temporary {
                    Link::refuse(
                        &message.peer,
                        &message.receiver,
                        events::error(&failure.why),
                    )
                    .await;
                }
                Err(failure.into())
            }
        }
    }

    async fn subscribe(
        &self,
        context: Context<'_>,
        call: &Writer,
        force: bool,
    ) -> Result<(), Failure> {
        let Message { peer, receiver, .. } = context.message;
        let known = self.drivers.get(peer);
        let known = known.filter(|it| !it.link.is_closed() && it.link.sender() == receiver);
        let identity = self.identify(context, known.as_deref()).await?;
        let caller = context.caller(&identity);
        let mut request = receive(&v1::head(None, caller.principal.as_ref()), call.as_ref())
            .map_err(Failure::permanent)?;
        let open = || Driver::new(Link::open(peer, receiver));
        let driver = known.or_else(|| self.drivers.insert(peer, open));
        let driver =
            driver.ok_or_else(|| Failure::temporary("this master has too many v0 drivers"))?;
        let mut current = driver.subscription.lock().await;
        let answer = address(context, &mut request, current.as_ref(), force).await?;
        let opened = open_stream(context, &caller, request).await?;
        if let Some(older) = current.take() {
            older.forwarder.abort();
            let _cancelled = older.forwarder.await;
        }
        let body = Writer::new().id(1, opened.framework.as_str());
        let body = body.message(2, opened.subscribed.master_info.as_ref());
        driver.link.send((answer, body)).await;
        let withdrawn = std::mem::take(&mut *lock(&driver.offers));
        for offer in withdrawn {
            driver.link.send(events::rescind(&offer)).await;
        }
        let forwarder = Forwarder {
            driver: Arc::clone(&driver),
            master: context.master.clone(),
            framework: opened.framework.clone(),
            stream: opened.stream,
            stranded: Arc::clone(&self.stranded),
        };
        // An anonymous lease ends when the cluster starts to enforce TLS.
        let lease = Lease::of(
            context.api,
            Door::Node,
            &context.caller(&Identity::default()),
        );
        *current = Some(Subscription {
            framework: opened.framework,
            stream: opened.stream,
            identity,
            forwarder: tokio::spawn(forwarder.run(opened.events, lease)),
        });
        self.authentication.forget(peer);
        lock(&self.reported).remove(peer);
        Ok(())
    }

    /// The identity for a subscription: a new proof, or that of the driver's current subscription.
    async fn identify(
        &self,
        context: Context<'_>,
        known: Option<&Driver>,
    ) -> Result<Identity, Failure> {
        let peer = &context.message.peer;
        if !authentication::is_required(context.api) {
            let mut identity = Identity::default();
            identity.claim();
            return Ok(identity);
        }
        if let Some(identity) = self.authentication.proof(peer) {
            return Ok(identity);
        }
        if let Some(driver) = known
            && let Some(current) = &mut *driver.subscription.lock().await
        {
            // The failure is temporary, because an error message would abort the authenticated
            // driver.
            let identity = current.identity.claim().then(|| current.identity.clone());
            return identity.ok_or_else(|| Failure::temporary(OTHER_CONNECTION));
        }
        Err(Failure::permanent(format!(
            "Framework at {} is not authenticated",
            peer.pid
        )))
    }

    /// Executes a call other than SUBSCRIBE, and returns its driver and framework.
    async fn call(
        &self,
        context: Context<'_>,
        call: &Writer,
    ) -> Result<(Arc<Driver>, FrameworkId), Refused> {
        let peer = &context.message.peer;
        let Some(driver) = self.drivers.get(peer) else {
            return Err(self.unsubscribed(context, call).await);
        };
        let mut guard = driver.subscription.lock().await;
        let Some(current) = &mut *guard else {
            return Err(self.unsubscribed(context, call).await);
        };
        if !current.identity.claim() {
            return Err(Refused::dropped(OTHER_CONNECTION));
        }
        let caller = context.caller(&current.identity);
        let stream = current.stream.to_string();
        let mut request = receive(
            &v1::head(Some(&stream), caller.principal.as_ref()),
            call.as_ref(),
        )
        .map_err(Failure::permanent)?;
        if let Request::Call(received) = &mut request
            && let Some(Call::Update(update)) = received.call_mut()
        {
            set_driver(&mut update.info, &peer.pid.to_string());
        }
        let reply = execute(
            context.api,
            &caller,
            context.master,
            Some(current.stream),
            request,
        )
        .await;
        driver.has_called.store(true, Ordering::Relaxed);
        if let Err(failure) = v1::succeeded(reply).await {
            // The driver does not repeat the call. Subscribing again makes its framework reconcile.
            if failure.is_temporary {
                self.stranded.notify_one();
            }
            return Err(failure.into());
        }
        let framework = current.framework.clone();
        drop(guard);
        for offer in offers_in(call) {
            lock(&driver.offers).remove(offer);
        }
        Ok((driver, framework))
    }

    /// Refuses a call without a session. If it is from the driver of a disconnected framework, that is reported once.
    async fn unsubscribed(&self, context: Context<'_>, call: &Writer) -> Refused {
        let peer = &context.message.peer;
        let id = Fields::of(call.as_ref()).and_then(|call| id_in(call.bytes(1)?));
        if let Some(framework) = id.and_then(|id| FrameworkId::new(id).ok())
            && context.ownership(Read::ReadStale, &framework).await == Some(Ownership::Own(None))
        {
            let mut reported = lock(&self.reported);
            if reported.len() >= limits::SCHEDULERS {
                reported.pop_first();
            }
            if reported.insert(peer.clone()) {
                self.stranded.notify_one();
            }
        }
        Refused::dropped(format!(
            "the driver {} is not subscribed at this master",
            peer.pid
        ))
    }
}

/// Completes a subscription with the driver's pid and framework. Returns the name of the message that confirms it.
async fn address(
    context: Context<'_>,
    request: &mut Request,
    current: Option<&Subscription>,
    force: bool,
) -> Result<&'static str, Failure> {
    if let Request::Subscribe {
        framework: Ok(framework),
        ..
    } = request
    {
        let info = &mut framework.info;
        set_driver(info, &context.message.peer.pid.to_string());
        match &info.id {
            // A driver repeats its first subscription until the answer arrives.
            None => info.id = current.map(|it| it.framework.clone()),
            Some(_) if force => {}
            Some(id) => {
                return match context.ownership(Read::Read, id).await {
                    None => Err(Failure::temporary("no leader can be reached")),
                    Some(Ownership::Other) => Err(Failure::permanent(FAILED_OVER)),
                    Some(Ownership::Own(_) | Ownership::Unknown) => Ok("FrameworkReregistered"),
                };
            }
        }
    }
    Ok("FrameworkRegistered")
}

async fn open_stream(
    context: Context<'_>,
    caller: &Caller,
    request: Request,
) -> Result<Opened, Failure> {
    let reply = execute(context.api, caller, context.master, None, request).await;
    let reply = v1::succeeded(reply).await?;
    let stream = reply.headers().get(STREAM_ID);
    let stream = stream.and_then(|id| id.to_str().ok()?.parse().ok());
    let mut events = Events::of(reply);
    let first: Event = events.next().await.unwrap_or_default();
    if let Some(error) = first.error {
        return Err(Failure::permanent(error.message()));
    }
    let opened = first.subscribed.and_then(|subscribed| {
        Some(Opened {
            framework: FrameworkId::new(subscribed.framework_id.as_ref()?.value()).ok()?,
            stream: stream?,
            subscribed,
            events,
        })
    });
    opened.ok_or_else(|| Failure::temporary("the subscription ended before it was confirmed"))
}

/// The offers that an ACCEPT or a DECLINE names.
fn offers_in(call: &Writer) -> Vec<&str> {
    let call = Fields::of(call.as_ref()).unwrap_or_default();
    let answers = [4, 5].into_iter().filter_map(|number| call.nested(number));
    answers
        .flat_map(|answer| answer.all(1))
        .filter_map(id_in)
        .collect()
}

fn id_in(id: &[u8]) -> Option<&str> {
    str::from_utf8(Fields::of(id)?.bytes(1)?).ok()
}
