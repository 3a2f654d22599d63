//! The command line's HTTP client: one blocking request per connection, the first address that
//! answers wins.
//!
//! What deliberately does not live here: retries (a command that failed says so), redirects (every
//! master answers every call), keep-alive.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use shoal_api::agent::HostPort;
use shoal_auth::credentials::Credential;
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_host::progress::Sign;

use crate::limits;
use crate::stream::{Chunks, Stream, TcpEvents, chunk_size, malformed, read_line};

/// As whom this process calls.
static SPEAKER: OnceLock<Credential> = OnceLock::new();

/// Lets every client of this process prove who it is; the first word counts.
pub fn speak_as(credential: Credential) {
    let _first = SPEAKER.set(credential);
}

/// The principal that this process proves to be.
pub fn speaker() -> Option<&'static str> {
    SPEAKER.get().map(Credential::principal)
}

/// An answer of the API.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// Names in lower case.
    pub headers: Vec<(String, String)>,
    /// At most [`limits::CLIENT_BODY_BYTES`].
    pub body: Vec<u8>,
}

impl Answer {
    /// The value of a header, by its lower-case name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(have, _)| have == name)
            .map(|(_, value)| value.as_str())
    }
}

/// The body of our own errors.
#[derive(Debug, Deserialize)]
struct Problem {
    error: String,
    #[serde(default)]
    detail: String,
    #[serde(default)]
    hint: String,
}

/// What every error of a master that cannot answer says, in whichever form the rest of it is.
#[derive(Debug, Deserialize)]
struct Unavailable {
    #[serde(default)]
    unchanged: bool,
}

/// Speaks to the API at a list of addresses.
#[derive(Clone, Debug)]
pub struct Client {
    addresses: Vec<HostPort>,
    /// Which of them answered last: it is asked first the next time, so that one that stands still holds up a
    /// command once.
    answered: Arc<AtomicUsize>,
    /// How long it waits for more of an answer.
    patience: Duration,
    /// As whom it calls, if it says so.
    speaker: Option<&'static Credential>,
}

impl Client {
    /// From the text of `--addr`.
    ///
    /// # Errors
    /// [`Exit::Usage`] if the text is no list of addresses.
    pub fn new(list: &str) -> Result<Client, Failure> {
        let mut addresses = Vec::new();
        for part in list.split(',').map(str::trim).filter(|p| !p.is_empty()) {
            let bare = part.strip_prefix("http://").unwrap_or(part);
            let address = parse_host_port(bare.trim_end_matches('/'))
                .map_err(|why| Failure::new(Exit::Usage, format!("--addr: {why}"), ""))?;
            addresses.push(address);
        }
        if addresses.is_empty() {
            return Err(Failure::new(
                Exit::Usage,
                "--addr is empty",
                "name the API of a master as HOST:PORT, or leave --addr and SHOAL_ADDR unset",
            ));
        }
        Ok(Client {
            addresses,
            answered: Arc::default(),
            patience: limits::CLIENT_READ,
            speaker: SPEAKER.get(),
        })
    }

    /// Of somebody who is no node of ours, and must not learn who calls.
    ///
    /// # Errors
    /// [`Exit::Usage`] if the text is no list of addresses.
    pub fn of_stranger(list: &str) -> Result<Client, Failure> {
        Ok(Client {
            speaker: None,
            ..Client::new(list)?
        })
    }

    /// Of one address, for somebody who must not wait long.
    pub fn impatient(address: HostPort, patience: Duration) -> Client {
        Client {
            addresses: vec![address],
            answered: Arc::default(),
            patience,
            speaker: SPEAKER.get(),
        }
    }

    /// Whom it asks.
    pub fn addresses(&self) -> &[HostPort] {
        &self.addresses
    }

    /// Whom it asks, in turn, with their places in the list.
    fn turns(&self) -> impl Iterator<Item = (usize, &HostPort)> {
        let first = self.answered.load(Ordering::Relaxed);
        let all = self.addresses.iter().enumerate();
        all.clone().skip(first).chain(all.take(first))
    }

