//! Finds the user at the other end of a loopback connection. Source: Linux, `proc_net_tcp.rst`.
//!
//! CRAM-MD5 alone would not keep other users out. A driver answers a challenge from any process that reaches its port,
//! so that process could relay the gateway's challenge.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, SocketAddr};

use shoal_http::server;

use crate::libprocess::limits;

/// A closed socket can be listed with uid 0, whichever user opened it.
const ESTABLISHED: &str = "01";

/// Checks that `uid` opened the connection of the current request, if that is to a loopback address.
pub(super) async fn check(from: SocketAddr, uid: u32) -> Result<(), String> {
    let to = canonical(server::local_address().ok_or("the connection has no local address")?);
    if !to.ip().is_loopback() {
        return Ok(());
    }
    let lookup = move || (0..limits::OWNER_LOOKUPS).find_map(|_| find(canonical(from), to));
    match tokio::task::spawn_blocking(lookup).await.ok().flatten() {
        Some(owner) if owner == uid => Ok(()),
        Some(owner) => Err(format!("the scheduler runs as uid {owner}, and the gateway's --uid is {uid}")),
        None => Err("/proc/net/tcp lists no open connection of the scheduler: start the gateway before the framework".to_owned()),
    }
}

fn find(from: SocketAddr, to: SocketAddr) -> Option<u32> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"]
        .into_iter()
        .flat_map(File::open);
    let mut lines = tables.flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
    lines.find_map(|line| owner_in(&line, from, to))
}

fn owner_in(line: &str, from: SocketAddr, to: SocketAddr) -> Option<u32> {
    let mut columns = line.split_ascii_whitespace();
    let (local, remote, state) = (columns.nth(1)?, columns.next()?, columns.next()?);
    let is_match = state == ESTABLISHED && address(local)? == from && address(remote)? == to;
    columns.nth(3).filter(|_| is_match)?.parse().ok()
}

/// The kernel prints an IP address as 32-bit words in the machine's byte order.
fn address(column: &str) -> Option<SocketAddr> {
    let (words, port) = column.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..words.len()).step_by(8) {
        bytes.extend(
            u32::from_str_radix(words.get(start..start + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        );
    }
    let ip = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    let ip = ip.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
    Some(SocketAddr::new(
        ip.ok()?.to_canonical(),
        u16::from_str_radix(port, 16).ok()?,
    ))
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
    fn only_the_open_socket_of_the_caller_has_an_owner() {
        let (from, to) = (([127, 0, 0, 1], 4096).into(), ([127, 0, 0, 2], 80).into());
        let mapped = "0000000000000000FFFF0000";
        for (socket, expected) in [
            ("0100007F:1000 0200007F:0050 01", Some(1000)),
            (
                &*format!("{mapped}0100007F:1000 {mapped}0200007F:0050 01"),
                Some(1000),
            ),
            ("0200007F:0050 0100007F:1000 01", None),
            ("0100007F:1000 0200007F:0051 01", None),
            ("0100007F:1000 0200007F:0050 05", None),
        ] {
            let line =
                format!("  7: {socket} 00000000:00000000 00:00000000 00000000  1000  0 1158");
            assert_eq!(owner_in(&line, from, to), expected, "{socket}");
        }
    }
}
