//! The commands that are followed by records: `stream`, `monitor` and `query`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::Value;
use shoal_api::Name;
use shoal_gossip_shell::gossip::{Ended, Notification, QueryUpdate};
use shoal_gossip_shell::handlers::coalesce::Coalescer;
use shoal_gossip_shell::handlers::{Trigger, spec};
use shoal_host::telemetry::log::tail::{self, Followed};
use shoal_membership::{EventName, QueryEnd, QueryKey, QueryOptions, QueryRequest};
use shoal_serve_core::audit;
use shoal_serve_native::members;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{OwnedSemaphorePermit, broadcast, mpsc};
use tokio::time::{Instant, sleep_until};

use crate::access::Refusal;
use crate::commands::Call;
use crate::output::{Close, Output};
use crate::response::{Body, SerfMember};
use crate::{limits, request};

/// The query of `serf reachability`.
const SERF_PING: &str = "_serf_ping";

/// The source of a stream's records. A permit counts it among the node's streaming clients.
pub(crate) enum Source {
    Events(Box<Events>, OwnedSemaphorePermit),
    Log(Box<tail::Follower>, OwnedSemaphorePermit),
    /// The first reply, if it was already taken, and the others.
    Query(Option<QueryUpdate>, mpsc::Receiver<QueryUpdate>),
}

impl Source {
    pub fn events(
        call: &Call<'_>,
        types: &str,
        pending: PendingQueries,
    ) -> Result<Source, Refusal> {
        let types = if types.is_empty() { "*" } else { types };
        if !types.split(',').all(spec::is_type) {
            return Err(Refusal::invalid("Invalid event filter"));
        }
        let events = Events {
            types: types.to_owned(),
            notifications: call.gossip.notifications(),
            coalescer: Coalescer::new(&call.gossip.members()),
            pending,
        };
        Ok(Source::Events(Box::new(events), permit(call)?))
    }

    pub fn log(call: &Call<'_>, level: &str) -> Result<Source, Refusal> {
        let level = level.to_lowercase();
        let level = if level == "err" { "error" } else { &level };
        let filter = members::log_filter(call.api, call.caller, level)?;
        Ok(Source::Log(Box::new(tail::follow(&filter)), permit(call)?))
    }

    pub async fn query(call: &Call<'_>, query: request::Query) -> Result<Source, Refusal> {
        audit::name_object(&query.name);
        let name = match query.name.as_str() {
            SERF_PING => EventName::new(members::PING).map_err(Refusal::invalid)?,
            name => members::event_name(name)?,
        };
        let nodes: Result<Vec<_>, _> = query
            .filter_nodes
            .iter()
            .map(|name| Name::new(name))
            .collect();
        let options = QueryOptions {
            nodes: nodes.map_err(Refusal::invalid)?,
            // In Serf, the pattern of a query matches any part of a value.
            tags: query
                .filter_tags
                .into_iter()
                .map(|(key, pattern)| (key.into(), format!(".*(?:{pattern}).*").into()))
                .collect(),
            acks: query.request_ack,
            timeout: Some(Duration::from_nanos(query.timeout_nanos)).filter(|it| !it.is_zero()),
            relay: query.relay_factor,
        };
        let request = QueryRequest::new(name, query.payload, options).map_err(Refusal::invalid)?;
        let mut replies = call.gossip.ask(request).await?;
        // Gossip handles requests in order, so a refusal of the query arrives before this result.
        call.gossip.local_status().await?;
        match replies.try_recv().ok() {
            Some(QueryUpdate::End(QueryEnd::TooMany)) => Err(Refusal {
                status: http::StatusCode::TOO_MANY_REQUESTS,
                message: "too many queries are in progress on this node".to_owned(),
            }),
            Some(QueryUpdate::End(QueryEnd::Leaving)) => Err(Ended.into()),
            first => Ok(Source::Query(first, replies)),
        }
    }

