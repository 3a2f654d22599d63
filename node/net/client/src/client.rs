//! The blocking API client. It tries a list of addresses in turn, and the first one that answers wins.
//!
//! It does not retry a failed command, follow redirects (every master answers every call) or use a proxy.

use std::convert::Infallible;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use shoal_api::agent::HostPort;
use shoal_auth::credentials::Credential;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_host::progress::Sign;
use shoal_http::client::Response;
pub use shoal_http::client::Upgraded;

use crate::access::{Access, Secret};
use crate::context::Context;
use crate::stream::Stream;
use crate::transport::{self, Body, Endpoint, Request, Scheme, Unanswered};
use crate::{compat, limits};

/// The credential with which this process authenticates.
static SPEAKER: OnceLock<Credential> = OnceLock::new();

/// Sets the credential for all clients of this process. Only the first call has an effect.
pub fn speak_as(credential: Credential) {
    let _first = SPEAKER.set(credential);
}

/// The principal as which this process authenticates.
pub fn speaker() -> Option<&'static str> {
    SPEAKER.get().map(Credential::principal)
}

pub(crate) fn credential() -> Option<Secret> {
    SPEAKER.get().map(Secret::credential)
}

/// A complete response of the API.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// At most [`limits::CLIENT_BODY_BYTES`].
    pub body: Vec<u8>,
}

impl Answer {
    /// The JSON body of a successful response.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn into_json(self) -> Result<Value, Failure> {
        parse_json(&expect_success(self)?)
    }

    /// The value of a header, by its lower-case name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(have, _)| have == name)
            .map(|(_, value)| value.as_str())
    }
}

/// The body of an error of the native API.
#[derive(Debug, Deserialize)]
struct Problem {
    code: Option<String>,
    error: String,
    #[serde(default)]
    detail: String,
    #[serde(default)]
    hint: String,
    #[serde(default)]
    accept: Vec<String>,
}

/// The field that every error of an unavailable master has, whatever the rest of its format.
#[derive(Debug, Deserialize)]
struct Unavailable {
    #[serde(default)]
    unchanged: bool,
}

/// An API client for a list of addresses.
#[derive(Clone, Debug)]
pub struct Client {
    addresses: Vec<Endpoint>,
    /// The index of the address that responded last. It is tried first, so that an unresponsive one
    /// delays a command only once.
    answered: Arc<AtomicUsize>,
    /// The read timeout.
    patience: Duration,
    access: Arc<Access>,
    /// The encoded query parameters that every change carries.
    confirmations: Vec<String>,
}

/// Parses the text of `--addr`.
pub(crate) fn endpoints(list: &str) -> Result<Vec<Endpoint>, Failure> {
    // `unix:5050` is a host with a port.
    if let Some(data) = list
        .strip_prefix("unix:")
        .filter(|it| !it.starts_with(|c: char| c.is_ascii_digit()))
    {
        return Ok(vec![Endpoint::socket(data)]);
    }
    let mut addresses = Vec::new();
    for part in list.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let address = Endpoint::parse(part)
            .map_err(|why| Failure::new(Exit::Usage, format!("--addr: {why}"), ""))?;
        addresses.push(address);
    }
    if addresses.is_empty() {
        return Err(Failure::new(
            Exit::Usage,
            "--addr is empty",
            "pass a master's address as HOST:PORT, or unset --addr and SHOAL_ADDR",
        ));
    }
    Ok(addresses)
}

impl Client {
    /// For a list of addresses, with this process's credential and without a context. Commands get their client from
    /// `Target::client`.
    ///
    /// # Errors
    /// [`Exit::Usage`] if the list of addresses is invalid.
    pub fn new(list: &str) -> Result<Client, Failure> {
        let access = Access {
            login: credential(),
            ..Access::default()
        };
        Ok(Client::with(endpoints(list)?, access))
    }

    /// A client without credentials, for a server that is not a Shoal node.
    ///
    /// # Errors
    /// [`Exit::Usage`] if the list of addresses is invalid.
    pub fn of_stranger(list: &str) -> Result<Client, Failure> {
        Ok(Client::with(endpoints(list)?, Access::default()))
    }

