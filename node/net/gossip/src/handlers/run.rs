//! Runs a handler's script, one invocation at a time, and keeps a bounded part of its output.
//!
//! As in Serf, nothing is killed: a script has no time limit, and its background processes outlive
//! it.

use std::process::{ExitStatus, Stdio};

use shoal_host::scripts;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_membership::AnswerBody;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStderr, ChildStdout};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::Dialect;
use super::job::Job;
use crate::limits;

/// Where the `serf` command connects. A value in the node's own environment takes precedence.
const RPC_VARIABLE: &str = "SERF_RPC_ADDR";

/// Limits the running scripts, including those of handlers removed from the configuration.
static RUNNING: Semaphore = Semaphore::const_new(limits::HANDLERS_RUNNING);
/// Keeps the handlers of the node's own leave from overlapping with queued ones, in Serf's dialect.
static RUNNING_ALONE: Semaphore = Semaphore::const_new(1);
/// Limits the exited scripts whose pipes a background process still holds open.
static DRAINING: Semaphore = Semaphore::const_new(limits::HANDLERS_DRAINED);

fn count(outcome: &'static str) {
    counter(&catalogue::HANDLER_RUNS, &[outcome]).increment(1);
}

/// Runs a script to completion, without a time limit. Returns its standard output as an answer, if
/// it succeeded and printed anything.
pub async fn run(script: &str, job: &Job) -> Option<AnswerBody> {
    let places = match job.dialect {
        Dialect::Native => &RUNNING,
        Dialect::Serf(_) => &RUNNING_ALONE,
    };
    let _place = places.acquire().await.expect("it is never closed");
    let mut child = match spawn(script, job) {
        Ok(child) => child,
        Err(error) => {
            tracing::warn!(script, %error, "cannot run an event handler");
            count("failed");
            return None;
        }
    };
    let output = supervise(script, &mut child, &job.input).await;
    if output.code != Some(0) {
        let is_merged = job.dialect != Dialect::Native && output.errors.is_empty();
        let said = String::from_utf8_lossy(if is_merged {
            &output.out
        } else {
            &output.errors
        });
        let said: String = said.trim().chars().take(200).collect();
        tracing::warn!(script, code = ?output.code, said, "an event handler failed");
        count("failed");
        return None;
    }
    count("succeeded");
    answer(script, output.out)
}

fn spawn(script: &str, job: &Job) -> std::io::Result<Child> {
    let mut command = match job.dialect {
        Dialect::Native => scripts::shell(script),
        Dialect::Serf(_) => scripts::shell(&format!("exec 2>&1; {script}")),
    };
    if let Dialect::Serf(Some(address)) = job.dialect
        && std::env::var_os(RPC_VARIABLE).is_none()
    {
        command.env(RPC_VARIABLE, address.to_string());
    }
    command
        .envs(job.variables.iter().map(|(name, value)| (name, value)))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
}

struct Output {
    code: Option<i32>,
    out: Vec<u8>,
    errors: Vec<u8>,
}

/// The output pipes of a script, which its child processes inherit.
struct Pipes {
    out: Option<ChildStdout>,
    errors: Option<ChildStderr>,
}

async fn supervise(script: &str, child: &mut Child, input: &[u8]) -> Output {
    let stdin = child.stdin.take();
    let mut pipes = Pipes {
        out: child.stdout.take(),
        errors: child.stderr.take(),
    };
    let (mut out, mut errors) = (Vec::new(), Vec::new());
    let write = async {
        if let Some(mut stdin) = stdin {
            // The script need not read its input.
            let _unread = stdin.write_all(input).await;
        }
    };
    let talk = async {
        tokio::join!(
            write,
            head(&mut pipes.out, &mut out),
            head(&mut pipes.errors, &mut errors)
        );
    };
    let (status, silent) = wait_for_exit(script, child, talk).await;
    if !silent {
        drain_in_background(script, pipes);
    }
    Output {
        code: status.and_then(|status| status.code()),
        out,
        errors,
    }
}

/// Waits for the script to exit. The flag is false if another process still holds its pipes.
async fn wait_for_exit(
    script: &str,
    child: &mut Child,
    talk: impl Future<Output = ()>,
) -> (Option<ExitStatus>, bool) {
    tokio::pin!(talk);
    let (mut silent, mut slow) = (false, false);
    let patience = sleep(limits::HANDLER_SLOW);
    tokio::pin!(patience);
    let status = loop {
        tokio::select! {
            status = child.wait() => break status.ok(),
            () = &mut talk, if !silent => silent = true,
            () = &mut patience, if !slow => {
                slow = true;
                tracing::warn!(script, "an event handler is slow; its next events are delayed");
                count("slow");
            }
        }
    };
    if !silent {
        // The script's last output may still be in the pipes.
        silent = timeout(limits::HANDLER_OUTPUT_WAIT, talk).await.is_ok();
    }
    (status, silent)
}

