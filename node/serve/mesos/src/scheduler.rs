//! The Mesos v1 scheduler API. It turns calls into requests to the master's state machine, and
//! notices into records.
//!
//! `shoal-mesos` defines and validates the messages, and the ledger applies the calls.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::call::{Call, FrameworkCall, FrameworkUpdate};
use shoal_api::notice::Notice;
use shoal_api::offer::Offered;
use shoal_api::{AgentId, FrameworkId, FrameworkInfo, HostPort, Principal, StreamId};
use shoal_auth::authorize::Caller;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_master::{Answer, Refused, View};
use shoal_master_shell::drive::mailbox::{Inbound, Mail, Mailbox, Opened, connection};
use shoal_master_shell::events::frameworks::Activity;
use shoal_mesos::call::{Admitted, Received, Request as Asked, Standing, check_update, preserve};
use shoal_mesos::codec::Codec;
use shoal_mesos::event::{Audience, Surroundings, record, refusal};
use shoal_mesos::master::Master;
use shoal_mesos::refusal::Refusal;
use shoal_serve_core::state::Api;
use shoal_serve_core::streams::Ending;
use shoal_serve_core::{audit, authorization};
use tokio::sync::{mpsc, oneshot};

use crate::v1::{STREAM_ID, read_call, refused};
use crate::{adoption, limits};

/// Answers one call.
pub async fn call(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    let bytes = match read_call(&parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(refusal) => return *refusal,
    };
    let adoption::Parsed {
        caller,
        asked,
        local,
    } = adoption::parse(caller, master, &parts, &bytes).await;
    match asked {
        Ok(asked) => {
            let named = named_stream(&parts.headers);
            answer(api, &caller, master, asked, named, local).await
        }
        Err(refusal) => refused(&refusal),
    }
}

/// Answers a call that was translated from another protocol, with the same checks as [`call`].
///
/// `stream` must have been opened by this function for the same principal.
pub async fn execute(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    stream: Option<StreamId>,
    asked: Asked,
) -> Reply {
    let principal = caller.principal.clone();
    let local = Some(Standing { principal, stream });
    answer(api, caller, master, asked, stream, local).await
}

async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    asked: Asked,
    named: Option<StreamId>,
    local: Option<Standing>,
) -> Reply {
    crate::audit::scheduler_call(&asked);
    match asked {
        Asked::Subscribe {
            codec,
            framework: Ok(framework),
        } => match authorization::framework(&api.policy, caller, &framework.info) {
            Ok(()) => subscribe(api, master, codec, framework).await,
            Err(why) => told_off(codec, &why),
        },
        Asked::Subscribe {
            codec,
            framework: Err(why),
        } => told_off(codec, &why),
        Asked::Call(received) => limited(api, caller, master, named, received, local).await,
    }
}

fn unavailable(why: &str) -> Reply {
    refused(&Refusal::Unavailable(why.to_owned()))
}

/// Handles a call other than SUBSCRIBE, within the rate limit of its framework's principal. A call
/// over the limit is dropped, and the framework's stream ends with an ERROR if this master holds
/// it. A call that does not name that stream does not count against the limit, because it is
/// rejected anyway.
async fn limited(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    named: Option<StreamId>,
    received: Received,
    local: Option<Standing>,
) -> Reply {
    let limiter = api.limiter.get().filter(|limiter| limiter.limits_anybody());
    if let Some(limiter) = limiter
        && let Answer::State(view) = master.ask(shoal_master::Request::ReadStale).await
        && let Some(standing) = standing_of(&view, received.framework())
        && standing.stream.is_some()
        && standing.stream == named
    {
        drop(view);
        let principal = standing.principal.as_ref().map(Principal::as_str);
        if let Err(exceeded) = limiter.pass(principal).await {
            if let Some(stream) = standing.stream {
                api.ends.end(stream, exceeded.to_string());
            }
            return reply::text(StatusCode::TOO_MANY_REQUESTS, exceeded.to_string());
        }
    }
    ask(api, caller, master, named, received, local).await
}