    pub(crate) fn with(addresses: Vec<Endpoint>, access: Access) -> Client {
        Client {
            addresses,
            answered: Arc::default(),
            patience: limits::CLIENT_READ,
            access: Arc::new(access),
            confirmations: Vec::new(),
        }
    }

    /// A client for another node of the same cluster, with this timeout. It uses TLS if the nodes do.
    pub fn sibling(&self, address: HostPort, patience: Duration) -> Client {
        let scheme = match self.uses_tls() && !self.is_behind_proxy() {
            true => Scheme::Https,
            false => Scheme::Implicit,
        };
        self.only(
            Endpoint {
                address,
                scheme,
                data: None,
            },
            patience,
        )
    }

    /// A client that also tries these nodes of the same cluster, with this timeout.
    pub fn widened(
        &self,
        addresses: impl IntoIterator<Item = HostPort>,
        patience: Duration,
    ) -> Client {
        let mut wide = Client {
            patience,
            ..self.clone()
        };
        for address in addresses.into_iter().filter(|_| !self.is_behind_proxy()) {
            if wide.addresses.iter().all(|known| known.address != address) {
                wide.addresses
                    .extend(self.sibling(address, patience).addresses);
            }
        }
        wide.answered = Arc::default();
        wide
    }

    /// A client that also adds this query parameter, once for each value, to every request but a `GET`.
    pub fn confirming(
        &self,
        parameter: &str,
        values: impl IntoIterator<Item: AsRef<str>>,
    ) -> Client {
        let pair = |value: &str| format!("{parameter}={}", shoal_http::query::encode(value));
        let mut own = self.clone();
        own.confirmations
            .extend(values.into_iter().map(|it| pair(it.as_ref())));
        own
    }

    /// One client for each of its addresses, with this timeout.
    pub fn each(&self, patience: Duration) -> Vec<Client> {
        let one = |endpoint: &Endpoint| self.only(endpoint.clone(), patience);
        self.addresses.iter().map(one).collect()
    }

    fn only(&self, endpoint: Endpoint, patience: Duration) -> Client {
        Client {
            addresses: vec![endpoint],
            answered: Arc::default(),
            patience,
            access: Arc::clone(&self.access),
            confirmations: self.confirmations.clone(),
        }
    }

    /// A context with this client's addresses and CA, and another token.
    ///
    /// # Errors
    /// An address does not use TLS.
    pub fn context_for(&self, token: &str) -> Result<Context, Failure> {
        if self.addresses.iter().any(|it| it.scheme != Scheme::Https) {
            let error = "a context with a token needs https:// addresses";
            return Err(Failure::new(Exit::Usage, error, ""));
        }
        Ok(Context {
            addresses: self.addresses.iter().map(Endpoint::to_string).collect(),
            ca: self.access.ca(),
            token: Some(token.to_owned()),
            ..Context::default()
        })
    }

    /// Its first address, as `--addr` takes it.
    pub fn first_address(&self) -> String {
        self.addresses[0].to_string()
    }

    /// Whether it talks to the control socket of an agent.
    pub fn is_socket(&self) -> bool {
        self.addresses[0].data.is_some()
    }

    /// Whether all its requests reach the same node.
    pub fn has_one_address(&self) -> bool {
        self.addresses.len() == 1
    }

    /// Whether one of its addresses is reached over TLS.
    pub fn uses_tls(&self) -> bool {
        self.addresses.iter().any(|it| it.scheme == Scheme::Https)
    }

    /// Whether its TLS is that of a proxy, because it has no CA of a cluster to verify a node with.
    pub fn is_behind_proxy(&self) -> bool {
        self.uses_tls() && !self.access.has_cluster_ca()
    }

    /// The addresses in the order in which they are tried, each with its index.
    fn turns(&self) -> impl Iterator<Item = (usize, &Endpoint)> {
        let first = self.answered.load(Ordering::Relaxed);
        let all = self.addresses.iter().enumerate();
        all.clone().skip(first).chain(all.take(first))
    }

