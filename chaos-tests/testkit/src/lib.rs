//! Support for tests that depend on the host: skip reporting and private loopback networks.
//!
//! Both work across processes, because `cargo nextest` runs each test in a process of its own.
//! This crate is only ever a dev-dependency.

use std::fs::OpenOptions;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::{env, mem, thread};

/// Names the file to which skips are appended. `.ci/test` sets it and counts the entries.
const SKIP_LOG: &str = "SHOAL_TEST_SKIP_LOG";
/// The number of /24 networks that tests may reserve, starting at 127.64.0.0.
const NETWORKS: u32 = 1 << 15;
/// A socket on this port of a network's last address marks the network as reserved.
const RESERVATION_PORT: u16 = 11_999;

/// Records that the current test, or a part of it, cannot run on this host. The caller then returns.
///
/// Call it on the test's own thread, whose name is the name of the test.
pub fn skip(reason: &str) {
    let line = skip_line(reason);
    let written = match env::var_os(SKIP_LOG) {
        Some(path) => OpenOptions::new()
            .create(true)
            .append(true)
            .open(path)
            .and_then(|mut log| log.write_all(line.as_bytes())),
        // The test harness would capture `eprintln!` and hide it for a test that passes.
        None => io::stderr().write_all(line.as_bytes()),
    };
    written.expect("cannot record a skipped test");
}

/// Like [`skip`], for a missing tool that `.ci/tools` installs.
///
/// # Panics
/// If `CI` is set: a failed installation must not silently reduce coverage.
pub fn skip_missing_tool(reason: &str) {
    assert!(env::var_os("CI").is_none(), "cannot run in CI: {reason}");
    skip(reason);
}

/// Formats `SKIP PROGRAM TEST: REASON` as one line.
fn skip_line(reason: &str) -> String {
    let program = env::current_exe().expect("cannot find the test program");
    let program = program.file_name().unwrap_or_default().to_string_lossy();
    // Cargo appends a hash to the name of each test program.
    let program = program.rsplit_once('-').map_or(&*program, |(name, _)| name);
    let thread = thread::current();
    let test = thread.name().unwrap_or("unnamed");
    format!("SKIP {program} {test}: {}\n", reason.replace('\n', " "))
}

/// Reserves a /24 loopback network until this process exits, and returns its first host address.
///
/// No other test gets the same network, so a test may use fixed ports on its addresses.
pub fn loopback_network() -> Ipv4Addr {
    // A random start avoids networks in which the nodes of a finished test are still shutting down.
    let start = RandomState::new().hash_one(()) % u64::from(NETWORKS);
    reserve_from(u32::try_from(start).expect("the remainder is small"))
}

fn reserve_from(start: u32) -> Ipv4Addr {
    let base = u32::from(Ipv4Addr::new(127, 64, 0, 0));
    for index in start..start + NETWORKS {
        let network = base + (index % NETWORKS) * 256;
        if let Ok(marker) = UdpSocket::bind((Ipv4Addr::from(network + 254), RESERVATION_PORT)) {
            // The kernel releases the reservation when the process exits.
            mem::forget(marker);
            return Ipv4Addr::from(network + 1);
        }
    }
    panic!("cannot bind UDP port {RESERVATION_PORT} in any loopback network");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_names_the_program_the_test_and_the_reason() {
        assert_eq!(
            skip_line("needs\nroot"),
            "SKIP shoal_testkit tests::a_skip_names_the_program_the_test_and_the_reason: needs root\n"
        );
    }

    #[test]
    fn a_reserved_network_is_not_handed_out_again() {
        let (first, second) = (reserve_from(NETWORKS - 1), reserve_from(NETWORKS - 1));
        assert!(first.is_loopback() && second.is_loopback());
        assert_ne!(first.octets()[..3], second.octets()[..3]);
    }
}
