//! A framework like a user's, which calls the Mesos v1 scheduler API in JSON over HTTP.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use shoal_api::agent::HostPort;
use shoal_host::failure::Failure;
use shoal_mesos::record_io::Decoder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use crate::guest::failed;
use crate::tls::Tls;

/// How long an event or an answer may take.
const PATIENCE: Duration = Duration::from_secs(30);

/// One connection, for one request at a time.
pub type Sender = SendRequest<Full<Bytes>>;

/// A subscribed framework.
#[derive(Debug)]
pub struct Framework {
    caller: Caller,
    body: Incoming,
    decoder: Decoder,
    _connection: Sender,
}

/// Makes calls for a framework, each on one of its connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller {
    id: Arc<str>,
    stream: Arc<str>,
    /// Sent with every call.
    headers: Arc<HeaderMap>,
    connections: Arc<Vec<Mutex<Sender>>>,
}

impl Framework {
    /// Subscribes at a master, and opens some more connections for calls.
    ///
    /// # Errors
    /// The master refuses, or does not answer.
    pub async fn subscribe(master: &HostPort, calls: usize) -> Result<Framework, Failure> {
        Framework::subscribe_with(None, master, calls).await
    }

    /// Like [`Framework::subscribe`], over HTTPS if the cluster uses TLS.
    ///
    /// # Errors
    /// The master refuses, or does not answer.
    pub async fn subscribe_with(
        tls: Option<&Tls>,
        master: &HostPort,
        calls: usize,
    ) -> Result<Framework, Failure> {
        let info = json!({
            "user": "root", "name": "bench", "failover_timeout": 0.0, "roles": ["*"],
            "capabilities": [{"type": "MULTI_ROLE"}, {"type": "PARTITION_AWARE"}],
        });
        let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
        let mut connection = connect_with(tls, master).await?;
        let mut headers = HeaderMap::new();
        headers.insert(HOST, master.to_string().parse().map_err(failed)?);
        headers.extend(tls.map(|tls| (AUTHORIZATION, tls.authorization())));
        let response = post(&mut connection, &headers, None, call.to_string()).await?;
        if response.status() != StatusCode::OK {
            let status = response.status();
            return Err(failed(format!("SUBSCRIBE failed with status {status}")));
        }
        let stream = response
            .headers()
            .get("Mesos-Stream-Id")
            .and_then(|value| value.to_str().ok())
            .ok_or_else(|| failed("the SUBSCRIBE response has no stream id"))?;
        let stream = Arc::from(stream);
        let mut connections = Vec::new();
        for _ in 0..calls {
            connections.push(Mutex::new(connect_with(tls, master).await?));
        }
        let mut framework = Framework {
            caller: Caller {
                id: Arc::from(""),
                stream,
                headers: Arc::new(headers),
                connections: Arc::new(connections),
            },
            body: response.into_body(),
            decoder: Decoder::new(),
            _connection: connection,
        };
        let subscribed = framework.next().await?;
        let id = subscribed["subscribed"]["framework_id"]["value"].as_str();
        framework.caller.id =
            Arc::from(id.ok_or_else(|| failed("the master sent no framework id"))?);
        Ok(framework)
    }

    /// A handle for making its calls.
    pub fn caller(&self) -> Caller {
        self.caller.clone()
    }

    /// The next event, skipping heartbeats.
    ///
    /// # Errors
    /// The stream ends, or is silent for too long.
    pub async fn next(&mut self) -> Result<Value, Failure> {
        loop {
            let event: Value = serde_json::from_slice(&self.record().await?).map_err(failed)?;
            if event["type"] != "HEARTBEAT" {
                return Ok(event);
            }
        }
    }

