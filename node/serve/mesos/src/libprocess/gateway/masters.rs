//! The gateway's client of the v1 scheduler API.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use prost::Message as _;
use shoal_client::client::Client;
use shoal_client::limits::{CLIENT_LOOK, CLIENT_READ};
use shoal_client::target::Target;
use shoal_host::failure::Failure;
use shoal_http::client::{self, Response};
use shoal_mesos::codec::Codec;
use shoal_mesos::proto::v1::scheduler::{Call, Event, event};
use shoal_mesos::record_io::Decoder;
use shoal_mesos::refusal::Refusal;
use tokio::task::spawn_blocking;

use crate::libprocess::limits;
use crate::libprocess::registry::lock;
use crate::v1::STREAM_ID;

/// The path of the scheduler API.
pub(super) const SCHEDULER: &str = "/api/v1/scheduler";

/// The masters of a cluster, and the token for them.
#[derive(Debug)]
pub struct Masters {
    target: Target,
    /// The client, built from the last context and token that could be read.
    client: Mutex<Client>,
    turn: AtomicUsize,
}

/// Why a call did not succeed.
#[derive(Debug)]
pub(super) enum Problem {
    /// Another master or a later attempt may succeed. The call may have been applied.
    Unavailable(String),
    /// The token is invalid, expired or revoked.
    Token(String),
    /// Repeating the call does not help.
    Refused(String),
}

/// A request to one master.
#[derive(Clone, Debug)]
pub(super) struct MasterRequest {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: Vec<u8>,
    pub(super) subscribes: bool,
}

impl MasterRequest {
    pub(super) fn get(path: &'static str) -> MasterRequest {
        MasterRequest {
            method: "GET",
            path,
            headers: Vec::new(),
            body: Vec::new(),
            subscribes: false,
        }
    }

    async fn send(&self, master: &Client) -> Result<Response, String> {
        let (it, master) = (self.clone(), master.clone());
        let send = move || master.send_once(it.method, it.path, it.headers, it.body);
        let sent = spawn_blocking(send).await;
        sent.unwrap_or_else(|error| Err(error.to_string()))
    }
}

/// A confirmed subscription.
pub(super) struct Subscription {
    pub(super) subscribed: event::Subscribed,
    pub(super) calls: Calls,
    pub(super) events: Events,
}

/// Sends the calls of a subscription.
pub(super) struct Calls {
    pub(super) master: Client,
    stream: String,
}

/// Receives the events of a subscription. Dropping it closes the stream.
pub(super) struct Events {
    response: Response,
    records: Decoder,
}

impl Masters {
    /// Reads the context and the token, and contacts no master.
    ///
    /// # Errors
    /// One of them is invalid.
    pub fn new(target: &Target) -> Result<Masters, Failure> {
        Ok(Masters {
            client: Mutex::new(target.client()?),
            target: target.clone(),
            turn: AtomicUsize::new(0),
        })
    }

    /// Reads the context and the token again.
    async fn reload(&self) -> Client {
        let target = self.target.clone();
        match spawn_blocking(move || target.client()).await {
            Ok(Ok(client)) => *lock(&self.client) = client,
            Ok(Err(failure)) => tracing::warn!(
                why = failure.error,
                "cannot reload the context or the token"
            ),
            Err(_stopping) => {}
        }
        lock(&self.client).clone()
    }

    /// Keeps the context file current: the first request of a client saves new masters and CAs there. Never returns.
    pub(super) async fn refresh(&self) {
        loop {
            let client = self.reload().await;
            if let Ok(Err(failure)) = spawn_blocking(move || client.get("/shoal/v1/leader")).await {
                tracing::warn!(
                    why = failure.error,
                    hint = failure.hint,
                    "cannot query the masters"
                );
            }
            tokio::time::sleep(limits::GATEWAY_REFRESH).await;
        }
    }

    /// Tries each master once, and starts after the one that was tried last.
    pub(super) async fn subscribe(&self, call: &Call) -> Result<Subscription, Problem> {
        let masters = self.reload().await.each(CLIENT_READ);
        let (mut causes, mut rejection) = (Vec::new(), None);
        let first = self.turn.load(Ordering::Relaxed);
        for index in (first..first + masters.len()).map(|turn| turn % masters.len()) {
            self.turn.store(index + 1, Ordering::Relaxed);
            let master = &masters[index];
            match subscribe_at(master, call).await {
                Err(Problem::Unavailable(why)) => {
                    causes.push(format!("{}: {why}", master.first_address()))
                }
                Err(problem @ Problem::Token(_)) => rejection = Some(problem),
                result @ (Ok(_) | Err(Problem::Refused(_))) => return result,
            }
        }
        Err(rejection.unwrap_or_else(|| Problem::Unavailable(causes.join("; "))))
    }

