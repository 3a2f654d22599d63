//! Sends one request as a client would, and decides whether an instance served it.

use std::io::{ErrorKind, Read};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use http::{Method, StatusCode};
use shoal_http::client::{self, Client, Options, Proxies, Trust};

use crate::limits::{CONNECTION_HOLD, PROBE_TIMEOUT};

/// The latency of a request that was served, or why it was not.
pub(crate) type Served = Result<Duration, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// A TCP connection to a published port. It carries no data.
    Connect,
    /// The GET of a health check, to a published port or to the ingress.
    Get {
        tls: bool,
        /// The host name of a route.
        host: Option<String>,
        path: String,
    },
}

impl Request {
    pub fn send(&self, to: SocketAddr) -> Served {
        match self {
            Request::Connect => connect(to).map_err(|error| match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut => timed_out(PROBE_TIMEOUT),
                _ => error.to_string(),
            }),
            Request::Get { tls, host, path } => {
                let began = Instant::now();
                let status = within(PROBE_TIMEOUT, get(to, *tls, host.as_deref(), path))?;
                // The ingress itself redirects HTTP to HTTPS, without an instance.
                let is_from_ingress =
                    host.is_some() && !tls && status == StatusCode::PERMANENT_REDIRECT;
                match (status.is_success() || status.is_redirection()) && !is_from_ingress {
                    true => Ok(began.elapsed()),
                    false => Err(format!("status {status}")),
                }
            }
        }
    }
}

fn timed_out(limit: Duration) -> String {
    format!("no response within {limit:?}")
}

/// Runs a request on this thread, with a time limit.
pub(crate) fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let answered = runtime.block_on(async { tokio::time::timeout(limit, request).await });
    runtime.shutdown_background();
    answered.unwrap_or_else(|_| Err(timed_out(limit)))
}

/// Like a health check, it accepts any certificate: it sends no credentials and reads only the status.
async fn get(
    to: SocketAddr,
    tls: bool,
    host: Option<&str>,
    path: &str,
) -> Result<StatusCode, String> {
    let failed = |error: client::Error| error.cause().to_string();
    let options = Options {
        proxies: Proxies::never(),
        trust: Trust {
            skip_verification: true,
            ..Trust::default()
        },
        ..Options::default()
    };
    // The public DNS records of a host name may lead to another cluster.
    let (http, server) = match host {
        Some(host) => (
            Client::resolving(options, host, &[to]),
            format!("{host}:{}", to.port()),
        ),
        None => (Client::new(options), to.to_string()),
    };
    let (http, scheme) = (http.map_err(failed)?, if tls { "https" } else { "http" });
    let url = client::url(&format!("{scheme}://{server}{path}")).map_err(failed)?;
    let response = http.send(http.request(Method::GET, url)).await;
    Ok(response.map_err(failed)?.status())
}

/// An agent accepts a connection before it has an instance for it, and so does the kernel of a frozen instance.
///
/// Without an instance, an agent closes the connection at once, or after it has tried for at least 2 s. The connection
/// therefore counts as served only if data arrives, or if it stays open and is then closed in response to our close.
fn connect(to: SocketAddr) -> std::io::Result<Duration> {
    let began = Instant::now();
    let mut stream = TcpStream::connect_timeout(&to, PROBE_TIMEOUT)?;
    let connected = began.elapsed();
    stream.set_read_timeout(Some(CONNECTION_HOLD))?;
    match stream.read(&mut [0; 1024]) {
        Ok(0) => return Err(std::io::Error::other("the connection was closed at once")),
        Ok(_) => return Ok(began.elapsed()),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {}
        Err(error) => return Err(error),
    }
    let held = began.elapsed();
    let left = PROBE_TIMEOUT.checked_sub(held).filter(|it| !it.is_zero());
    stream.set_read_timeout(Some(left.ok_or(ErrorKind::TimedOut)?))?;
    stream.shutdown(Shutdown::Write)?;
    let _data_or_end = stream.read(&mut [0; 1024])?;
    match began.elapsed() {
        // A socket's timeout can expire late.
        total if total >= PROBE_TIMEOUT => Err(ErrorKind::TimedOut.into()),
        total => Ok(connected + total.saturating_sub(held)),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::thread::spawn;

    use super::*;

    /// Sends a request to a server that handles one connection.
    fn send<T: Send + 'static>(
        request: &Request,
        serve: impl FnOnce(TcpStream) -> T + Send + 'static,
    ) -> (Served, T) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = spawn(move || serve(listener.accept().unwrap().0));
        (request.send(address), server.join().unwrap())
    }

    #[test]
    fn a_connection_is_served_only_if_the_other_end_reacts() {
        let (greeted, ()) = send(&Request::Connect, |mut it| it.write_all(b"220").unwrap());
        assert!(greeted.is_ok(), "{greeted:?}");
        let (silent, received) = send(&Request::Connect, std::io::read_to_string);
        assert!(silent.is_ok(), "{silent:?}");
        assert_eq!(received.unwrap(), "");

        let (without_instance, ()) = send(&Request::Connect, drop);
        assert!(without_instance.is_err());
        let (frozen, _open) = send(&Request::Connect, |it| it);
        assert_eq!(frozen, Err(timed_out(PROBE_TIMEOUT)));
    }

    #[test]
    fn a_response_of_the_ingress_itself_is_not_served() {
        let request = Request::Get {
            tls: false,
            host: Some("shop.test".to_owned()),
            path: "/up".to_owned(),
        };
        for (status, is_served) in [(200, true), (302, true), (308, false), (503, false)] {
            let (served, head) = send(&request, move |stream| {
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
                write!(&stream, "HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n").unwrap();
                head
            });
            assert_eq!(served.is_ok(), is_served, "{status}: {served:?}");
            assert_eq!(head[0], "GET /up HTTP/1.1");
            assert!(head.iter().any(|it| it.starts_with("host: shop.test:")));
        }
    }
}
