//! `SHOAL_TEST_TLS=1` makes [`crate::cluster::Cluster`] and [`crate::nodes::Nodes`] enforce TLS and tokens.
//! The phase `tls` of `.ci/long` runs the fault tests that way.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;

use rustls::{ClientConnection, StreamOwned};
use shoal_client::context::Context;
use shoal_host::roles::NodeRoles;
use shoal_security::offline::OfflineCa;

/// The admin token of each cluster that this process started, by the port that its nodes share.
static TOKENS: Mutex<BTreeMap<u16, String>> = Mutex::new(BTreeMap::new());

/// Whether the switch is on.
pub fn is_on() -> bool {
    std::env::var_os("SHOAL_TEST_TLS").is_some_and(|value| value == "1")
}

fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

fn open(directory: &Path) -> OfflineCa {
    OfflineCa::open(directory).expect("the CA can be opened")
}

/// Makes [`crate::http`] use TLS and the admin token for the cluster with this directory and API address.
pub fn register(directory: &Path, api: &str) {
    let port = port_of(api).expect("an address has a port");
    let token = open(directory).admin_token().to_owned();
    TOKENS.lock().expect("no holder panics").insert(port, token);
}

/// Makes [`crate::http`] use plain HTTP for a port that a TLS cluster may have had before.
pub fn forget(api: &str) {
    let port = port_of(api).expect("an address has a port");
    TOKENS.lock().expect("no holder panics").remove(&port);
}

/// The admin token for an API address, if its cluster uses TLS.
pub fn token(address: &str) -> Option<String> {
    let tokens = TOKENS.lock().expect("no holder panics");
    tokens.get(&port_of(address)?).cloned()
}

/// Prepares a `shoal node` that a test starts itself, and a context for it.
pub fn provision(directory: &Path, data: &Path, arguments: &[String], api: &str) {
    let roles = arguments.iter().find_map(|it| it.strip_prefix("--roles="));
    let roles = NodeRoles::from_tag(roles.unwrap_or_default());
    let (host, _) = api.rsplit_once(':').expect("an address has a port");
    let mut ca = open(directory);
    ca.provision(data, roles, host)
        .expect("a node can be provisioned");
    register(directory, api);
    let addresses = vec![format!("https://{api}")];
    let context = Context::new(addresses, ca.authority().trusted_pem(), token(api));
    let saved = context.save(&directory.join("admin.toml"));
    saved.expect("a context can be written");
}

/// Points a command at these addresses. For a TLS cluster, it uses the context in the cluster's directory.
pub fn connect(command: &mut Command, directory: &Path, addresses: &str) {
    command.env("SHOAL_ADDR", addresses);
    if is_on() || addresses.split(',').any(|address| token(address).is_some()) {
        let urls = format!("https://{}", addresses.replace(',', ",https://"));
        command.env("SHOAL_ADDR", urls);
        command.env("SHOAL_CONTEXT", directory.join("admin.toml"));
    }
}

/// Sends a request with the token over TLS, and reads the whole response.
pub fn exchange(stream: TcpStream, token: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    let name = stream.peer_addr()?.ip().into();
    let connection = ClientConnection::new(shoal_auth::tls::unverified(), name);
    let mut stream = StreamOwned::new(connection.map_err(io::Error::other)?, stream);
    let line = request.iter().position(|byte| *byte == b'\n');
    let (first, rest) = request.split_at(line.map_or(0, |end| end + 1));
    let header = format!("Authorization: Bearer {token}\r\n");
    stream.write_all(&[first, header.as_bytes(), rest].concat())?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    Ok(response)
}
