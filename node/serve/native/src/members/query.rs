//! Sends gossip queries, and responds once all replies have arrived or the timeout has passed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Name, NodeId};
use shoal_gossip_shell::gossip;
use shoal_http::reply::{self, Reply};
use shoal_membership::{
    EventName, Filter, QueryEnd, QueryError, QueryOptions, QueryRequest, Reply as Returned,
};
use shoal_v1::members::{NewQuery, ProbeMembers, QueryResponse, QueryResult, Reachability};

use super::change::event_name;
use super::{Call, Outcome, bad, describe_payload, ended, payload};
use crate::limits;

/// A query that every node acknowledges and none answers.
pub const PING: &str = "_shoal_ping";

/// The acknowledgements and responses received so far.
#[derive(Default)]
struct Gathered {
    acks: Vec<Returned>,
    answers: Vec<Returned>,
    end: Option<QueryEnd>,
}

/// Sends a query, and collects replies until all targets have acknowledged and responded, or until
/// the timeout.
pub async fn ask(call: &Call<'_>) -> Outcome {
    let ask: NewQuery = call.json()?;
    let name = event_name(&ask.name)?;
    let payload = payload(ask.payload, ask.payload_base64)?;
    let nodes: Result<Vec<_>, _> = ask.nodes.iter().map(|name| Name::new(name)).collect();
    let nodes = nodes.map_err(|error| bad(error.to_string(), ""))?;
    let tags: Vec<(Arc<str>, Arc<str>)> = (ask.tags.iter())
        .map(|(key, value)| (Arc::from(key.as_str()), Arc::from(value.as_str())))
        .collect();
    let filter = Filter::new(nodes.clone(), &tags).map_err(|error| bad(error.to_string(), ""))?;
    let options = QueryOptions {
        nodes,
        tags,
        acks: true,
        timeout: timeout(ask.timeout_seconds)?,
        relay: ask.relay,
    };
    let request = QueryRequest::new(name, payload, options).map_err(|error| refused(&error))?;
    let meant = living(&call.gossip.members(), |member| filter.matches(member));
    let gathered = gather(call, request, &meant, true).await?;
    let document = QueryResult {
        asked: meant.len(),
        acks: names(&gathered.acks),
        answers: gathered.answers.iter().map(answer_row).collect(),
    };
    Ok(reply::json(StatusCode::OK, &document))
}

/// Pings all members, and reports those that do not acknowledge.
pub async fn reachability(call: &Call<'_>) -> Outcome {
    let ping: ProbeMembers = call.json()?;
    let options = QueryOptions {
        acks: true,
        timeout: timeout(ping.timeout_seconds)?,
        ..QueryOptions::default()
    };
    let name = EventName::new(PING).expect("it is a name");
    let request =
        QueryRequest::new(name, bytes::Bytes::new(), options).map_err(|error| refused(&error))?;
    let members = call.gossip.members();
    let meant = living(&members, |_| true);
    let gathered = gather(call, request, &meant, false).await?;
    let heard: BTreeSet<NodeId> = gathered.acks.iter().map(|reply| reply.node).collect();
    let silent = members
        .iter()
        .filter(|member| meant.contains(&member.id) && !heard.contains(&member.id));
    let document = Reachability {
        asked: meant.len(),
        acks: names(&gathered.acks),
        silent: silent.map(super::row).collect(),
    };
    Ok(reply::json(StatusCode::OK, &document))
}

async fn gather(
    call: &Call<'_>,
    request: QueryRequest,
    meant: &BTreeSet<NodeId>,
    answers: bool,
) -> Result<Gathered, Box<Reply>> {
    let asked = call.gossip.ask(request).await;
    let mut replies = asked.map_err(|error| ended(&error))?;
    let mut gathered = Gathered::default();
    let mut waited: BTreeSet<(NodeId, bool)> = meant.iter().map(|node| (*node, false)).collect();
    if answers {
        waited.extend(meant.iter().map(|node| (*node, true)));
    }
    while !waited.is_empty() {
        match replies.recv().await {
            Some(gossip::QueryUpdate::Reply(reply)) => {
                let is_answer = reply.answer.is_some();
                waited.remove(&(reply.node, is_answer));
                match is_answer {
                    true => gathered.answers.push(reply),
                    false => gathered.acks.push(reply),
                }
            }
            Some(gossip::QueryUpdate::End(end)) => {
                gathered.end = Some(end);
                break;
            }
            None => break,
        }
    }
    match gathered.end {
        Some(QueryEnd::TooMany) => Err(Box::new(reply::problem(
            StatusCode::TOO_MANY_REQUESTS,
            "too many queries are in progress on this node",
            "",
            "retry in a moment",
        ))),
        Some(QueryEnd::Leaving) => Err(ended(&gossip::Ended)),
        Some(QueryEnd::Deadline) | None => Ok(gathered),
    }
}

/// The members that are expected to respond. A suspect counts until it is declared failed.
fn living(members: &[Member], wanted: impl Fn(&Member) -> bool) -> BTreeSet<NodeId> {
    let lives = |member: &&Member| match member.status {
        MemberStatus::Alive | MemberStatus::Suspect => true,
        MemberStatus::Leaving | MemberStatus::Left | MemberStatus::Failed => false,
    };
    let living = members.iter().filter(lives);
    let living = living.filter(|member| wanted(member));
    living.map(|member| member.id).collect()
}

fn names(replies: &[Returned]) -> Vec<String> {
    let mut names: Vec<String> = replies.iter().map(name_of).collect();
    names.sort();
    names
}

/// The sender's name, or its id if the name is unknown.
pub fn name_of(reply: &Returned) -> String {
    let name = reply.name.as_ref().map(|name| name.as_str().to_owned());
    name.unwrap_or_else(|| reply.node.to_string())
}

fn answer_row(reply: &Returned) -> QueryResponse {
    QueryResponse {
        name: name_of(reply),
        id: reply.node.to_string(),
        payload: describe_payload(reply.answer.as_deref().unwrap_or_default()),
    }
}

fn timeout(seconds: Option<f64>) -> Result<Option<Duration>, Box<Reply>> {
    let Some(seconds) = seconds else {
        return Ok(None);
    };
    match Duration::try_from_secs_f64(seconds) {
        Ok(timeout) if !timeout.is_zero() && timeout <= limits::QUERY_TIMEOUT => Ok(Some(timeout)),
        Ok(_) | Err(_) => Err(bad(
            format!(
                "timeout_seconds must be above 0 and at most {}, not {seconds}",
                limits::QUERY_TIMEOUT.as_secs()
            ),
            "",
        )),
    }
}

fn refused(error: &QueryError) -> Box<Reply> {
    bad(format!("cannot send the query: {error}"), "")
}
