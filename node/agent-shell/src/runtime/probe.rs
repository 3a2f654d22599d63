//! Probes: one look at a running task, within its time.
//!
//! What deliberately does not live here: when a task is looked at and what a result means; those are the
//! agent machine's to decide.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{HOST, LOCATION, USER_AGENT};
use http::{Request, Response, Uri};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use rustix::thread::LinkNameSpaceType;
use rustls::pki_types::ServerName;
use shoal_api::HostPort;
use shoal_api::check::{Found, Probe};
use shoal_api::task::{Assignment, Command};
use shoal_auth::tls;
use shoal_client::exec::Outcome;
use shoal_host::scripts::Group;
use shoal_keeper::protocol::Identity;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;

use super::beside::Hold;
use super::command;
use crate::exec::attend;
use crate::exec::enter::Entry;
use crate::limits;

/// A task, as far as its probes need it.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub assignment: &'a Assignment,
    pub sandbox: &'a Path,
    pub agent: &'a HostPort,
    pub identity: Option<&'a Identity>,
    /// Its first process, if that is known.
    pub pid: Option<u32>,
    /// How a command gets to it, and the program that takes it there; none if it can run beside it.
    pub way: Option<(&'a Path, &'a Entry)>,
}

/// Looks once; with why the result is not good, for people.
pub async fn look(subject: Subject<'_>, probe: &Probe, timeout: Duration) -> (Found, String) {
    let looked = tokio::time::timeout(timeout, look_for_long(subject, probe));
    let found = match looked.await {
        Ok(Ok(found)) => found,
        Ok(Err((found, why))) => return (found, why),
        Err(_) => return (probe.nothing(), format!("it takes longer than {timeout:?}")),
    };
    let why = match found {
        Found::Command(Some(code)) => format!("the command exited with status {code}"),
        Found::Http(Some(status)) => format!("the answer has status {status}"),
        Found::Command(None) | Found::Http(None) | Found::Tcp(_) => String::new(),
    };
    (found, why)
}

async fn look_for_long(subject: Subject<'_>, probe: &Probe) -> Result<Found, (Found, String)> {
    let failed = |error: String| (probe.nothing(), error);
    match probe {
        Probe::Tcp { to } => match connect(*to, subject.pid).await {
            Ok(_) => Ok(Found::Tcp(Some(true))),
            Err(error) => Err((Found::Tcp(Some(false)), no_connection(*to, &error))),
        },
        Probe::Http { to, path } => {
            let status = get(*to, path, Scheme::Http, subject.pid)
                .await
                .map_err(failed)?;
            Ok(Found::Http(Some(status)))
        }
        Probe::Https { to, path } => {
            let status = get(*to, path, Scheme::Https, subject.pid)
                .await
                .map_err(failed)?;
            Ok(Found::Http(Some(status)))
        }
        Probe::Command {
            command,
            environment,
        } => {
            let code = match subject.way {
                Some((program, entry)) => run_inside(program, entry, command, environment).await,
                None => run(subject, command, environment).await.map(code_of),
            };
            let code =
                code.map_err(|error| failed(format!("the command cannot be run: {error}")))?;
            Ok(Found::Command(Some(code)))
        }
    }
}

/// A connection as a task with this first process makes it: in its own network, if it has one.
async fn connect(to: SocketAddr, pid: Option<u32>) -> io::Result<TcpStream> {
    let path = |of: &str| PathBuf::from(format!("/proc/{of}/ns/net"));
    let theirs = pid.map(|pid| path(&pid.to_string()));
    let own = fs::read_link(path("self")).ok();
    let apart = |theirs: &PathBuf| fs::read_link(theirs).is_ok_and(|link| Some(link) != own);
    let Some(theirs) = theirs.filter(apart) else {
        return TcpStream::connect(to).await;
    };
    // A socket stays in the network in which it was made, and a thread would stay there, too.
    let made = std::thread::spawn(move || {
        let network = File::open(theirs)?;
        let kind = Some(LinkNameSpaceType::Network);
        rustix::thread::move_into_link_name_space(network.as_fd(), kind)?;
        match to {
            SocketAddr::V4(_) => TcpSocket::new_v4(),
            SocketAddr::V6(_) => TcpSocket::new_v6(),
        }
    });
    let made = tokio::task::spawn_blocking(|| made.join()).await?;
    let socket =
        made.map_err(|_| io::Error::other("the thread that makes a socket panicked"))??;
    socket.connect(to).await
}