    /// Asks, and expects JSON with a status of success.
    ///
    /// # Errors
    /// What the API says, as a [`Failure`].
    pub fn get(&self, path: &str) -> Result<Value, Failure> {
        let answer = self.request("GET", path, None)?;
        parse_json(&expect_success(answer)?)
    }

    /// Sends JSON, and expects JSON or nothing with a status of success.
    ///
    /// # Errors
    /// What the API says, as a [`Failure`].
    pub fn post(&self, path: &str, body: &Value) -> Result<Value, Failure> {
        self.send("POST", path, Some(body))
    }

    /// Sends JSON or nothing by any method, and expects JSON or nothing with a status of success.
    ///
    /// # Errors
    /// What the API says, as a [`Failure`].
    pub fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let answer = expect_success(self.request(method, path, body)?)?;
        if answer.body.is_empty() {
            return Ok(Value::Null);
        }
        parse_json(&answer)
    }

    /// Changes something by a deployment of Marathon's API, and gives its id and version: in what was written to a pod
    /// the id is a header only.
    ///
    /// # Errors
    /// What the API says, as a [`Failure`].
    pub fn deploy(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let answer = expect_success(self.request(method, path, body)?)?;
        let said: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let deployment = answer.header("marathon-deployment-id");
        let unchanged = answer.header("shoal-unchanged").is_some();
        Ok(
            json!({ "deploymentId": deployment, "version": said["version"], "unchanged": unchanged }),
        )
    }

    /// Asks, and expects bytes with a status of success.
    ///
    /// # Errors
    /// What the API says, as a [`Failure`].
    pub fn get_raw(&self, path: &str) -> Result<Answer, Failure> {
        expect_success(self.request("GET", path, None)?)
    }

    /// Sends a body as it is to the first address, with these headers; any status is an answer.
    ///
    /// # Errors
    /// No answer, as a [`Failure`].
    pub fn pass_on(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Answer, Failure> {
        let address = self.addresses.first().expect("a client has an address");
        let mut head = format!("POST {path} HTTP/1.1\r\n");
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        self.call(address, &head, body, self.patience)
            .map_err(|sent| Failure::new(Exit::NoMaster, format!("{address}: {}", sent.error), ""))
    }

    /// Opens a stream of events at the first address that gives one.
    ///
    /// # Errors
    /// What the API says, as a [`Failure`].
    pub fn follow(&self, path: &str, seen: Option<&str>) -> Result<TcpEvents, Failure> {
        let seen = seen.map(|id| format!("Last-Event-ID: {id}\r\n"));
        let head = format!("GET {path} HTTP/1.1\r\n{}", seen.unwrap_or_default());
        self.open(&head).map(Stream::new)
    }

    /// Asks for a stream of bytes, and writes it as it comes. `progress` is told how many bytes are
    /// written.
    ///
    /// # Errors
    /// What the API says, or that the stream broke off; then part of it may be written.
    pub fn download(
        &self,
        path: &str,
        out: &mut impl Write,
        mut progress: impl FnMut(u64),
    ) -> Result<(), Failure> {
        let (reader, answer) = self.begin(&format!("GET {path} HTTP/1.1\r\n"), &[], 200)?;
        let length = answer.header("content-length");
        let length: Option<u64> = length.and_then(|length| length.parse().ok());
        let mut body: Box<dyn Read> = match length {
            Some(length) => Box::new(reader.take(length)),
            None => Box::new(Chunks::new(reader)),
        };
        let broke = |error: io::Error| {
            Failure::new(
                Exit::Failed,
                format!("the stream broke off: {error}"),
                "try again",
            )
        };
        let (mut written, mut piece) = (0, vec![0; 64 * 1024]);
        loop {
            let count = body.read(&mut piece).map_err(broke)?;
            if count == 0 {
                return match length.is_some_and(|length| written < length) {
                    true => Err(broke(io::ErrorKind::UnexpectedEof.into())),
                    false => Ok(()),
                };
            }
            out.write_all(&piece[..count]).map_err(|error| {
                Failure::new(Exit::Failed, format!("cannot write: {error}"), "")
            })?;
            written += count as u64;
            progress(written);
        }
    }

    /// Opens a chunked response body for reading.
    ///
    /// # Errors
    /// What the API says, as a [`Failure`].
    pub fn stream(&self, path: &str) -> Result<impl Read + use<>, Failure> {
        self.open(&format!("GET {path} HTTP/1.1\r\n"))
            .map(Chunks::new)
    }

    /// Whether anybody is at an address, looked at only where another one could answer instead: a machine that
    /// stands still takes connections and requests, and a change that was sent must not be sent elsewhere.
    fn look_for(&self, address: &HostPort) -> io::Result<()> {
        if self.addresses.len() < 2 {
            return Ok(());
        }
        let patience = limits::CLIENT_LOOK.min(self.patience);
        let looked = self.call(address, "GET /health HTTP/1.1\r\n", &[], patience);
        looked.map(drop).map_err(|unanswered| unanswered.error)
    }

    /// Makes a connection to the first address that answers one of another protocol; with what was read of it.
    ///
    /// # Errors
    /// What the API says, as a [`Failure`].
    pub fn upgrade(
        &self,
        path: &str,
        body: &Value,
        protocol: &str,
    ) -> Result<(TcpStream, Vec<u8>), Failure> {
        let head = format!("POST {path} HTTP/1.1\r\nUpgrade: {protocol}\r\n");
        let body = body.to_string();
        let (reader, _) = self.begin(&head, body.as_bytes(), 101)?;
        let read = reader.buffer().to_vec();
        Ok((reader.into_inner(), read))
    }

    /// The body of the first address that gives one, a stream in chunks.
    fn open(&self, head: &str) -> Result<BufReader<TcpStream>, Failure> {
        self.begin(head, &[], 200).map(|(reader, _)| reader)
    }

    /// The first address that answers with that status. What was sent and may have begun something is sent to no other.
    fn begin(
        &self,
        head: &str,
        body: &[u8],
        wanted: u16,
    ) -> Result<(BufReader<TcpStream>, Answer), Failure> {
        let mut silent = Vec::new();
        let mut unavailable = None;
        let reads = head.starts_with("GET ");
        for (place, address) in self.turns() {
            if let Err(error) = self.look_for(address) {
                silent.push(format!("{address}: {error}"));
                continue;
            }
            let _sign = Sign::of(format!("waits for {address}"));
            let open = self.ask(address, head, body, self.patience);
            let open = open.and_then(|mut reader| match read_head(&mut reader) {
                Ok(answer) => Ok((answer, reader)),
                Err(error) => Err(Unanswered {
                    error: impatience(error, self.patience),
                    maybe_done: true,
                }),
            });
            match open {
                Ok((answer, reader)) if answer.status == wanted => {
                    self.answered.store(place, Ordering::Relaxed);
                    return Ok((reader, answer));
                }
                Ok((mut answer, mut reader)) => {
                    answer.body = read_body(&mut reader, &answer).unwrap_or_default();
                    if answer.status != 503 || !(reads || unchanged(&answer)) {
                        return Err(failure_of(&answer));
                    }
                    unavailable = Some(failure_of(&answer));
                }
                Err(sent) if sent.maybe_done && !reads => {
                    return Err(unsure(address, &sent.error));
                }
                Err(sent) => silent.push(format!("{address}: {}", sent.error)),
            }
        }
        Err(unavailable.unwrap_or_else(|| unreachable_masters(&silent)))
    }

    /// One request to the first address that answers. One that cannot answer now is passed over,
    /// unless the request may have changed something there.
    fn request(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Answer, Failure> {
        let head = format!("{method} {path} HTTP/1.1\r\n");
        let body = body.map(Value::to_string).unwrap_or_default();
        let mut silent = Vec::new();
        let mut leaderless = None;
        for (place, address) in self.turns() {
            if let Err(error) = self.look_for(address) {
                silent.push(format!("{address}: {error}"));
                continue;
            }
            let _sign = Sign::of(format!("waits for {address}"));
            match self.call(address, &head, body.as_bytes(), self.patience) {
                Ok(answer) if answer.status == 503 && (method == "GET" || unchanged(&answer)) => {
                    leaderless = Some(answer);
                }
                Ok(answer) => {
                    self.answered.store(place, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(sent) if sent.maybe_done && method != "GET" => {
                    return Err(unsure(address, &sent.error));
                }
                Err(sent) => silent.push(format!("{address}: {}", sent.error)),
            }
        }
        match leaderless {
            Some(answer) => Ok(answer),
            None => Err(unreachable_masters(&silent)),
        }
    }

    /// Sends a request; what is read from the result is the answer.
    fn ask(
        &self,
        address: &HostPort,
        head: &str,
        body: &[u8],
        patience: Duration,
    ) -> Result<BufReader<TcpStream>, Unanswered> {
        let unsent = |error| Unanswered {
            error,
            maybe_done: false,
        };
        let mut stream = connect(address, patience).map_err(unsent)?;
        let speaker = self.speaker;
        let speaker = speaker.map(|it| format!("Authorization: {}\r\n", it.header()));
        let speaker = speaker.unwrap_or_default();
        let connection = match head.contains("\r\nUpgrade: ") {
            true => "upgrade",
            false => "close",
        };
        let head = format!(
            "{head}{speaker}Host: {address}\r\nConnection: {connection}\r\nAccept: */*\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        let request = [head.as_bytes(), body].concat();
        let sent = |error| Unanswered {
            error,
            maybe_done: true,
        };
        stream.write_all(&request).map_err(sent)?;
        Ok(BufReader::new(stream))
    }

    /// Sends a request, and reads all of the answer.
    fn call(
        &self,
        address: &HostPort,
        head: &str,
        body: &[u8],
        patience: Duration,
    ) -> Result<Answer, Unanswered> {
        let mut reader = self.ask(address, head, body, patience)?;
        read_answer(&mut reader).map_err(|error| Unanswered {
            error: impatience(error, patience),
            maybe_done: true,
        })
    }
}

/// A request that may have been carried out, and was not answered.
fn unsure(address: &HostPort, error: &io::Error) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("{address} took the request and did not answer: {error}"),
        "it may have been carried out: look before you try again",
    )
}

/// The kernel's words for the end of its patience mean something else to people.
fn impatience(error: io::Error, patience: Duration) -> io::Error {
    match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            let why = format!("no answer within {} s", patience.as_secs());
            io::Error::new(io::ErrorKind::TimedOut, why)
        }
        _ => error,
    }
}

