//! Runs one command, HTTP or TCP probe within its timeout.
//!
//! The state machine schedules probes and interprets their results.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, LOCATION, USER_AGENT};
use http::{Request, Response, Uri};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustix::io::Errno;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use rustls::pki_types::ServerName;
use shoal_api::HostPort;
use shoal_api::check::{Found, Probe};
use shoal_api::task::{Assignment, Command};
use shoal_auth::tls;
use shoal_client::exec::Outcome;
use shoal_host::scripts::Group;
use shoal_keeper::protocol::Identity;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use super::capture::CheckOutput;
use super::connect::{self, Connection, Host};
use crate::exec::enter::Entry;
use crate::exec::fork_server::ForkServer;
use crate::exec::session::Running;
use crate::limits;
use crate::runtime::capabilities;
use crate::runtime::containerizer::command;
use crate::runtime::containerizer::host_command::TaskCgroups;

/// The exit codes of common shells that cannot fork or load a program.
const FORK_FAILURES: [i32; 5] = [2, 126, 127, 128, 254];

/// The task under a probe.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub assignment: &'a Assignment,
    pub sandbox: &'a Path,
    pub agent: &'a HostPort,
    pub host: &'a Host,
    pub identity: Option<&'a Identity>,
    /// Its first process, if that is known.
    pub pid: Option<u32>,
    /// The fork server and the exec request. `None` if the agent spawns the command directly.
    pub exec: Option<(&'a ForkServer, &'a Entry)>,
    /// Receives what a command prints, or the body of an error response.
    pub output: &'a CheckOutput,
}

/// The result of a check that ran.
#[derive(Debug)]
pub struct Report {
    pub found: Found,
    /// Why the result is not good. Empty if it is good.
    pub why: String,
    /// Why the host address was not used, if the result is from loopback.
    pub fallback: Option<String>,
}

/// The agent could not run a check, so nothing is known about the task.
#[derive(Debug)]
pub struct AgentFault(pub String);

/// Why a check has no answer from its task.
#[derive(Debug)]
pub enum ProbeError {
    /// This counts as a failed check.
    Task(String),
    Agent(AgentFault),
}

impl ProbeError {
    /// Blames the task unless the error is a shortage on the agent.
    pub fn of(error: &io::Error, why: String) -> ProbeError {
        match is_shortage(error) {
            true => ProbeError::Agent(AgentFault(why)),
            false => ProbeError::Task(why),
        }
    }
}

/// Whether the agent has run out of descriptors, memory, processes, ports or disk space.
pub fn is_shortage(error: &io::Error) -> bool {
    use Errno as E;
    let descriptors = [E::MFILE, E::NFILE, E::TOOMANYREFS];
    let others = [
        E::NOMEM,
        E::NOBUFS,
        E::AGAIN,
        E::ADDRINUSE,
        E::NOSPC,
        E::DQUOT,
    ];
    E::from_io_error(error)
        .is_some_and(|code| descriptors.contains(&code) || others.contains(&code))
}

/// Runs a check once.
///
/// # Errors
/// The agent could not run it.
pub async fn execute(
    target: Target<'_>,
    probe: &Probe,
    timeout: Duration,
) -> Result<Report, AgentFault> {
    let mut allowed = timeout;
    if let Probe::Tcp { to } | Probe::Http { to, .. } | Probe::Https { to, .. } = probe
        && to.ip().is_unspecified()
    {
        allowed = timeout.saturating_add(limits::PROBE_HEAD_START);
    }
    // Waiting for a hung fork server must not use up the check's time.
    let mut inside = None;
    if let Some((server, entry)) = target.exec {
        let control = server.supervisor().await;
        inside = Some((control.map_err(|it| AgentFault(cannot_run(it)))?, entry));
        allowed = timeout.saturating_add(limits::PROBE_OVERHEAD);
    }
    let answer = within(allowed, dispatch(target, probe, inside, timeout));
    let (found, why, fallback) = match answer.await? {
        Some(Ok((found, fallback))) => (found, describe(found), fallback),
        Some(Err(ProbeError::Agent(fault))) => return Err(fault),
        Some(Err(ProbeError::Task(why))) if matches!(probe, Probe::Tcp { .. }) => {
            (Found::Tcp(Some(false)), why, None)
        }
        Some(Err(ProbeError::Task(why))) => (probe.nothing(), why, None),
        None => (probe.nothing(), timed_out(timeout), None),
    };
    Ok(Report {
        found,
        why,
        fallback,
    })
}

