//! The ingress on loopback sockets. Each test plays both the client and the instances.

mod balancers;
mod transport;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::certificates::provider;
use crate::config::{Certificate, Challenge, Config, Route};
use crate::refusal::Refusal;
use crate::table::Table;
use crate::{Ingress, dial_directly, limits};

const GET: &str = "GET / HTTP/1.1\nHost: a.test\n\n";
const POST: &str = "POST / HTTP/1.1\nHost: a.test\nContent-Length: 2\n\nhi";
const CHUNKED: &str = "POST / HTTP/1.1\nHost: a.test\nTransfer-Encoding: chunked\n\n3\none\n";
const DONE: &str = "HTTP/1.1 204 No Content\n\n";

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), future)
        .await
        .unwrap()
}

/// A connection on which `\n` stands for CRLF.
struct Wire(TcpStream);

impl Wire {
    async fn send(&mut self, text: &str) {
        self.0
            .write_all(text.replace('\n', "\r\n").as_bytes())
            .await
            .unwrap();
    }

    /// Reads up to `end`, or until the connection closes.
    async fn until(&mut self, end: &str) -> String {
        let mut text = String::new();
        while !text.ends_with(end)
            && let Ok(byte) = soon(self.0.read_u8()).await
        {
            text.extend((byte != b'\r').then_some(char::from(byte)));
        }
        text
    }

    async fn head(&mut self) -> String {
        self.until("\n\n").await
    }

    async fn status(&mut self) -> String {
        self.head().await[9..12].to_owned()
    }
}

struct Rig {
    ingress: Ingress,
    config: Config,
    instance: TcpListener,
}

impl Rig {
    async fn new(change: impl FnOnce(&mut Config)) -> Rig {
        let instance = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut sockets = BTreeMap::new();
        let [http, https] = [(); 2].map(|()| {
            let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let address = socket.local_addr().unwrap().to_string();
            sockets.insert(address.clone(), socket.into());
            vec![address]
        });
        let mut config = Config {
            http,
            https,
            routes: vec![route("")],
            ..Config::default()
        };
        config.routes[0].backends = vec![instance.local_addr().unwrap().to_string()];
        change(&mut config);
        let mut ingress = Ingress::new(8, dial_directly, Default::default());
        ingress.apply(&config, &mut sockets);
        Rig {
            ingress,
            config,
            instance,
        }
    }

    fn change(&mut self, change: impl FnOnce(&mut Config)) {
        change(&mut self.config);
        self.ingress.apply(&self.config, &mut BTreeMap::new());
    }

    async fn ask(&self, request: &str) -> Wire {
        let mut client = Wire(TcpStream::connect(&self.config.http[0]).await.unwrap());
        client.send(request).await;
        client
    }

    /// The next connection to the instance, and the head of its first request.
    async fn accept(&self) -> (Wire, String) {
        let mut wire = Wire(soon(self.instance.accept()).await.unwrap().0);
        let head = wire.head().await;
        (wire, head)
    }

    async fn handshake(&self, trusted: &Certificate) -> std::io::Result<TlsStream<TcpStream>> {
        let mut roots = rustls::RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_slice(trusted.chain_pem.as_bytes()).unwrap())
            .unwrap();
        let mut config = rustls::ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let stream = TcpStream::connect(&self.config.https[0]).await?;
        let name = trusted.hosts[0].replace('*', "www").try_into().unwrap();
        soon(TlsConnector::from(Arc::new(config)).connect(name, stream)).await
    }
}

fn route(path: &str) -> Route {
    Route {
        host: "a.test".to_owned(),
        path: path.to_owned(),
        ..Route::default()
    }
}

fn certificate(host: &str) -> Certificate {
    let hosts = vec![host.to_owned()];
    let made = rcgen::generate_simple_self_signed(hosts.clone()).unwrap();
    Certificate {
        hosts,
        chain_pem: made.cert.pem(),
        key_pem: made.signing_key.serialize_pem(),
    }
}