    /// The next event, unparsed.
    ///
    /// # Errors
    /// The stream ends, or is silent for too long.
    pub async fn record(&mut self) -> Result<Bytes, Failure> {
        loop {
            if let Some(record) = self.decoder.next_record().map_err(failed)? {
                return Ok(record);
            }
            let frame = tokio::time::timeout(PATIENCE, self.body.frame()).await;
            let frame = frame.map_err(|_| failed("the master sent no event for 30 s"))?;
            let frame = frame.ok_or_else(|| failed("the event stream closed"))?;
            if let Some(data) = frame.map_err(failed)?.data_ref() {
                self.decoder.push(data);
            }
        }
    }

    /// The next event, if one arrives in time.
    ///
    /// # Errors
    /// The stream ends.
    pub async fn next_within(&mut self, time: Duration) -> Result<Option<Value>, Failure> {
        match tokio::time::timeout(time, self.next()).await {
            Ok(event) => event.map(Some),
            Err(_) => Ok(None),
        }
    }
}

impl Caller {
    /// Makes a call on the connection of that number, modulo their count.
    ///
    /// # Errors
    /// It is not answered with 202.
    pub async fn call(&self, connection: usize, mut call: Value) -> Result<(), Failure> {
        call["framework_id"] = json!({"value": &*self.id});
        self.send(connection, call.to_string()).await
    }

    /// Like `call`, for a serialized call that already has the framework id.
    ///
    /// # Errors
    /// It is not answered with 202.
    pub async fn send(&self, connection: usize, call: String) -> Result<(), Failure> {
        let at = connection % self.connections.len();
        let mut connection = self.connections[at].lock().await;
        let calling = post(&mut connection, &self.headers, Some(&self.stream), call);
        let response = tokio::time::timeout(PATIENCE, calling)
            .await
            .map_err(|_| failed("a scheduler call got no response for 30 s"))??;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(failed)?;
        if status != StatusCode::ACCEPTED {
            let text = String::from_utf8_lossy(&body.to_bytes()).into_owned();
            return Err(failed(format!(
                "a scheduler call failed with status {status}: {text}"
            )));
        }
        Ok(())
    }

    /// Declines offers, with a filter of `refuse` seconds.
    ///
    /// # Errors
    /// It is not answered with 202.
    pub async fn decline(&self, offers: &[Value], refuse: f64) -> Result<(), Failure> {
        let ids: Vec<&Value> = offers.iter().map(|offer| &offer["id"]).collect();
        let decline = json!({"offer_ids": ids, "filters": {"refuse_seconds": refuse}});
        self.call(0, json!({"type": "DECLINE", "decline": decline}))
            .await
    }

    /// Acknowledges an update, if it needs that.
    ///
    /// # Errors
    /// It is not answered with 202.
    pub async fn acknowledge(&self, connection: usize, update: &Value) -> Result<(), Failure> {
        let update = update.to_string();
        let call = Status::of(update.as_bytes())?.and_then(|status| self.acknowledgement(&status));
        match call {
            Some(call) => self.send(connection, call).await,
            None => Ok(()),
        }
    }

    /// The call that acknowledges an update, if it needs that.
    pub fn acknowledgement(&self, status: &Status<'_>) -> Option<String> {
        let (id, uuid) = (&self.id, status.uuid?);
        let (agent, task) = (status.agent_id?, status.task_id);
        Some(format!(
            r#"{{"type":"ACKNOWLEDGE","framework_id":{{"value":"{id}"}},"acknowledge":{{"agent_id":{agent},"task_id":{task},"uuid":{uuid}}}}}"#
        ))
    }
}

/// The needed fields of an update. The rest is not parsed, because the benchmark shares its CPUs
/// with the cluster.
#[derive(Debug, Deserialize)]
pub struct Status<'a> {
    /// The task's state, by its Mesos name.
    pub state: &'a str,
    task_id: &'a RawValue,
    agent_id: Option<&'a RawValue>,
    uuid: Option<&'a RawValue>,
}

