//! Moves bytes between one client and the server.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_host::{clock, entropy};
use shoal_zookeeper::limits::{HANDSHAKE_BYTES, HANDSHAKE_WAIT};
use shoal_zookeeper::request::{Connect, Request};
use shoal_zookeeper::{Input, Taken, wire};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::credentials::Credentials;
use super::hub::{Hub, Slot};
use super::words;
use crate::limits;

pub(super) async fn serve(
    hub: Rc<Hub>,
    stream: TcpStream,
    from: SocketAddr,
    tls: Option<TlsAcceptor>,
) {
    let served = async {
        let slot = hub
            .admit(from.ip())
            .ok_or_else(|| io::Error::other("too many connections"))?;
        stream.set_nodelay(true)?;
        match tls {
            Some(tls) => {
                converse(
                    &slot,
                    timeout(HANDSHAKE_WAIT, tls.accept(stream)).await??,
                    from,
                )
                .await
            }
            None => converse(&slot, stream, from).await,
        }
    };
    if let Err(error) = served.await {
        tracing::debug!(%from, %error, "closed a ZooKeeper connection");
    }
}

/// Reads the first frame. Returns `None` after answering a four-letter word.
async fn handshake(
    hub: &Hub,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    input: &mut BytesMut,
) -> io::Result<Option<Connect>> {
    loop {
        if let Some(word) = input
            .get(..4)
            .filter(|word| word.iter().all(u8::is_ascii_lowercase))
        {
            stream
                .write_all(words::answer(hub, word).await.as_bytes())
                .await?;
            return stream.shutdown().await.map(|()| None);
        }
        if let Some(frame) = wire::split(input, HANDSHAKE_BYTES)? {
            return Ok(Some(Connect::decode(frame)?));
        }
        if stream.read_buf(input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// A client sees only a closed connection after a frame that is too long, so the log names the cause.
fn next_frame(
    hub: &Hub,
    input: &mut BytesMut,
    from: SocketAddr,
) -> Result<Option<wire::Reader>, wire::Malformed> {
    wire::split(input, hub.settings.frame_bytes)
        .inspect_err(|_| tracing::warn!(%from, "a ZooKeeper request exceeds `zookeeper_max_frame`"))
}

async fn converse(
    slot: &Slot,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    from: SocketAddr,
) -> io::Result<()> {
    let (hub, conn, mut input) = (&slot.hub, slot.conn, BytesMut::new());
    let Some(connect) = timeout(HANDSHAKE_WAIT, handshake(hub, &mut stream, &mut input)).await??
    else {
        return Ok(());
    };
    let mut credentials = Credentials::new(hub, from);
    let (caller, address) = (
        credentials.caller.clone(),
        from.ip().to_canonical().to_string(),
    );
    hub.traffic.borrow_mut().open(clock::now(), conn, from);
    hub.step([Input::Connect {
        conn,
        connect,
        caller,
        address,
        password: entropy::bits().to_be_bytes(),
    }]);
    let (mut reader, mut writer) = tokio::io::split(stream);
    let (mut output, mut is_flushed) = (Bytes::new(), true);
    let requests = counter(&catalogue::ZOOKEEPER_REQUESTS, &[]);
    loop {
        let mut inputs = Vec::new();
        while let Some(frame) = next_frame(hub, &mut input, from)? {
            let mut request = Request::decode(frame)?;
            credentials.check(&hub.api, &mut request.call).await?;
            inputs.push(Input::Request(conn, request));
        }
        requests.increment(inputs.len() as u64);
        hub.traffic
            .borrow_mut()
            .receive(clock::now(), conn, inputs.len());
        hub.step(inputs);
        if output.is_empty() && is_flushed {
            let taken = hub.server.borrow_mut().take(clock::now(), conn);
            let Taken::Bytes(bytes) = taken else {
                return timeout(HANDSHAKE_WAIT, writer.shutdown()).await?;
            };
            hub.traffic.borrow_mut().send(clock::now(), conn, &bytes);
            (is_flushed, output) = (bytes.is_empty(), bytes);
        }
        let has_room = hub.server.borrow().has_room(conn);
        let has_room = has_room.ok_or(io::ErrorKind::ConnectionAborted)?;
        input.reserve(limits::ZOOKEEPER_READ_BYTES);
        tokio::select! {
            biased;
            () = credentials.lapsed() => return Err(io::Error::other("its credential is no longer valid")),
            written = async { writer.write_all_buf(&mut output).await?; writer.flush().await }, if !is_flushed => {
                written?;
                is_flushed = true;
            }
            () = slot.changed.notified() => {}
            read = reader.read_buf(&mut input), if has_room => if read? == 0 {
                return Ok(());
            },
        }
    }
}