#[track_caller]
fn assert_lines(head: &str, lines: &[&str]) {
    for line in lines {
        assert!(head.lines().any(|it| it == *line), "no {line:?} in {head}");
    }
}

#[test]
fn the_longest_prefix_of_whole_segments_wins() {
    let config = Config {
        routes: ["/api", "", "/api/v2"].map(route).into(),
        ..Config::default()
    };
    let table = Table::new(&config, &Table::default());
    let target = |path| table.host("a.test")?.target(path).map(std::ptr::from_ref);
    assert!(target("/") != target("/api") && target("/api") != target("/api/v2"));
    for (path, prefix) in [
        ("/apiary", "/"),
        ("/%", "/"),
        ("/api/v21", "/api"),
        ("//%61pi/", "/api"),
        ("/api/v2/..x", "/api/v2"),
    ] {
        assert_eq!(target(path).unwrap(), target(prefix).unwrap(), "{path}");
    }
    for path in ["/api/../x", "/api/%2e%2E%2fx", "/api/..;/x", "/./api"] {
        assert!(matches!(target(path), Err(Refusal::Malformed(_))), "{path}");
    }
}

#[tokio::test]
async fn only_a_trusted_proxy_sets_forwarding_headers() {
    let mut rig = Rig::new(|_| ()).await;
    let request = "GET http://A.test:80/x?y HTTP/1.1\nHost: forged\nX-Forwarded-For: forged\nX_Real_IP: forged\n\
        X-Forwarded-Proto: forged\nForwarded: forged\nConnection: x-real-ip, host, hop\nHop: forged\nUpgrade: forged\n\n";
    let _client = rig.ask(request).await;
    let (_instance, head) = rig.accept().await;
    assert!(!head.contains("forged"), "{head}");
    assert_lines(
        &head,
        &[
            "GET /x?y HTTP/1.1",
            "host: A.test:80",
            "x-forwarded-host: A.test:80",
            "x-forwarded-for: 127.0.0.1",
            "x-real-ip: 127.0.0.1",
            "x-forwarded-proto: http",
        ],
    );
    rig.change(|it| it.trusted_proxies = vec!["127.0.0.0/8".to_owned()]);
    let _client = rig.ask(request).await;
    assert_lines(
        &rig.accept().await.1,
        &[
            "x-forwarded-for: forged, 127.0.0.1",
            "x-forwarded-proto: forged",
        ],
    );
}

#[tokio::test]
async fn requests_that_cannot_be_served_get_their_status() {
    let large = format!(
        "GET / HTTP/1.1\nA: {}\n\n",
        "a".repeat(limits::INGRESS_HEADER_BYTES)
    );
    for (request, status, reason) in [
        ("GET / HTTP/1.1\nHost: b.test\n\n", "404", "no_route"),
        (
            "GET /empty HTTP/1.1\nHost: a.test.\n\n",
            "503",
            "no_instance",
        ),
        ("GET / HTTP/1.1\n\n", "400", "bad_request"),
        (
            "GET / HTTP/1.1\nHost: a.test\nHost: b.test\n\n",
            "400",
            "bad_request",
        ),
        ("GET / HTTP/1.1\nHost: b@a.test\n\n", "400", "bad_request"),
        ("CONNECT a.test:80 HTTP/1.1\n\n", "400", "bad_request"),
        (
            &CHUNKED.replace("chunked", "gzip, chunked"),
            "400",
            "bad_request",
        ),
        (POST, "413", "bad_request"),
        (CHUNKED, "413", "bad_request"),
        (&large, "431", "bad_request"),
        (GET, "504", "timeout"),
    ] {
        let rig = Rig::new(|config| {
            config.routes.push(route("/empty"));
            config.max_body_bytes = Some(1);
            config.response_timeout_ms = (request == GET).then_some(1);
        })
        .await;
        assert_eq!(rig.ask(request).await.status().await, status, "{request}");
        assert_eq!(rig.ingress.status().errors[reason], 1, "{request}");
    }
}

