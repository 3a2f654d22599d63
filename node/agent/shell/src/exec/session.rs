//! The agent's side of an exec session: starts the supervisor, and relays between the command and the client.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream as Blocking;
use std::path::Path;
use std::process::Stdio;

use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use shoal_client::exec::{self, Frame, Frames, Outcome, Size};
use shoal_program::NAME;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::{interval, timeout};

use super::enter::{ANCILLARY_BYTES, DETACH, Entry};
use super::terminal::{self, AgentStreams, Streams};
use crate::limits;

/// Ctrl-D, which signals the end of input on a terminal.
const END_OF_INPUT: &[u8] = b"\x04";
/// The failure that is reported if the supervisor exits without an outcome.
const TASK_ENDED: &str = "the command ended because its task ended";

/// Runs a command for the client on `stream`, until the command exits or the client disconnects. `program` is the
/// `shoal` binary. With a `size`, the command gets a terminal.
pub async fn serve<S>(program: &Path, entry: Entry, size: Option<Size>, stream: S)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (mut reader, writer) = tokio::io::split(stream);
    relay(program, entry, size, &mut reader, writer).await;
    // Input that reaches a closed socket resets the connection, and a reset discards the exit status in transit.
    let mut sink = tokio::io::sink();
    drop(timeout(limits::EXEC_LINGER, tokio::io::copy(&mut reader, &mut sink)).await);
}

async fn relay(
    program: &Path,
    entry: Entry,
    size: Option<Size>,
    reader: impl AsyncRead + Unpin,
    mut writer: impl AsyncWrite + Unpin,
) {
    let task = entry.task;
    let mut spawned = match spawn(program, entry, size).await {
        Ok(spawned) => spawned,
        Err(error) => {
            let why = format!("the command cannot be started: {error}");
            let failed = Frame::Ended(Outcome::Failed(why));
            // The client may have disconnected.
            let _gone = exec::write(&mut writer, &failed).await;
            return;
        }
    };
    let (results, signals) = spawned.control.into_split();
    // When either branch completes, the control socket closes, which stops a command that still runs.
    let gone = tokio::select! {
        sent = send_output(writer, task, spawned.taken, spawned.written, results) => sent.err(),
        error = receive_input(Frames::new(reader, &[]), spawned.input, signals) => Some(error),
    };
    tracing::debug!(?gone, "an exec command ended");
    let _reaped = spawned.child.wait().await;
}

/// Sends the command's output to the client, followed by its outcome.
async fn send_output(
    mut client: impl AsyncWrite + Unpin,
    task: u32,
    mut taken: mpsc::Receiver<()>,
    mut written: mpsc::Receiver<Frame>,
    mut results: OwnedReadHalf,
) -> io::Result<()> {
    let (mut alive, over) = (interval(limits::EXEC_ALIVE), exit_of(task));
    tokio::pin!(over);
    let mut result: Vec<u8> = Vec::new();
    loop {
        let frame = tokio::select! {
            biased;
            Some(()) = taken.recv() => Frame::Taken,
            read = results.read_buf(&mut result) => match read {
                Ok(length) if length > 0 => continue,
                Ok(_) | Err(_) => break,
            },
            // Without cgroups, nothing else stops the command when its task exits.
            () = &mut over => break,
            Some(piece) = written.recv() => piece,
            _ = alive.tick() => Frame::Alive,
        };
        exec::write(&mut client, &frame).await?;
    }
    // The supervisor may have been killed with the task, or be about to be.
    let ended = timeout(limits::EXEC_GRACE, results.read_to_end(&mut result)).await;
    // Usually all writers have exited. A remaining one may send only a bounded amount of output.
    let most = if ended.is_ok() {
        limits::EXEC_FINAL_CHUNKS
    } else {
        0
    };
    for _ in 0..most {
        let Ok(Some(frame)) = timeout(limits::EXEC_GRACE, written.recv()).await else {
            break;
        };
        exec::write(&mut client, &frame).await?;
    }
    let outcome = serde_json::from_slice(&result);
    let outcome = outcome.unwrap_or_else(|_| Outcome::Failed(TASK_ENDED.to_owned()));
    exec::write(&mut client, &Frame::Ended(outcome)).await?;
    client.shutdown().await
}