    /// Sends records until the source ends.
    pub async fn forward(self, output: &Output, seq: u64) -> Result<(), Close> {
        let send = |body: Body| output.send(seq, body.into());
        match self {
            Source::Events(mut events, _permit) => loop {
                for record in events.next().await? {
                    send(record).await?;
                }
            },
            Source::Log(mut follower, _permit) => loop {
                let log = match follower.next().await {
                    Followed::Line(line) => format_log(&line.document),
                    Followed::Missed(count) => {
                        format!("[WARN] the monitor was too slow and missed {count} lines")
                    }
                };
                send(Body::Log { log }).await?;
            },
            Source::Query(mut next, mut replies) => {
                if next.is_none() {
                    next = replies.recv().await;
                }
                while let Some(QueryUpdate::Reply(reply)) = next {
                    let (from, payload) = (members::name_of(&reply), reply.answer);
                    let kind = if payload.is_some() { "response" } else { "ack" };
                    send(Body::QueryProgress {
                        kind,
                        from,
                        payload,
                    })
                    .await?;
                    next = replies.recv().await;
                }
                send(Body::QueryProgress {
                    kind: "done",
                    from: String::new(),
                    payload: None,
                })
                .await
            }
        }
    }
}

fn permit(call: &Call<'_>) -> Result<OwnedSemaphorePermit, Refusal> {
    let permit = Arc::clone(&call.api.event_clients).try_acquire_owned();
    permit.map_err(|_| Refusal::invalid("this node is at its limit of streaming clients"))
}

/// Events of the selected types, coalesced as for event handlers.
pub(crate) struct Events {
    types: String,
    notifications: broadcast::Receiver<Notification>,
    coalescer: Coalescer,
    pending: PendingQueries,
}

impl Events {
    async fn next(&mut self) -> Result<Vec<Body>, Close> {
        let due = self.coalescer.due();
        let mut events = tokio::select! {
            notification = self.notifications.recv() => match notification {
                Ok(notification) => Vec::from_iter(self.coalescer.take(notification, Instant::now())),
                // The protocol cannot report a gap.
                Err(RecvError::Lagged(_)) => return Err(Close::Slow),
                Err(RecvError::Closed) => return Err(Close::Finished),
            },
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => self.coalescer.flush(Instant::now()),
        };
        events.retain(|event| self.types.split(',').any(|kind| spec::selects(kind, event)));
        Ok(events.into_iter().map(|event| self.record(event)).collect())
    }

    fn record(&self, trigger: Trigger) -> Body {
        let (event, name) = (
            trigger.word(),
            trigger.name().unwrap_or_default().to_owned(),
        );
        match trigger {
            Trigger::Members(_, members) => Body::MemberEvent {
                event,
                members: members.iter().map(SerfMember::from).collect(),
            },
            Trigger::Event(user) => Body::UserEvent {
                event,
                l_time: user.ltime.0,
                name,
                payload: user.payload,
                coalesce: user.coalesce,
            },
            Trigger::Query(query) => Body::QueryEvent {
                event,
                id: self.pending.add(query.key),
                l_time: query.key.ltime.0,
                name,
                payload: query.payload,
            },
        }
    }
}

/// The queries that a connection has received and not responded to, and the last id that it was given.
#[derive(Clone, Default)]
pub(crate) struct PendingQueries(Arc<Mutex<(BTreeMap<u64, QueryKey>, u64)>>);

impl PendingQueries {
    fn add(&self, key: QueryKey) -> u64 {
        let (queries, last) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if queries.len() == limits::PENDING_QUERIES {
            queries.pop_first();
        }
        *last += 1;
        queries.insert(*last, key);
        *last
    }

    pub fn take(&self, id: u64) -> Option<QueryKey> {
        let (queries, _) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queries.remove(&id)
    }
}

/// A log line in Serf's layout, with the time in UTC.
fn format_log(line: &Value) -> String {
    let text = |key: &str| line[key].as_str().unwrap_or_default();
    let seconds = line["time"].as_f64().unwrap_or_default() as i64;
    let time = jiff::Timestamp::from_second(seconds).unwrap_or_default();
    let level = text("level").to_uppercase().replace("ERROR", "ERR");
    let mut parts = vec![format!(
        "{} [{level}] {}: {}",
        time.strftime("%Y/%m/%d %H:%M:%S"),
        text("target"),
        text("message")
    )];
    let fields = line["fields"].as_object().into_iter().flatten();
    parts.extend(fields.map(|(key, value)| format!("{key}={value}")));
    parts.join(" ")
}