    /// Sends a `GET`, and returns the JSON body of a successful response.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn get(&self, path: &str) -> Result<Value, Failure> {
        self.request("GET", path, None)?.into_json()
    }

    /// Sends JSON with `POST`, and returns the body of a successful response, which may be empty.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn post(&self, path: &str, body: &Value) -> Result<Value, Failure> {
        self.send("POST", path, Some(body))
    }

    /// Like [`Client::post`], with any method and an optional body.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let answer = expect_success(self.request(method, path, body)?)?;
        if answer.body.is_empty() {
            return Ok(Value::Null);
        }
        parse_json(&answer)
    }

    /// Starts a deployment through Marathon's API, and returns its id and version. The id is read
    /// from a header, because the response for a pod has it only there.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn deploy(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let answer = expect_success(self.request(method, path, body)?)?;
        let said: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let deployment = answer.header("marathon-deployment-id");
        let unchanged = answer.header("shoal-unchanged").is_some();
        Ok(
            json!({ "deploymentId": deployment, "version": said["version"], "unchanged": unchanged }),
        )
    }

    /// Sends a `GET`, and returns a successful response without parsing it.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn get_raw(&self, path: &str) -> Result<Answer, Failure> {
        expect_success(self.request("GET", path, None)?)
    }

    /// Opens an event stream at the first address that serves it.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn follow(&self, path: &str, seen: Option<&str>) -> Result<Stream<Body>, Failure> {
        let mut request = Request::new("GET", path, "");
        request
            .headers
            .extend(seen.map(|id| ("last-event-id", id.to_owned())));
        Ok(Stream::new(Body::new(self.begin(request, 200)?)))
    }

    /// Streams a response body to `out`, and calls `progress` with the number of bytes written.
    ///
    /// # Errors
    /// The API's error, or the stream broke. Part of the body may have been written.
    pub fn download(
        &self,
        path: &str,
        out: &mut impl Write,
        mut progress: impl FnMut(u64),
    ) -> Result<(), Failure> {
        let mut body = self.stream(path)?;
        let broke = |error: io::Error| {
            Failure::new(
                Exit::Failed,
                format!("the stream was interrupted: {error}"),
                "try again",
            )
        };
        let (mut written, mut piece) = (0, vec![0; 64 * 1024]);
        loop {
            let count = body.read(&mut piece).map_err(broke)?;
            if count == 0 {
                return Ok(());
            }
            out.write_all(&piece[..count]).map_err(|error| {
                Failure::new(Exit::Failed, format!("cannot write: {error}"), "")
            })?;
            written += count as u64;
            progress(written);
        }
    }

    /// Opens a response body for reading.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn stream(&self, path: &str) -> Result<impl Read + use<>, Failure> {
        self.begin(Request::new("GET", path, ""), 200)
            .map(Body::new)
    }

    /// Sends JSON, and opens the response body for reading.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn post_stream(&self, path: &str, body: &Value) -> Result<Body, Failure> {
        let request = Request::new("POST", path, body.to_string());
        self.begin(request, 200).map(Body::new)
    }

    /// Sends one request to its first address, and returns a response of any status with its body unread.
    ///
    /// # Errors
    /// There is no response. The server may have acted on the request.
    pub fn send_once(
        &self,
        method: &str,
        path: &str,
        headers: Vec<(&str, String)>,
        body: Vec<u8>,
    ) -> Result<Response, String> {
        let mut request = Request::new(method, path, body);
        request.headers = headers;
        let sent = self
            .access
            .send(&self.addresses[0], &request, self.patience);
        sent.map(|(response, _)| response).map_err(|it| it.why)
    }

    /// Streams a tar archive, and expects JSON with a status of success.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn put_archive(
        &self,
        path: &str,
        source: impl Read + Send + 'static,
    ) -> Result<Value, Failure> {
        let mut request = Request::new("PUT", path, "");
        request.archive = Some(shoal_http::client::Upload::new(source));
        let Err::<Infallible, _>(answer) =
            self.exchange(request, |response| self.read(response).map(Err))?;
        parse_json(&expect_success(answer)?)
    }

    /// Switches a connection to another protocol.
    ///
    /// # Errors
    /// The API's error, as a [`Failure`].
    pub fn upgrade(&self, path: &str, body: &Value, protocol: &str) -> Result<Upgraded, Failure> {
        let mut request = Request::new("POST", path, body.to_string());
        request.headers = vec![
            ("connection", "upgrade".to_owned()),
            ("upgrade", protocol.to_owned()),
        ];
        transport::upgrade(self.begin(request, 101)?)
            .map_err(|error| Failure::new(Exit::Failed, error.to_string(), ""))
    }

    /// A response of the wanted status, with its body unread.
    fn begin(&self, request: Request<'_>, wanted: u16) -> Result<Response, Failure> {
        let outcome = self.exchange(request, |response| match response.status() == wanted {
            true => Ok(Ok(response)),
            false => self.read(response).map(Err),
        })?;
        outcome.map_err(|answer| failure_of(&answer))
    }

    /// A whole response of any status.
    ///
    /// # Errors
    /// No master answers, or the client has advice about a refused token.
    pub fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Answer, Failure> {
        let separator = if path.contains('?') { '&' } else { '?' };
        let confirmed = (method != "GET" && !self.confirmations.is_empty())
            .then(|| format!("{path}{separator}{}", self.confirmations.join("&")));
        let path = confirmed.as_deref().unwrap_or(path);
        let request = Request::new(method, path, body.map(Value::to_string).unwrap_or_default());
        let Err::<Infallible, _>(answer) =
            self.exchange(request, |response| self.read(response).map(Err))?;
        Ok(answer)
    }

    /// Sends a request to one address after the other. `receive` takes a response or reads it into an [`Answer`].
    /// An address that cannot answer is skipped, unless the request may have changed something there.
    fn exchange<T>(
        &self,
        request: Request<'_>,
        receive: impl Fn(Response) -> Result<Result<T, Answer>, Unanswered>,
    ) -> Result<Result<T, Answer>, Failure> {
        if request.is_ambiguous() {
            let why = format!("cannot request {:?}", request.path);
            let hint =
                "write the name without `.` or `..` segments, backslashes and control characters";
            return Err(Failure::new(Exit::Usage, why, hint));
        }
        let reads = request.method == "GET";
        let (mut silent, mut leaderless) = (Vec::new(), None);
        for (place, address) in self.turns() {
            if let Err(failed) = self.probe(address) {
                silent.push((address, failed));
                continue;
            }
            let _sign = Sign::of(format!("waiting for {address}"));
            let mut advice = None;
            let sent = self.access.send(address, &request, self.patience);
            let response = sent.and_then(|(response, about_token)| {
                advice = about_token;
                past_gateway(response)
            });
            match response.and_then(&receive) {
                Ok(Err(answer)) if advice.is_some() => {
                    return Err(advised(&answer, advice.unwrap_or_default()));
                }
                Ok(Err(answer)) if answer.status == 503 && (reads || unchanged(&answer)) => {
                    leaderless = Some(Err(answer));
                }
                Ok(outcome) => {
                    self.answered.store(place, Ordering::Relaxed);
                    return Ok(outcome);
                }
                Err(failed) if failed.maybe_done && !reads => {
                    return Err(unsure(address, &failed.why));
                }
                Err(failed) => silent.push((address, failed)),
            }
        }
        leaderless.ok_or_else(|| self.unreachable_masters(&silent))
    }

    fn unreachable_masters(&self, silent: &[(&Endpoint, Unanswered)]) -> Failure {
        let causes = silent
            .iter()
            .map(|(address, it)| format!("{address}: {}", it.why));
        let causes = causes.collect::<Vec<_>>().join("; ");
        if self.is_socket() {
            let hint =
                "run the command as root, with the data directory of a running agent of a site";
            return Failure::new(
                Exit::NoMaster,
                format!("the control socket cannot be reached ({causes})"),
                hint,
            )
            .with_code(ErrorCode::Unreachable);
        }
        let known = silent.iter().find_map(|(_, failed)| failed.hint.clone());
        let context = self.access.context.as_ref();
        let hint = known.unwrap_or_else(|| match context.filter(|it| it.endpoints == self.addresses) {
            Some(context) => format!("these addresses are from context {}; --addr or --context selects another cluster; if the masters have moved, correct `addresses` in that context", context.label()),
            None => crate::contexts::no_master_hint(),
        });
        Failure::new(Exit::NoMaster, format!("{UNREACHABLE} ({causes})"), hint)
            .with_code(ErrorCode::Unreachable)
    }

    /// Checks that an address responds, if another one could be used instead. A frozen machine still accepts
    /// connections and requests, and a change that was sent must not be sent elsewhere.
    fn probe(&self, address: &Endpoint) -> Result<(), Unanswered> {
        if self.addresses.len() < 2 {
            return Ok(());
        }
        let patience = limits::CLIENT_LOOK.min(self.patience);
        let mut request = Request::new("GET", "/health", "");
        request.is_anonymous = true;
        let (response, _) = self.access.send(address, &request, patience)?;
        past_gateway(response).map(drop)
    }

    fn read(&self, response: Response) -> Result<Answer, Unanswered> {
        let headers = response.headers().iter().map(|(name, value)| {
            let value = String::from_utf8_lossy(value.as_bytes());
            (name.to_string(), value.into_owned())
        });
        Ok(Answer {
            status: response.status().as_u16(),
            headers: headers.collect(),
            body: transport::read(response, self.patience)?,
        })
    }
}