/// How an error begins if nobody answers.
pub const UNREACHABLE: &str = "no master can be reached";

fn unreachable_masters(silent: &[String]) -> Failure {
    Failure::new(
        Exit::NoMaster,
        format!("{UNREACHABLE} ({})", silent.join("; ")),
        "name the API of a running master by --addr HOST:PORT or SHOAL_ADDR; \
         `shoal dev` starts a cluster",
    )
}

/// Whether an answer says that it changed nothing.
fn unchanged(answer: &Answer) -> bool {
    serde_json::from_slice::<Unavailable>(&answer.body).is_ok_and(|answer| answer.unchanged)
}

/// Turns a status of failure into the exit code that belongs to it.
fn expect_success(answer: Answer) -> Result<Answer, Failure> {
    match answer.status {
        200..300 => Ok(answer),
        _ => Err(failure_of(&answer)),
    }
}

/// What a status of failure means to the caller.
fn failure_of(answer: &Answer) -> Failure {
    let exit = match answer.status {
        404 => Exit::NotFound,
        503 => Exit::NoMaster,
        400 => Exit::Usage,
        _ => Exit::Failed,
    };
    let (error, hint) = match serde_json::from_slice::<Problem>(&answer.body) {
        Ok(problem) if problem.detail.is_empty() => (problem.error, problem.hint),
        Ok(problem) => (
            format!("{}: {}", problem.error, problem.detail),
            problem.hint,
        ),
        Err(_) => {
            if let Some(told) = of_marathon(&answer.body) {
                // Source: Chronos, facts 1: it says so of whatever makes no sense to it.
                let plain =
                    told.strip_prefix("java.lang.IllegalArgumentException: requirement failed: ");
                let told = plain.map_or_else(|| told.clone(), str::to_owned);
                let is_unknown = told.starts_with("Job '") && told.ends_with("' not found");
                let exit = if is_unknown { Exit::NotFound } else { exit };
                return Failure::new(exit, told, "");
            }
            let text = String::from_utf8_lossy(&answer.body);
            let text: String = text.chars().take(500).collect();
            (
                format!("the API answered {}: {}", answer.status, text.trim()),
                String::new(),
            )
        }
    };
    Failure::new(exit, error, hint)
}

