//! Encodes the replies to handshakes and writes, and watch events.

use bytes::BytesMut;
use shoal_kv::{Done, Error, Verdict};

use crate::request::opcode;
use crate::wire::Writer;

/// The error codes that the store has no [`Error`] for.
pub mod code {
    pub const OK: i32 = 0;
    pub const ROLLED_BACK: i32 = -2;
    pub const UNIMPLEMENTED: i32 = -6;
    pub const AUTH_FAILED: i32 = -115;
    pub const NO_WATCHER: i32 = -121;
    pub const RECONFIG_DISABLED: i32 = -123;
}

/// The xid of a watch event.
pub const EVENT_XID: i32 = -1;
/// The state of the connection in a watch event.
const CONNECTED: i32 = 3;

/// What is needed to answer a write.
#[derive(Debug)]
pub(crate) struct Written {
    pub xid: i32,
    pub opcode: i32,
    /// The opcodes in a multi.
    pub parts: Vec<i32>,
    pub paths: Vec<String>,
}

/// The code on the wire.
pub(crate) fn code_of(error: Error) -> i32 {
    match error {
        Error::ShareExceeded => Error::QuotaExceeded.into(),
        error => error.into(),
    }
}

pub(crate) fn header(out: &mut BytesMut, xid: i32, zxid: i64, code: i32) -> Writer<'_> {
    let mut frame = Writer::new(out);
    frame.int(xid).long(zxid).int(code);
    frame
}

pub(crate) fn event(out: &mut BytesMut, kind: i32, path: &str) {
    header(out, EVENT_XID, -1, code::OK)
        .int(kind)
        .int(CONNECTED)
        .string(path);
}

/// Without a session, it says that the session has expired.
pub(crate) fn connected(
    out: &mut BytesMut,
    session: Option<(i64, &shoal_kv::Session)>,
    knows_read_only: bool,
) {
    let (id, timeout_ms, password) = match session {
        Some((id, session)) => (id, session.timeout_ms as i32, session.password.as_slice()),
        None => (0, 0, [0; 16].as_slice()),
    };
    let mut frame = Writer::new(out);
    frame.int(0).int(timeout_ms).long(id).buffer(Some(password));
    if knows_read_only {
        frame.bool(false);
    }
}

pub(crate) fn write(out: &mut BytesMut, written: &Written, verdict: &Verdict) {
    let failure = verdict.failure().map(code_of);
    if written.opcode != opcode::MULTI {
        let mut frame = header(out, written.xid, verdict.zxid, failure.unwrap_or(code::OK));
        if let (Some(done), [path]) = (verdict.done.first(), written.paths.as_slice()) {
            result(&mut frame, written.opcode, path, done);
        }
        return;
    }
    let mut frame = header(out, written.xid, verdict.zxid, code::OK);
    for (at, (part, path)) in written.parts.iter().zip(&written.paths).enumerate() {
        if let Some(failure) = failure {
            let code = match at.cmp(&verdict.done.len()) {
                std::cmp::Ordering::Less => code::OK,
                std::cmp::Ordering::Equal => failure,
                std::cmp::Ordering::Greater => code::ROLLED_BACK,
            };
            frame.int(-1).bool(false).int(code).int(code);
            continue;
        }
        // Report these opcodes as ZooKeeper 3.8 does.
        let part = match *part {
            opcode::CREATE2 => opcode::CREATE,
            opcode::CREATE_CONTAINER | opcode::CREATE_TTL => opcode::CREATE2,
            part => part,
        };
        result(
            frame.int(part).bool(false).int(code::OK),
            part,
            path,
            &verdict.done[at],
        );
    }
    frame.int(-1).bool(true).int(-1);
}

fn result(frame: &mut Writer<'_>, opcode: i32, path: &str, done: &Done) {
    use opcode::*;
    if matches!(opcode, CREATE | CREATE2 | CREATE_CONTAINER | CREATE_TTL) {
        frame.string(&[path, &done.suffix].concat());
    }
    if !matches!(opcode, CREATE | DELETE | CHECK) {
        frame.stat(&done.stat);
    }
}
