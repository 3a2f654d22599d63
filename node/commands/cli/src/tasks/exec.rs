//! `shoal exec`: runs a command in a task or on a host, and relays its input and output.

use std::io::{self, IsTerminal as _};

use bytes::Bytes;
use shoal_client::client::{Client, Upgraded};
use shoal_client::exec::{self, Frame, Frames, Outcome, PROTOCOL, Size};
use shoal_host::failure::{Exit, Failure};
use shoal_host::signal::{Signal, SignalKind, signal};
use shoal_v1::warning::Code;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, mpsc};

use crate::flags::TaskName;
use crate::limits;
use crate::names::{self, Need};
use crate::output::terminal::{self, Raw};
use crate::output::warn;
use crate::response::to_json;
use crate::task_log::task_path;
use crate::tasks::flags::ExecFlags;

/// SIGINT.
const INTERRUPT: u8 = 2;
/// SIGTERM.
const TERMINATE: u8 = 15;
/// A Windows console sets no `TERM`.
const DEFAULT_TERMINAL: &str = if cfg!(windows) { "xterm" } else { "" };
/// The default size, for a terminal that reports none.
const STANDARD: Size = Size {
    columns: 80,
    rows: 24,
};

fn size() -> Size {
    terminal::size().map_or(STANDARD, |(columns, rows)| Size { columns, rows })
}

/// `shoal exec`. Returns the command's exit code.
///
/// # Errors
/// [`Exit::RunFailed`] if the command could not be run, or its end is not known.
pub fn exec(client: &Client, flags: &ExecFlags) -> Result<u8, Failure> {
    if terminal::is_input_a_file() && !flags.interactive {
        warn(
            Code::InputIgnored,
            "the file on standard input is ignored; add -i to pass it on",
        );
    }
    let terminal = flags.tty.then(|| exec::Terminal {
        kind: std::env::var("TERM").unwrap_or_else(|_| DEFAULT_TERMINAL.to_owned()),
        size: size(),
    });
    let (command, user) = (flags.command.clone(), flags.user.clone());
    let wanted = exec::ExecRequest {
        command,
        terminal,
        user,
    };
    let stream = with_path(client, &flags.target, flags.host, |path| {
        open(client, path, &wanted)
    });
    let stream = stream.map_err(as_run)?;
    let _raw = match flags.tty && flags.interactive && io::stdin().is_terminal() {
        true => Raw::set(),
        false => None,
    };
    match flags.interactive {
        true => relay(stream, io::stdin(), io::stdout()),
        false => relay(stream, io::empty(), io::stdout()),
    }
}

/// The route of a session on an agent's host.
pub(crate) fn host_path(agent: &str, session: &str) -> String {
    format!(
        "/shoal/v1/agents/{}/{session}",
        shoal_http::query::encode(agent)
    )
}

/// Calls `work` with the exec route of the named task or host.
pub(crate) fn with_path<T>(
    client: &Client,
    target: &TaskName,
    is_host: bool,
    work: impl Fn(&str) -> Result<T, Failure>,
) -> Result<T, Failure> {
    match is_host {
        true => work(&host_path(&target.name, "exec")),
        false => names::with_task(client, target, Need::Running, |task| {
            work(&task_path(task).replacen('?', "/exec?", 1))
        }),
    }
}

/// Starts a command.
pub(crate) fn open(
    client: &Client,
    path: &str,
    wanted: &exec::ExecRequest,
) -> Result<Upgraded, Failure> {
    client
        .upgrade(path, &to_json(wanted), PROTOCOL)
        .map_err(too_old)
}

/// Connects a command to its standard input and output, and returns its exit code.
pub(crate) fn relay(
    stream: Upgraded,
    input: impl io::Read + Send + 'static,
    mut output: impl io::Write,
) -> Result<u8, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| lost(&error))?;
    let outcome = runtime.block_on(attend(stream, keys(input), &mut output));
    // A pending read of standard input must not delay the exit.
    runtime.shutdown_background();
    match outcome.map_err(|error| lost(&error))? {
        Outcome::Code(code) => Ok(code),
        Outcome::Signal(signal) => Ok(signal.saturating_add(128)),
        Outcome::Failed(why) => Err(Failure::new(Exit::RunFailed, why, "")),
    }
}

/// Explains the refusal of an agent before release 0.4.
fn too_old(failure: Failure) -> Failure {
    let why = "the task's agent is too old for --user";
    match crate::foreign::old_master::lacks_field(&failure, "user") {
        true => Failure::too_old(why, "upgrade it"),
        false => failure,
    }
}

fn lost(error: &io::Error) -> Failure {
    let why = format!("lost the connection to the command: {error}");
    Failure::new(
        Exit::RunFailed,
        why,
        "the agent stops the command when its connection closes",
    )
}

