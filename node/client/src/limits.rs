//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

/// Bytes in the name of a cluster secret, with its leading slash. A longer name is rejected.
pub const SECRET_NAME_BYTES: usize = 255;
/// Bytes in the value of a cluster secret. A larger value is rejected.
pub const SECRET_VALUE_BYTES: usize = 64 * 1024;

pub(crate) use shoal_http::limits::HTTP_REQUEST;

/// Bytes in one message about a command. More: the connection ends. Ours.
pub const EXEC_FRAME_BYTES: usize = 64 * 1024;
/// Bytes of input or output that are handed on at once.
pub const EXEC_PIECE_BYTES: usize = 32 * 1024;
/// Pieces that wait for who is slower. Full: the other waits.
pub const EXEC_PIECES: usize = 8;
/// Pieces of input on their way to a command that reads slowly. More: the client keeps them. Ours: much for a
/// connection around the world, little for all commands of an agent.
pub const EXEC_AHEAD: usize = 32;
/// How often the agent gives a sign of life while a command runs.
pub const EXEC_ALIVE: Duration = Duration::from_secs(5);
/// After how long without one the client gives up. Ours.
pub const EXEC_SILENCE: Duration = Duration::from_secs(20);

const _: () = assert!(EXEC_PIECE_BYTES <= EXEC_FRAME_BYTES);

/// How long the command line waits for a connection. Ours.
pub const CLIENT_CONNECT: Duration = Duration::from_secs(3);
/// How long the command line waits for a sign of life of one master among several. Ours: one that lives gives it in
/// milliseconds.
pub const CLIENT_LOOK: Duration = Duration::from_secs(2);
/// How long the command line waits for more of an answer. Ours: longer than `HTTP_REQUEST`.
pub const CLIENT_READ: Duration = Duration::from_secs(40);

/// Bytes in a context, token or CA file. More: refused. Ours.
pub const CONTEXT_BYTES: u64 = 1024 * 1024;
/// Characters in the name of a context. More: refused. Ours.
pub const CONTEXT_NAME_CHARACTERS: usize = 64;
/// Bytes in a token. More: refused. Ours.
pub const TOKEN_BYTES: usize = 4096;
/// Masters, and CAs, that a context learns from a master. More are ignored. Ours.
pub const DISCOVERED_MASTERS: usize = 16;

/// Bytes in one event of a stream. Longer is an error.
pub const CLIENT_EVENT_BYTES: u64 = 1024 * 1024;
/// Bytes in the body of an answer. Longer is an error.
pub const CLIENT_BODY_BYTES: usize = 256 * 1024 * 1024;

const _: () = assert!(CLIENT_READ.as_secs() > HTTP_REQUEST.as_secs());