/// `None` if the work takes longer than `allowed`.
async fn within<F: Future>(allowed: Duration, work: F) -> Result<Option<F::Output>, AgentFault> {
    let started = Instant::now();
    let done = tokio::time::timeout(allowed, work).await.ok();
    if done.is_none() && started.elapsed().saturating_sub(allowed) > limits::PROBE_STALL {
        return Err(AgentFault("the agent stalled during the check".to_owned()));
    }
    Ok(done)
}

fn timed_out(timeout: Duration) -> String {
    format!("timed out after {timeout:?}")
}

fn describe(found: Found) -> String {
    match found {
        _ if found.is_good() => String::new(),
        Found::Command(Some(code)) => format!("the command exited with status {code}"),
        Found::Http(Some(status)) => format!("the response has status {status}"),
        Found::Command(None) | Found::Http(None) | Found::Tcp(_) => String::new(),
    }
}

/// A result, and [`Report::fallback`].
type Answer = (Found, Option<String>);

async fn dispatch(
    target: Target<'_>,
    probe: &Probe,
    inside: Option<(UnixStream, &Entry)>,
    timeout: Duration,
) -> Result<Answer, ProbeError> {
    match probe {
        Probe::Tcp { to } => Ok((Found::Tcp(Some(true)), open(target, *to).await?.fallback)),
        Probe::Http { to, path } => probe_http(target, *to, path, Scheme::Http).await,
        Probe::Https { to, path } => probe_http(target, *to, path, Scheme::Https).await,
        Probe::Command {
            command,
            environment,
        } => {
            let user = target
                .exec
                .map_or(target.identity, |(_, entry)| entry.identity.as_ref());
            let ran = target
                .output
                .capture(user.map(|user| user.uid), |streams| async move {
                    match inside {
                        Some(inside) => {
                            run_inside(inside, command, environment, streams, timeout).await
                        }
                        None => run(target, command, environment, streams)
                            .await
                            .map(code_of),
                    }
                });
            let code = ran.await.map_err(not_run)??;
            if FORK_FAILURES.contains(&code) {
                try_fork().await.map_err(not_run)?;
            }
            Ok((Found::Command(Some(code)), None))
        }
    }
}

async fn open(target: Target<'_>, to: SocketAddr) -> Result<Connection, ProbeError> {
    match connect::fallback_of(to) {
        Some(fallback) => target.host.reach(fallback, target.pid).await,
        None => connect::connect(to, target.pid).await,
    }
}

async fn probe_http(
    target: Target<'_>,
    to: SocketAddr,
    path: &str,
    scheme: Scheme,
) -> Result<Answer, ProbeError> {
    let mut connection = open(target, to).await?;
    let (peer, mut fallback) = (connection.to, connection.fallback.take());
    let loopback = connect::fallback_of(to).filter(|to| *to != peer || connection.name.is_some());
    let mut found = Found::Http(Some(get(connection, path, scheme, target).await?));
    let output = &CheckOutput::default();
    let retry = Target { output, ..target };
    // A server may accept the check only from loopback, or only with that Host header.
    if let (Found::Http(Some(status @ 400..500)), Some(loopback)) = (found, loopback)
        && let Ok(connection) = connect::connect(loopback, target.pid).await
        && let Ok(second) = get(connection, path, scheme, retry).await
        && Found::Http(Some(second)).is_good()
    {
        found = Found::Http(Some(second));
        fallback = Some(format!("{peer} responded with status {status}"));
    }
    Ok((found, fallback))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    Http,
    Https,
}

impl Scheme {
    /// The URL scheme and its default port.
    fn parts(self) -> (&'static str, u16) {
        match self {
            Scheme::Http => ("http", 80),
            Scheme::Https => ("https", 443),
        }
    }
}