fn no_connection(to: SocketAddr, error: &io::Error) -> String {
    format!("{to} takes no connection: {error}")
}

/// How a listener is spoken to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    Http,
    Https,
}

impl Scheme {
    /// As it stands in a URL, with the port that is meant where none stands there.
    fn parts(self) -> (&'static str, u16) {
        match self {
            Scheme::Http => ("http", 80),
            Scheme::Https => ("https", 443),
        }
    }
}

/// Asks and follows where the answer points to, as long as that is the same listener; an answer that
/// points elsewhere counts by its own status.
async fn get(to: SocketAddr, path: &str, scheme: Scheme, pid: Option<u32>) -> Result<u16, String> {
    let mut path = path.to_owned();
    for _ in 0..limits::REDIRECTS {
        let answer = get_once(to, &path, scheme, pid).await?;
        let status = answer.status();
        let next = status
            .is_redirection()
            .then(|| next_path(to, scheme, &answer));
        match next.flatten() {
            Some(next) => path = next,
            None => return Ok(status.as_u16()),
        }
    }
    Err(format!("{to} points on and on"))
}

fn next_path(to: SocketAddr, scheme: Scheme, answer: &Response<Incoming>) -> Option<String> {
    let (name, port) = scheme.parts();
    let location = answer.headers().get(LOCATION)?.to_str().ok()?;
    let uri: Uri = location.parse().ok()?;
    let same = uri.authority().is_none_or(|there| {
        let host = there.host().trim_matches(['[', ']']);
        let here = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip == to.ip());
        here && there.port_u16().unwrap_or(port) == to.port()
    });
    let alike = uri.scheme_str().is_none_or(|scheme| scheme == name);
    let path = uri.path_and_query()?.as_str();
    (same && alike && path.starts_with('/')).then(|| path.to_owned())
}

async fn get_once(
    to: SocketAddr,
    path: &str,
    scheme: Scheme,
    pid: Option<u32>,
) -> Result<Response<Incoming>, String> {
    let request = Request::get(path)
        .header(HOST, to.to_string())
        .header(USER_AGENT, "shoal")
        .body(Empty::<Bytes>::new())
        .map_err(|error| format!("the path {path} cannot be asked for: {error}"))?;
    let stream = connect(to, pid).await;
    let stream = stream.map_err(|error| no_connection(to, &error))?;
    match scheme {
        Scheme::Http => ask(to, stream, request).await,
        Scheme::Https => {
            let connector = TlsConnector::from(tls::unverified());
            let stream = connector.connect(ServerName::from(to.ip()), stream).await;
            let stream = stream.map_err(|error| format!("{to} does not speak TLS: {error}"))?;
            ask(to, stream, request).await
        }
    }
}

async fn ask(
    to: SocketAddr,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Empty<Bytes>>,
) -> Result<Response<Incoming>, String> {
    let bad = |error: hyper::Error| format!("{to} does not answer: {error}");
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(bad)?;
    let mut connection = std::pin::pin!(connection);
    let mut answer = std::pin::pin!(sender.send_request(request));
    tokio::select! {
        answer = &mut answer => answer.map_err(bad),
        ended = &mut connection => {
            ended.map_err(bad)?;
            answer.await.map_err(bad)
        }
    }
}

/// Runs a command where the task is.
async fn run_inside(
    program: &Path,
    entry: &Entry,
    what: &Command,
    more: &[(Arc<str>, Arc<str>)],
) -> io::Result<i32> {
    let mut entry = entry.clone();
    let (name, arguments) = command::words(what);
    entry.command = [name]
        .into_iter()
        .chain(arguments.into_iter().skip(1))
        .collect();
    let more = more.iter();
    (entry.environment).extend(more.map(|(name, value)| (name.to_string(), value.to_string())));
    match attend::run(program, entry).await? {
        Outcome::Code(code) => Ok(code.into()),
        Outcome::Signal(signal) => Ok(128 + i32::from(signal)),
        Outcome::Failed(why) => Err(io::Error::other(why)),
    }
}

