//! Decodes the requests of clients. Source: ZooKeeper 3.8, `zookeeper.jute`.

use bytes::Bytes;
use shoal_kv::{Caller, Kind, Operation};

use crate::wire::{Malformed, Reader};

/// The numbers of operations.
pub mod opcode {
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const GET_CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const GET_CHILDREN2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE2: i32 = 15;
    pub const RECONFIG: i32 = 16;
    pub const CHECK_WATCHES: i32 = 17;
    pub const REMOVE_WATCHES: i32 = 18;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const CREATE_TTL: i32 = 21;
    pub const MULTI_READ: i32 = 22;
    pub const AUTH: i32 = 100;
    pub const SET_WATCHES: i32 = 101;
    pub const SASL: i32 = 102;
    pub const GET_EPHEMERALS: i32 = 103;
    pub const COUNT_DESCENDANTS: i32 = 104;
    pub const SET_WATCHES2: i32 = 105;
    pub const ADD_WATCH: i32 = 106;
    pub const WHO_AM_I: i32 = 107;
    pub const CLOSE: i32 = -11;
}

/// The first frame of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connect {
    /// The highest zxid that the client has seen.
    pub seen: i64,
    /// The session timeout that it asks for.
    pub timeout_ms: i32,
    /// The session to resume, or 0.
    pub session: i64,
    /// That session's password.
    pub password: Vec<u8>,
    /// Whether it sent the optional last field, which the response then has too.
    pub knows_read_only: bool,
}

impl Connect {
    /// Decodes it.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(mut frame: Reader) -> Result<Connect, Malformed> {
        let _protocol_version = frame.int()?;
        Ok(Connect {
            seen: frame.long()?,
            timeout_ms: frame.int()?,
            session: frame.long()?,
            password: frame.buffer()?.unwrap_or_default().to_vec(),
            knows_read_only: frame.bool().is_ok(),
        })
    }
}

/// A frame after the first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The reply repeats it.
    pub xid: i32,
    /// It decides the form of the reply.
    pub opcode: i32,
    /// The length of the frame.
    pub bytes: usize,
    /// What it asks.
    pub call: Call,
}

/// What a request asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// One transaction, with the opcode of each operation.
    Write(Vec<i32>, Vec<Operation>),
    /// Something that this master answers from its own copy.
    Read(Read),
    /// Catch up with the leader.
    Sync(String),
    /// A scheme and a credential. The shell turns it into [`Call::Identified`].
    Auth(String, Bytes),
    /// The connection's new permissions, or `None` if the credential is invalid.
    Identified(Option<Caller>),
    /// A SASL message. The shell turns it into [`Call::SaslAnswered`].
    Sasl(Bytes),
    /// The server's SASL message and the connection's permissions, or `None` if the exchange has failed.
    SaslAnswered(Option<(String, Caller)>),
    /// Close the session.
    Close,
    /// An unknown opcode.
    Unknown,
}

/// A request that changes nothing in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// Keeps the session alive.
    Ping,
    /// Reads a node, as the opcode says. With `true` it sets a watch.
    Node(String, bool),
    /// Several such reads, each with its opcode.
    Multi(Vec<(i32, String, bool)>),
    /// The session's ephemeral nodes whose paths start with this.
    Ephemerals(String),
    /// The connection's identities.
    WhoAmI,
    /// Changes the ensemble, which Shoal refuses.
    Reconfig,
    /// Adds a persistent watch, with its mode.
    AddWatch(String, i32),
    /// Checks or removes the watches of a type.
    FindWatches(String, i32),
    /// Restores watches after a zxid: on data, on missing nodes, on children, persistent and recursive.
    SetWatches(i64, Vec<Vec<String>>),
}