#[tokio::test]
async fn a_client_can_finish_sending_a_refused_body() {
    let rig = Rig::new(|it| it.max_body_bytes = Some(1)).await;
    let mut client = rig.ask(POST.trim_end_matches("hi")).await;
    assert!(
        client
            .until("too large\n")
            .await
            .starts_with("HTTP/1.1 413")
    );
    client.send(&format!("hi{GET}")).await;
    assert_lines(&rig.accept().await.1, &["GET / HTTP/1.1"]);
}

#[tokio::test]
async fn bodies_stream_in_both_directions_and_truncation_shows() {
    let rig = Rig::new(|_| ()).await;
    let mut client = rig
        .ask(&CHUNKED.replace("Host", "Content-Length: 1\nHost"))
        .await;
    let (mut instance, head) = rig.accept().await;
    assert!(!head.contains("content-length"), "{head}");
    assert_eq!(instance.until("one\n").await, "3\none\n");
    instance
        .send("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n3\ntwo\n")
        .await;
    assert_eq!(client.status().await, "200");
    assert_eq!(client.until("two\n").await, "3\ntwo\n");
    drop(instance);
    assert_eq!(client.head().await, "");
}

#[tokio::test]
async fn a_pooled_connection_survives_changes_until_its_instance_leaves() {
    let mut rig = Rig::new(|_| ()).await;
    let mut client = rig.ask(&GET.repeat(2)).await;
    let (mut instance, first) = rig.accept().await;
    rig.change(|it| it.routes.push(route("/other")));
    instance.send(DONE).await;
    assert_eq!(instance.head().await, first);
    rig.change(|it| it.routes.clear());
    instance.send(DONE).await;
    assert_eq!([client.status().await, client.status().await], ["204"; 2]);
    assert_eq!(instance.head().await, "");
}

#[tokio::test]
async fn a_post_is_retried_only_until_an_instance_may_have_it() {
    let refusing = TcpSocket::new_v4().unwrap();
    refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = refusing.local_addr().unwrap().to_string();
    let rig = Rig::new(|it| it.routes[0].backends.insert(0, address)).await;
    let mut client = rig.ask(POST).await;
    assert_eq!(rig.accept().await.0.until("hi").await, "hi");
    assert_eq!(client.status().await, "502");
    assert_eq!(rig.ingress.status().retries, 1);
}

#[tokio::test]
async fn an_unanswered_get_is_sent_three_times() {
    for (last, status) in [(DONE, "204"), ("", "502")] {
        let rig = Rig::new(|_| ()).await;
        let mut client = rig.ask(GET).await;
        for response in ["", "", last] {
            rig.accept().await.0.send(response).await;
        }
        assert_eq!(client.status().await, status);
    }
}

#[tokio::test]
async fn only_a_requested_websocket_becomes_a_tunnel() {
    let rig = Rig::new(|_| ()).await;
    let upgrade = "Connection: Upgrade\nUpgrade: websocket\n\n";
    let switch = format!("HTTP/1.1 101 Switching Protocols\n{upgrade}hello");
    let mut client = rig
        .ask(&format!("GET / HTTP/1.1\nHost: a.test\n{upgrade}"))
        .await;
    let (mut instance, head) = rig.accept().await;
    instance.send(&switch).await;
    for head in [head, client.head().await] {
        assert_lines(&head, &["connection: Upgrade", "upgrade: websocket"]);
    }
    assert_eq!(client.until("hello").await, "hello");
    assert_eq!(rig.ingress.status().open_connections, 1);
    client.send("bye").await;
    drop(client);
    assert_eq!(instance.head().await, "bye");

    let mut client = rig.ask(GET).await;
    rig.accept().await.0.send(&switch).await;
    assert_eq!(client.status().await, "502");
}

