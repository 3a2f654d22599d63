//! The keeper's end of a client connection: decodes requests and buffers responses.

use std::os::fd::{AsFd, BorrowedFd};

use rustix::fd::OwnedFd;
use rustix::io::Errno;

use crate::protocol::{Answer, Body, Frames, Request, frame};
use crate::{limits, log_line};

/// A non-blocking connection.
#[derive(Debug)]
pub(crate) struct Connection {
    socket: OwnedFd,
    frames: Frames,
    out: Vec<u8>,
    requests: u64,
    pub greeted: bool,
    pub subscribed: bool,
    pub wants_accounts: bool,
    broken: bool,
}

impl Connection {
    pub fn new(socket: OwnedFd) -> Connection {
        Connection {
            socket,
            frames: Frames::default(),
            out: Vec::new(),
            requests: 0,
            greeted: false,
            subscribed: false,
            wants_accounts: false,
            broken: false,
        }
    }

    pub fn socket(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Whether the connection must be dropped.
    pub fn is_broken(&self) -> bool {
        self.broken
    }

    pub fn has_output(&self) -> bool {
        !self.out.is_empty()
    }

    /// Reads from the socket once.
    pub fn fill(&mut self) {
        let mut bytes = [0; 64 * 1024];
        match rustix::io::read(&self.socket, &mut bytes) {
            Ok(0) => self.broken = true,
            Ok(length) => self.frames.push(&bytes[..length]),
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(_) => self.broken = true,
        }
    }

    /// The next request with its number.
    pub fn next(&mut self) -> Option<(u64, Request)> {
        if self.broken {
            return None;
        }
        match self.frames.take() {
            Ok(Some(request)) => {
                self.requests += 1;
                Some((self.requests, request))
            }
            Ok(None) => None,
            Err(error) => {
                log_line(format_args!("disconnected a client: {error}"));
                self.broken = true;
                None
            }
        }
    }

    /// Queues a message for the next [`Connection::flush`].
    pub fn send(&mut self, request: u64, body: Body) {
        match frame(&Answer { request, body }) {
            Ok(bytes) if self.out.len() + bytes.len() <= limits::CLIENT_BACKLOG_BYTES => {
                self.out.extend(bytes);
            }
            Ok(_) => {
                log_line("disconnected a client that is not reading responses");
                self.broken = true;
            }
            Err(error) => {
                log_line(format_args!("disconnected a client: {error}"));
                self.broken = true;
            }
        }
    }

    /// Writes until the socket would block.
    pub fn flush(&mut self) {
        let mut written = 0;
        while written < self.out.len() && !self.broken {
            let flags = rustix::net::SendFlags::NOSIGNAL;
            match rustix::net::send(&self.socket, &self.out[written..], flags) {
                Ok(length) => written += length,
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                Err(_) => self.broken = true,
            }
        }
        self.out.drain(..written);
    }
}