/// What Marathon's API says, with all that is wrong by its place.
pub fn of_marathon(body: &[u8]) -> Option<String> {
    let document: Value = serde_json::from_slice(body).ok()?;
    let mut told = document.get("message")?.as_str()?.to_owned();
    match &document["details"] {
        Value::String(detail) => told += &format!(": {detail}"),
        Value::Array(details) => {
            for detail in details {
                let errors = detail["errors"].as_array().into_iter().flatten();
                let errors: Vec<&str> = errors.filter_map(Value::as_str).collect();
                let path = detail["path"].as_str().unwrap_or_default();
                told += &format!("; {path}: {}", errors.join(", "));
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => {}
    }
    Some(told)
}

fn parse_json(answer: &Answer) -> Result<Value, Failure> {
    serde_json::from_slice(&answer.body).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format!("the API's answer is not JSON: {error}"),
            "is that the right address?",
        )
    })
}

/// A request that got no answer.
struct Unanswered {
    error: io::Error,
    /// Whether the other side may have acted on it.
    maybe_done: bool,
}

fn connect(address: &HostPort, patience: Duration) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for candidate in (&*address.host, address.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&candidate, limits::CLIENT_CONNECT) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                stream.set_read_timeout(Some(patience))?;
                stream.set_write_timeout(Some(patience))?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn read_answer(reader: &mut impl BufRead) -> io::Result<Answer> {
    let mut answer = read_head(reader)?;
    answer.body = read_body(reader, &answer)?;
    Ok(answer)
}