/// The stream id in a call's headers.
fn named_stream(headers: &HeaderMap) -> Option<StreamId> {
    headers.get(&STREAM_ID)?.to_str().ok()?.parse().ok()
}

/// Counts an action of an existing framework that produces no ledger event.
fn note(api: &Api, framework: &str, activity: Option<Activity>) {
    if let Some(activity) = activity
        && let Ok(id) = FrameworkId::new(framework)
    {
        api.board.events().note(&id, activity);
    }
}

/// Handles a call other than SUBSCRIBE.
async fn ask(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    named: Option<StreamId>,
    received: Received,
    local: Option<Standing>,
) -> Reply {
    let framework: Arc<str> = Arc::from(received.framework());
    let activity = Activity::of_call(received.kind());
    // A well-formed stream id is trusted here, and the state machine checks it against the ledger.
    // An authenticated caller must match the framework's principal, which only the ledger has.
    let standing = match named.filter(|_| caller.principal.is_none()) {
        Some(stream) => Some(Standing {
            principal: None,
            stream: Some(stream),
        }),
        // A framework's principal never changes, so the local state suffices if it has the named stream.
        None if named.is_some() && local.as_ref().is_some_and(|it| it.stream == named) => local,
        None => match current(master).await {
            Ok(view) => standing_of(&view, &framework),
            Err(refusal) => return refused(&refusal),
        },
    };
    let mut call = match received.admit(standing.as_ref(), caller.principal.as_ref()) {
        Ok(Admitted::Call(call)) => call,
        Ok(Admitted::Nothing) => {
            note(api, &framework, activity);
            return reply::empty(StatusCode::ACCEPTED);
        }
        Err(refusal) => return refused(&refusal),
    };
    let mut done = StatusCode::ACCEPTED;
    if let Call::Update(update) = &call.call {
        if let Err(refusal) = leaves_alone(master, &call, &update.info).await {
            return refused(&refusal);
        }
        if let Err(why) = authorization::framework(&api.policy, caller, &update.info) {
            return reply::text(StatusCode::FORBIDDEN, why);
        }
        done = StatusCode::OK;
    }
    if api.policy.restricts(caller) {
        // No operation may be forwarded without authorization.
        let view = match current(master).await {
            Ok(view) => view,
            Err(refusal) => return refused(&refusal),
        };
        if let Some(row) = view.state.offers.framework(&call.framework) {
            authorization::accept(&api.policy, caller, &row.info, &mut call.call);
        }
    }
    match master.ask(shoal_master::Request::Call(call)).await {
        Answer::Refused(refusal) => {
            let stream = named.map(|stream| stream.to_string()).unwrap_or_default();
            refused_by_ledger(&refusal, stream, &framework)
        }
        Answer::Done
        | Answer::State(_)
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_)
        | Answer::Explained(_) => {
            note(api, &framework, activity);
            reply::empty(done)
        }
    }
}

/// A current view of the ledger.
async fn current(master: &Mailbox) -> Result<View, Refusal> {
    let no_leader = "No leader can be reached at the moment";
    let view = shoal_serve_core::listing::read(master, no_leader).await;
    view.map_err(Refusal::Unavailable)
}

/// Checks that an update keeps the immutable fields that the ledger cannot parse. The ledger itself
/// rejects a call on the wrong stream.
async fn leaves_alone(
    master: &Mailbox,
    call: &FrameworkCall,
    info: &FrameworkInfo,
) -> Result<(), Refusal> {
    let view = current(master).await?;
    match view.state.offers.check_stream(&call.framework, call.stream) {
        Ok(row) => check_update(&row.info, info),
        Err(_) => Ok(()),
    }
}

fn standing_of(view: &View, framework: &str) -> Option<Standing> {
    let id = FrameworkId::new(framework).ok()?;
    let row = view.state.offers.framework(&id)?;
    let stream = row.stream().map(|(stream, _)| stream);
    Some(Standing {
        principal: row.info.principal.clone(),
        stream,
    })
}