/// Runs a command beside the task: in its sandbox, held as it is, with its environment and under its
/// user, though without that user's further groups. What it writes is nobody's.
async fn run(
    subject: Subject<'_>,
    what: &Command,
    more: &[(Arc<str>, Arc<str>)],
) -> io::Result<ExitStatus> {
    let (program, arguments) = command::words(what);
    let directory = subject.sandbox.display().to_string();
    let hold = Hold::of(subject.pid);
    let mut process = hold.command(&program, &arguments, subject.sandbox, subject.identity);
    process
        .env_clear()
        .envs(command::environment(
            subject.assignment,
            &directory,
            subject.agent,
        ))
        .envs(more.iter().map(|(name, value)| (&**name, &**value)))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0);
    let mut child = hold.spawn(&mut process)?;
    let group = Group::of(&child);
    if let Some(id) = child.id() {
        shoal_host::descriptors::restore(id);
    }
    hold.begin(&mut child).await?;
    // What it left behind ends with it, before it is reaped and its number may be another's.
    if let Some(leader) = group.leader() {
        exited(leader).await;
    }
    drop(group);
    child.wait().await
}

/// Waits until a child has exited, and leaves it to be reaped.
async fn exited(child: Pid) {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    // It has exited if it is no child any more, and its group is killed if nobody waits here any more.
    let _exited = tokio::task::spawn_blocking(move || waitid(WaitId::Pid(child), options)).await;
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

    use super::super::sample;
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    async fn found(probe: Probe, timeout: Duration) -> (Found, String) {
        let assignment = sample::assignment(None, &[("A", "3")]);
        let subject = Subject {
            assignment: &assignment,
            sandbox: Path::new("/"),
            agent: &HostPort::new("127.0.0.1", 5051),
            identity: None,
            pid: None,
            way: None,
        };
        look(subject, &probe, timeout).await
    }

    fn shell(line: &str) -> Probe {
        Probe::Command {
            command: Command::Shell(Arc::from(line)),
            environment: vec![(Arc::from("B"), Arc::from("4"))],
        }
    }

    #[tokio::test]
    async fn commands_have_the_tasks_place_and_environment() {
        let (code, _) = found(shell("test $PWD = / && exit $A$B"), LONG).await;
        assert_eq!(code, Found::Command(Some(34)));
        let (code, why) = found(shell("kill -9 $$"), LONG).await;
        assert_eq!(code, Found::Command(Some(137)));
        assert!(why.contains("137"), "{why}");
    }

    #[tokio::test]
    async fn what_takes_too_long_is_ended_whole() {
        let folder = tempfile::tempdir().unwrap();
        let fifo = folder.path().join("fifo");
        let line = format!(
            "mkfifo {0}; sleep 1000 & exec sleep 1000 > {0}",
            fifo.display()
        );
        let (code, why) = found(shell(&line), Duration::from_millis(300)).await;
        assert_eq!(code, Found::Command(None));
        assert!(why.contains("longer than 300ms"), "{why}");
    }

    #[tokio::test]
    async fn what_a_command_leaves_behind_ends_with_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("pid");
        let line = format!("sleep 1000 & echo $! > {}", file.display());
        assert_eq!(found(shell(&line), LONG).await.0, Found::Command(Some(0)));
        let left = std::fs::read_to_string(&file).unwrap();
        let stat = format!("/proc/{}/stat", left.trim());
        let ended = || std::fs::read_to_string(&stat).map_or(true, |stat| stat.contains(") Z "));
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        while !ended() {
            looks.tick().await;
        }
    }

    /// A server that nobody would trust: its certificate ran out long ago, is for another name, and signed by nobody.
    fn shady() -> TlsAcceptor {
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
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap();
        tokio::spawn(async move {
            for head in heads {
                let (mut stream, _) = listener.accept().await.unwrap();
                match scheme {
                    Scheme::Http => answer(&mut stream, to, &head).await,
                    Scheme::Https => {
                        let mut stream = shady().accept(stream).await.unwrap();
                        answer(&mut stream, to, &head).await;
                        // Who has the answer may be gone.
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
    async fn answers_count_by_their_status_and_point_on_within_the_listener() {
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
    async fn by_https_any_certificate_will_do() {
        let heads = ["/a 301 There\r\nlocation: https://ME/b", "/b 204 Yes"];
        let heads = heads.map(ToOwned::to_owned).to_vec();
        let to = serve(heads, Scheme::Https).await;
        let path = Arc::from("/a");
        let (status, why) = found(Probe::Https { to, path }, LONG).await;
        assert_eq!(status, Found::Http(Some(204)), "{why}");
        // What points away from TLS is not followed, and who speaks none is told so.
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
        assert!(why.contains("does not speak TLS"), "{why}");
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