/// An answer whose body has not been read.
fn read_head(reader: &mut impl BufRead) -> io::Result<Answer> {
    let first = read_line(reader)?;
    let status = first
        .strip_prefix("HTTP/1.")
        .and_then(|rest| rest.get(2..5))
        .and_then(|code| code.parse().ok())
        .ok_or_else(|| malformed("the answer is not HTTP"))?;
    let mut headers = Vec::new();
    loop {
        let line = read_line(reader)?;
        if line.is_empty() {
            break;
        }
        if headers.len() >= limits::HTTP_HEADERS {
            return Err(malformed("the answer has too many headers"));
        }
        let (name, value) = line
            .split_once(':')
            .ok_or_else(|| malformed("a header of the answer has no colon"))?;
        headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
    }
    Ok(Answer {
        status,
        headers,
        body: Vec::new(),
    })
}

fn read_body(reader: &mut impl BufRead, answer: &Answer) -> io::Result<Vec<u8>> {
    let chunked = answer
        .header("transfer-encoding")
        .is_some_and(|value| value.eq_ignore_ascii_case("chunked"));
    if chunked {
        return read_chunks(reader);
    }
    let mut body = Vec::new();
    match answer.header("content-length") {
        Some(length) => {
            let length: u64 = length
                .parse()
                .map_err(|_| malformed("the answer's Content-Length is no number"))?;
            check_size(length)?;
            reader.take(length).read_to_end(&mut body)?;
            if body.len() as u64 != length {
                return Err(malformed("the answer is cut off"));
            }
        }
        None => {
            reader
                .take(limits::CLIENT_BODY_BYTES + 1)
                .read_to_end(&mut body)?;
            check_size(body.len() as u64)?;
        }
    }
    Ok(body)
}