fn refused_by_ledger(refusal: &Refused, stream: String, framework: &str) -> Reply {
    if *refusal == Refused::TooLarge {
        return reply::text(StatusCode::PAYLOAD_TOO_LARGE, refusal.to_string());
    }
    let Refused::Offers(inner) = refusal else {
        return unavailable(&refusal.to_string());
    };
    refused(&match inner {
        shoal_offers::Refusal::InvalidUpdate(why) => Refusal::Bad(why.to_string()),
        shoal_offers::Refusal::UnknownFramework | shoal_offers::Refusal::FrameworkRemoved => {
            Refusal::UnknownFramework
        }
        shoal_offers::Refusal::NotSubscribed => Refusal::NotSubscribed,
        shoal_offers::Refusal::OtherStream(_) => Refusal::OtherStream {
            stream,
            framework: framework.to_owned(),
        },
        shoal_offers::Refusal::Malformed
        | shoal_offers::Refusal::InvalidFramework(_)
        | shoal_offers::Refusal::PrincipalChanged
        | shoal_offers::Refusal::TooMany { .. }
        | shoal_offers::Refusal::UnknownAgent(_)
        | shoal_offers::Refusal::OldSession { .. }
        | shoal_offers::Refusal::Session(_)
        | shoal_offers::Refusal::OldTimer
        | shoal_offers::Refusal::InvalidOperation(_)
        | shoal_offers::Refusal::Conflict(_) => Refusal::Invalid(inner.to_string()),
    })
}

/// The response to a rejected subscription: status 200 and a stream with one ERROR event.
fn told_off(codec: Codec, why: &str) -> Reply {
    let (pieces, body) = mpsc::channel(1);
    pieces
        .try_send(refusal(why, codec))
        .expect("a new channel has room");
    // As in Mesos, the response to a rejected subscription still has a stream id.
    let stream = StreamId(shoal_host::entropy::draw().unwrap_or_default());
    let mut reply = streamed(codec, stream, body);
    reply.extensions_mut().insert(audit::Rejected);
    reply
}

fn streamed(codec: Codec, stream: StreamId, pieces: mpsc::Receiver<Bytes>) -> Reply {
    let mut reply = Reply::new(ReplyBody::Stream(pieces));
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(codec.media_type()));
    let id = HeaderValue::from_str(&stream.to_string()).expect("a UUID is a header value");
    headers.insert(STREAM_ID, id);
    reply
}

/// Opens a stream in a separate task, which outlives this call and notifies the state machine when
/// the stream ends.
async fn subscribe(
    api: &Arc<Api>,
    master: &Mailbox,
    codec: Codec,
    framework: Box<FrameworkUpdate>,
) -> Reply {
    let (head, reply) = oneshot::channel();
    let http = api.board.http();
    tokio::spawn(carry(
        Arc::clone(api),
        master.clone(),
        http,
        codec,
        framework,
        head,
    ));
    reply
        .await
        .unwrap_or_else(|_| unavailable("The master is stopping"))
}

async fn carry(
    api: Arc<Api>,
    master: Mailbox,
    http: HostPort,
    codec: Codec,
    mut framework: Box<FrameworkUpdate>,
    head: oneshot::Sender<Reply>,
) {
    if let Some(id) = &framework.info.id
        && let Answer::State(view) = master.ask(shoal_master::Request::ReadStale).await
        && let Some(row) = view.state.offers.framework(id)
    {
        preserve(&row.info, &mut framework.info);
    }
    let audience = Audience::new(&framework.info, codec);
    let conn = master.conn();
    let (out, notices) = connection(limits::STREAM_NOTICES);
    let (opened, outcome) = oneshot::channel();
    if !master
        .send(Mail::Subscribe {
            conn,
            framework,
            opened,
            out,
        })
        .await
    {
        return;
    }
    match outcome.await {
        Ok(Ok(Opened { framework, stream })) => {
            tracing::info!(%framework, "a framework subscribed");
            if let Answer::State(view) = master.ask(shoal_master::Request::ReadStale).await {
                let id = Arc::from(view.state.origin().to_string());
                let around = Around {
                    master: Master {
                        id,
                        http,
                        domain: api.facts.domain.clone(),
                    },
                    addresses: addresses(&view),
                    scheme: api.scheme(),
                };
                let (pieces, body) = mpsc::channel(limits::HTTP_STREAM_PIECES);
                if head.send(streamed(codec, stream, body)).is_ok() {
                    let ending = Arc::new(Ending::default());
                    api.ends.lock().insert(stream, Arc::clone(&ending));
                    let whose = (&*api, framework.as_str());
                    pump(notices, &master, audience, around, &ending, pieces, whose).await;
                    api.ends.lock().remove(&stream);
                }
            }
            tracing::info!(%framework, "a framework's stream ended");
        }
        Ok(Err(refused)) => {
            // The client may have disconnected, which is harmless.
            drop(head.send(match refused.is_event() {
                true => told_off(codec, &refused.to_string()),
                false => unavailable(&refused.to_string()),
            }));
        }
        Err(_) => {}
    }
    master.send(Mail::StreamClosed(conn)).await;
}

