//! Forwards one client's connection to an instance.

use std::io;
use std::os::fd::AsFd;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::net::{Shutdown, sockopt};
use shoal_ingress::liveness;
use shoal_ingress::outcomes::Outcomes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::ReadHalf;
use tokio::time::timeout;

use crate::metrics::Event;
use crate::pool::{Pool, Unserved};
use crate::{limits, proxy_header};

/// Disables Nagle's algorithm and enables keepalive. Accepted sockets inherit both from their listener.
pub fn tune(socket: impl AsFd) -> io::Result<()> {
    sockopt::set_tcp_nodelay(&socket, true)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    Ok(sockopt::set_tcp_keepidle(&socket, limits::PROXY_KEEPALIVE)?)
}

/// Serves a client until both directions have ended. `proxy_protocol` is a version, or 0 for none.
pub async fn serve(mut client: TcpStream, pool: &Pool, proxy_protocol: u32) {
    let (mut instance, outcomes) = match pool.connect().await {
        Ok(instance) => instance,
        Err(Unserved::NoInstance) => return Event::NoInstance.count(),
        Err(Unserved::Unreachable) => return Event::Unreachable.count(),
    };
    Event::Forwarded.count();
    let prepared = prepare(&client, &mut instance, proxy_protocol).await;
    if prepared.is_err() || relay(&mut client, &mut instance, pool, &outcomes).await == End::Reset {
        // A reset keeps the other end from mistaking a truncated stream for a complete one.
        for socket in [&client, &instance] {
            let _best_effort = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
        }
    }
}

async fn prepare(
    client: &TcpStream,
    instance: &mut TcpStream,
    proxy_protocol: u32,
) -> io::Result<()> {
    tune(&*instance)?;
    if proxy_protocol > 0 {
        let header =
            proxy_header::encode(proxy_protocol, client.peer_addr()?, client.local_addr()?);
        instance.write_all(&header).await?;
    }
    Ok(())
}

/// How one direction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The sender closed its side, or the receiver no longer reads. The other direction can continue.
    Closed,
    /// The sender's connection broke.
    Reset,
}

async fn relay(
    client: &mut TcpStream,
    instance: &mut TcpStream,
    pool: &Pool,
    outcomes: &Outcomes,
) -> End {
    let (from_client, to_client) = client.split();
    let (from_instance, to_instance) = instance.split();
    let (is_active, is_answered) = (AtomicBool::new(false), AtomicBool::new(false));
    // A connection has failed if either side ends it between the request and the first byte of the response.
    let judge = |end: End| {
        let [has_asked, is_answered, can_answer] =
            [&is_active, &is_answered, &pool.has_answered].map(|it| it.load(Ordering::Relaxed));
        if has_asked && can_answer && !is_answered {
            outcomes.fail();
        }
        end
    };
    let mut request = pin!(copy(from_client, to_instance.as_ref(), || is_active
        .store(true, Ordering::Relaxed)));
    let mut response = pin!(copy(from_instance, to_client.as_ref(), || {
        outcomes.succeed();
        if !is_answered.swap(true, Ordering::Relaxed) {
            pool.has_answered.store(true, Ordering::Relaxed);
        }
    }));
    let both = async {
        tokio::select! {
            biased;
            end = &mut request => match judge(end) {
                End::Closed => response.await,
                End::Reset => End::Reset,
            },
            end = &mut response => match judge(end) {
                // A client that never closes must not hold its slot after the instance has closed.
                End::Closed => loop {
                    is_active.store(false, Ordering::Relaxed);
                    match timeout(limits::PROXY_HALF_CLOSED, &mut request).await {
                        Ok(end) => return end,
                        Err(_) if is_active.load(Ordering::Relaxed) => {}
                        Err(_) => return End::Closed,
                    }
                },
                End::Reset => End::Reset,
            },
        }
    };
    tokio::select! {
        biased;
        end = both => end,
        _ = liveness::lost(to_instance.as_ref()) => {
            Event::HostLost.count();
            judge(End::Reset)
        }
    }
}

/// Copies until the end of the stream, and passes that end on as a half-close.
async fn copy(mut from: ReadHalf<'_>, to: &TcpStream, on_data: impl Fn()) -> End {
    let mut buffer = Vec::with_capacity(limits::PROXY_BUFFER_BYTES);
    loop {
        buffer.clear();
        match from.read_buf(&mut buffer).await {
            Ok(0) => {
                let _already_closed = rustix::net::shutdown(to, Shutdown::Write);
                return End::Closed;
            }
            Ok(_) => on_data(),
            Err(_) => return End::Reset,
        }
        if write_all(to, &buffer).await.is_err() {
            return End::Closed;
        }
    }
}

/// Writes through a shared reference, so that the socket can be monitored meanwhile.
async fn write_all(to: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match to.try_write(bytes) {
            Ok(written) => bytes = &bytes[written..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => to.writable().await?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