/// Treats a reverse proxy's own error page as no response from the master behind it.
fn past_gateway(response: Response) -> Result<Response, Unanswered> {
    let kind = response.headers().get("content-type");
    let is_page = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
    match response.status().as_u16() {
        502..=504 if is_page => Err(Unanswered {
            why: format!("a reverse proxy answered {}", response.status()),
            maybe_done: true,
            ..Unanswered::default()
        }),
        _ => Ok(response),
    }
}

/// The error for a request that got no response and may have taken effect.
fn unsure(address: &Endpoint, why: &str) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("{address} received the request but did not answer: {why}"),
        "the request may have been applied: check before you retry",
    )
    .with_code(ErrorCode::Unanswered)
}

/// The start of the error message when no address responds.
pub const UNREACHABLE: &str = "no master can be reached";

/// Whether a response states that the request changed nothing.
fn unchanged(answer: &Answer) -> bool {
    serde_json::from_slice::<Unavailable>(&answer.body).is_ok_and(|answer| answer.unchanged)
}

/// Converts an error status to a [`Failure`].
fn expect_success(answer: Answer) -> Result<Answer, Failure> {
    match answer.status {
        200..300 => Ok(answer),
        _ => Err(failure_of(&answer)),
    }
}

/// A refusal, with the client's advice about the token. For a 403, the server's hint names the missing permission.
fn advised(answer: &Answer, advice: String) -> Failure {
    let mut failure = failure_of(answer);
    failure.hint = match answer.status == 403 && !failure.hint.is_empty() {
        true => format!("{}; {advice}", failure.hint),
        false => advice,
    };
    failure
}