impl Request {
    /// Decodes it.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(mut frame: Reader) -> Result<Request, Malformed> {
        use opcode::*;
        let (bytes, xid, opcode) = (frame.0.len(), frame.int()?, frame.int()?);
        let frame = &mut frame;
        let call = match opcode {
            CREATE | CREATE2 | CREATE_CONTAINER | CREATE_TTL | DELETE | SET_DATA | SET_ACL => {
                Call::Write(Vec::new(), vec![operation(opcode, frame)?])
            }
            MULTI => {
                let (opcodes, operations) =
                    parts(frame, |opcode, it| Ok((opcode, operation(opcode, it)?)))?
                        .into_iter()
                        .unzip();
                Call::Write(opcodes, operations)
            }
            SYNC => Call::Sync(frame.string()?),
            AUTH => {
                let (_type, scheme) = (frame.int()?, frame.string()?);
                Call::Auth(scheme, frame.buffer()?.unwrap_or_default())
            }
            SASL => Call::Sasl(frame.buffer()?.unwrap_or_default()),
            CLOSE => Call::Close,
            _ => read(opcode, frame)?.map_or(Call::Unknown, Call::Read),
        };
        Ok(Request {
            xid,
            opcode,
            bytes,
            call,
        })
    }
}

fn read(opcode: i32, frame: &mut Reader) -> Result<Option<Read>, Malformed> {
    use opcode::*;
    Ok(Some(match opcode {
        PING => Read::Ping,
        EXISTS | GET_DATA | GET_CHILDREN | GET_CHILDREN2 => {
            Read::Node(frame.string()?, frame.bool()?)
        }
        GET_ACL | COUNT_DESCENDANTS => Read::Node(frame.string()?, false),
        MULTI_READ => Read::Multi(parts(frame, |opcode, it| match opcode {
            GET_DATA | GET_CHILDREN => Ok((opcode, it.string()?, it.bool()?)),
            _ => Err(Malformed),
        })?),
        GET_EPHEMERALS => Read::Ephemerals(frame.string()?),
        WHO_AM_I => Read::WhoAmI,
        RECONFIG => Read::Reconfig,
        ADD_WATCH => Read::AddWatch(frame.string()?, frame.int()?),
        CHECK_WATCHES | REMOVE_WATCHES => Read::FindWatches(frame.string()?, frame.int()?),
        SET_WATCHES | SET_WATCHES2 => {
            let (zxid, count) = (frame.long()?, if opcode == SET_WATCHES { 3 } else { 5 });
            let lists = (0..count).map(|_| frame.list(Reader::string));
            Read::SetWatches(zxid, lists.collect::<Result<_, _>>()?)
        }
        _ => return Ok(None),
    }))
}

fn parts<T>(
    frame: &mut Reader,
    part: impl Fn(i32, &mut Reader) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let mut parts = Vec::new();
    loop {
        let (opcode, is_done, _error) = (frame.int()?, frame.bool()?, frame.int()?);
        if is_done {
            return Ok(parts);
        }
        parts.push(part(opcode, frame)?);
    }
}

fn operation(opcode: i32, frame: &mut Reader) -> Result<Operation, Malformed> {
    use opcode::*;
    let kind = match opcode {
        CREATE | CREATE2 | CREATE_CONTAINER | CREATE_TTL => Kind::Create,
        DELETE => Kind::Delete,
        SET_DATA => Kind::SetData,
        SET_ACL => Kind::SetAcl,
        CHECK => Kind::Check,
        _ => return Err(Malformed),
    };
    let mut operation = Operation::new(kind, frame.string()?);
    if matches!(kind, Kind::Create | Kind::SetData) {
        operation.data = frame.buffer()?;
    }
    if matches!(kind, Kind::Create | Kind::SetAcl) {
        operation.acl = frame.acl()?;
    }
    match kind {
        Kind::Create => operation.mode = frame.int()?,
        _ => operation.version = Some(frame.int()?).filter(|version| *version != -1),
    }
    if opcode == CREATE_TTL {
        operation.ttl_ms = Some(frame.long()?);
    }
    Ok(operation)
}
