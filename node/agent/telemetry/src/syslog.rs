//! Logs as RFC 5424 messages with octet counting, over TCP (RFC 6587) or TLS (RFC 5425).
//!
//! Syslog has no acknowledgements, and a successful write only reaches the local socket buffer. So each batch has its
//! own connection: the sender closes its side, and the receiver closes the other once it has read everything. A
//! receiver that closes with unread data resets the connection, and a cut ends in a timeout.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use shoal_http::client::Trust;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::destination::{Protocol, Receipt, Retry};
use crate::limits;
use crate::record::Record;
use crate::settings::SyslogUrl;

/// Shoal has no private enterprise number, and uses the example number of RFC 5612.
const ELEMENT: &str = "shoal@32473";

/// The client of a syslog receiver.
#[derive(Debug)]
pub struct Syslog {
    url: SyslogUrl,
    tls: Arc<rustls::ClientConfig>,
}

impl Syslog {
    pub fn new(url: &SyslogUrl, trust: Trust) -> Result<Syslog, String> {
        let mut tls = trust.config()?;
        // An OpenSSL server that verifies clients fails a resumed handshake, unless it has set a session id context.
        tls.resumption = rustls::client::Resumption::disabled();
        Ok(Syslog {
            url: url.clone(),
            tls: Arc::new(tls),
        })
    }

    async fn deliver(&self, body: &[u8]) -> io::Result<()> {
        let began = Instant::now();
        let mut socket = timeout(limits::CONNECT, TcpStream::connect(&self.url.address)).await??;
        let settle = limits::SYSLOG_SETTLE + began.elapsed();
        let sent = if self.url.is_tls {
            let connector = TlsConnector::from(Arc::clone(&self.tls));
            let handshake = connector.connect(self.url.name.clone(), &mut socket);
            exchange(timeout(limits::CONNECT, handshake).await??, body, settle).await
        } else {
            exchange(&mut socket, body, settle).await
        };
        if sent.is_err() {
            // Otherwise the kernel would deliver the rest after a cut, out of order.
            rustix::net::sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
        }
        sent
    }
}

/// Writes a batch, and waits for the receiver to close in response.
pub async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    body: &[u8],
    settle: Duration,
) -> io::Result<()> {
    for part in body.chunks(limits::SYSLOG_BYTES) {
        timeout(limits::STALL, stream.write_all(part)).await??;
    }
    timeout(limits::STALL, stream.flush()).await??;
    // A receiver at its connection limit accepts and closes at once, which must not count as a confirmation.
    if let Ok(early) = timeout(settle, closed(&mut stream)).await {
        return early.and(Err(io::Error::other("the receiver closed the connection")));
    }
    timeout(limits::STALL, stream.shutdown()).await??;
    timeout(limits::STALL, closed(&mut stream)).await?
}

async fn closed(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    match stream.read_u8().await {
        // This includes a TLS receiver that omits its close_notify.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(io::Error::other(
            "the receiver does not speak syslog, or expects tls://",
        )),
    }
}

impl Protocol for Syslog {
    fn encode(records: &[Record]) -> Vec<u8> {
        let mut body = String::new();
        for record in records {
            let header = header(record);
            for line in &record.lines {
                let line = escape_controls(line);
                let mut rest = line.as_str();
                while !rest.is_empty() {
                    let length = rest.floor_char_boundary(limits::SYSLOG_BYTES - header.len());
                    body.extend([
                        &(header.len() + length).to_string(),
                        " ",
                        &header,
                        &rest[..length],
                    ]);
                    rest = &rest[length..];
                }
            }
        }
        body.into_bytes()
    }

    async fn send(&self, body: Vec<u8>) -> Result<Receipt, Retry> {
        let sent = self.deliver(&body).await;
        sent.map_err(|error| format!("{}: {error}", self.url.address))?;
        Ok(Receipt::default())
    }
}

/// Everything before the text of a message.
fn header(record: &Record) -> String {
    let stream = record.label("stream");
    // The facility is `user`, and the severity `err` or `info`.
    let priority = if stream == "stderr" { 11 } else { 14 };
    let time = jiff::Timestamp::from_microsecond(record.time.wall / 1000).unwrap_or_default();
    let mut header = format!(
        "<{priority}>1 {time:.6} {} {} {} {} [{ELEMENT}",
        field(record.label("node"), 255),
        field(record.workload(), 48),
        field(record.label("task"), 128),
        field(stream, 32),
    );
    for (name, value) in &record.labels {
        header.extend([" ", name, "=\""]);
        let end = header.len() + limits::LABEL_BYTES;
        for character in escape_controls(value).chars() {
            if header.len() >= end {
                break;
            }
            header.extend(matches!(character, '"' | '\\' | ']').then_some('\\'));
            header.push(character);
        }
        header.push('"');
    }
    header + "] "
}

/// A header field. Receivers build file names from these, so it has no slash and no leading dot.
fn field(value: &str, most: usize) -> String {
    let plain = |c: char| {
        if c.is_ascii_alphanumeric() || "-.".contains(c) {
            c
        } else {
            '_'
        }
    };
    match value.trim_start_matches('.') {
        "" => "-".to_owned(),
        value => value.chars().take(most).map(plain).collect(),
    }
}

/// Writes control characters in octal as rsyslog does, because a relay may treat them as the end of a message.
fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_control() && character != '\t' {
            true => escaped.push_str(&format!("#{:03o}", u32::from(character))),
            false => escaped.push(character),
        }
    }
    escaped
}
