//! The messages on the control socket. Processes of different releases exchange them.
//!
//! A connection carries one [`Request`]. The answer is a [`Report`], or for a successor the lock, the descriptors and
//! then a [`Handover`].

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;

use bytes::Bytes;
use prost::Message;
use rustix::io::retry_on_intr;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg, sockopt,
};
use rustix::process::Pid;

use crate::limits;
use crate::samples::Samples;

/// An encoded message for each component, by name.
pub type ByComponent = BTreeMap<String, Bytes>;

/// A request to the process. The default only reads its report.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct Request {
    /// New configurations, which may hold private keys. A component that is not listed keeps its own.
    #[prost(btree_map = "string, bytes", tag = "1")]
    pub configs: ByComponent,
    /// Whether the sender is the agent.
    #[prost(bool, tag = "2")]
    pub is_agent: bool,
    /// Whether the sender replaces the process.
    #[prost(bool, tag = "3")]
    pub is_successor: bool,
}

/// The state of the process after a request.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Report {
    /// Its process id.
    #[prost(uint32, tag = "1")]
    pub pid: u32,
    /// Its [`own_binary`].
    #[prost(string, tag = "2")]
    pub binary: String,
    /// The status of each component that is on.
    #[prost(btree_map = "string, bytes", tag = "3")]
    pub statuses: ByComponent,
    /// Their metrics.
    #[prost(message, required, tag = "4")]
    pub samples: Samples,
}

/// What a successor continues with.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct Handover {
    /// The current configurations.
    #[prost(btree_map = "string, bytes", tag = "1")]
    pub configs: ByComponent,
    /// `COMPONENT/NAME` for each descriptor after the lock.
    #[prost(string, repeated, tag = "2")]
    pub descriptors: Vec<String>,
}

/// Identifies the file that this process executes.
pub fn own_binary() -> String {
    let file = std::fs::metadata("/proc/self/exe");
    file.map(|it| format!("{}:{}", it.dev(), it.ino()))
        .unwrap_or_default()
}

/// One blocking connection.
#[derive(Debug)]
pub struct Connection(UnixStream);

impl Connection {
    /// Bounds the time of each read and write.
    pub fn new(stream: UnixStream) -> io::Result<Connection> {
        stream.set_read_timeout(Some(limits::DATAPLANE_TIMEOUT))?;
        stream.set_write_timeout(Some(limits::DATAPLANE_TIMEOUT))?;
        Ok(Connection(stream))
    }

    /// The process at the other end.
    pub fn peer(&self) -> io::Result<Pid> {
        Ok(sockopt::socket_peercred(&self.0)?.pid)
    }

    /// Sends the only message in this direction. Its length shows the receiver whether it is complete.
    pub fn send(&self, message: &impl Message) -> io::Result<()> {
        (&self.0).write_all(&message.encode_length_delimited_to_vec())?;
        self.0.shutdown(Shutdown::Write)
    }

    /// Receives that message.
    pub fn receive<M: Message + Default>(&self) -> io::Result<M> {
        let mut bytes = Vec::new();
        (&self.0)
            .take(limits::DATAPLANE_MESSAGE_BYTES)
            .read_to_end(&mut bytes)?;
        Ok(M::decode_length_delimited(&bytes[..])?)
    }

    /// Sends each descriptor with the byte 1, and then the byte 0.
    pub fn send_descriptors(&self, all: &[BorrowedFd<'_>]) -> io::Result<()> {
        for one in all.chunks(1) {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(one));
            retry_on_intr(|| {
                sendmsg(
                    &self.0,
                    &[IoSlice::new(&[1])],
                    &mut control,
                    SendFlags::NOSIGNAL,
                )
            })?;
        }
        (&self.0).write_all(&[0])
    }

    /// Receives those descriptors. The open file limit bounds their number.
    pub fn receive_descriptors(&self) -> io::Result<Vec<OwnedFd>> {
        let mut all = Vec::new();
        loop {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let (mut control, mut byte) = (RecvAncillaryBuffer::new(&mut space), [0]);
            retry_on_intr(|| {
                recvmsg(
                    &self.0,
                    &mut [IoSliceMut::new(&mut byte)],
                    &mut control,
                    RecvFlags::CMSG_CLOEXEC,
                )
            })?;
            match control.drain().next() {
                Some(RecvAncillaryMessage::ScmRights(one)) => all.extend(one),
                _ if byte == [0] => return Ok(all),
                _ => return Err(io::Error::other("a file descriptor did not arrive")),
            }
        }
    }
}
