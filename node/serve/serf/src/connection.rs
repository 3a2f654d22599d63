//! One client's connection. Its commands run one at a time, as in Serf, and its streams run beside them.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::{Buf, BytesMut};
use shoal_auth::authorize::Caller;
use shoal_gossip_shell::gossip::Ended;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_membership::AnswerBody;
use shoal_serve_core::lease::Lease;
use shoal_serve_core::route::Door;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

use crate::access::{Client, Refusal, path_of};
use crate::commands::{Call, Outcome};
use crate::limits;
use crate::output::{Close, Output};
use crate::request::{Command, Request};
use crate::response::{Body, Response};
use crate::streams::{PendingQueries, Source};

/// The only version of the protocol.
const VERSION: i64 = 1;

/// Serves a connection until it must be closed.
pub(crate) async fn serve(socket: TcpStream, client: Client) -> Close {
    let _optional = socket.set_nodelay(true);
    let (input, output) = socket.into_split();
    let (output, writer) = Output::new(output);
    let connection = Connection {
        client,
        output,
        has_handshake: false,
        tasks: JoinSet::new(),
        streams: BTreeMap::new(),
        accepted: None,
        pending: PendingQueries::default(),
    };
    // After the reader ends, the writer sends what is queued. A failure of the writer ends both.
    match tokio::try_join!(async { Ok(connection.run(input).await) }, writer) {
        Ok((Err(close), ())) | Err(close) => close,
    }
}

struct Connection {
    client: Client,
    output: Output,
    has_handshake: bool,
    /// The streams and the watcher of the token. An error in one of them closes the connection.
    tasks: JoinSet<Result<(), Close>>,
    /// The streams, by the number of their request.
    streams: BTreeMap<u64, AbortHandle>,
    /// The stream of the current command, which starts after the response.
    accepted: Option<(Source, Lease)>,
    pending: PendingQueries,
}

impl Connection {
    async fn run(mut self, mut socket: OwnedReadHalf) -> Result<Infallible, Close> {
        let mut input = BytesMut::new();
        let opened = Instant::now();
        let mut request_started = None;
        loop {
            let decoded = Request::decode(&input).map_err(|error| {
                tracing::debug!(from = %self.client.from, %error, "invalid Serf RPC request");
                Close::Protocol
            })?;
            if let Some((request, length)) = decoded {
                input.advance(length);
                request_started = None;
                self.answer(request).await?;
                continue;
            }
            if !input.is_empty() {
                request_started.get_or_insert_with(Instant::now);
            }
            let is_admitted = self.has_handshake
                && (self.client.key.is_some() || !self.client.api.requires_tokens());
            let since = if is_admitted {
                request_started
            } else {
                Some(opened)
            };
            tokio::select! {
                biased;
                Some(ended) = self.tasks.join_next() => ended.unwrap_or(Ok(()))?,
                () = sleep_until(since.unwrap_or(opened) + limits::CLIENT_TIMEOUT), if since.is_some() => return Err(Close::Slow),
                read = socket.read_buf(&mut input) => if !matches!(read, Ok(1..)) {
                    return Err(Close::Finished);
                },
            }
        }
    }

    async fn answer(&mut self, request: Request) -> Result<(), Close> {
        let Request { seq, name, command } = request;
        let is_early = !self.has_handshake && !matches!(command, Command::Handshake(_));
        // Whether an unsupported command has a body is unknown, so the next request cannot be found.
        let is_fatal = is_early || command == Command::Unsupported;
        let empty = has_body(&command).then_some(Body::Empty {});
        let outcome = match (path_of(&command), command) {
            _ if is_early => Err(Refusal::invalid("Handshake required")),
            (_, Command::Handshake(handshake)) => self.handshake(handshake.version),
            (_, Command::Stop(stream)) => Ok(self.stop(stream.stop).await?),
            (None, _) => Err(Refusal::invalid("Unsupported command")),
            (Some(path), Command::Auth(secret)) => self.authenticate(path, secret.key).await,
            (Some(path), command) => {
                let client = self.client.clone();
                client
                    .call(&name, path, |caller| self.execute(caller, seq, command))
                    .await
            }
        };
        let response = outcome.unwrap_or_else(|refusal| Response {
            error: refusal.message,
            body: empty,
        });
        let result = if response.error.is_empty() {
            "ok"
        } else {
            "error"
        };
        counter(&catalogue::SERF_REQUESTS, &[result]).increment(1);
        self.output.send(seq, response).await?;
        if let Some((source, lease)) = self.accepted.take() {
            let output = self.output.clone();
            let task = self.spawn(lease, async move { source.forward(&output, seq).await });
            self.streams.insert(seq, task);
        }
        match is_fatal {
            true => Err(Close::Protocol),
            false => Ok(()),
        }
    }

