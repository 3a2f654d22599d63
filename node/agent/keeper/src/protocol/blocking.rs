//! A blocking client for tests and tools. The agent has its own asynchronous one.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use crate::protocol::{Answer, Body, Frames, Request, Task, VERSION, frame};

/// A connection to a keeper.
#[derive(Debug)]
pub struct Blocking {
    socket: UnixStream,
    frames: Frames,
    requests: u64,
    changes: VecDeque<Task>,
}

impl Blocking {
    /// Connects to the keeper in `dir` and sends the hello. Every read and write fails after `timeout`.
    ///
    /// # Errors
    /// No keeper is listening, or its response is not a hello.
    pub fn connect(dir: &Path, timeout: Duration) -> io::Result<Blocking> {
        let directory = std::fs::File::open(dir)?;
        let socket = UnixStream::connect(crate::socket_path(&directory))?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        let mut client = Blocking {
            socket,
            frames: Frames::default(),
            requests: 0,
            changes: VecDeque::new(),
        };
        match client.ask(&Request::Hello { version: VERSION })? {
            Body::Hello { .. } => Ok(client),
            other => Err(io::Error::other(format!(
                "expected a hello from the keeper, got {other:?}"
            ))),
        }
    }

    /// Sends a request and waits for its response. Events that arrive first are queued.
    ///
    /// # Errors
    /// The connection broke or timed out.
    pub fn ask(&mut self, request: &Request) -> io::Result<Body> {
        let bytes = frame(request).map_err(io::Error::other)?;
        self.socket.write_all(&bytes)?;
        self.requests += 1;
        loop {
            let answer = self.read()?;
            if answer.request == self.requests {
                return Ok(answer.body);
            }
            self.keep(answer);
        }
    }

    /// Waits for the next state change of a task. Requires [`Request::Subscribe`].
    ///
    /// # Errors
    /// The connection broke or timed out.
    pub fn change(&mut self) -> io::Result<Task> {
        loop {
            if let Some(task) = self.changes.pop_front() {
                return Ok(task);
            }
            let answer = self.read()?;
            self.keep(answer);
        }
    }

    /// Waits until the keeper exits.
    ///
    /// # Errors
    /// The wait timed out.
    pub fn wait_for_end(&mut self) -> io::Result<()> {
        loop {
            match self.read() {
                Ok(answer) => self.keep(answer),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    fn keep(&mut self, answer: Answer) {
        if let Body::Task(task) = answer.body {
            self.changes.push_back(task);
        }
    }

    fn read(&mut self) -> io::Result<Answer> {
        let mut bytes = [0; 64 * 1024];
        loop {
            if let Some(answer) = self.frames.take().map_err(io::Error::other)? {
                return Ok(answer);
            }
            match self.socket.read(&mut bytes)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => self.frames.push(&bytes[..length]),
            }
        }
    }
}