/// Sends a GET, and follows redirects to the same listener. Any other redirect counts by its own status.
async fn get(
    first: Connection,
    path: &str,
    scheme: Scheme,
    target: Target<'_>,
) -> Result<u16, ProbeError> {
    let (to, name) = (first.to, first.name.as_deref());
    let (mut path, mut stream) = (path.to_owned(), first.stream);
    for _ in 0..limits::REDIRECTS {
        let answer = get_once((to, name), stream, &path, scheme, target.output).await;
        let answer = answer.map_err(ProbeError::Task)?;
        let status = answer.status();
        let next = status
            .is_redirection()
            .then(|| next_path((to, name), scheme, &answer));
        match next.flatten() {
            Some(next) => path = next,
            None => return Ok(status.as_u16()),
        }
        stream = connect::connect(to, target.pid).await?.stream;
    }
    Err(ProbeError::Task(format!("{to} redirected too many times")))
}

/// The address of a listener, and the host name that led to it.
type Listener<'a> = (SocketAddr, Option<&'a str>);

fn next_path(
    (to, own): Listener<'_>,
    scheme: Scheme,
    answer: &Response<Incoming>,
) -> Option<String> {
    let (name, port) = scheme.parts();
    let location = answer.headers().get(LOCATION)?.to_str().ok()?;
    let uri: Uri = location.parse().ok()?;
    let same = uri.authority().is_none_or(|there| {
        let host = there.host().trim_matches(['[', ']']);
        let is_named = host == "localhost" || Some(host) == own;
        let here = is_named || host.parse().is_ok_and(|ip: IpAddr| ip == to.ip());
        here && there.port_u16().unwrap_or(port) == to.port()
    });
    let alike = uri.scheme_str().is_none_or(|scheme| scheme == name);
    let path = uri.path_and_query()?.as_str();
    (same && alike && path.starts_with('/')).then(|| path.to_owned())
}

async fn get_once(
    (to, name): Listener<'_>,
    stream: TcpStream,
    path: &str,
    scheme: Scheme,
    output: &CheckOutput,
) -> Result<Response<Incoming>, String> {
    let host = name.map_or_else(|| to.to_string(), |name| format!("{name}:{}", to.port()));
    let request = Request::get(path)
        .header(HOST, host)
        .header(USER_AGENT, "shoal")
        .body(Empty::<Bytes>::new())
        .map_err(|error| format!("cannot request the path {path}: {error}"))?;
    match scheme {
        Scheme::Http => send(to, stream, request, output).await,
        Scheme::Https => {
            let connector = TlsConnector::from(tls::unverified());
            let stream = connector.connect(ServerName::from(to.ip()), stream).await;
            let stream =
                stream.map_err(|error| format!("the TLS handshake with {to} failed: {error}"))?;
            send(to, stream, request, output).await
        }
    }
}

async fn send(
    to: SocketAddr,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Empty<Bytes>>,
    output: &CheckOutput,
) -> Result<Response<Incoming>, String> {
    let bad = |error: hyper::Error| format!("{to} did not respond: {error}");
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(bad)?;
    let exchange = async {
        let mut response = sender.send_request(request).await?;
        // The beginning of an HTML page does not explain the failure.
        let kind = response.headers().get(CONTENT_TYPE);
        let is_page = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        if response.status().as_u16() >= 400 && !is_page {
            let body = async {
                while let Some(Ok(frame)) = response.body_mut().frame().await
                    && frame.data_ref().is_some_and(|bytes| output.push(bytes))
                {}
            };
            let _slow = tokio::time::timeout(limits::CHECK_BODY_WAIT, body).await;
        }
        Ok(response)
    };
    let mut exchange = std::pin::pin!(exchange);
    let ended = tokio::select! {
        response = &mut exchange => return response.map_err(bad),
        ended = connection => ended,
    };
    exchange
        .await
        .map_err(|error| bad(ended.err().unwrap_or(error)))
}