impl<'a> Status<'a> {
    /// Parses an event. Returns `None` unless it is an update.
    ///
    /// # Errors
    /// The bytes are not an event.
    pub fn of(event: &'a [u8]) -> Result<Option<Status<'a>>, Failure> {
        #[derive(Deserialize)]
        struct Event<T> {
            update: Option<Update<T>>,
        }
        #[derive(Deserialize)]
        struct Update<T> {
            status: T,
        }
        let event: Event<Status<'a>> = serde_json::from_slice(event).map_err(failed)?;
        Ok(event.update.map(|update| update.status))
    }
}

/// How many tasks of [`accept`] fit into offers.
pub fn room_in(offers: &[Value]) -> u32 {
    let cpus = |offer: &Value| {
        let resources = offer["resources"].as_array();
        let mut all = resources.into_iter().flatten();
        let cpus = all.find(|resource| resource["name"] == "cpus");
        cpus.and_then(|cpus| cpus["scalar"]["value"].as_f64())
            .unwrap_or(0.0)
    };
    let thousandths: f64 = offers.iter().map(|offer| (cpus(offer) * 1e3).round()).sum();
    (thousandths / 10.0) as u32
}

/// An ACCEPT of one agent's offers that launches tasks which exit at once.
pub fn accept(offers: &[Value], tasks: impl Iterator<Item = u32>) -> Value {
    let nothing = json!({"shell": false, "value": "/bin/true", "arguments": ["true"]});
    accept_for(offers, tasks, &nothing)
}

/// The same, with tasks that run this command.
pub fn accept_for(offers: &[Value], tasks: impl Iterator<Item = u32>, command: &Value) -> Value {
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let agent = &offers.first().expect("an accept has an offer")["agent_id"];
    let ids: Vec<&Value> = offers.iter().map(|offer| &offer["id"]).collect();
    let task = |number: u32| {
        json!({
            "name": "bench",
            "task_id": {"value": format!("t{number}")},
            "agent_id": agent,
            "resources": [scalar("cpus", 0.01), scalar("mem", 1.0)],
            "command": command,
        })
    };
    let infos: Vec<Value> = tasks.map(task).collect();
    json!({"type": "ACCEPT", "accept": {
        "offer_ids": ids,
        "operations": [{"type": "LAUNCH", "launch": {"task_infos": infos}}],
        "filters": {"refuse_seconds": 0.0},
    }})
}

/// The offers of an event.
pub fn offers(event: &Value) -> Vec<Value> {
    let offers = event["offers"]["offers"].as_array();
    offers.into_iter().flatten().cloned().collect()
}

/// Opens a connection to a master.
///
/// # Errors
/// It cannot be reached.
pub async fn connect(master: &HostPort) -> Result<Sender, Failure> {
    connect_with(None, master).await
}

async fn connect_with(tls: Option<&Tls>, master: &HostPort) -> Result<Sender, Failure> {
    let stream = TcpStream::connect((&*master.host, master.port))
        .await
        .map_err(failed)?;
    stream.set_nodelay(true).map_err(failed)?;
    match tls {
        Some(tls) => speak_http(tls.connect(stream).await?).await,
        None => speak_http(stream).await,
    }
}

async fn speak_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<Sender, Failure> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(failed)?;
    // A connection error reaches the caller through the sender.
    tokio::spawn(async move { drop(connection.await) });
    Ok(sender)
}

async fn post(
    connection: &mut Sender,
    headers: &HeaderMap,
    stream: Option<&str>,
    call: String,
) -> Result<Response<Incoming>, Failure> {
    let mut request = Request::builder()
        .method(Method::POST)
        .uri("/api/v1/scheduler")
        .header("Content-Type", "application/json")
        .header("Accept", "application/json");
    for (name, value) in headers {
        request = request.header(name, value);
    }
    if let Some(stream) = stream {
        request = request.header("Mesos-Stream-Id", stream);
    }
    let body = Full::new(Bytes::from(call));
    let request = request.body(body).map_err(failed)?;
    connection.ready().await.map_err(failed)?;
    connection.send_request(request).await.map_err(failed)
}
