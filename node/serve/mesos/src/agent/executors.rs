//! The Mesos executor API. It turns executor calls into requests to the agent's state machine, and
//! the resulting events into records.
//!
//! `shoal-mesos` defines and validates the messages, and `shoal-agent` decides their effect.
//! This module only extracts an executor's token. `is_authentic` in `shoal-agent-shell` checks it.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_agent::{ExecutorAnswer, ExecutorCall, ExecutorEvent, RequestNumber};
use shoal_agent_shell::runtime::AgentHandle;
use shoal_agent_shell::runtime::callers::{Answered, Caller, ExecutorInput, Unauthenticated};
use shoal_agent_shell::runtime::tokens::Token;
use shoal_api::AgentInfo;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_mesos::codec::Codec;
use shoal_mesos::executor::{self, Asked, Call};
use shoal_mesos::refusal::Refusal;
use shoal_serve_core::identity;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, interval_at};

use super::stopping;
use crate::limits;
use crate::v1::{Heading, read_call, refused};

/// Answers one call.
pub async fn answer(window: &AgentHandle, request: Request<Incoming>) -> Reply {
    let (parts, incoming) = request.into_parts();
    let bytes = match read_call(&parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(refusal) => return *refusal,
    };
    match executor::receive(&Heading::of(&parts).head(), &bytes) {
        Ok(asked) => execute(window, asked, identity::token(&parts.headers)).await,
        Err(refusal) => refused(&refusal),
    }
}

/// Answers an executor's call that has been parsed, or translated from another protocol.
pub async fn execute(window: &AgentHandle, asked: Asked, token: Option<Token>) -> Reply {
    let Asked {
        framework,
        executor,
        call,
    } = asked;
    let beats = matches!(call, Call::Heartbeat);
    let (call, codec) = match call {
        Call::Subscribe {
            codec,
            tasks,
            updates,
        } => (ExecutorCall::Subscribe { tasks, updates }, Some(codec)),
        Call::Update(update) => (ExecutorCall::Update(update), None),
        Call::Message(data) => (ExecutorCall::Message(data), None),
        Call::Heartbeat => (ExecutorCall::Heartbeat, None),
    };
    let (reply, answered) = oneshot::channel();
    let caller = Caller {
        framework,
        executor,
        token,
        call,
        reply,
    };
    let visit = ExecutorInput::Call(Box::new(caller));
    if window.executors.send(visit).await.is_err() {
        return stopping();
    }
    match answered.await {
        // The Mesos library sends heartbeats without an executor id, and treats any other response
        // as an error.
        Ok(Ok(_)) if beats => reply::empty(StatusCode::ACCEPTED),
        Ok(Ok(answered)) => replied(window, answered, codec.unwrap_or(Codec::Json)),
        Ok(Err(Unauthenticated)) => identity::stranger(),
        Err(_) => stopping(),
    }
}

fn replied(window: &AgentHandle, answered: Answered, codec: Codec) -> Reply {
    let Answered {
        number,
        answer,
        events,
    } = answered;
    let refusal = match answer {
        ExecutorAnswer::Accepted | ExecutorAnswer::Subscribed => {
            return match events {
                Some(events) => streamed(window, number, events, codec),
                None => reply::empty(StatusCode::ACCEPTED),
            };
        }
        ExecutorAnswer::Recovering => {
            Refusal::Unavailable("Agent has not finished recovery".to_owned())
        }
        ExecutorAnswer::UnknownFramework => Refusal::UnknownFramework,
        ExecutorAnswer::UnknownExecutor => Refusal::UnknownExecutor,
        ExecutorAnswer::NotSubscribed => Refusal::ExecutorNotSubscribed,
    };
    refused(&refusal)
}

fn streamed(
    window: &AgentHandle,
    number: RequestNumber,
    events: mpsc::Receiver<ExecutorEvent>,
    codec: Codec,
) -> Reply {
    let (pieces, body) = mpsc::channel(limits::HTTP_STREAM_PIECES);
    let window = window.clone();
    tokio::spawn(async move {
        pump(&window.info, events, codec, pieces).await;
        // An error means that the agent has stopped.
        let _stopped = window.executors.send(ExecutorInput::Gone(number)).await;
    });
    let mut reply = Reply::new(ReplyBody::Stream(body));
    let media_type = HeaderValue::from_static(codec.media_type());
    reply.headers_mut().insert(CONTENT_TYPE, media_type);
    reply
}

/// Writes an executor's events until either side closes.
async fn pump(
    agent: &AgentInfo,
    mut events: mpsc::Receiver<ExecutorEvent>,
    codec: Codec,
    pieces: mpsc::Sender<Bytes>,
) {
    let first = Instant::now() + executor::HEARTBEAT;
    let mut heartbeat = interval_at(first, executor::HEARTBEAT);
    loop {
        let event = tokio::select! {
            event = events.recv() => match event {
                Some(event) => message(&event, agent),
                None => return,
            },
            _ = heartbeat.tick() => executor::heartbeat(),
            () = pieces.closed() => return,
        };
        if pieces.send(executor::record(&event, codec)).await.is_err() {
            return;
        }
    }
}

fn message(event: &ExecutorEvent, agent: &AgentInfo) -> shoal_mesos::proto::v1::executor::Event {
    match event {
        ExecutorEvent::Subscribed(own) => executor::subscribed(own, agent),
        ExecutorEvent::Launch(task) => executor::launch(task),
        ExecutorEvent::LaunchGroup { own, tasks } => executor::launch_group(own, tasks),
        ExecutorEvent::Kill { task, grace } => executor::kill(task, *grace),
        ExecutorEvent::Acknowledged { task, update } => executor::acknowledged(task, *update),
        ExecutorEvent::Message(data) => executor::message(data),
        ExecutorEvent::Shutdown => executor::shutdown(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::{HostPort, Name, NodeId, Resources};

    use super::*;

    /// Mesos' HeartbeatEvents.
    #[tokio::test(start_paused = true)]
    async fn an_executor_hears_that_its_agent_lives() {
        let agent = AgentInfo {
            node: NodeId(1),
            name: Name::new("n1").unwrap(),
            http: HostPort::new("127.0.0.1", 5051),
            resources: Resources::new(),
            attributes: Vec::new(),
            version: Arc::from("0.1.0"),
        };
        let (events, heard) = mpsc::channel(1);
        let (pieces, mut told) = mpsc::channel(1);
        let begun = Instant::now();
        let listen = async {
            let heartbeat = executor::record(&executor::heartbeat(), Codec::Json);
            for count in 1..=2 {
                assert_eq!(told.recv().await.as_ref(), Some(&heartbeat));
                let late = begun.elapsed().checked_sub(executor::HEARTBEAT * count);
                assert!(late.is_some_and(|late| late.as_secs() == 0), "{late:?}");
            }
            drop(events);
        };
        tokio::join!(pump(&agent, heard, Codec::Json, pieces), listen);
    }
}
