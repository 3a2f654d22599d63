//! Serf's RPC port in a secure cluster. `chaos-tests/serf` runs Serf's own clients.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::cluster::Cluster;
use crate::nodes::SOON;

/// A MessagePack string of up to 255 bytes.
fn string(text: &str) -> Vec<u8> {
    [&[0xd9, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat()
}

/// Sends a request, and reads until the response contains `expected`.
fn call(socket: &mut TcpStream, command: &str, body: &[u8], expected: &[u8]) {
    let header: &[u8] = b"\x82\xa3Seq\x01\xa7Command";
    socket
        .write_all(&[header, &string(command), body].concat())
        .unwrap();
    let (mut response, mut byte) = (Vec::new(), [0]);
    while !response.ends_with(expected) {
        let read = socket.read_exact(&mut byte);
        assert!(read.is_ok(), "{command}: {}", response.escape_ascii());
        response.extend(byte);
    }
}

#[test]
fn a_token_gives_serf_clients_its_permissions_until_it_is_revoked() {
    const OK: &[u8] = b"\xa5Error\xa0";
    // The process id makes the address unique among concurrent runs.
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let address = SocketAddr::from(([127, a, b, c], 7373));
    let cluster = Cluster::start_by(1, 1, &["--tls", "--serf-rpc", &address.to_string()], &[]);
    let created = cluster.run(&["token", "create", "serf", "--role=viewer", "-o", "json"]);
    let created: serde_json::Value = serde_json::from_str(&created).unwrap();
    let auth = [
        b"\x81\xa7AuthKey".to_vec(),
        string(created["token"].as_str().unwrap()),
    ]
    .concat();

    let socket = &mut TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    call(socket, "handshake", b"\x81\xa7Version\x01", OK);
    call(socket, "members", b"", b"Authentication required");
    call(socket, "auth", &auth, OK);
    call(socket, "members", b"", b"\xa4Name\xa3dev");
    call(socket, "leave", b"", b"admin");
    cluster.run(&["token", "revoke", "serf"]);
    socket
        .read_to_end(&mut Vec::new())
        .expect("the node closes the connection");
    cluster.end();
}
