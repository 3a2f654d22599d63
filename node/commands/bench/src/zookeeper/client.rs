//! A minimal ZooKeeper client that pipelines one request.

use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use bytes::BytesMut;
use shoal_kv::{Acl, Error, Mode};
use shoal_zookeeper::request::opcode;
use shoal_zookeeper::wire::{self, Reader, Writer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The value of each node.
pub(super) const VALUE: &[u8] = &[b'x'; 100];
const TIMEOUT_MS: i32 = 40_000;
const REPLY_BYTES: usize = 4096;

/// What a client repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    Writes,
    Reads,
}

/// The id and the password of a session. The default asks for a new one.
pub(super) type Session = (i64, Vec<u8>);

/// A connection that works on one node.
#[derive(Debug)]
pub(super) struct Client {
    stream: TcpStream,
    input: BytesMut,
    path: String,
    xid: i32,
    pub(super) session: Session,
}

impl Client {
    pub(super) async fn connect(
        server: SocketAddr,
        path: &str,
        session: &Session,
    ) -> io::Result<Client> {
        let mut client = Client {
            stream: TcpStream::connect(server).await?,
            input: BytesMut::new(),
            path: path.to_owned(),
            xid: 0,
            session: Session::default(),
        };
        client.stream.set_nodelay(true)?;
        let mut output = BytesMut::new();
        Writer::new(&mut output)
            .int(0)
            .long(0)
            .int(TIMEOUT_MS)
            .long(session.0)
            .buffer(Some(&session.1));
        client.stream.write_all(&output).await?;
        let mut reply = client.receive().await?;
        let (_version, _timeout) = (reply.int()?, reply.int()?);
        client.session = (reply.long()?, reply.buffer()?.unwrap_or_default().to_vec());
        match client.session.0 {
            0 => Err(io::Error::other("the session has expired")),
            _ => Ok(client),
        }
    }

    /// Creates its node, unless that exists.
    pub(super) async fn create(&mut self) -> io::Result<()> {
        let mut output = BytesMut::new();
        Writer::new(&mut output)
            .int(0)
            .int(opcode::CREATE)
            .string(&self.path)
            .buffer(Some(VALUE))
            .acl(&Acl::world(Acl::ALL))
            .int(Mode::Persistent.into());
        self.stream.write_all(&output).await?;
        let code = code_of(self.receive().await?)?;
        check(if code == i32::from(Error::NodeExists) {
            0
        } else {
            code
        })
    }

    /// Sends `in_flight` requests, and another for each reply until `end`. Returns the number of replies.
    pub(super) async fn repeat(
        &mut self,
        load: Load,
        in_flight: u32,
        end: Instant,
    ) -> io::Result<u64> {
        let (mut open, mut count, mut output) = (0, 0, BytesMut::new());
        loop {
            let wanted = if count == 0 || Instant::now() < end {
                in_flight
            } else {
                0
            };
            while open < wanted {
                self.encode(load, &mut output);
                open += 1;
            }
            if open == 0 {
                return Ok(count);
            }
            self.stream.write_all_buf(&mut output).await?;
            let mut next = Some(self.receive().await?);
            while let Some(reply) = next {
                check(code_of(reply)?)?;
                (open, count) = (open - 1, count + 1);
                next = wire::split(&mut self.input, REPLY_BYTES)?;
            }
        }
    }

    fn encode(&mut self, load: Load, output: &mut BytesMut) {
        self.xid += 1;
        let mut request = Writer::new(output);
        request.int(self.xid);
        match load {
            Load::Writes => request
                .int(opcode::SET_DATA)
                .string(&self.path)
                .buffer(Some(VALUE))
                .int(-1),
            Load::Reads => request.int(opcode::GET_DATA).string(&self.path).bool(false),
        };
    }

    async fn receive(&mut self) -> io::Result<Reader> {
        loop {
            if let Some(frame) = wire::split(&mut self.input, REPLY_BYTES)? {
                return Ok(frame);
            }
            self.input.reserve(16 * REPLY_BYTES);
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::Error::other("the server closed the connection"));
            }
        }
    }
}

fn code_of(mut reply: Reader) -> io::Result<i32> {
    let (_xid, _zxid) = (reply.int()?, reply.long()?);
    Ok(reply.int()?)
}

fn check(code: i32) -> io::Result<()> {
    match code {
        0 => Ok(()),
        _ => Err(io::Error::other(format!(
            "the server answered with error {code}"
        ))),
    }
}

/// Whether a server leads, by its answer to `srvr`. `None` if it does not serve clients.
pub(super) async fn is_leader(server: SocketAddr) -> Option<bool> {
    let (mut stream, mut text) = (TcpStream::connect(server).await.ok()?, String::new());
    stream.write_all(b"srvr").await.ok()?;
    stream.read_to_string(&mut text).await.ok()?;
    text.contains("Mode: ")
        .then(|| text.contains("Mode: leader"))
}
