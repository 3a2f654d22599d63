//! The inputs and outputs of the state machine.

use std::net::SocketAddr;

use bytes::Bytes;
use shoal_api::member::MemberEvent;
use shoal_api::{Generation, Name, NodeId, Timestamp};

use crate::wire::{
    AnswerBody, EncryptionConfig, EventBody, KeyId, NodeTags, Query, QueryEnd, QueryKey,
    QueryRequest, QueryToken, Reply, UserEvent,
};

/// Identifies a stream between the machine and its shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamId {
    /// Outbound. The machine assigns increasing numbers.
    Opened(u64),
    /// Inbound. The shell assigns the number, and never reuses it.
    Accepted(u64),
}

/// An input of [`crate::Membership::step`].
#[derive(Clone, Debug)]
pub enum Input {
    /// The deadline has passed. The shell should deliver pending datagrams first, because they may hold an
    /// ack or a refutation.
    Wake,
    /// The wall-clock time at this step, extrapolated until the next reading. It is only reported in acks.
    Calendar(Timestamp),
    /// A datagram arrived.
    Datagram {
        /// The source address, to which replies go.
        from: SocketAddr,
        bytes: Bytes,
    },
    /// A frame arrived on a stream, in the order in which it was sent.
    Frame {
        /// An inbound stream is announced by its first frame.
        stream: StreamId,
        /// The other end's address.
        from: SocketAddr,
        /// At most [`crate::limits::FRAME_BYTES`].
        bytes: Bytes,
    },
    /// A stream was closed, could not be opened, or timed out. No further frames follow.
    Closed { stream: StreamId },
    /// Adds seeds, and retries until a join succeeds. This node's own address is ignored. Seeds that are
    /// not members are retried periodically, so that clusters that formed separately merge.
    Join { seeds: Vec<SocketAddr> },
    /// Leaves gracefully, which is final for this generation. [`Output::Left`] follows within about two
    /// seconds in the LAN profile.
    Leave,
    /// Replaces this node's tags.
    SetTags(NodeTags),
    /// Replaces the encryption policy and the keys.
    SetSecrecy(EncryptionConfig),
    /// Broadcasts a user event to all members, including this node. It is ignored while this node leaves.
    PublishEvent(EventBody),
    /// Queries the matching members, which may include this node. Each [`Output::Reply`] and the final
    /// [`Output::QueryEnded`] carry the token.
    Ask {
        /// Must be unique among the open queries.
        token: QueryToken,
        request: QueryRequest,
    },
    /// Answers an [`Output::Query`]. Only the first answer before the deadline is sent.
    Answer { query: QueryKey, body: AnswerBody },
    /// Send one datagram to a member, even a failed one. It is dropped if the member is unknown.
    Direct {
        /// The receiver.
        to: NodeId,
        /// At most [`crate::limits::DIRECT_BYTES`].
        bytes: Bytes,
    },
    /// Marks a failed member as left on all nodes, like Serf's `force-leave`. A live member is not
    /// affected.
    Remove {
        node: NodeId,
        /// Also removes the member from the table immediately.
        prune: bool,
    },
}

/// An action for the shell to perform, or a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a datagram. The protocol tolerates its loss.
    Datagram {
        to: SocketAddr,
        /// At most [`crate::limits::DATAGRAM_BYTES`].
        bytes: Bytes,
    },
    /// Open a stream for the frames that follow. Report its failure or end with [`Input::Closed`].
    Open { stream: StreamId, to: SocketAddr },
    /// Send a frame, in order. A frame may be lost only if its stream ends there.
    Frame {
        /// If the stream has ended, drop the frame.
        stream: StreamId,
        /// At most [`crate::limits::FRAME_BYTES`].
        bytes: Bytes,
    },
    /// Close a stream after its pending frames are sent. No further output refers to it.
    Close {
        /// Always an outbound stream.
        stream: StreamId,
    },
    /// A member sent this node a direct datagram.
    Direct {
        /// The sender.
        from: NodeId,
        /// The payload.
        bytes: Bytes,
    },
    /// The list of members changed.
    Event(MemberEvent),
    /// A member's wall-clock time at this step, accurate to half a round trip. Emitted for each probe that
    /// is answered directly.
    Time { node: NodeId, time: Timestamp },
    /// A user event from any node. Each is delivered once, in Lamport order. An event waits at most four
    /// gossip rounds for earlier ones; one that is missing for longer is delivered out of order.
    UserEvent(UserEvent),
    /// A query for this node. Answering is optional.
    Query(Query),
    /// A reply to a local query.
    Reply { token: QueryToken, reply: Reply },
    /// A local query has ended, and no more replies follow.
    QueryEnded { token: QueryToken, end: QueryEnd },
    /// A seed answered. Emitted once for each [`Input::Join`] that names it.
    SeedAnswered { seed: SocketAddr },
    /// This node has adopted its seed's primary key, which it already had as a secondary key. The shell
    /// must record that, because the next [`Input::SetSecrecy`] sets the primary key again.
    PrimaryKeyChanged { key: KeyId },
    /// Another live node has this node's name. A joining node stays out of the cluster and retries. A
    /// member keeps running, and should be renamed. Emitted once per holder.
    NameRefused { name: Name, holder: NodeId },
    /// Another process has this node's id with a higher generation, or with the same generation and a
    /// higher address. The machine has stopped, and the process should exit.
    Superseded {
        /// The other process's generation.
        by: Generation,
    },
    /// The leave is complete, and the machine has stopped.
    Left,
}