/// Keeps reading the output of a script's background processes, so that they get no `SIGPIPE`.
fn drain_in_background(script: &str, mut pipes: Pipes) {
    let Ok(place) = DRAINING.try_acquire() else {
        tracing::warn!(
            script,
            most = limits::HANDLERS_DRAINED,
            "too many background processes of event handlers keep their output open; redirect their output"
        );
        return;
    };
    tokio::spawn(async move {
        let (mut out, mut errors) = (Vec::new(), Vec::new());
        tokio::join!(
            head(&mut pipes.out, &mut out),
            head(&mut pipes.errors, &mut errors)
        );
        drop(place);
    });
}

/// Reads a stream to its end and keeps the start. The rest is discarded, so the writer never
/// blocks.
async fn head(stream: &mut Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>) {
    let Some(stream) = stream else {
        return;
    };
    let mut piece = [0_u8; 4096];
    while let Ok(count @ 1..) = stream.read(&mut piece).await {
        let room = limits::HANDLER_OUTPUT_BYTES - kept.len();
        kept.extend_from_slice(&piece[..count.min(room)]);
    }
}

fn answer(script: &str, mut out: Vec<u8>) -> Option<AnswerBody> {
    if out.is_empty() {
        return None;
    }
    let most = shoal_membership::limits::ANSWER_BYTES;
    if out.len() > most {
        tracing::warn!(
            script,
            bytes = out.len(),
            most,
            "an event handler's response was truncated"
        );
        out.truncate(most);
    }
    AnswerBody::new(out.into()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(input: &[u8]) -> Job {
        Job {
            variables: vec![("SERF_EVENT".to_owned(), "query".to_owned())],
            input: input.to_vec(),
            answers: None,
            dialect: Dialect::Native,
        }
    }

    async fn said(script: &str, input: &[u8]) -> Option<String> {
        let body = run(script, &job(input)).await?;
        Some(String::from_utf8_lossy(&body.into_bytes()).into_owned())
    }

    #[tokio::test]
    async fn a_script_reads_answers_and_is_bounded() {
        let echo = said("read line; echo \"$SERF_EVENT $line\"", b"hello\n").await;
        assert_eq!(echo.as_deref(), Some("query hello\n"));
        assert_eq!(
            said("exit 3", &vec![b'x'; 1 << 20]).await,
            None,
            "unread input"
        );
        let much = said("yes | head -c 3000000", b"").await.expect("an answer");
        assert_eq!(much.len(), shoal_membership::limits::ANSWER_BYTES);
        assert_eq!(said("/no/such/program", b"").await, None);
        assert_eq!(said("echo half an answer; exit 1", b"").await, None);
    }

    #[tokio::test]
    async fn only_serf_handlers_respond_with_standard_error() {
        let script = "echo a; echo b >&2; echo c";
        assert_eq!(said(script, b"").await.as_deref(), Some("a\nc\n"));
        let serf = Job {
            dialect: Dialect::Serf(None),
            ..job(b"")
        };
        assert_eq!(run(script, &serf).await.unwrap().into_bytes(), "a\nb\nc\n");
    }

    /// The paused clock advances automatically, so any timeout would expire before the script
    /// exits.
    #[tokio::test(start_paused = true)]
    async fn a_slow_script_is_waited_for() {
        let slow = said("sleep 0.3; echo at last", b"").await;
        assert_eq!(slow.as_deref(), Some("at last\n"));
    }

    #[tokio::test]
    async fn a_background_process_outlives_its_script() {
        let folder = tempfile::tempdir().expect("a folder");
        let (go, went) = (folder.path().join("go"), folder.path().join("went"));
        // The background process waits on the FIFO, prints a line, and then creates a file.
        let script = format!(
            "mkfifo {go}; (read word < {go}; echo late; echo \"$word\" > {went}.new; \
             mv {went}.new {went}) & echo ready",
            go = go.display(),
            went = went.display()
        );
        assert_eq!(said(&script, b"").await.as_deref(), Some("ready\n"));
        std::fs::write(&go, "on\n").expect("it reads");
        let ended = async {
            while !went.exists() {
                sleep(std::time::Duration::from_millis(10)).await;
            }
        };
        let patience = std::time::Duration::from_secs(60);
        assert!(timeout(patience, ended).await.is_ok(), "it was ended");
    }
}