/// Waits until a process has exited.
pub(crate) async fn exit_of(process: u32) {
    let pid = i32::try_from(process).ok().and_then(Pid::from_raw);
    let watch = pid.and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok());
    while let Some(watch) = &watch {
        let mut events = [PollFd::new(watch, PollFlags::IN)];
        if poll(&mut events, Some(&Timespec::default())) != Ok(0) {
            return;
        }
        tokio::time::sleep(limits::EXEC_WATCH).await;
    }
}

pub(crate) struct Spawned {
    /// The supervisor.
    pub child: Child,
    pub input: Input,
    /// One acknowledgement for each chunk of input that the command has accepted.
    pub taken: mpsc::Receiver<()>,
    /// The command's stdout and stderr.
    pub written: mpsc::Receiver<Frame>,
    /// Carries signals to the supervisor and the outcome back. Closing it stops the command.
    pub control: UnixStream,
}

/// A command without input, such as a check. Dropping it stops the command.
#[derive(Debug)]
pub struct Running(BufReader<UnixStream>);

impl Running {
    /// Waits until the new supervisor at `control` has started the command, or has failed to.
    ///
    /// # Errors
    /// The supervisor cannot be reached.
    pub async fn start(
        mut control: UnixStream,
        mut entry: Entry,
        [stdout, stderr]: [OwnedFd; 2],
    ) -> io::Result<Running> {
        let given = [File::open("/dev/null")?.into(), stdout, stderr];
        entry.is_announced = true;
        send_request(&mut control, &entry, given).await?;
        let mut control = BufReader::new(control);
        if control.fill_buf().await?.starts_with(&[0]) {
            control.read_exact(&mut [0; 5]).await?;
        }
        Ok(Running(control))
    }

    /// Waits until the command has exited.
    ///
    /// # Errors
    /// The supervisor cannot be reached.
    pub async fn exit(&mut self) -> io::Result<()> {
        self.0.fill_buf().await.map(drop)
    }

    /// Waits until the supervisor has cleaned up after the command.
    ///
    /// # Errors
    /// The task ended.
    pub async fn outcome(mut self) -> io::Result<Outcome> {
        let mut result = Vec::new();
        self.0.read_to_end(&mut result).await?;
        serde_json::from_slice(&result).map_err(|_| io::Error::other(TASK_ENDED))
    }
}

/// Starts a supervisor that runs `entry` with these standard streams.
pub(crate) async fn send(
    program: &Path,
    entry: Entry,
    given: Streams,
) -> io::Result<(Child, UnixStream)> {
    let (child, mut control) = execute_supervisor(program)?;
    send_request(&mut control, &entry, given).await?;
    Ok((child, control))
}

/// Starts a supervisor as a child of the agent, and returns it with its control socket.
pub(super) fn execute_supervisor(program: &Path) -> io::Result<(Child, UnixStream)> {
    let (control, theirs) = control_pair()?;
    Ok((enter_command(program, theirs).spawn()?, control))
}

/// The agent's end of a control socket, and the supervisor's, which blocks.
pub(super) fn control_pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (own, theirs) = Blocking::pair()?;
    own.set_nonblocking(true)?;
    Ok((UnixStream::from_std(own)?, theirs.into()))
}

/// `shoal enter`, with this socket as its standard input.
pub(super) fn enter_command(program: &Path, socket: OwnedFd) -> Command {
    let mut command = Command::new(program);
    command
        .arg0(NAME)
        .arg("enter")
        .env_clear()
        .stdin(socket)
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command
}

