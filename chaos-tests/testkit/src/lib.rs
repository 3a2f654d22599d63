//! Support for the tests of any crate: skip reporting, the size of searches and private loopback networks.
//!
//! All of it works across processes, because `cargo nextest` runs each test in a process of its own.
//! This crate has no dependencies. `shoal-fixture`, in the directory `fixture`, runs real clusters.

use std::fs::OpenOptions;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::process::Command;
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

/// Returns `long` if `SHOAL_TEST_LONG=1`, and `short` otherwise. Use it for the size of a search.
pub fn scaled<T>(short: T, long: T) -> T {
    match env::var_os("SHOAL_TEST_LONG").is_some_and(|value| value == "1") {
        true => long,
        false => short,
    }
}

/// Whether a program is in `PATH`. If it is not, this calls [`skip_missing_tool`], and the caller returns.
pub fn require_tool(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    let is_found = env::split_paths(&path).any(|directory| directory.join(program).is_file());
    if !is_found {
        skip_missing_tool(&format!("needs {program}"));
    }
    is_found
}

/// Whether the current test runs in a mount namespace of its own, where the mounts of other tests do not appear.
///
/// If it does not, this runs the test again in one, and the caller returns. It needs root.
///
/// # Panics
/// If the test fails there.
pub fn in_own_mount_namespace() -> bool {
    const MARKER: &str = "TEST_HAS_MOUNT_NAMESPACE";
    if env::var_os(MARKER).is_some() {
        return true;
    }
    if require_tool("unshare") {
        // Shared propagation exposes a mount that leaks from a task's namespace.
        let script = r#"mount --make-rshared / && exec "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", script, "sh"]);
        command.arg(env::current_exe().expect("cannot find the test program"));
        command.arg("--exact").args(thread::current().name());
        let output = command
            .env(MARKER, "1")
            .output()
            .expect("cannot run unshare");
        let [out, err] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        assert!(out.contains("test result: ok. 1 passed"), "{out}{err}");
    }
    false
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
