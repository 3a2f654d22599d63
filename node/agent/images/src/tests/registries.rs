//! Pulls from a real registry, and from a scripted one for what the real one cannot do.

use std::io::Read as _;
use std::process::{Child, Command, Stdio};

use super::*;

/// Pulls an image through a mirror, and returns its file `a`.
fn pull(sources: &Sources, name: &str, login: &Value) -> Result<String, String> {
    let home = tempfile::tempdir().unwrap();
    let agent = Images::new(home.path(), sources.clone());
    let image = Image {
        login: Some(Bytes::from(login.to_string())),
        ..Image::named(name)
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let root = agent.provide(&image, TASK, None, &Cancel::default())?;
    Ok(fs::read_to_string(agent.layers.path(&root.layers[0]).join("a")).unwrap())
}

fn mirror(url: &str, certificates: &Path) -> Sources {
    Sources {
        places: vec![Place::parse(url).unwrap()],
        certificates: certificates.to_owned(),
        ..Sources::default()
    }
}

/// Reads a request as `METHOD PATH [AUTHORIZATION] BODY`.
fn request(stream: &TcpStream) -> String {
    let mut reader = BufReader::new(stream);
    let lines = (&mut reader).lines().map(Result::unwrap);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
    let mut body = String::new();
    let length = header("content-length: ").map_or(0, |length| length.parse().unwrap());
    reader.take(length).read_to_string(&mut body).unwrap();
    let (line, authorization) = (
        head[0].trim_end_matches(" HTTP/1.1"),
        header("authorization: "),
    );
    format!("{line} [{}] {body}", authorization.unwrap_or_default())
}

#[test]
fn an_identity_token_is_redeemed_and_a_busy_server_is_asked_again() {
    if !is_root() {
        return;
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let host = listener.local_addr().unwrap().to_string();
    let (index, blobs) = parts(&[layer(&[("a", FILE, "1")])], &Value::Null);
    let manifest = blobs[index["manifests"][0]["digest"].as_str().unwrap()].clone();
    let challenge =
        format!("401 No\r\nwww-authenticate: Bearer realm=\"http://{host}/token\",service=hub");
    let redeem = "POST /token [] service=hub&scope=repository%3Alibrary%2Fweb%3Apull&grant_type=refresh_token\
                  &client_id=shoal&refresh_token=r%2Bt";
    std::thread::spawn(move || {
        let mut seen = BTreeSet::new();
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let request = request(&stream);
            let path = request.strip_prefix("GET /cache/v2/library/web/");
            let path = path.and_then(|path| path.strip_suffix(" [Bearer t] "));
            let body = match path.map(|path| path.strip_prefix("blobs/")) {
                Some(Some(digest)) => Some(&blobs[digest][..]),
                Some(None) => Some(&manifest[..]),
                None => {
                    (request == redeem).then_some(&br#"{"token": "", "access_token": "t"}"#[..])
                }
            };
            let (head, body) = match body {
                None => (challenge.as_str(), &[][..]),
                Some(_) if seen.insert(request.clone()) => ("429 Wait\r\nretry-after: 0", &[][..]),
                Some(body) => ("200 OK", body),
            };
            write!(
                stream,
                "HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n",
                body.len()
            )
            .unwrap();
            stream.write_all(body).unwrap();
        }
    });
    let sources = mirror(&format!("http://{host}/cache"), Path::new("/nonexistent"));
    let login = |token| json!({ "auths": { (host.as_str()): { "identitytoken": token } } });
    assert_eq!(pull(&sources, "web:1", &login("r+t")).unwrap(), "1");
    let why = pull(&sources, "web:1", &login("wr0ng")).unwrap_err();
    assert!(
        why.contains("credentials were rejected") && !why.contains("wr0ng"),
        "{why}"
    );
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Writes `library/web:1` into the storage of a registry.
fn store(directory: &Path) {
    let write = |path: String, bytes: &[u8]| {
        let path = directory.join("docker/registry/v2").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    };
    let link = |path: &str, digest: &str| {
        write(
            format!("repositories/library/web/{path}/link"),
            digest.as_bytes(),
        )
    };
    let (index, blobs) = parts(&[layer(&[("a", FILE, "1")])], &Value::Null);
    for (digest, bytes) in &blobs {
        let digits = digest.trim_start_matches("sha256:");
        write(
            format!("blobs/sha256/{}/{digits}/data", &digits[..2]),
            bytes,
        );
        link(&format!("_layers/sha256/{digits}"), digest);
        link(&format!("_manifests/revisions/sha256/{digits}"), digest);
    }
    link(
        "_manifests/tags/1/current",
        index["manifests"][0]["digest"].as_str().unwrap(),
    );
}

#[test]
fn a_real_registry_takes_a_client_certificate_and_a_password() {
    if !is_root() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name);
    let words = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout tls.key -out tls.cert";
    let Ok(made) = Command::new("openssl")
        .args(words.split(' '))
        .current_dir(&home)
        .output()
    else {
        return shoal_testkit::skip_missing_tool("openssl is not installed");
    };
    assert!(made.status.success(), "{made:?}");
    store(home.path());
    // The bcrypt hash of `s3cret`.
    fs::write(
        path("users"),
        "ann:$2b$04$abcdefghijklmnopqrstuuLZYjhNQAOdpbzt4WxWlUHjv1wsyH5DG\n",
    )
    .unwrap();
    let tls = json!({ "certificate": "tls.cert", "key": "tls.key", "clientcas": ["tls.cert"] });
    let config = json!({
        "version": "0.1",
        "storage": { "filesystem": { "rootdirectory": home.path() } },
        "auth": { "htpasswd": { "realm": "test", "path": "users" } },
        "http": { "addr": "127.0.0.1:0", "tls": tls },
    });
    fs::write(path("config.yml"), config.to_string()).unwrap();
    let mut command = Command::new("docker-registry");
    command
        .args(["serve", "config.yml"])
        .current_dir(&home)
        .env("OTEL_TRACES_EXPORTER", "none");
    let Ok(mut server) = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map(Server)
    else {
        return shoal_testkit::skip_missing_tool("docker-registry is not installed");
    };
    let mut log = BufReader::new(server.0.stderr.take().unwrap())
        .lines()
        .map(Result::unwrap);
    let host = log.find_map(|line| {
        let (_, rest) = line.split_once("listening on ")?;
        rest.split_once(',').map(|(host, _)| host.to_owned())
    });
    let host = host.expect("the registry starts");
    let sources = mirror(&format!("https://{host}"), home.path());
    let login = |password| json!({ "auths": { (host.as_str()): { "username": "ann", "password": password } } });
    fs::create_dir(path(&host)).unwrap();
    fs::copy(path("tls.cert"), path(&host).join("client.cert")).unwrap();
    let why = pull(&sources, "web:1", &login("s3cret")).unwrap_err();
    assert!(why.contains("client.key is missing"), "{why}");
    fs::copy(path("tls.key"), path(&host).join("client.key")).unwrap();
    for name in ["web:1", &format!("{host}/library/web:1")] {
        assert_eq!(pull(&sources, name, &login("s3cret")).unwrap(), "1");
    }
    let why = pull(&sources, "web:1", &login("other")).unwrap_err();
    assert!(why.contains("credentials were rejected"), "{why}");
    let why = pull(&sources, "web:2", &login("s3cret")).unwrap_err();
    assert!(why.contains("does not have it"), "{why}");
    a_site_shares_only_with_the_same_credentials(&sources, server, ["s3cret", "other"].map(login));
}

fn a_site_shares_only_with_the_same_credentials(
    sources: &Sources,
    registry: Server,
    [right, wrong]: [Value; 2],
) {
    let home = tempfile::tempdir().unwrap();
    let [first, second] = ["a", "b"].map(|it| Images::new(&home.path().join(it), sources.clone()));
    downloads::tests::connect(&[&first, &second].map(|it| Arc::clone(it.downloads())));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let pull = |agent: &Images, login: &Value, fresh| {
        let login = Some(Bytes::from(login.to_string()));
        agent.fetch(
            &Image {
                login,
                fresh,
                ..Image::named("web:1")
            },
            None,
            &Cancel::default(),
        )
    };
    pull(&first, &right, false).unwrap();
    assert!(pull(&second, &wrong, false).is_err());
    drop(registry);
    for (login, fresh) in [(&wrong, false), (&json!({}), false), (&right, true)] {
        assert!(pull(&second, login, fresh).is_err());
    }
    pull(&second, &right, false).unwrap();
}
