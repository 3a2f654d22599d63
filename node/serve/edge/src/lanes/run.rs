//! Submits a batch to this node's placer, and streams its results as lines of JSON.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::NodeId;
use shoal_auth::authorize::Caller;
use shoal_auth::workload::Workload;
use shoal_client::lanes::{Fate, Line, Output, Run, Summary, TaskResult};
use shoal_edge_shell::lane::Progress;
use shoal_edge_shell::lane::dial::Dialer;
use shoal_edge_shell::lane::placers::{Submission, workers};
use shoal_gossip_shell::gossip::Gossip;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, ReplyBody};
use shoal_lanes::limits::{WAIT, WAIT_MAX};
use shoal_lanes::message::{self, Work};
use shoal_lanes::{LaneRecord, placer};
use shoal_serve_core::state::Api;
use shoal_serve_core::{lanes, page};
use tokio::sync::mpsc;

use super::{Outcome, fallbacks, list, name_of, problem, require_token};
use crate::limits;

/// `POST /shoal/v1/lanes/NAME/run`.
pub(super) async fn run(
    api: &Api,
    caller: &Caller,
    gossip: &Gossip,
    lane: &str,
    request: Request<Incoming>,
) -> Outcome {
    let (parts, incoming) = request.into_parts();
    require_token(api, caller)?;
    page::refuse_form(&parts.headers)?;
    let bytes = body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await;
    let bytes = bytes.map_err(|error| problem(error.status(), error.to_string(), ""))?;
    let wanted = serde_json::from_slice(&bytes).map_err(|error| reply::excerpt(&error));
    drop(bytes);
    let batch = wanted.and_then(batch).map_err(|why| {
        let status = StatusCode::BAD_REQUEST;
        reply::problem(status, "invalid request", why, "")
    })?;
    authorize(api, caller, lane).map_err(|denied| reply::forbidden(&denied))?;
    await_agents(api, gossip, lane).await?;
    let (count, dialer) = (
        batch.count,
        Dialer::new(api.trust.get().cloned(), &parts.headers),
    );
    let submission = api.placers.submit(gossip, lane, dialer, batch);
    let submission = submission.ok_or_else(|| {
        let error = format!("too many batches of lane '{lane}' are waiting at this node");
        let hint = "try again later, or give the lane more slots";
        problem(StatusCode::TOO_MANY_REQUESTS, error, hint)
    })?;
    let (sink, lines) = mpsc::channel(limits::LANE_LINES);
    tokio::spawn(report(submission, count, gossip.clone(), sink));
    let reply = reply::whole(StatusCode::OK, "application/x-ndjson", "");
    Ok(reply.map(|_| ReplyBody::Stream(lines)))
}

fn batch(run: Run) -> Result<placer::Batch, String> {
    let wait = run.wait_seconds.map(Duration::try_from_secs_f64);
    let wait = wait.unwrap_or(Ok(WAIT)).ok();
    let wait = wait.filter(|wait| !wait.is_zero() && *wait <= WAIT_MAX);
    let most = WAIT_MAX.as_secs();
    let batch = placer::Batch {
        id: u128::from_le_bytes(shoal_pki::token::random()).into(),
        count: run.count.unwrap_or(1),
        work: Work {
            arguments: run.command,
            environment: run.env,
            ..Work::default()
        },
        key: run.key,
        retries: run.retry,
        wait: wait.ok_or(format!(
            "the wait must be more than 0 and at most {most} seconds"
        ))?,
    };
    batch.validate().map(|()| batch)
}

/// Each worker authorizes the caller. A master checks too, so that its own ACLs apply.
fn authorize(api: &Api, caller: &Caller, lane: &str) -> Result<(), shoal_auth::authorize::Denied> {
    lanes::may_name(caller, lane)?;
    let record: Option<LaneRecord> = api.board.watch_records().borrow().records.get(lane);
    record.and_then(|it| it.spec()).map_or(Ok(()), |spec| {
        let task = Workload::of_template(&spec.task, &spec.demands);
        lanes::may_use(&api.policy, caller, lane, &task)
    })
}

