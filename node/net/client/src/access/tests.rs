//! Which server receives which token, against TLS servers with real certificates.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{Arc, mpsc};

use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use shoal_api::NodeId;
use shoal_api::agent::HostPort;
use shoal_host::clock::calendar;
use shoal_host::roles::NodeRoles;
use shoal_pki::{Authority, ClusterKey, NodeIdentity, NodeKey};
use tempfile::TempDir;

use super::*;
use crate::target::Target;

struct Cluster {
    key: ClusterKey,
    authority: Authority,
    directory: TempDir,
}

/// A node that answers every request with one status, and reports the `Authorization` header of each.
struct Server {
    port: u16,
    tokens: mpsc::Receiver<String>,
}

impl Server {
    fn loopback(&self) -> String {
        format!("https://127.0.0.1:{}", self.port)
    }

    /// Linux connects `0.0.0.0` to this machine, but it is neither a loopback address nor in the certificate.
    fn remote(&self) -> String {
        format!("https://0.0.0.0:{}", self.port)
    }

    fn received(&self) -> Vec<String> {
        self.tokens.try_iter().collect()
    }
}

impl Cluster {
    fn new() -> Cluster {
        let key = ClusterKey::generate();
        Cluster {
            authority: Authority::create(&key, calendar()).unwrap(),
            directory: tempfile::tempdir().unwrap(),
            key,
        }
    }

    fn context(&self, addresses: &[String]) -> Target {
        let (ca, token) = (self.authority.trusted_pem(), Some("admin".to_owned()));
        let path = self.directory.path().join("admin.toml");
        Context::new(addresses.to_vec(), ca, token)
            .save(&path)
            .unwrap();
        Target {
            context: Some(path.display().to_string()),
            ..Target::default()
        }
    }

    fn ca_file(&self) -> Option<std::path::PathBuf> {
        let path = self.directory.path().join("ca.pem");
        std::fs::write(&path, self.authority.trusted_pem()).unwrap();
        Some(path)
    }

    fn tls(&self, roles: &str) -> Arc<ServerConfig> {
        let key = NodeKey::generate().unwrap();
        let identity = NodeIdentity {
            domain: self.authority.domain.clone(),
            node: NodeId(1),
            roles: NodeRoles::from_tag(roles),
            site: None,
        };
        let own = (self.authority).issue(&self.key, &identity, &key.public_key(), &[], calendar());
        let endorsements = self.authority.cas[1..].iter().rev();
        let chain = [own.unwrap()]
            .into_iter()
            .chain(endorsements.map(|ca| ca.endorsement.clone()));
        let key = PrivatePkcs8KeyDer::from(key.private_der().to_vec());
        let builder = ServerConfig::builder_with_provider(shoal_auth::tls::provider());
        let builder = builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let config =
            builder.with_single_cert(chain.map(CertificateDer::from).collect(), key.into());
        Arc::new(config.unwrap())
    }

    fn serve(&self, roles: &str, status: u16) -> Server {
        let mut headers = http::HeaderMap::new();
        Discovery::new([HostPort::new("127.0.0.1", 1)].iter(), &self.authority).write(&mut headers);
        let mut response = format!("HTTP/1.1 {status} X\r\ncontent-length: 1\r\n");
        for (name, value) in &headers {
            response += &format!("{name}: {}\r\n", value.to_str().unwrap());
        }
        let (tls, listener) = (self.tls(roles), TcpListener::bind("127.0.0.1:0").unwrap());
        let port = listener.local_addr().unwrap().port();
        let (sender, tokens) = mpsc::channel();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let connection = ServerConnection::new(Arc::clone(&tls)).unwrap();
                let mut stream = StreamOwned::new(connection, socket);
                let head = BufReader::new(&mut stream).lines().map_while(Result::ok);
                let head: Vec<String> = head.take_while(|line| !line.is_empty()).collect();
                let token = head
                    .iter()
                    .find_map(|it| it.strip_prefix("authorization: Bearer "));
                if !head.is_empty() {
                    sender.send(token.unwrap_or("none").to_owned()).unwrap();
                    write!(stream, "{response}\r\n7").unwrap();
                }
            }
        });
        Server { port, tokens }
    }
}