/// Runs a command in the task's namespaces.
async fn run_inside(
    (control, entry): (UnixStream, &Entry),
    what: &Command,
    more: &[(Arc<str>, Arc<str>)],
    streams: [OwnedFd; 2],
    timeout: Duration,
) -> Result<i32, ProbeError> {
    let (groups, mut entry) = (&entry.groups, entry.clone());
    entry.command = command::command_line(what);
    let more = more.iter();
    (entry.environment).extend(more.map(|(name, value)| (name.to_string(), value.to_string())));
    let mut running = Running::start(control, entry, streams)
        .await
        .map_err(not_run)?;
    // Only the command is timed. Its supervisor takes the kernel's global lock for cgroups, so one slow holder of that
    // lock would fail the checks of all tasks on the host.
    let exit = within(timeout, running.exit()).await;
    let exit = exit.map_err(ProbeError::Agent)?;
    (exit.ok_or_else(|| ProbeError::Task(timed_out(timeout)))?).map_err(not_run)?;
    match running.outcome().await.map_err(not_run)? {
        Outcome::Code(code) => Ok(code.into()),
        Outcome::Signal(signal) => Ok(128 + i32::from(signal)),
        Outcome::Failed(why) if is_out_of_processes(groups) => {
            Err(ProbeError::Task(cannot_run(why)))
        }
        Outcome::Failed(why) => Err(not_run(why)),
    }
}

fn cannot_run(error: impl Display) -> String {
    format!("cannot run the command: {error}")
}

fn not_run(error: impl Display) -> ProbeError {
    ProbeError::Agent(AgentFault(cannot_run(error)))
}

/// Whether the task's own process limit leaves no room for a command and its supervisor.
fn is_out_of_processes(cgroups: &[PathBuf]) -> bool {
    let read = |file: PathBuf| fs::read_to_string(file).ok()?.trim().parse::<u64>().ok();
    let free = |group: &PathBuf| {
        let (limit, used) = (
            read(group.join("pids.max"))?,
            read(group.join("pids.current"))?,
        );
        Some(limit.saturating_sub(used))
    };
    cgroups.iter().filter_map(free).any(|free| free < 2)
}