/// Waits briefly for an agent to announce the lane, which may have been applied a moment ago.
async fn await_agents(api: &Api, gossip: &Gossip, lane: &str) -> Result<(), Box<reply::Reply>> {
    let mut members = gossip.watch_members();
    if workers(&members.borrow(), lane).next().is_some() {
        return Ok(());
    }
    let is_master = api.master.get().is_some();
    if is_master && !list::defined(api).await.0.contains_key(lane) {
        return Err(lanes::unknown(lane));
    }
    let announced = members.wait_for(|all| workers(all, lane).next().is_some());
    let announced = tokio::time::timeout(limits::LANE_ANNOUNCED, announced).await;
    if announced.is_ok_and(|found| found.is_ok()) {
        return Ok(());
    }
    let error = format!("no agent in this node's gossip view has slots of lane '{lane:.200}'");
    let (status, hint) = match is_master {
        true => (
            StatusCode::CONFLICT,
            "check the lane's constraints, its role's quota and the free resources in `shoal agents`; for a lane \
             in a remote site, send the request to a node of that site",
        ),
        false => (StatusCode::NOT_FOUND, "`shoal lanes` lists the lanes"),
    };
    Err(problem(status, error, hint))
}

/// Writes the lines of a batch, and cancels it if the caller disconnects.
async fn report(mut submission: Submission, count: u32, gossip: Gossip, sink: mpsc::Sender<Bytes>) {
    let mut summary = Summary::default();
    let agent = |node: NodeId| {
        let members = gossip.members();
        let found = members.binary_search_by_key(&node, |member| member.id);
        found.map_or_else(|_| node.to_string(), |at| name_of(&members[at]))
    };
    loop {
        let progress = tokio::select! {
            progress = tokio::time::timeout(limits::LANE_HEARTBEAT, submission.progress.recv()) => progress,
            () = sink.closed() => return submission.cancel().await,
        };
        let line = match progress {
            Err(_) => Line::Heartbeat,
            Ok(Some(Progress::Started { index, node })) => Line::Started {
                index,
                agent: agent(node),
            },
            Ok(Some(Progress::Result(result))) => {
                let agent = result.node.map(agent);
                let task = task(result, agent);
                match task.result {
                    Fate::Ended => summary.ended += 1,
                    Fate::NotStarted => summary.not_started += 1,
                    Fate::Unknown => summary.unknown += 1,
                }
                Line::Task(task)
            }
            Ok(None) => break,
        };
        if sink.send(encode(&line)).await.is_err() {
            return submission.cancel().await;
        }
    }
    if summary.ended + summary.not_started + summary.unknown == count {
        summary.nodes = fallbacks(&gossip);
        let _disconnected = sink.send(encode(&Line::Done(summary))).await;
    }
}

fn task(result: placer::TaskResult, agent: Option<String>) -> TaskResult {
    let outcome = result.outcome;
    TaskResult {
        index: result.attempt.index,
        result: match outcome.fate() {
            message::Fate::Ended => Fate::Ended,
            message::Fate::NotStarted => Fate::NotStarted,
            message::Fate::Unknown => Fate::Unknown,
        },
        agent,
        attempts: result.attempt.number + 1,
        exit_code: outcome.exit_code,
        signal: outcome.signal,
        stdout: Output::new(&outcome.stdout),
        stderr: Output::new(&outcome.stderr),
        truncated: outcome.is_truncated,
        message: outcome.message,
    }
}

fn encode(line: &Line) -> Bytes {
    let mut json = serde_json::to_vec(line).expect("a line is plain data");
    json.push(b'\n');
    json.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<placer::Batch, String> {
        batch(serde_json::from_str(json).unwrap())
    }

    #[test]
    fn a_request_has_defaults_and_limits() {
        let one = read(r#"{"command": ["true"]}"#).unwrap();
        assert_eq!((one.count, one.retries, one.wait), (1, 0, WAIT));
        assert_eq!(one.work.arguments, ["true"]);
        for (json, key) in [
            (r#"{"count": 0}"#, "count"),
            (r#"{"wait_seconds": -1}"#, "wait"),
            (r#"{"wait_seconds": 1e30}"#, "wait"),
            (r#"{"env": {"A=": ""}}"#, "environment variable"),
        ] {
            assert!(read(json).unwrap_err().contains(key), "{json}");
        }
    }
}
