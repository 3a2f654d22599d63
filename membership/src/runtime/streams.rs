//! Streams: reliable exchanges with one node, for large transfers and where UDP is filtered. The shell
//! dials, listens, splits the bytes into frames, and limits the duration and number of connections.
//!
//! A frame has the format of a datagram, with a larger size limit.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Runtime;
use crate::io::{Output, StreamId};
use crate::limits;
use crate::wire::Carrier;

/// The path of a packet. A reply returns by the same path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    Datagram(SocketAddr),
    Stream(StreamId, SocketAddr),
}

impl Via {
    pub fn address(self) -> SocketAddr {
        match self {
            Via::Datagram(address) | Via::Stream(_, address) => address,
        }
    }

    pub fn carrier(self) -> Carrier {
        match self {
            Via::Datagram(_) => Carrier::Datagram,
            Via::Stream(..) => Carrier::Frame,
        }
    }
}

impl From<SocketAddr> for Via {
    fn from(address: SocketAddr) -> Via {
        Via::Datagram(address)
    }
}

/// What the machine opened a stream for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A state sync. `answered` is set by the peer's first frame.
    Sync { answered: bool },
    /// A hello to a seed.
    Join,
    /// A ping or a call to a member that does not answer datagrams.
    Probe,
}

/// The streams that this machine opened, at most [`limits::STREAMS`].
#[derive(Debug, Default)]
pub(super) struct Streams {
    open: BTreeMap<u64, (SocketAddr, Purpose)>,
    opened: u64,
}

impl Runtime {
    /// Opens a stream, if there is room for one more.
    pub fn open_stream(&mut self, to: SocketAddr, purpose: Purpose) -> Option<Via> {
        if self.streams.open.len() >= limits::STREAMS {
            self.stats.streams_refused += 1;
            return None;
        }
        self.stats.streams += 1;
        self.streams.opened += 1;
        self.streams.open.insert(self.streams.opened, (to, purpose));
        let stream = StreamId::Opened(self.streams.opened);
        self.emit(Output::Open { stream, to });
        Some(Via::Stream(stream, to))
    }

    /// Closes the stream behind `via`, if this node opened it.
    pub fn close_stream(&mut self, via: Via) {
        if let Via::Stream(stream, _) = via
            && self.remove_stream(stream).is_some()
        {
            self.emit(Output::Close { stream });
        }
    }

    /// Forgets an outbound stream, and returns its peer and purpose.
    pub fn remove_stream(&mut self, stream: StreamId) -> Option<(SocketAddr, Purpose)> {
        match stream {
            StreamId::Opened(number) => self.streams.open.remove(&number),
            StreamId::Accepted(_) => None,
        }
    }

    /// `None` for a stream that is inbound or closed.
    pub fn stream_purpose(&mut self, stream: StreamId) -> Option<&mut Purpose> {
        match stream {
            StreamId::Opened(number) => {
                let found = self.streams.open.get_mut(&number);
                found.map(|(_, purpose)| purpose)
            }
            StreamId::Accepted(_) => None,
        }
    }

    pub fn open_streams(&self) -> usize {
        self.streams.open.len()
    }
}
