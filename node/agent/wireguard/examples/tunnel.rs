//! One end of a tunnel, for `chaos-tests/networks/bench`. It runs until its standard input is closed.
//!
//! Usage: `tunnel DEVICE ADDRESS PEER_ADDRESS PEER_ENDPOINT`. Standard input starts with the private
//! key and the peer's public key, of 32 bytes each.

use std::error::Error;
use std::io::{self, Read as _};
use std::net::Ipv4Addr;

use shoal_wireguard::{Config, DEFAULT_PORT, Peer, Subnet, WireGuard};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Ok([interface, address, remote, endpoint]) = <[String; 4]>::try_from(arguments) else {
        return Err("usage: tunnel DEVICE ADDRESS PEER_ADDRESS PEER_ENDPOINT".into());
    };
    let mut keys = [0; 64];
    io::stdin().read_exact(&mut keys)?;
    let routes = vec![Subnet::new(remote.parse()?, 32)];
    let peer = Peer {
        public_key: keys[32..].into(),
        endpoint,
        allowed_ips: routes.clone(),
        ..Peer::default()
    };
    let mut device = WireGuard::default();
    device.apply(Some(&Config {
        interface,
        private_key: keys[..32].into(),
        port: DEFAULT_PORT.into(),
        mtu: 0,
        namespace: String::new(),
        endpoint: String::new(),
        address: address.parse::<Ipv4Addr>()?.into(),
        routes,
        peers: vec![peer],
    }));
    if let Some(status) = device.status().filter(|it| !it.error.is_empty()) {
        return Err(status.error.into());
    }
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}