/// The data that events need besides the notice: this master's info and the addresses of agents.
struct Around {
    master: Master,
    addresses: BTreeMap<AgentId, IpAddr>,
    scheme: &'static str,
}

impl Surroundings for Around {
    fn master(&self) -> &Master {
        &self.master
    }

    fn address_of(&self, agent: &AgentId) -> Option<IpAddr> {
        self.addresses.get(agent).copied()
    }

    fn scheme(&self) -> &'static str {
        self.scheme
    }
}

fn addresses(view: &View) -> BTreeMap<AgentId, IpAddr> {
    let agents = view.state.offers.agents();
    agents
        .filter_map(|(id, row)| Some((id, row.info.http.ip()?)))
        .collect()
}

/// Writes a framework's notices until either side closes.
async fn pump(
    mut notices: Inbound<Notice>,
    master: &Mailbox,
    mut audience: Audience,
    mut around: Around,
    ending: &Ending,
    pieces: mpsc::Sender<Bytes>,
    (api, framework): (&Api, &str),
) {
    let give_up = notices.give_up();
    loop {
        let notice = tokio::select! {
            notice = notices.queue.recv() => notice,
            () = pieces.closed() => return,
            () = give_up.notified() => return,
            () = ending.told.notified() => {
                let why = ending.why.get().map_or("", String::as_str);
                // A client that does not read is disconnected without an error event.
                if pieces.try_send(refusal(why, audience.codec)).is_ok() {
                    note(api, framework, Some(Activity::Error));
                }
                return;
            }
        };
        let Some(notice) = notice else { return };
        if let Notice::Changed(info) = &notice {
            audience = Audience::new(info, audience.codec);
        }
        learn(&notice, master, &mut around).await;
        around.scheme = api.scheme();
        let Some(bytes) = record(&notice, audience, &around) else {
            continue;
        };
        tokio::select! {
            // A client that does not read blocks only its own stream.
            sent = pieces.send(bytes) => if sent.is_err() { return },
            () = give_up.notified() => return,
        }
        note(api, framework, Activity::of_notice(&notice));
    }
}

/// Makes sure that the address of an agent that the notice names is known.
async fn learn(notice: &Notice, master: &Mailbox, around: &mut Around) {
    match notice {
        Notice::Offers(offers) => {
            for Offered { offer, agent, .. } in offers {
                if let Some(ip) = agent.http.ip() {
                    around.addresses.insert(offer.agent, ip);
                }
            }
        }
        Notice::Update(status) => {
            let Some(shoal_api::call::AgentName::Id(agent)) = &status.agent else {
                return;
            };
            if status.update.is_some()
                && !around.addresses.contains_key(agent)
                && let Answer::State(view) = master.ask(shoal_master::Request::ReadStale).await
            {
                around.addresses = addresses(&view);
            }
        }
        Notice::Subscribed { .. }
        | Notice::Heartbeat
        | Notice::Rescind(_)
        | Notice::InverseOffers(_)
        | Notice::RescindInverse(_)
        | Notice::Operation(_)
        | Notice::Changed(_)
        | Notice::Failure { .. }
        | Notice::ExecutorEnded { .. }
        | Notice::Words { .. }
        | Notice::Error(_) => {}
    }
}