    fn handshake(&mut self, version: i64) -> Outcome {
        if version != VERSION {
            return Err(Refusal::invalid("Unsupported IPC version"));
        }
        match std::mem::replace(&mut self.has_handshake, true) {
            true => Err(Refusal::invalid("Handshake already performed")),
            false => Ok(Response::default()),
        }
    }

    async fn authenticate(&mut self, path: &'static str, key: String) -> Outcome {
        match &self.client.key {
            Some(known) if *known == key => return Ok(Response::default()),
            Some(_) => {
                return Err(Refusal::invalid(
                    "this connection already has a different auth key",
                ));
            }
            None => {}
        }
        let client = Client {
            key: Some(key),
            ..self.client.clone()
        };
        let caller = client
            .call("auth", path, |caller| std::future::ready(Ok(caller)))
            .await?;
        self.spawn(
            Lease::of(&client.api, Door::Node, &caller),
            std::future::pending(),
        );
        self.client = client;
        Ok(Response::default())
    }

    /// Runs `work` beside the commands, and closes the connection if the lease lapses first.
    fn spawn(
        &mut self,
        lease: Lease,
        work: impl Future<Output = Result<(), Close>> + Send + 'static,
    ) -> AbortHandle {
        self.tasks
            .spawn(async move { lease.during(work).await.unwrap_or(Err(Close::Revoked)) })
    }

    /// Stops a stream and waits for it, so that no record follows the response.
    async fn stop(&mut self, seq: u64) -> Result<Response, Close> {
        if let Some(stream) = self.streams.remove(&seq) {
            stream.abort();
            while !stream.is_finished()
                && let Some(ended) = self.tasks.join_next().await
            {
                ended.unwrap_or(Ok(()))?;
            }
        }
        Ok(Response::default())
    }

    async fn execute(&mut self, caller: Caller, seq: u64, command: Command) -> Outcome {
        if matches!(
            command,
            Command::Stream(_) | Command::Monitor(_) | Command::Query(_)
        ) {
            self.check_room(seq)?;
        }
        let api = &self.client.api;
        let call = Call {
            api,
            caller: &caller,
            gossip: api.gossip.get().ok_or(Ended)?,
        };
        let source = match command {
            Command::Members(filter) => return call.members(filter),
            Command::Event(event) => return call.event(event).await,
            Command::Tags(change) => return call.tags(change).await,
            Command::Join(join) => return call.join(join).await,
            Command::Leave => return call.leave().await,
            Command::ForceLeave(target) => return call.force_leave(target).await,
            Command::Stats => return call.stats().await,
            Command::Coordinate(target) => return call.coordinate(&target.node).await,
            Command::ListKeys => return call.list_keys().await,
            Command::ChangeKey(change, secret) => {
                return call.change_key(change, &secret.key).await;
            }
            Command::Respond(response) => {
                let body = AnswerBody::new(response.payload).map_err(Refusal::invalid)?;
                let query = self.pending.take(response.id);
                let query =
                    query.ok_or_else(|| Refusal::invalid("No pending queries matching ID"))?;
                call.gossip.answer(query, body).await?;
                return Ok(Response::default());
            }
            Command::Stream(stream) => Source::events(&call, &stream.types, self.pending.clone())?,
            Command::Monitor(monitor) => Source::log(&call, &monitor.log_level)?,
            Command::Query(query) => Source::query(&call, query).await?,
            Command::Handshake(_) | Command::Auth(_) | Command::Stop(_) | Command::Unsupported => {
                unreachable!("`answer` handles the commands about the connection")
            }
        };
        self.accepted = Some((source, Lease::of(api, Door::Node, &caller)));
        Ok(Response::default())
    }

    fn check_room(&mut self, seq: u64) -> Result<(), Refusal> {
        self.streams.retain(|_, stream| !stream.is_finished());
        if self.streams.contains_key(&seq) {
            return Err(Refusal::invalid("Stream with given sequence exists"));
        }
        match self.streams.len() < limits::STREAMS {
            true => Ok(()),
            false => Err(Refusal::invalid(format!(
                "this connection is at its limit of {} streams and queries",
                limits::STREAMS
            ))),
        }
    }
}

/// Whether clients read a body after the header of the response, even if the header has an error.
fn has_body(command: &Command) -> bool {
    matches!(
        command,
        Command::Members(_)
            | Command::Join(_)
            | Command::Stats
            | Command::Coordinate(_)
            | Command::ListKeys
            | Command::ChangeKey(..)
    )
}
