//! A blocking ZooKeeper client that sends one request at a time.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use bytes::BytesMut;
use shoal_zookeeper::reply::EVENT_XID;
use shoal_zookeeper::request::opcode;
use shoal_zookeeper::wire::{self, Reader, Writer};

use crate::kv::limits;

/// The xid that ZooKeeper reserves for authentication.
const AUTH_XID: i32 = -4;

/// A session on one server. Dropping it leaves the session to expire.
#[derive(Debug)]
pub struct Ensemble {
    stream: TcpStream,
    input: BytesMut,
    xid: i32,
    /// The highest zxid of a reply.
    pub zxid: i64,
    /// The id and the password of the session.
    pub session: (i64, Vec<u8>),
}

impl Ensemble {
    /// Opens a session, or resumes one.
    ///
    /// # Errors
    /// The server does not answer, or the session has expired.
    pub fn connect(address: &str, session: (i64, Vec<u8>)) -> io::Result<Ensemble> {
        let mut streams = address
            .to_socket_addrs()?
            .map(|it| TcpStream::connect_timeout(&it, limits::ENSEMBLE_WAIT));
        let first = streams
            .next()
            .unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()));
        let stream = first.or_else(|error| streams.flatten().next().ok_or(error))?;
        stream.set_read_timeout(Some(limits::ENSEMBLE_WAIT))?;
        stream.set_nodelay(true)?;
        let mut output = BytesMut::new();
        let timeout_ms = shoal_kv::limits::TIMEOUT_MAX.as_millis() as i32;
        Writer::new(&mut output)
            .int(0)
            .long(0)
            .int(timeout_ms)
            .long(session.0)
            .buffer(Some(&session.1));
        let mut ensemble = Ensemble {
            stream,
            input: BytesMut::new(),
            xid: 0,
            zxid: 0,
            session,
        };
        ensemble.stream.write_all(&output)?;
        let mut frame = ensemble.receive()?;
        let (_version, _timeout) = (frame.int()?, frame.int()?);
        ensemble.session = (frame.long()?, frame.buffer()?.unwrap_or_default().to_vec());
        match ensemble.session.0 {
            0 => Err(io::Error::other("the session has expired")),
            _ => Ok(ensemble),
        }
    }

    /// Returns the body of the reply, or its error code. It skips watch events.
    ///
    /// # Errors
    /// The connection fails.
    pub fn call(
        &mut self,
        opcode: i32,
        body: impl FnOnce(&mut Writer<'_>),
    ) -> io::Result<Result<Reader, i32>> {
        self.xid += 1;
        let mut output = BytesMut::new();
        body(
            Writer::new(&mut output)
                .int(if opcode == opcode::AUTH {
                    AUTH_XID
                } else {
                    self.xid
                })
                .int(opcode),
        );
        self.stream.write_all(&output)?;
        loop {
            let mut frame = self.receive()?;
            let (xid, zxid, code) = (frame.int()?, frame.long()?, frame.int()?);
            if xid != EVENT_XID {
                self.zxid = self.zxid.max(zxid);
                return Ok(if code == 0 { Ok(frame) } else { Err(code) });
            }
        }
    }

    fn receive(&mut self) -> io::Result<Reader> {
        loop {
            if let Some(frame) = wire::split(&mut self.input, limits::ENSEMBLE_REPLY_BYTES)? {
                return Ok(frame);
            }
            let mut chunk = [0; 16 << 10];
            match self.stream.read(&mut chunk)? {
                0 => return Err(io::Error::other("the server closed the connection")),
                length => self.input.extend_from_slice(&chunk[..length]),
            }
        }
    }
}