fn check_size(bytes: u64) -> io::Result<()> {
    if bytes > limits::CLIENT_BODY_BYTES {
        return Err(malformed("the answer is too large"));
    }
    Ok(())
}

fn read_chunks(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let size = chunk_size(&read_line(reader)?)?;
        if size == 0 {
            while !read_line(reader)?.is_empty() {}
            return Ok(body);
        }
        check_size(size.saturating_add(body.len() as u64))?;
        let before = body.len();
        reader.take(size).read_to_end(&mut body)?;
        if (body.len() - before) as u64 != size {
            return Err(malformed("the answer is cut off"));
        }
        if !read_line(reader)?.is_empty() {
            return Err(malformed("a chunk of the answer is longer than it says"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> io::Result<Answer> {
        read_answer(&mut BufReader::new(text.as_bytes()))
    }

    #[test]
    fn bodies_of_all_three_kinds_are_read() {
        for text in [
            "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
            "HTTP/1.1 200 OK\r\n\r\nhello",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3;x\r\nllo\r\n0\r\n\r\n",
        ] {
            let answer = read(text).unwrap();
            assert_eq!((answer.status, answer.body), (200, b"hello".to_vec()));
        }
    }

    #[test]
    fn a_bad_answer_is_an_error() {
        for text in [
            "",
            "SSH-2.0\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello",
            "HTTP/1.1 200 OK\r\nContent-Length: 99999999999999\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhello\r\n0\r\n\r\n",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    /// Hears one request, and closes the connection without an answer.
    fn deaf() -> (String, std::thread::JoinHandle<String>) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let heard = std::thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            let mut reader = BufReader::new(stream);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                reader.read_line(&mut head).unwrap();
            }
            head
        });
        (address, heard)
    }

    #[test]
    fn a_stranger_does_not_learn_who_calls() {
        let credential = r#"{ "principal": "ops", "secret": "hush" }"#;
        let credential: Credential = serde_json::from_str(credential).unwrap();
        let (address, heard) = deaf();
        let own = Client {
            speaker: Some(Box::leak(Box::new(credential))),
            ..Client::new(&address).unwrap()
        };
        assert!(own.get("/").is_err());
        assert!(heard.join().unwrap().contains("Authorization: Basic "));
        let (address, heard) = deaf();
        assert!(Client::of_stranger(&address).unwrap().get("/").is_err());
        assert!(!heard.join().unwrap().contains("Authorization"));
    }

    #[test]
    fn what_may_have_begun_is_begun_nowhere_else() {
        let (first, heard) = deaf();
        let client = Client::new(&first).unwrap();
        let refused = client.upgrade("/exec", &Value::Null, "x").unwrap_err();
        assert!(refused.error.contains("did not answer"), "{refused}");
        assert!(heard.join().unwrap().starts_with("POST /exec "));
    }

    #[test]
    fn our_errors_keep_their_hint() {
        let failure = expect_success(Answer {
            status: 404,
            headers: Vec::new(),
            body: br#"{"error":"task 'x' does not exist","detail":"","hint":"shoal ps"}"#.to_vec(),
        })
        .unwrap_err();
        assert_eq!(failure.exit, Exit::NotFound);
        assert_eq!(
            failure.to_string(),
            "task 'x' does not exist\nhint: shoal ps"
        );
    }
}