#[tokio::test]
async fn a_tls_host_serves_only_challenges_over_http() {
    let mut rig = Rig::new(|config| {
        config.routes[0].tls = true;
        config.challenges = vec![Challenge {
            token: "t".to_owned(),
            key_authorization: "t.key".to_owned(),
        }];
    })
    .await;
    let mut client = rig
        .ask(&GET.replacen('/', "/.well-known/acme-challenge/t", 1))
        .await;
    assert_eq!(client.status().await, "200");
    assert_eq!(client.until("key").await, "t.key");
    assert_eq!(rig.ask(GET).await.status().await, "503");
    rig.change(|it| it.certificates = vec![certificate("a.test")]);
    let mut client = rig
        .ask("GET /x?y HTTP/1.1\nHost: a.test\nX-Forwarded-Proto: https\n\n")
        .await;
    let https = rig.config.https[0].replace("127.0.0.1", "a.test");
    assert_lines(
        &client.head().await,
        &[
            "HTTP/1.1 308 Permanent Redirect",
            &format!("location: https://{https}/x?y"),
        ],
    );
}

#[tokio::test]
async fn certificates_change_under_an_open_http2_connection() {
    let [old, new, other] = ["a.test", "a.test", "*.b.test"].map(certificate);
    let mut rig = Rig::new(|it| it.certificates = vec![other.clone(), old.clone()]).await;
    rig.handshake(&other).await.unwrap();
    let stream = TokioIo::new(rig.handshake(&old).await.unwrap());
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream);
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    rig.change(|it| it.certificates = vec![new.clone()]);
    rig.handshake(&other).await.unwrap_err();
    rig.change(|it| it.certificates[0].key_pem = old.key_pem);
    assert_eq!(rig.ingress.status().problems.len(), 1);
    rig.handshake(&new).await.unwrap();

    let request = http::Request::post("https://a.test/x")
        .header("cookie", "a=1")
        .header("cookie", "b=2");
    let response = sender.send_request(request.body("hi".to_owned()).unwrap());
    let (mut instance, head) = rig.accept().await;
    assert_lines(
        &head,
        &[
            "POST /x HTTP/1.1",
            "host: a.test",
            "cookie: a=1; b=2",
            "x-forwarded-proto: https",
        ],
    );
    assert_eq!(instance.until("hi").await, "hi");
    instance.send("HTTP/1.0 200 OK\n\nhello").await;
    drop(instance);
    let body = soon(soon(response).await.unwrap().collect()).await;
    assert_eq!(body.unwrap().to_bytes(), "hello");
}

#[tokio::test]
async fn a_successor_takes_the_ports_while_open_requests_finish() {
    let mut rig = Rig::new(|_| ()).await;
    let (mut idle, mut open) = (rig.ask("").await, rig.ask(GET).await);
    let (mut instance, _) = rig.accept().await;
    let mut successor = Ingress::new(1, dial_directly, Default::default());
    successor.apply(&rig.config, &mut BTreeMap::new());
    assert!(
        successor.status().problems[0]
            .error
            .ends_with("is already in use")
    );

    let mut sockets = rig.ingress.hand_over();
    let mut queued = rig.ask(GET).await;
    successor.apply(&rig.config, &mut sockets);
    assert!(!successor.needs_retry());
    rig.accept().await.0.send(DONE).await;
    assert_eq!(queued.status().await, "204");
    instance.send(DONE).await;
    assert_lines(
        &open.head().await,
        &["HTTP/1.1 204 No Content", "connection: close"],
    );
    assert_eq!([open.head().await, idle.head().await], [""; 2]);
    assert_eq!(rig.ingress.status().open_connections, 0);

    assert_eq!(rig.ask("").await.head().await, "");
    assert_eq!(successor.status().errors["overload"], 1);
}
