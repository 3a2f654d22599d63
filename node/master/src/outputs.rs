//! Fetches the end of what runs of jobs wrote from their agents, while this master leads, and gives it to the ledger.
//!
//! What deliberately does not live here: how long it is kept (the ledger), and all that they wrote (their agents).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use shoal_api::TaskId;
use shoal_api::job::JobRunId;
use shoal_api::session::FileError;
use shoal_builtin::JobsCommand;
use shoal_builtin::jobs::{OutputRow, RunOrder, Tail};
use shoal_builtin::limits::JOB_OUTPUT_BYTES;
use shoal_host::clock;
use shoal_host::stop::Stop;
use shoal_master::{Answer, Refused, Request, jobs_framework};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::drive::mailbox::Mailbox;
use crate::limits::{OUTPUT_KEEP, OUTPUT_LOOK, OUTPUT_TRY, OUTPUTS_AT_ONCE};
use crate::status_cache::Board;

/// The agent cannot be asked at the moment.
struct Away;

/// Serves until the node stops.
pub async fn run(board: Arc<Board>, master: Mailbox, mut stop: Stop) {
    let mut late = BTreeSet::new();
    loop {
        tokio::select! {
            () = sleep(OUTPUT_LOOK) => {}
            () = stop.wanted() => return,
        }
        if board.leadership().is_some_and(|known| known.leading) {
            tokio::select! {
                () = gather(&master, &mut late) => {}
                () = stop.wanted() => return,
            }
        }
    }
}

/// One round. `late` are runs whose agents did not answer before: others come first.
async fn gather(master: &Mailbox, late: &mut BTreeSet<JobRunId>) {
    let Answer::State(view) = master.ask(Request::ReadStale).await else {
        return;
    };
    let (jobs, now) = (&view.state.jobs, clock::calendar());
    late.retain(|id| jobs.is_unread(*id));
    let (again, new): (Vec<JobRunId>, Vec<JobRunId>) =
        jobs.unread().partition(|id| late.contains(id));
    let next = new.into_iter().chain(again).take(OUTPUTS_AT_ONCE);
    let wanted = next.filter_map(|id| {
        let ((name, _), run) = jobs.numbered(id.job).zip(jobs.ended(id))?;
        let task = run.task_id(id, name)?;
        let age = now.as_seconds() - run.ended.as_seconds();
        Some((id, task, age > OUTPUT_KEEP.as_secs_f64()))
    });
    let wanted: Vec<(JobRunId, TaskId, bool)> = wanted.collect();
    // The rest takes a while, and an image of the ledger is not to be held for that long.
    drop(view);
    let mut reading = JoinSet::new();
    for (id, task, is_old) in wanted {
        let master = master.clone();
        reading.spawn(async move {
            let read = timeout(OUTPUT_TRY, read(&master, &task)).await;
            (id, is_old, read.unwrap_or(Err(Away)))
        });
    }
    let mut found = Vec::new();
    while let Some(read) = reading.join_next().await {
        match read {
            Ok((id, _, Ok(output))) => found.push((id, output)),
            // Who wants it finds it on the agent, should that come back.
            Ok((id, true, Err(Away))) => found.push((id, None)),
            Ok((id, false, Err(Away))) => drop(late.insert(id)),
            Err(_) => {}
        }
    }
    if !found.is_empty() {
        found.sort_by_key(|(id, _)| *id);
        let command = JobsCommand::Runs(RunOrder::Wrote(found));
        // What is not written down is fetched again.
        let _ = master.ask(Request::ChangeJobs(command)).await;
    }
}

/// The end of what a run wrote; `None` if that is nothing.
async fn read(master: &Mailbox, task: &TaskId) -> Result<Option<OutputRow>, Away> {
    let (stdout, stderr) = tokio::join!(tail(master, task, "stdout"), tail(master, task, "stderr"));
    let output = OutputRow {
        stdout: stdout?,
        stderr: stderr?,
    };
    Ok((output != OutputRow::default()).then_some(output))
}

async fn tail(master: &Mailbox, task: &TaskId, file: &str) -> Result<Tail, Away> {
    let most = JOB_OUTPUT_BYTES as u64;
    let (mut size, mut bytes) = piece(master, task, file, 0).await?;
    let is_cut = size > most;
    if is_cut {
        (size, bytes) = piece(master, task, file, size - most).await?;
    }
    Ok(Tail {
        size,
        text: Arc::from(text(&bytes, is_cut)),
    })
}

/// Bytes as text; the first of them may be the rest of a character.
fn text(bytes: &[u8], is_cut: bool) -> String {
    let is_rest = |byte: &&u8| is_cut && **byte & 0b1100_0000 == 0b1000_0000;
    let rest = bytes.iter().take(3).take_while(is_rest).count();
    String::from_utf8_lossy(&bytes[rest..]).into_owned()
}

/// How long a file is, and a piece of it. One that is not there is empty.
async fn piece(
    master: &Mailbox,
    task: &TaskId,
    file: &str,
    offset: u64,
) -> Result<(u64, Bytes), Away> {
    let request = Request::ReadFile {
        framework: jobs_framework(),
        task: task.clone(),
        file: Arc::from(file),
        offset,
        length: JOB_OUTPUT_BYTES as u32,
    };
    match master.ask(request).await {
        Answer::File(Ok(piece)) => Ok((piece.size, piece.bytes)),
        Answer::File(Err(
            FileError::NoSuchTask(_) | FileError::NoSuchFile(_) | FileError::Unreadable(_),
        ))
        | Answer::Refused(Refused::NoSuchTask(_)) => Ok((0, Bytes::new())),
        Answer::File(Err(FileError::NotConnected)) | Answer::Refused(_) => Err(Away),
        Answer::Done
        | Answer::State(_)
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::Explained(_) => unreachable!("a file has no such answer"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_begins_with_a_whole_character() {
        let bytes = "aüb".as_bytes();
        assert_eq!(text(&bytes[2..], true), "b");
        assert_eq!(text(bytes, false), "aüb");
        assert_eq!(text(&bytes[2..], false), "\u{fffd}b");
        assert_eq!(text(&[0x80; 9], true).chars().count(), 6);
        assert_eq!(text(&[], true), "");
    }
}
