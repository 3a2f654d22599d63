//! Reads the end of the output of job runs from their agents, for the controller [`Outputs`].

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::TaskId;
use shoal_api::session::FileError;
use shoal_builtin::jobs::{OutputRow, Tail};
use shoal_builtin::limits::JOB_OUTPUT_BYTES;
use shoal_controllers::outputs::Outputs;
use shoal_master::{Answer, Refused, Request, jobs_framework};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::controllers::Driver;
use crate::drive::mailbox::Mailbox;
use crate::limits::OUTPUT_TRY;

/// The agent is currently unreachable.
struct AgentUnavailable;

/// Runs the controller.
pub async fn run(driver: Driver) {
    let running = driver.run(Outputs::default, |batch, tasks| {
        let mut reading = JoinSet::new();
        for (id, task) in batch {
            let master = tasks.master.clone();
            reading.spawn(async move { (id, read(&master, &task).await) });
        }
        tasks.spawn(async move {
            let mut report = Vec::new();
            while let Some(read) = reading.join_next().await {
                report.extend(read.ok());
            }
            report
        });
    });
    running.await;
}

/// `None` if the agent does not answer in time.
async fn read(master: &Mailbox, task: &TaskId) -> Option<OutputRow> {
    let both =
        async { tokio::try_join!(tail(master, task, "stdout"), tail(master, task, "stderr")) };
    let (stdout, stderr) = timeout(OUTPUT_TRY, both).await.ok()?.ok()?;
    Some(OutputRow { stdout, stderr })
}

async fn tail(master: &Mailbox, task: &TaskId, file: &str) -> Result<Tail, AgentUnavailable> {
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

/// Decodes UTF-8. If the start was cut off, it skips a leading partial character.
fn text(bytes: &[u8], is_cut: bool) -> String {
    let is_rest = |byte: &&u8| is_cut && **byte & 0b1100_0000 == 0b1000_0000;
    let rest = bytes.iter().take(3).take_while(is_rest).count();
    String::from_utf8_lossy(&bytes[rest..]).into_owned()
}

/// Returns the size of a file and its bytes at `offset`. A missing file counts as empty.
async fn piece(
    master: &Mailbox,
    task: &TaskId,
    file: &str,
    offset: u64,
) -> Result<(u64, Bytes), AgentUnavailable> {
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
        Answer::File(Err(FileError::NotConnected)) | Answer::Refused(_) => Err(AgentUnavailable),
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