    /// Relays a request. A call goes once to the master of the last subscription, because a repeated call could be
    /// applied twice. Any other request goes to the first master that is healthy.
    pub(super) async fn relay(&self, request: &MasterRequest) -> Result<Response, String> {
        let first = self.turn.load(Ordering::Relaxed);
        if request.path == SCHEDULER && !request.subscribes {
            let masters = lock(&self.client).each(limits::GATEWAY_CALL);
            let last = (first + masters.len() - 1) % masters.len();
            return request.send(&masters[last]).await;
        }
        let masters = self.reload().await.each(CLIENT_READ);
        let mut causes = Vec::new();
        for index in (first..first + masters.len()).map(|turn| turn % masters.len()) {
            let master = &masters[index];
            let sent = async {
                probe(master).await?;
                request.send(master).await
            };
            let why = match sent.await {
                Ok(response) if response.status().is_server_error() => {
                    response.status().to_string()
                }
                Ok(response) => {
                    if request.subscribes {
                        self.turn.store(index + 1, Ordering::Relaxed);
                    }
                    return Ok(response);
                }
                Err(why) => why,
            };
            causes.push(format!("{}: {why}", master.first_address()));
        }
        Err(causes.join("; "))
    }
}

/// A frozen master would apply a subscription when it resumes, and so replace a later one.
async fn probe(master: &Client) -> Result<(), String> {
    let master = with_timeout(master, CLIENT_LOOK);
    MasterRequest::get("/health").send(&master).await.map(drop)
}

async fn subscribe_at(master: &Client, call: &Call) -> Result<Subscription, Problem> {
    probe(master).await.map_err(Problem::Unavailable)?;
    let response = post(master, None, call).await?;
    let stream = response.headers().get(STREAM_ID);
    let stream = stream.and_then(|id| id.to_str().ok()).map(str::to_owned);
    let records = Decoder::new();
    let mut events = Events { response, records };
    let first = events.next().await.unwrap_or_default();
    if let Some(error) = first.error {
        return Err(Problem::Refused(error.message().to_owned()));
    }
    let (Some(subscribed), Some(stream)) = (first.subscribed, stream) else {
        return Err(Problem::Unavailable(
            "the subscription was not confirmed".to_owned(),
        ));
    };
    let master = with_timeout(master, limits::GATEWAY_CALL);
    let calls = Calls { master, stream };
    Ok(Subscription {
        subscribed,
        calls,
        events,
    })
}

fn with_timeout(master: &Client, timeout: Duration) -> Client {
    master.widened([], timeout)
}

async fn post(master: &Client, stream: Option<String>, call: &Call) -> Result<Response, Problem> {
    let protobuf = |name| (name, Codec::Protobuf.media_type().to_owned());
    let mut headers = vec![protobuf("content-type"), protobuf("accept")];
    headers.extend(stream.map(|id| ("mesos-stream-id", id)));
    let request = MasterRequest {
        method: "POST",
        path: SCHEDULER,
        headers,
        body: call.encode_to_vec(),
        subscribes: call.subscribe.is_some(),
    };
    let response = request.send(master).await.map_err(Problem::Unavailable)?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let body = client::body(response, shoal_http::limits::HTTP_SMALL_BODY_BYTES).await;
    let why = format!(
        "{status}: {}",
        String::from_utf8_lossy(&body.unwrap_or_default()).trim()
    );
    Err(match status.as_u16() {
        401 => Problem::Token(format!("the masters reject the gateway's token: {why}")),
        403 if why.ends_with(&Refusal::NotSubscribed.to_string()) => Problem::Unavailable(why),
        // For another call, 429 comes with an ERROR on the stream.
        429 if call.subscribe.is_some() => Problem::Unavailable(why),
        408 | 502..=504 => Problem::Unavailable(why),
        _ => Problem::Refused(why),
    })
}

impl Calls {
    pub(super) async fn send(&self, call: &Call) -> Result<(), Problem> {
        post(&self.master, Some(self.stream.clone()), call)
            .await
            .map(drop)
    }
}

impl Events {
    /// The next event. `None` if the stream has ended, or has had no heartbeat for [`CLIENT_READ`].
    pub(super) async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(record) = self.records.next_record().ok()? {
                return Event::decode(record).ok();
            }
            self.records
                .push(&client::chunk(&mut self.response).await.ok()??);
        }
    }
}