/// Starts an interactive command, on a terminal if it has a `size` and otherwise on pipes.
pub(crate) async fn spawn(program: &Path, entry: Entry, size: Option<Size>) -> io::Result<Spawned> {
    let owner = entry.identity.as_ref().map(|user| user.uid);
    let (ends, given) = match size {
        Some(size) => AgentStreams::terminal(size, owner)?,
        None => AgentStreams::pipes(owner)?,
    };
    let (child, control) = send(program, entry, given).await?;
    let (pieces, written) = mpsc::channel(limits::EXEC_PIECES);
    if let Some(errors) = ends.errors {
        terminal::pump(errors, Frame::Errors, pieces.clone())?;
    }
    terminal::pump(ends.output, Frame::Output, pieces)?;
    let (takes, taken) = mpsc::channel(limits::EXEC_AHEAD);
    Ok(Spawned {
        child,
        input: Input {
            pieces: Some(terminal::feed(ends.input, takes)?),
            terminal: ends.terminal,
        },
        taken,
        written,
        control,
    })
}

/// Sends the request and the command's standard streams to a supervisor.
async fn send_request(to: &mut UnixStream, entry: &Entry, given: Streams) -> io::Result<()> {
    let text = entry.encode()?.into_bytes();
    let length = u32::try_from(text.len()).map_err(io::Error::other)?;
    // The socket is empty, so the head fits.
    send_head(to.as_fd(), length, &given.each_ref().map(|one| one.as_fd()))?;
    to.write_all(&text).await
}

/// Sends the length of a request and at most three descriptors, without blocking.
pub(super) fn send_head(
    to: BorrowedFd<'_>,
    length: u32,
    descriptors: &[BorrowedFd<'_>],
) -> io::Result<()> {
    let mut buffer = [std::mem::MaybeUninit::uninit(); ANCILLARY_BYTES];
    let mut ancillary = SendAncillaryBuffer::new(&mut buffer);
    let fits = ancillary.push(SendAncillaryMessage::ScmRights(descriptors));
    assert!(fits, "there is room for three descriptors");
    let head = length.to_be_bytes();
    let sent = sendmsg(
        to,
        &[IoSlice::new(&head)],
        &mut ancillary,
        SendFlags::NOSIGNAL | SendFlags::DONTWAIT,
    )?;
    if sent != head.len() {
        return Err(io::ErrorKind::WriteZero.into());
    }
    Ok(())
}

/// The writing end of a command's standard input.
#[derive(Debug)]
pub(crate) struct Input {
    /// `None` after the end of input.
    pieces: Option<mpsc::Sender<Bytes>>,
    terminal: Option<File>,
}

impl Input {
    pub async fn take(&mut self, bytes: Bytes) {
        let Some(pieces) = &self.pieces else {
            return;
        };
        let is_over = bytes.is_empty();
        // A terminal cannot be half-closed, so it gets the EOF character.
        let bytes = match is_over && self.terminal.is_some() {
            true => Bytes::from_static(END_OF_INPUT),
            false => bytes,
        };
        // A command may close its input and keep running.
        let _closed = pieces.send(bytes).await;
        if is_over {
            self.pieces = None;
        }
    }

    /// Closes the input and the terminal, which stops the writer thread.
    pub fn close(&mut self) {
        self.pieces = None;
        self.terminal = None;
    }

    pub fn has_terminal(&self) -> bool {
        self.terminal.is_some()
    }

    /// Does nothing if the command has no terminal.
    pub fn resize(&self, size: Size) {
        if let Some(terminal) = &self.terminal {
            // The terminal may be closed.
            let _closed = terminal::resize(terminal, size);
        }
    }
}

/// Applies the client's frames until it disconnects.
async fn receive_input(
    mut client: Frames<impl AsyncRead + Unpin>,
    mut input: Input,
    mut signals: OwnedWriteHalf,
) -> io::Error {
    loop {
        let frame = match client.next().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return io::ErrorKind::UnexpectedEof.into(),
            Err(error) => return error,
        };
        match frame {
            Frame::Input(bytes) => input.take(bytes).await,
            Frame::Resized(size) => input.resize(size),
            // Only the agent may detach a command. This one must stop when its client disconnects.
            Frame::Signal(DETACH) => {}
            Frame::Signal(number) => {
                // The supervisor may have exited.
                let _ended = signals.write_all(&[number]).await;
            }
            Frame::Output(_) | Frame::Errors(_) | Frame::Ended(_) | Frame::Alive | Frame::Taken => {
                return exec::Malformed.into();
            }
        }
    }
}
