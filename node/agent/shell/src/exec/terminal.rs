//! The agent's ends of a command's standard streams: a terminal or three pipes. Each has a thread, which exits with
//! the command.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::thread::Builder;

use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags, Uid};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::pty::{OpenptFlags, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use shoal_client::exec::{Frame, Size};
use tokio::sync::mpsc;

use crate::limits;

#[derive(Debug)]
pub struct AgentStreams {
    pub input: File,
    pub output: File,
    /// `None` with a terminal, which merges stderr into `output`.
    pub errors: Option<File>,
    pub terminal: Option<File>,
}

/// The command's stdin, stdout and stderr.
pub type Streams = [OwnedFd; 3];

impl AgentStreams {
    /// Pipes. They belong to `owner`, so that the command can open `/dev/stdout`.
    ///
    /// # Errors
    /// There are no descriptors left.
    pub fn pipes(owner: Option<u32>) -> io::Result<(AgentStreams, Streams)> {
        let pipe = || pipe_with(PipeFlags::CLOEXEC);
        let ((stdin, input), (output, stdout), (errors, stderr)) = (pipe()?, pipe()?, pipe()?);
        if let Some(owner) = owner {
            for given in [&stdin, &stdout, &stderr] {
                rustix::fs::fchown(given, Some(Uid::from_raw(owner)), None)?;
            }
        }
        let ends = AgentStreams {
            input: File::from(input),
            output: File::from(output),
            errors: Some(File::from(errors)),
            terminal: None,
        };
        Ok((ends, [stdin, stdout, stderr]))
    }

    /// Allocates a pseudoterminal that belongs to `owner`.
    ///
    /// # Errors
    /// The machine has no terminals left.
    pub fn terminal(size: Size, owner: Option<u32>) -> io::Result<(AgentStreams, Streams)> {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let own = openpt(flags)?;
        unlockpt(&own)?;
        let name = ptsname(&own, Vec::new())?;
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let given = rustix::fs::open(&name, flags, Mode::empty())?;
        if let Some(owner) = owner {
            // Programs open their terminal by name.
            rustix::fs::fchown(&given, Some(Uid::from_raw(owner)), None)?;
        }
        let own = File::from(own);
        resize(&own, size)?;
        let ends = AgentStreams {
            input: own.try_clone()?,
            output: own.try_clone()?,
            errors: None,
            terminal: Some(own),
        };
        Ok((ends, [given.try_clone()?, given.try_clone()?, given]))
    }
}

/// Resizes a terminal. The kernel sends SIGWINCH to its command.
///
/// # Errors
/// The terminal is closed.
pub fn resize(terminal: &File, size: Size) -> io::Result<()> {
    let size = Winsize {
        ws_row: size.rows,
        ws_col: size.columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    Ok(tcsetwinsize(terminal, size)?)
}

/// Starts a thread that writes chunks to `input` and acknowledges each on `taken`, until either side closes.
///
/// # Errors
/// The machine has no threads left.
pub fn feed(mut input: File, taken: mpsc::Sender<()>) -> io::Result<mpsc::Sender<Bytes>> {
    let (send, mut pieces) = mpsc::channel::<Bytes>(limits::EXEC_AHEAD);
    let write = move || {
        while let Some(piece) = pieces.blocking_recv() {
            if input.write_all(&piece).is_err() || taken.blocking_send(()).is_err() {
                return;
            }
        }
    };
    Builder::new().name("shoal-exec".to_owned()).spawn(write)?;
    Ok(send)
}

/// Starts a thread that forwards `output` as frames, until either side closes.
///
/// # Errors
/// The machine has no threads left.
pub fn pump(mut output: File, wrap: fn(Bytes) -> Frame, to: mpsc::Sender<Frame>) -> io::Result<()> {
    let read = move || {
        let mut piece = vec![0; limits::EXEC_PIECE_BYTES];
        while await_readable(&output, &to) {
            match output.read(&mut piece) {
                // Reading a terminal fails once its other end is closed.
                Ok(0) | Err(_) => return,
                Ok(length) => {
                    let piece = Bytes::copy_from_slice(&piece[..length]);
                    if to.blocking_send(wrap(piece)).is_err() {
                        return;
                    }
                }
            }
        }
    };
    Builder::new().name("shoal-exec".to_owned()).spawn(read)?;
    Ok(())
}

/// Waits until `output` is readable. Returns false once the receiver is dropped, because an orphan can keep the
/// output open without writing.
fn await_readable(output: &File, to: &mpsc::Sender<Frame>) -> bool {
    let pause = Timespec::try_from(limits::EXEC_GRACE).ok();
    while !to.is_closed() {
        let mut events = [PollFd::new(output, PollFlags::IN)];
        if poll(&mut events, pause.as_ref()) != Ok(0) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pipes_of_a_command_belong_to_its_user() {
        if !rustix::process::getuid().is_root() {
            return shoal_testkit::skip("needs root to give pipes to another user");
        }
        let (_ends, given) = AgentStreams::pipes(Some(4100)).unwrap();
        let owners = given.map(|pipe| rustix::fs::fstat(pipe).unwrap().st_uid);
        assert_eq!(owners, [4100; 3]);
    }
}