/// Tests whether a shell outside the task can fork. If it cannot, the failure of a check's shell proves nothing.
async fn try_fork() -> io::Result<()> {
    let mut shell = tokio::process::Command::new("/bin/sh");
    shell.args(["-c", "(:) && :"]).stderr(Stdio::null());
    match shell.status().await {
        Ok(status) if !status.success() => Err(io::Error::other("the agent cannot fork")),
        Err(error) if is_shortage(&error) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Runs a command as a child of the agent, with the task's sandbox, cgroups, environment and user, but without
/// supplementary groups.
async fn run(
    target: Target<'_>,
    what: &Command,
    more: &[(Arc<str>, Arc<str>)],
    [stdout, stderr]: [OwnedFd; 2],
) -> Result<ExitStatus, ProbeError> {
    let (program, arguments) = command::argv(what);
    let directory = target.sandbox.display().to_string();
    let joined = TaskCgroups::of(target.pid);
    let cgroups = joined.groups.clone();
    let _shield =
        tokio::task::spawn_blocking(move || shoal_keeper::OomShield::raise(&cgroups)).await;
    let mut process = joined.command(&program, &arguments, target.sandbox, target.identity);
    process
        .env_clear()
        .envs(command::environment(
            target.assignment,
            &directory,
            target.agent,
        ))
        .envs(more.iter().map(|(name, value)| (&**name, &**value)))
        .stdout(stdout)
        .stderr(stderr)
        .process_group(0);
    let child = joined.spawn(&mut process);
    let mut child = child.map_err(|error| ProbeError::of(&error, cannot_run(&error)))?;
    let group = Group::of(&child);
    // Changing a limit of another user's process needs a capability that containers often lack.
    let may_limit = target.identity.is_none() || capabilities::has_capability("SYS_RESOURCE");
    if let Some(id) = child.id().filter(|_| may_limit) {
        shoal_host::descriptors::restore(id);
    }
    joined.release(&mut child).await.map_err(not_run)?;
    // Kill the process group before reaping its leader, after which the id could be reused.
    if let Some(leader) = group.leader() {
        exited(leader).await;
    }
    drop(group);
    child.wait().await.map_err(not_run)
}

/// Waits until a child has exited, and leaves it to be reaped. Polling needs neither a thread nor a descriptor, so a
/// shortage of those cannot turn into a timeout.
async fn exited(child: Pid) {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
    let mut pause = Duration::from_millis(1);
    while let Ok(None) = waitid(WaitId::Pid(child), options) {
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(limits::PROBE_POLL);
    }
}

fn code_of(status: ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt as _;
    let signal = status.signal().map(|signal| 128 + signal);
    status.code().or(signal).unwrap_or(-1)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::ServerConfig;
    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::runtime::sample;

    const LONG: Duration = Duration::from_secs(60);

    async fn found(probe: Probe, timeout: Duration) -> (Found, String) {
        let report = on_host("127.0.0.1", probe, timeout).await;
        (report.found, report.why)
    }

    async fn on_host(host: &str, probe: Probe, timeout: Duration) -> Report {
        let assignment = sample::assignment(None, &[("A", "3")]);
        let output = CheckOutput::default();
        let target = Target {
            assignment: &assignment,
            sandbox: Path::new("/"),
            agent: &HostPort::new("127.0.0.1", 5051),
            host: &Host::named(&Arc::from(host)),
            identity: None,
            pid: None,
            exec: None,
            output: &output,
        };
        let mut report = execute(target, &probe, timeout).await.unwrap();
        report.why += &output.text(&[]);
        report
    }

    fn shell(line: &str) -> Probe {
        Probe::Command {
            command: Command::Shell(Arc::from(line)),
            environment: vec![(Arc::from("B"), Arc::from("4"))],
        }
    }

    #[tokio::test]
    async fn both_streams_and_an_error_body_are_captured() {
        let (code, why) = found(
            shell("echo a; echo b > /dev/stderr; head -c 999999 /dev/zero"),
            LONG,
        )
        .await;
        assert_eq!((code, &*why), (Found::Command(Some(0)), "a b ..."));
        let response = "/ 503 No\r\ncontent-length: 5\r\n\r\nno db".to_owned();
        let (to, path) = (serve(vec![response], Scheme::Http).await, Arc::from("/"));
        let (_, why) = found(Probe::Http { to, path }, LONG).await;
        assert!(why.ends_with("no db"), "{why}");
    }

    #[tokio::test]
    async fn commands_have_the_sandbox_and_the_environment_of_the_task() {
        let (code, _) = found(shell("test $PWD = / && exit $A$B"), LONG).await;
        assert_eq!(code, Found::Command(Some(34)));
        let (code, why) = found(shell("kill -9 $$"), LONG).await;
        assert_eq!(code, Found::Command(Some(137)));
        assert!(why.contains("137"), "{why}");
    }

    #[tokio::test]
    async fn a_slow_command_times_out() {
        let directory = tempfile::tempdir().unwrap();
        let fifo = directory.path().join("fifo");
        let line = format!(
            "mkfifo {0}; sleep 1000 & exec sleep 1000 > {0}",
            fifo.display()
        );
        let (code, why) = found(shell(&line), Duration::from_millis(300)).await;
        assert_eq!(code, Found::Command(None));
        assert!(why.contains("timed out after 300ms"), "{why}");
    }

    #[tokio::test]
    async fn only_the_command_counts_towards_the_timeout_in_a_task() {
        const TIMEOUT: Duration = Duration::from_millis(50);
        const STARTED: [u8; 5] = [0, 0, 0, 0, 7];
        let run = async |reply: Vec<u8>| {
            let (control, mut supervisor) = UnixStream::pair().unwrap();
            let (command, entry) = (Command::Shell(Arc::from("true")), Entry::default());
            let streams = std::io::pipe().map(|(a, b)| [a.into(), b.into()]).unwrap();
            let check = run_inside((control, &entry), &command, &[], streams, TIMEOUT);
            let mut check = std::pin::pin!(check);
            let early = tokio::time::timeout(TIMEOUT * 4, &mut check).await;
            assert!(early.is_err(), "it ended before the start: {early:?}");
            supervisor.write_all(&reply).await.unwrap();
            if reply != STARTED {
                let early = tokio::time::timeout(TIMEOUT * 4, &mut check).await;
                assert!(early.is_err(), "it ended during the cleanup: {early:?}");
                supervisor.shutdown().await.unwrap();
            }
            check.await
        };
        let outcome = |it: Outcome| serde_json::to_vec(&it).unwrap();
        let exited = run([STARTED.to_vec(), outcome(Outcome::Code(3))].concat()).await;
        assert!(matches!(exited, Ok(3)), "{exited:?}");
        let hung = run(STARTED.to_vec()).await;
        assert!(matches!(hung, Err(ProbeError::Task(_))), "{hung:?}");
        let unstarted = run(outcome(Outcome::Failed("no fork".to_owned()))).await;
        assert!(
            matches!(unstarted, Err(ProbeError::Agent(_))),
            "{unstarted:?}"
        );
    }

    #[tokio::test]
    async fn the_children_of_a_command_are_killed_at_its_exit() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("pid");
        let line = format!("sleep 1000 & echo $! > {}", file.display());
        assert_eq!(found(shell(&line), LONG).await.0, Found::Command(Some(0)));
        let left = std::fs::read_to_string(&file).unwrap();
        let stat = format!("/proc/{}/stat", left.trim());
        let ended = || std::fs::read_to_string(&stat).map_or(true, |stat| stat.contains(") Z "));
        let mut polls = tokio::time::interval(Duration::from_millis(10));
        while !ended() {
            polls.tick().await;
        }
    }

    /// A server whose certificate is expired, untrusted and for another name.
    fn untrusted_server() -> TlsAcceptor {
        let pem = include_bytes!("probe_test.pem");
        let certificate = CertificateDer::from_pem_slice(pem).unwrap();
        let key = PrivateKeyDer::from_pem_slice(pem).unwrap();
        let config = ServerConfig::builder_with_provider(tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key);
        TlsAcceptor::from(Arc::new(config.unwrap()))
    }

    /// Answers each connection with the next of these heads.
    async fn serve(heads: Vec<String>, scheme: Scheme) -> SocketAddr {
        serve_at("127.0.0.1:0", heads, scheme).await
    }

    async fn serve_at(address: &str, heads: Vec<String>, scheme: Scheme) -> SocketAddr {
        let listener = TcpListener::bind(address).await.unwrap();
        let to = listener.local_addr().unwrap();
        tokio::spawn(async move {
            for head in heads {
                let (mut stream, _) = listener.accept().await.unwrap();
                match scheme {
                    Scheme::Http => answer(&mut stream, to, &head).await,
                    Scheme::Https => {
                        let mut stream = untrusted_server().accept(stream).await.unwrap();
                        answer(&mut stream, to, &head).await;
                        // The client may have disconnected.
                        let _gone = stream.shutdown().await;
                    }
                }
            }
        });
        to
    }

    async fn answer(
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        to: SocketAddr,
        head: &str,
    ) {
        let mut asked = [0; 1024];
        let length = stream.read(&mut asked).await.unwrap();
        let asked = String::from_utf8_lossy(&asked[..length]).into_owned();
        let (path, head) = head.split_once(' ').unwrap();
        assert!(
            asked.starts_with(&format!("GET {path} HTTP/1.1\r\n")),
            "{asked}"
        );
        let head = head.replace("ME", &to.to_string());
        let head = head.replace("PORT", &to.port().to_string());
        let text = format!("HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(text.as_bytes()).await.unwrap();
    }

    #[tokio::test]
    async fn redirects_are_followed_only_to_the_same_listener() {
        for (heads, status) in [
            (vec!["/a 200 OK"], 200),
            (vec!["/a 503 No"], 503),
            (vec!["/a 302 There\r\nlocation: /b?c", "/b?c 404 No"], 404),
            (
                vec!["/a 301 There\r\nlocation: http://ME/b", "/b 204 Yes"],
                204,
            ),
            (
                vec![
                    "/a 301 There\r\nlocation: http://localhost:PORT/b",
                    "/b 500 No",
                ],
                500,
            ),
            (vec!["/a 302 There\r\nlocation: http://192.0.2.1/b"], 302),
        ] {
            let to = serve(
                heads.iter().map(ToString::to_string).collect(),
                Scheme::Http,
            )
            .await;
            let path = Arc::from("/a");
            let (found, _) = found(Probe::Http { to, path }, LONG).await;
            assert_eq!(found, Found::Http(Some(status)), "{heads:?}");
        }
    }

    #[tokio::test]
    async fn https_accepts_any_certificate() {
        let heads = ["/a 301 There\r\nlocation: https://ME/b", "/b 204 Yes"];
        let heads = heads.map(ToOwned::to_owned).to_vec();
        let to = serve(heads, Scheme::Https).await;
        let path = Arc::from("/a");
        let (status, why) = found(Probe::Https { to, path }, LONG).await;
        assert_eq!(status, Found::Http(Some(204)), "{why}");
        // A redirect to plain HTTP is not followed, and a plain server causes a handshake error.
        let heads = vec!["/a 302 There\r\nlocation: http://ME/b".to_owned()];
        let to = serve(heads, Scheme::Https).await;
        let path = Arc::from("/a");
        let (status, _) = found(Probe::Https { to, path }, LONG).await;
        assert_eq!(status, Found::Http(Some(302)));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (to, path) = (listener.local_addr().unwrap(), Arc::from("/"));
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let plain = b"HTTP/1.1 400 Bad Request\r\n\r\n";
            stream.write_all(plain).await.unwrap();
            let mut rest = Vec::new();
            let _read = stream.read_to_end(&mut rest).await;
        });
        let (status, why) = found(Probe::Https { to, path }, LONG).await;
        assert_eq!(status, Found::Http(None));
        assert!(why.contains("TLS handshake"), "{why}");
    }

    #[tokio::test]
    async fn a_host_check_falls_back_to_loopback() {
        let (ok, denied, broken) = ("/ 200 OK", "/ 403 No", "/ 500 No");
        for (host, listens, heads, status, falls_back) in [
            ("127.0.0.2", "127.0.0.2:0", vec![ok], Some(200), false),
            ("localhost", "127.0.0.1:0", vec![ok], Some(200), false),
            ("127.0.0.2", "127.0.0.1:0", vec![ok], Some(200), true),
            ("127.0.0.2", "0.0.0.0:0", vec![denied, ok], Some(200), true),
            (
                "127.0.0.2",
                "0.0.0.0:0",
                vec![denied, broken],
                Some(403),
                false,
            ),
            ("127.0.0.2", "0.0.0.0:0", vec![broken, ok], Some(500), false),
            ("127.0.0.2", "127.0.0.3:0", vec![ok], None, false),
        ] {
            let case = format!("{host} {listens} {heads:?}");
            let heads = heads.into_iter().map(str::to_owned).collect();
            let port = serve_at(listens, heads, Scheme::Http).await.port();
            let (to, path) = (([0, 0, 0, 0], port).into(), Arc::from("/"));
            let report = on_host(host, Probe::Http { to, path }, LONG).await;
            assert_eq!(report.found, Found::Http(status), "{case}");
            assert_eq!(report.fallback.is_some(), falls_back, "{case}");
        }
    }

    #[tokio::test]
    async fn a_missing_program_counts_against_the_task_and_a_shortage_does_not() {
        let probe = Probe::Command {
            command: Command::Exec {
                program: Arc::from("/no/such/program"),
                arguments: Vec::new(),
            },
            environment: Vec::new(),
        };
        assert_eq!(found(probe, LONG).await.0, Found::Command(None));
        for code in [Errno::MFILE, Errno::NOMEM, Errno::AGAIN, Errno::NOSPC] {
            let miss = ProbeError::of(&code.into(), String::new());
            assert!(matches!(miss, ProbeError::Agent(_)), "{code}");
        }
    }

    #[tokio::test]
    async fn a_connection_is_enough_for_tcp() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap();
        assert_eq!(
            found(Probe::Tcp { to }, LONG).await.0,
            Found::Tcp(Some(true))
        );
        drop(listener);
        let (taken, why) = found(Probe::Tcp { to }, LONG).await;
        assert_eq!(taken, Found::Tcp(Some(false)));
        assert!(why.contains("refused"), "{why}");
    }
}