fn call(target: &Target) -> String {
    let answer = target.client().and_then(|client| client.get("/"));
    answer.map_or_else(|failure| failure.to_string(), |it| it.to_string())
}

fn at(target: &Target, address: String) -> Target {
    Target {
        addresses: Some(address),
        ..target.clone()
    }
}

#[test]
fn the_token_goes_to_a_master_at_any_address_and_to_an_agent_only_on_loopback() {
    let cluster = Cluster::new();
    let (master, agent) = (cluster.serve("master", 200), cluster.serve("agent", 401));
    let target = cluster.context(&[agent.remote()]);
    assert!(call(&target).contains("does not have the master role"));
    assert_eq!(call(&at(&target, master.remote())), "7");
    assert_eq!(master.received(), ["admin"]);
    assert_eq!(agent.received(), [""; 0]);

    let target = cluster.context(&[master.remote()]);
    assert!(call(&at(&target, agent.remote())).contains("sent only over TLS to the masters"));
    assert!(call(&at(&target, agent.loopback())).contains("replace the token from context"));
    assert_eq!(agent.received(), ["none", "admin"]);
}

#[test]
fn another_cluster_never_gets_the_token() {
    let (ours, theirs) = (Cluster::new(), Cluster::new());
    let other = theirs.serve("master", 200);
    let mut target = ours.context(&[other.loopback()]);
    target.ca_file = theirs.ca_file();
    assert!(call(&target).contains("not signed by the CA of context"));
    ours.context(&["https://127.0.0.1:1".to_owned()]);
    assert_eq!(call(&at(&target, other.loopback())), "7");
    target.token = Some("theirs".to_owned());
    assert_eq!(call(&at(&target, other.remote())), "7");
    assert_eq!(other.received(), ["none", "theirs"]);
}

#[test]
fn an_explicit_token_is_not_sent_to_an_unnamed_agent_or_in_the_clear() {
    let cluster = Cluster::new();
    let agent = cluster.serve("agent", 200);
    let target = Target {
        context: cluster.context(&["https://127.0.0.1:1".to_owned()]).context,
        token: Some("mine".to_owned()),
        ..Target::default()
    };
    assert!(call(&at(&target, agent.remote())).contains("does not have the master role"));
    assert!(call(&at(&target, format!("0.0.0.0:{}", agent.port))).contains("was not sent"));
    assert!(call(&at(&target, format!("127.0.0.1:{}", agent.port))).contains("--addr https://"));
    assert_eq!(agent.received(), [""; 0]);
}

#[test]
fn a_context_learns_the_masters_and_a_ca_after_many_rotations() {
    let mut cluster = Cluster::new();
    let (first_ca, outdated) = (
        cluster.authority.trusted_pem(),
        cluster.serve("master", 200),
    );
    for _ in 0..9 {
        cluster
            .authority
            .cas
            .iter_mut()
            .for_each(|ca| ca.retired = true);
        cluster.authority.rotate(&cluster.key, calendar()).unwrap();
    }
    let master = cluster.serve("master", 200);
    let moved = Cluster::new().serve("master", 200);
    let addresses = [moved.loopback(), master.remote()];
    let target = cluster.context(&addresses);
    let path = cluster.directory.path().join("admin.toml");
    let old = Context::new(addresses.to_vec(), first_ca, Some("admin".to_owned()));
    old.write(&path, 0o400).unwrap();
    assert_eq!(call(&target), "7");
    assert_eq!(Context::load(&path).unwrap(), old);

    old.save(&path).unwrap();
    assert_eq!(call(&target), "7");
    let new = Context::load(&path).unwrap();
    assert_eq!(new.ca, Some(cluster.authority.trusted_pem()));
    assert_eq!(new.discovered, ["https://127.0.0.1:1"]);
    assert_eq!(new.endpoints().unwrap()[0].to_string(), master.remote());
    assert_eq!((new.addresses, new.token), (old.addresses, old.token));
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(call(&at(&target, outdated.remote())).contains("--ca-file"));
    assert_eq!(outdated.received(), [""; 0]);
}
