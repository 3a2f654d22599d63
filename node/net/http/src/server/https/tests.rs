//! HTTPS listeners over real sockets.

use std::fs;
use std::path::PathBuf;

use rustls::pki_types::ServerName;
use shoal_api::NodeId;
use shoal_auth::tls::Trust;
use shoal_host::stop::{self, Stopper};
use shoal_pki::TrustStore;
use shoal_pki::certificate::master_name;
use shoal_pki::founding::Founding;
use shoal_pki::records::NodeRecord;
use tempfile::TempDir;

use crate::server::*;

struct Served {
    at: SocketAddr,
    trust: TrustStore,
    custom: CertificateCell,
    directory: TempDir,
    _stop: Stopper,
}

impl Served {
    /// A master on 127.0.0.1 that serves `/exempt` without TLS.
    fn start(permissive: bool) -> Served {
        let directory = tempfile::tempdir().unwrap();
        let founding = Founding::new(permissive, shoal_host::clock::calendar()).unwrap();
        let record = NodeRecord {
            roles: 1,
            hosts: vec!["127.0.0.1".to_owned()],
            ..NodeRecord::default()
        };
        let trust = founding
            .write(directory.path(), NodeId(1), record, String::new())
            .unwrap();
        let custom = CertificateCell::default();
        let https = Https::new(&trust, custom.clone()).unwrap();
        let https = Some(https.exempting(|_, request| request.uri() == "/exempt"));
        let socket = bind(([127, 0, 0, 1], 0).into()).unwrap();
        let at = socket.local_addr().unwrap();
        let handler = |_, request: Request<Incoming>| async move {
            let is_encrypted = request.extensions().get::<Encrypted>().is_some();
            reply::text(StatusCode::OK, format!("encrypted={is_encrypted}"))
        };
        let (_stop, stopped) = stop::pair();
        tokio::spawn(serve_all(
            vec![Listener { socket, https }],
            handler,
            stopped,
        ));
        Served {
            at,
            trust,
            custom,
            directory,
            _stop,
        }
    }

    /// The response to a request for a server name, if the server's certificate verifies against `anchor`.
    async fn get(&self, name: &str, anchor: &[u8]) -> io::Result<String> {
        let trust = Trust {
            certificates: vec![anchor.to_vec().into()],
            ..Trust::default()
        };
        let connector = tokio_rustls::TlsConnector::from(Arc::new(trust.config().unwrap()));
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let mut stream = connector
            .connect(name, TcpStream::connect(self.at).await?)
            .await?;
        Ok(ask(&mut stream, "/").await)
    }

    /// Writes a self-signed certificate, and returns it with the two files.
    fn self_signed(&self, name: &str) -> (Vec<u8>, PathBuf, PathBuf) {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let path = |extension| self.directory.path().join(format!("{name}.{extension}"));
        fs::write(path("crt"), made.cert.pem()).unwrap();
        fs::write(path("key"), made.signing_key.serialize_pem()).unwrap();
        (made.cert.der().to_vec(), path("crt"), path("key"))
    }
}

async fn ask(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = vec![0; 4096];
    let length = stream.read(&mut response).await.unwrap();
    String::from_utf8_lossy(&response[..length]).into_owned()
}

#[tokio::test]
async fn the_operators_certificate_serves_only_its_own_names() {
    let served = Served::start(false);
    let authority = served.trust.current().bundle.authority.clone();
    let (ca, master) = (
        &authority.cas[0].certificate,
        master_name(&authority.domain),
    );
    assert!(
        served
            .get("127.0.0.1", ca)
            .await
            .unwrap()
            .contains("encrypted=true")
    );

    let (named, certificate, key) = served.self_signed("api.example.test");
    served
        .custom
        .set(CustomCertificate::load(&certificate, &key).ok());
    served.get("api.example.test", &named).await.unwrap();
    served.get("127.0.0.1", ca).await.unwrap();

    let (addressed, certificate, key) = served.self_signed("127.0.0.1");
    served
        .custom
        .set(CustomCertificate::load(&certificate, &key).ok());
    served.get("127.0.0.1", &addressed).await.unwrap();
    served.get("api.example.test", &named).await.unwrap_err();
    served.get(&master, ca).await.unwrap();
}

#[tokio::test]
async fn unusable_certificate_files_are_named() {
    let served = Served::start(false);
    let ((_, certificate, key), (_, _, other)) = (served.self_signed("a"), served.self_signed("b"));
    for (certificate, key, expected) in [
        (&certificate, &other, "b.key is not the key of"),
        (&key, &key, "a.key contains no valid PEM certificate"),
        (
            &certificate,
            &certificate,
            "a.crt contains no unencrypted PEM key",
        ),
        (&certificate, &key.with_extension("none"), "cannot read"),
    ] {
        let why = CustomCertificate::load(certificate, key).unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
}

#[tokio::test]
async fn plain_requests_end_with_the_migration_unless_they_are_exempt() {
    let served = Served::start(true);
    let connect = async || TcpStream::connect(served.at).await.unwrap();
    let (mut ordinary, mut exempt) = (connect().await, connect().await);
    assert!(ask(&mut ordinary, "/").await.contains("encrypted=false"));
    assert!(ask(&mut exempt, "/exempt").await.contains("200 OK"));

    let mut bundle = served.trust.current().bundle.clone();
    bundle.authority.permissive = false;
    served.trust.update(None, Some(bundle)).unwrap();
    assert_eq!(ordinary.read(&mut [0]).await.unwrap(), 0);
    assert!(ask(&mut exempt, "/exempt").await.contains("200 OK"));
    for mut stream in [exempt, connect().await] {
        let response = ask(&mut stream, "/").await;
        assert!(
            response.contains("400 Bad") && response.contains("https://"),
            "{response}"
        );
    }
}