/// The signals that this process handles while the command runs.
struct Signals {
    resized: Signal,
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    fn listen() -> io::Result<Signals> {
        Ok(Signals {
            resized: signal(SignalKind::window_change())?,
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for a signal, and returns the frame that forwards it. `None` if this process must
    /// exit, which also ends the command.
    async fn next(&mut self) -> Option<Frame> {
        tokio::select! {
            _ = self.resized.recv() => Some(Frame::Resized(size())),
            _ = self.interrupt.recv() => Some(Frame::Signal(INTERRUPT)),
            _ = self.terminate.recv() => None,
        }
    }
}

async fn attend(
    stream: Upgraded,
    keys: mpsc::Receiver<Bytes>,
    output: &mut impl io::Write,
) -> io::Result<Outcome> {
    let (reader, writer) = tokio::io::split(stream);
    let signals = Signals::listen()?;
    // Flow control: the chunks of input that may be sent before the command acknowledges one.
    let room = Semaphore::new(limits::EXEC_AHEAD);
    let (orders, ordered) = mpsc::channel(limits::EXEC_PIECES);
    let heard = hear(Frames::new(reader, &[]), signals, orders, &room, output);
    tokio::pin!(heard);
    tokio::select! {
        outcome = &mut heard => outcome,
        // A command that has just exited accepts no input, but its last output must still be read.
        () = say(writer, keys, ordered, &room) => heard.await,
    }
}

/// Prints the command's output and forwards signals to it, until it exits.
async fn hear(
    mut told: Frames<impl AsyncRead + Unpin>,
    mut signals: Signals,
    orders: mpsc::Sender<Frame>,
    room: &Semaphore,
    output: &mut impl io::Write,
) -> io::Result<Outcome> {
    let mut asked = 0;
    loop {
        tokio::select! {
            frame = tokio::time::timeout(limits::EXEC_SILENCE, told.next()) => {
                let frame = frame.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
                let frame = frame.ok_or(io::ErrorKind::UnexpectedEof)?;
                if let Some(outcome) = show(frame, room, output)? {
                    return Ok(outcome);
                }
            }
            frame = signals.next() => {
                let Some(frame) = frame else {
                    return Ok(Outcome::Signal(TERMINATE));
                };
                asked += u32::from(matches!(frame, Frame::Signal(_)));
                if asked > 2 {
                    // The third interrupt exits without waiting for the command.
                    return Ok(Outcome::Signal(INTERRUPT));
                }
                // If the queue is full, the frame is dropped.
                let _full = orders.try_send(frame);
            }
        }
    }
}

/// Sends control frames and input until the connection fails. Writes have no timeout, because the
/// reading side detects a dead agent.
async fn say(
    mut writer: impl AsyncWrite + Unpin,
    mut keys: mpsc::Receiver<Bytes>,
    mut ordered: mpsc::Receiver<Frame>,
    room: &Semaphore,
) {
    loop {
        let frame = tokio::select! {
            biased;
            Some(frame) = ordered.recv() => frame,
            key = next(&mut keys, room) => Frame::Input(key),
        };
        if exec::write(&mut writer, &frame).await.is_err() {
            return;
        }
    }
}

/// Reads `input` on a separate thread. An empty chunk marks its end.
fn keys(mut input: impl io::Read + Send + 'static) -> mpsc::Receiver<Bytes> {
    let (send, keys) = mpsc::channel(limits::EXEC_PIECES);
    std::thread::spawn(move || {
        let mut piece = vec![0; limits::EXEC_PIECE_BYTES];
        loop {
            let length = input.read(&mut piece).unwrap_or(0);
            let sent = send.blocking_send(Bytes::copy_from_slice(&piece[..length]));
            if length == 0 || sent.is_err() {
                return;
            }
        }
    });
    keys
}

/// The next chunk of input, once flow control allows it.
async fn next(keys: &mut mpsc::Receiver<Bytes>, room: &Semaphore) -> Bytes {
    let place = room.acquire().await.expect("nobody closes it");
    match keys.recv().await {
        Some(key) => {
            place.forget();
            key
        }
        None => std::future::pending().await,
    }
}

/// Handles one frame: prints output, releases a flow control permit, or returns the exit status.
fn show(
    frame: Frame,
    room: &Semaphore,
    output: &mut impl io::Write,
) -> io::Result<Option<Outcome>> {
    fn print(mut to: impl io::Write, bytes: &Bytes) -> io::Result<()> {
        to.write_all(bytes).and_then(|()| to.flush())
    }
    match frame {
        Frame::Output(bytes) => print(output, &bytes)?,
        Frame::Errors(bytes) => print(io::stderr().lock(), &bytes)?,
        Frame::Alive => {}
        Frame::Taken => room.add_permits(1),
        Frame::Ended(outcome) => return Ok(Some(outcome)),
        Frame::Input(_) | Frame::Resized(_) | Frame::Signal(_) => {
            return Err(exec::Malformed.into());
        }
    }
    Ok(None)
}

const _: () = assert!(limits::EXEC_SILENCE.as_secs() > 2 * limits::EXEC_ALIVE.as_secs());

/// `shoal run` and `shoal exec` exit with the task's code, so their own failures share one reserved code.
pub(crate) fn as_run(failure: Failure) -> Failure {
    let exit = match failure.exit {
        Exit::Usage => Exit::Usage,
        Exit::Failed | Exit::NoMaster | Exit::NotFound | Exit::Gone | Exit::RunFailed => {
            Exit::RunFailed
        }
    };
    Failure { exit, ..failure }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_signal_does_not_wait_for_input_that_nobody_reads() {
        let (near, far) = tokio::io::duplex(shoal_client::limits::EXEC_FRAME_BYTES);
        let (orders, ordered) = mpsc::channel(1);
        let (room, mut told) = (Semaphore::new(2), Frames::new(far, &[]));
        let heard = async {
            let input = |frame| matches!(frame, Ok(Some(Frame::Input(_))));
            assert!(input(told.next().await) && input(told.next().await));
            orders.send(Frame::Signal(INTERRUPT)).await.unwrap();
            let next = told.next().await.unwrap();
            assert_eq!(next, Some(Frame::Signal(INTERRUPT)));
            room.add_permits(1);
            assert!(input(told.next().await));
        };
        tokio::select! {
            () = say(near, keys(io::repeat(b'y')), ordered, &room) => panic!("the client is gone"),
            () = heard => {}
        }
    }
}
