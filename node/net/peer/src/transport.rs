//! The byte stream under a peer connection: TCP or TLS, shared by a reader and a writer, and revocable.

use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use rustix::net::Shutdown;
use rustls::pki_types::CertificateDer;
use shoal_api::site::REMOTE_SILENCE;
use shoal_auth::purpose::Purpose;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio_rustls::TlsStream;

use crate::limits;
use crate::uplink::Uplink;

/// A connected socket.
#[derive(Debug)]
pub enum Socket {
    /// Without TLS.
    Plain(TcpStream),
    /// After the TLS handshake.
    Tls(Box<TlsStream<BufReader<TcpStream>>>),
}

trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

impl Socket {
    /// The certificates that the other side presented, its own first. It holds that one's key; nothing else is verified.
    pub fn peer_chain(&self) -> &[CertificateDer<'static>] {
        match self {
            Socket::Plain(_) => &[],
            Socket::Tls(tls) => tls.get_ref().1.peer_certificates().unwrap_or_default(),
        }
    }

    fn tcp(&mut self) -> &mut TcpStream {
        match self {
            Socket::Plain(tcp) => tcp,
            Socket::Tls(tls) => tls.get_mut().0.get_mut(),
        }
    }

    fn stream(&mut self) -> Pin<&mut dyn Duplex> {
        match self {
            Socket::Plain(tcp) => Pin::new(tcp),
            Socket::Tls(tls) => Pin::new(&mut **tls),
        }
    }

    /// Ends the outgoing direction without waiting. TLS sends its closing alert if the kernel has room for it.
    fn close_write(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        if self.stream().poll_shutdown(&mut context).is_pending() {
            // It fails only if the connection has ended already.
            let _ended = rustix::net::shutdown(self.tcp(), Shutdown::Write);
        }
    }
}

/// A handle to a socket, which closes with the last handle. At most one handle reads, and one writes.
#[derive(Clone, Debug)]
pub struct Transport(Arc<Mutex<Shared>>);

#[derive(Debug)]
struct Shared {
    socket: Socket,
    /// Why this node cut the connection.
    revoked: Option<&'static str>,
    /// Dropping it ends the task of [`Transport::revoke_when`].
    watched: Option<oneshot::Sender<()>>,
    /// Its slot among the accepted connections.
    slot: Option<OwnedSemaphorePermit>,
    uplink: Option<Uplink>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        if matches!(self.socket, Socket::Tls(_)) {
            self.socket.close_write();
        }
    }
}

impl Transport {
    /// The first handle.
    pub(crate) fn new(socket: Socket) -> Transport {
        Transport(Arc::new(Mutex::new(Shared {
            socket,
            revoked: None,
            watched: None,
            slot: None,
            uplink: None,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn remote_address(&self) -> io::Result<std::net::SocketAddr> {
        self.lock().socket.tcp().peer_addr()
    }

    /// Makes the connection stall while the uplink is cut.
    pub(crate) fn route_over(&self, uplink: Uplink) {
        self.lock().uplink = Some(uplink);
    }

    /// Sets the TCP timeouts of a connection with a remote site.
    pub(crate) fn relax_timeouts(&self, purpose: Purpose) -> io::Result<()> {
        relax_timeouts(self.lock().socket.tcp(), purpose)
    }

    /// Leaves TLS without a closing alert, and returns the socket with its slot. Nothing may be in transit.
    pub(crate) fn into_tcp(self) -> io::Result<(TcpStream, Option<OwnedSemaphorePermit>)> {
        let mut shared = self.lock();
        shared.socket = Socket::Plain(duplicate(shared.socket.tcp())?);
        Ok((duplicate(shared.socket.tcp())?, shared.slot.take()))
    }

    /// Holds a slot until the socket closes.
    pub(crate) fn occupy(&self, slot: OwnedSemaphorePermit) {
        self.lock().slot = Some(slot);
    }

    /// Cuts the connection when `reason` completes, also if nothing polls it then. Buffered input is not delivered.
    pub(crate) fn revoke_when(&self, reason: impl Future<Output = &'static str> + Send + 'static) {
        let (watched, closed) = oneshot::channel();
        self.lock().watched = Some(watched);
        let shared = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            let reason = tokio::select! {
                reason = reason => reason,
                _ = closed => return,
            };
            if let Some(transport) = shared.upgrade().map(Transport) {
                let mut shared = transport.lock();
                shared.revoked = Some(reason);
                // This wakes the reader and the writer. It fails only if the connection has ended already.
                let _ended = rustix::net::shutdown(shared.socket.tcp(), Shutdown::Both);
            }
        });
    }

    /// Registers the socket with the current runtime.
    pub(crate) fn move_to_this_runtime(&self) -> io::Result<()> {
        let mut shared = self.lock();
        let tcp = shared.socket.tcp();
        *tcp = duplicate(tcp)?;
        Ok(())
    }

    /// Lets TLS read this many bytes per system call; by itself it reads 4 KiB. Call it once at most.
    pub(crate) fn read_ahead(&self, bytes: usize) -> io::Result<()> {
        if let Socket::Tls(tls) = &mut self.lock().socket {
            let reader = tls.get_mut().0;
            assert!(reader.buffer().is_empty(), "reads bypass the first buffer");
            *reader = BufReader::with_capacity(bytes, duplicate(reader.get_ref())?);
        }
        Ok(())
    }

    /// Ends the outgoing direction.
    pub(crate) fn close_write(&self) {
        self.lock().socket.close_write();
    }

    fn poll<T>(
        &self,
        context: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut dyn Duplex>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut shared = self.lock();
        if let Some(uplink) = &shared.uplink {
            ready!(uplink.poll_up(context));
        }
        match shared.revoked {
            Some(reason) => Poll::Ready(Err(io::Error::new(ErrorKind::ConnectionAborted, reason))),
            None => poll(shared.socket.stream(), context),
        }
    }
}

/// Sets the TCP timeouts of a connection that carries the traffic of a remote site.
pub(crate) fn relax_timeouts(tcp: &TcpStream, purpose: Purpose) -> io::Result<()> {
    let unread = u32::try_from(REMOTE_SILENCE.as_millis()).unwrap_or(u32::MAX);
    rustix::net::sockopt::set_tcp_user_timeout(tcp, unread)?;
    // These purposes have their own heartbeats, or carry nothing urgent.
    if matches!(
        purpose,
        Purpose::Session
            | Purpose::Trust
            | Purpose::Ingress
            | Purpose::Upgrade
            | Purpose::Inventory
            | Purpose::Routes
    ) {
        rustix::net::sockopt::set_tcp_keepidle(tcp, limits::PEER_REMOTE_KEEPALIVE)?;
    }
    Ok(())
}

fn duplicate(tcp: &TcpStream) -> io::Result<TcpStream> {
    TcpStream::from_std(tcp.as_fd().try_clone_to_owned()?.into())
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.poll(context, |stream, context| stream.poll_read(context, buffer)) {
            // A process that was killed sends no closing alert. Frames and HTTP bodies detect truncation themselves.
            Poll::Ready(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => {
                Poll::Ready(Ok(()))
            }
            other => other,
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(context, |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(context, |stream, context| stream.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(context, |stream, context| stream.poll_shutdown(context))
    }
}