/// The [`Failure`] for an error response.
fn failure_of(answer: &Answer) -> Failure {
    let problem = serde_json::from_slice::<Problem>(&answer.body).ok();
    let sent = problem.as_ref().and_then(|it| it.code.as_deref());
    let sent = sent.map(|it| ErrorCode::named(it).unwrap_or(ErrorCode::of_status(answer.status)));
    let accept = problem.iter().flat_map(|it| it.accept.clone()).collect();
    let failure = Failure {
        accept,
        ..describe(answer, problem)
    };
    let code = sent.unwrap_or_else(|| {
        // Chronos answers 400 for an unknown job.
        let status = if failure.exit == Exit::NotFound {
            404
        } else {
            answer.status
        };
        compat::code_of(status, &failure.error)
    });
    failure.with_code(code)
}

fn describe(answer: &Answer, problem: Option<Problem>) -> Failure {
    let exit = match answer.status {
        404 => Exit::NotFound,
        503 => Exit::NoMaster,
        400 => Exit::Usage,
        _ => Exit::Failed,
    };
    let (error, hint) = match problem {
        Some(problem) if problem.detail.is_empty() => (problem.error, problem.hint),
        Some(problem) => (
            format!("{}: {}", problem.error, problem.detail),
            problem.hint,
        ),
        None => {
            if let Some(told) = of_marathon(&answer.body) {
                // Source: Chronos: it puts this prefix on every validation error.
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

/// The message of a Marathon error, with each validation error and its path.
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
            "check that the address is a Shoal API",
        )
    })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::net::TcpListener;
    use std::thread::JoinHandle;

    use super::*;

    /// Gives each response to one connection. Returns its address and, at the end, the head of the last request.
    fn serve(responses: &'static [&str]) -> (String, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let heard = std::thread::spawn(move || {
            let mut head = String::new();
            for response in responses {
                let mut reader = BufReader::new(listener.accept().unwrap().0);
                head.clear();
                while !head.ends_with("\r\n\r\n") {
                    assert!(reader.read_line(&mut head).unwrap() > 0);
                }
                reader.get_mut().write_all(response.as_bytes()).unwrap();
            }
            head
        });
        (address, heard)
    }

    /// Reads one request, and closes the connection without a response.
    fn deaf() -> (String, JoinHandle<String>) {
        serve(&[""])
    }

    #[test]
    fn a_truncated_download_is_an_error() {
        let (address, _) = serve(&[
            "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhello",
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\nhello\r\n",
        ]);
        let client = Client::new(&address).unwrap();
        for _ in 0..2 {
            let failure = client.download("/", &mut Vec::new(), drop).unwrap_err();
            assert_eq!(
                failure.error,
                "the stream was interrupted: the node closed the connection"
            );
        }
    }

    #[test]
    fn a_reverse_proxy_without_a_master_is_skipped() {
        let (down, _) = serve(&["HTTP/1.1 502 Bad Gateway\r\ncontent-type: text/html\r\n\r\n"]);
        let (up, heard) = serve(&["HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n7"]);
        let client = Client::new(&format!("{down},{up}")).unwrap();
        assert_eq!(client.send("DELETE", "/a%2Fb?c=..", None).unwrap(), 7);
        assert!(heard.join().unwrap().starts_with("DELETE /a%2Fb?c=.. "));
    }

    #[test]
    fn a_name_never_selects_another_route() {
        let (address, _) = deaf();
        let client = Client::new(&address).unwrap();
        for path in ["/v2/groups/a/..", "/v2/groups/%2E?force=true", "/v2/a\\b"] {
            let failure = client.send("DELETE", path, None).unwrap_err();
            assert_eq!(failure.exit, Exit::Usage, "{path}");
        }
    }

    #[test]
    fn a_stranger_does_not_learn_who_calls() {
        let credential = r#"{ "principal": "ops", "secret": "hush" }"#;
        let credential: Credential = serde_json::from_str(credential).unwrap();
        let (address, heard) = deaf();
        let access = Access {
            login: Some(Secret::credential(&credential)),
            ..Access::default()
        };
        let own = Client::with(endpoints(&address).unwrap(), access);
        assert!(own.get("/").is_err());
        assert!(heard.join().unwrap().contains("authorization: Basic "));
        let (address, heard) = deaf();
        assert!(Client::of_stranger(&address).unwrap().get("/").is_err());
        assert!(!heard.join().unwrap().contains("authorization"));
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

    #[test]
    fn an_error_has_its_code_or_that_of_its_released_sentence() {
        for (status, body, code) in [
            (409, r#"{"code":"locked","error":"x"}"#, ErrorCode::Locked),
            (
                404,
                r#"{"code":"not_found","error":"no route matches"}"#,
                ErrorCode::NotFound,
            ),
            (
                409,
                r#"{"code":"of_a_later_release","error":"x"}"#,
                ErrorCode::Conflict,
            ),
            (
                404,
                r#"{"error":"no route matches /shoal/v1/a"}"#,
                ErrorCode::NoRoute,
            ),
            (
                404,
                r#"{"error":"nothing is at /shoal/v1/a"}"#,
                ErrorCode::NoRoute,
            ),
            (
                404,
                r#"{"error":"service /a does not exist"}"#,
                ErrorCode::NotFound,
            ),
            (
                409,
                r#"{"message":"App is locked by one or more"}"#,
                ErrorCode::Locked,
            ),
            (400, "This port requires TLS.", ErrorCode::NeedsTls),
        ] {
            let (headers, bytes) = (Vec::new(), body.into());
            let answer = Answer {
                status,
                headers,
                body: bytes,
            };
            assert_eq!(failure_of(&answer).code, code, "{body}");
        }
    }
}
