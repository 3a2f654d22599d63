//! Runs `nft`, `iptables` and CNI plugins to completion.

use std::io::{self, Read, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open};
use shoal_host::cancel::Cancel;

use crate::limits;

/// The directories that are searched after the agent's `PATH`.
const FOLDERS: &str = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin";

/// The required programs other than plugins, each with its package.
const PACKAGES: [(&str, &str); 1] = [("nft", "nftables")];

/// The programs that are missing, each with the package that has it.
pub fn missing() -> Vec<(&'static str, &'static str)> {
    let missing = PACKAGES
        .into_iter()
        .filter(|(program, _)| !is_installed(program));
    missing.collect()
}

/// Whether a program is on the search path.
pub fn is_installed(program: &str) -> bool {
    std::env::split_paths(&path()).any(|folder| folder.join(program).is_file())
}

/// The search path: the agent's `PATH`, followed by the system directories.
pub fn path() -> String {
    let own = std::env::var("PATH").unwrap_or_default();
    format!("{own}:{FOLDERS}")
}

/// Runs a program with this standard input, and returns its standard output.
///
/// # Errors
/// The program is missing or fails. The message has the first line of its standard error.
pub fn run(program: &str, arguments: &[&str], input: &str) -> Result<String, String> {
    #[cfg(test)]
    STARTED.set(STARTED.get() + 1);
    let mut command = Command::new(program);
    let output = finish(command.args(arguments), input.as_bytes()).map_err(|error| {
        let known = PACKAGES.iter().find(|(name, _)| *name == program);
        match (error.kind(), known) {
            (io::ErrorKind::NotFound, Some((_, package))) => format!(
                "container networks need the program '{program}', which is missing: install {package}"
            ),
            _ => format!("cannot run '{program}': {error}"),
        }
    })?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => {
            let said = String::from_utf8_lossy(&output.stderr);
            let line = said.lines().find(|line| !line.trim().is_empty());
            let why = line.unwrap_or("no error message").trim();
            Err(format!("'{program} {}' failed: {why}", arguments.join(" ")))
        }
    }
}

/// Runs a command to completion, or kills it after [`limits::TOOL_TIME`]. Any processes left in its
/// group are killed.
///
/// # Errors
/// It cannot be started.
pub fn finish(command: &mut Command, input: &[u8]) -> io::Result<Output> {
    finish_within(command, input, limits::TOOL_TIME, &Cancel::default())
}

/// Runs a command to completion, or kills it after `time` or on cancellation. Any processes left in
/// its group are killed.
///
/// # Errors
/// It cannot be started.
pub fn finish_within(
    command: &mut Command,
    input: &[u8],
    time: Duration,
    cancel: &Cancel,
) -> io::Result<Output> {
    command
        .env("PATH", path())
        .current_dir("/")
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let (stdout, stderr) = (read(child.stdout.take()), read(child.stderr.take()));
    if let Some(mut stdin) = child.stdin.take() {
        // If the program does not read its input, its exit status reports any problem.
        let _unread = stdin.write_all(input);
    }
    let watched = wait(&child, time, cancel);
    let _gone = kill_process_group(Pid::from_child(&child), Signal::KILL);
    let status = child.wait()?;
    watched?;
    let all = |reader: thread::JoinHandle<Vec<u8>>| reader.join().unwrap_or_default();
    Ok(Output {
        status,
        stdout: all(stdout),
        stderr: all(stderr),
    })
}

/// Collects a program's output in a thread, up to a limit.
fn read(pipe: Option<impl Read + Send + 'static>) -> thread::JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(pipe) = pipe {
            let _broken = pipe.take(limits::TOOL_BYTES).read_to_end(&mut bytes);
        }
        bytes
    })
}

/// Waits until a child exits, times out or is cancelled. It does not reap the child, so the pid
/// cannot be reused.
fn wait(child: &Child, time: Duration, cancel: &Cancel) -> io::Result<()> {
    let watch = pidfd_open(Pid::from_child(child), PidfdFlags::empty())?;
    let end = Instant::now() + time;
    loop {
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() || cancel.is_cancelled() {
            return Ok(());
        }
        let pause = Timespec::try_from(left.min(limits::TOOL_LOOK)).expect("it is short");
        match poll(&mut [PollFd::new(&watch, PollFlags::IN)], Some(&pause)) {
            Ok(0) | Err(rustix::io::Errno::INTR) => {}
            done => return done.map(drop).map_err(io::Error::from),
        }
    }
}

#[cfg(test)]
thread_local! {
    /// The programs that this thread has run.
    pub static STARTED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Runs a test that needs `program` in an empty network namespace.
#[cfg(test)]
pub fn in_new_namespace(program: &str, test: impl FnOnce()) {
    let visited = shoal_netlink::namespace::visit_by(shoal_keeper::unshare_network, || {
        if shoal_testkit::require_tool(program) {
            test();
        }
        Ok(())
    });
    if visited.is_err() {
        shoal_testkit::skip("needs root");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_fails_says_why() {
        assert_eq!(run("cat", &[], "a"), Ok("a".to_owned()));
        let told = run("sh", &["-c", "echo; echo why >&2; sleep 1000 & exit 3"], "");
        assert!(told.unwrap_err().ends_with("failed: why"));
        let told = run("no-such-program", &[], "").unwrap_err();
        assert!(told.contains("cannot run"), "{told}");
    }

    #[test]
    fn what_nobody_wants_is_ended() {
        let cancel = Cancel::default();
        cancel.cancel();
        let mut command = Command::new("sleep");
        let output = finish_within(command.arg("1000"), b"", Duration::from_secs(1000), &cancel);
        assert!(!output.unwrap().status.success());
    }
}
