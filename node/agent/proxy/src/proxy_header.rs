//! The PROXY protocol header, which gives an instance the address of its client.
//!
//! Source: HAProxy, `doc/proxy-protocol.txt`, sections 2.1 and 2.2.

use std::net::{IpAddr, SocketAddr};

/// The signature of version 2, followed by the version and the command PROXY.
const BINARY: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21";

/// The header, in version 1 or 2, for a TCP connection from `client` to `server`.
pub fn encode(version: u32, client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    // A dual-stack listener reports IPv4 addresses in their mapped form.
    let (from, to) = (client.ip().to_canonical(), server.ip().to_canonical());
    let (name, family, length) = match from {
        IpAddr::V4(_) => ("TCP4", 0x11, 12),
        IpAddr::V6(_) => ("TCP6", 0x21, 36),
    };
    if version == 1 {
        return format!(
            "PROXY {name} {from} {to} {} {}\r\n",
            client.port(),
            server.port()
        )
        .into_bytes();
    }
    let mut header = [BINARY, &[family, 0, length]].concat();
    for ip in [from, to] {
        match ip {
            IpAddr::V4(ip) => header.extend(ip.octets()),
            IpAddr::V6(ip) => header.extend(ip.octets()),
        }
    }
    header.extend(client.port().to_be_bytes());
    header.extend(server.port().to_be_bytes());
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_carry_both_families() {
        let header =
            |version, [a, b]: [&str; 2]| encode(version, a.parse().unwrap(), b.parse().unwrap());
        let mapped = ["[::ffff:10.0.0.1]:258", "[::ffff:10.0.0.2]:80"];
        assert_eq!(
            header(1, mapped),
            b"PROXY TCP4 10.0.0.1 10.0.0.2 258 80\r\n"
        );
        assert_eq!(
            header(2, mapped)[12..],
            [0x21, 0x11, 0, 12, 10, 0, 0, 1, 10, 0, 0, 2, 1, 2, 0, 80]
        );
        let native = ["[fd00::1]:258", "[fd00::2]:80"];
        assert_eq!(header(1, native), b"PROXY TCP6 fd00::1 fd00::2 258 80\r\n");
        assert_eq!(header(2, native)[13..17], [0x21, 0, 36, 0xfd]);
        assert_eq!(header(2, native)[47..], [2, 1, 2, 0, 80]);
    }
}
