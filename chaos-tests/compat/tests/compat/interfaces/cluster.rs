//! A one-node `shoal dev` cluster on a loopback address of its own, and a minimal HTTP client.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::cli::shoal;
use crate::wait::seconds;

/// How long any one step may take on a busy machine.
pub const TIMEOUT: Duration = seconds(60);

/// A running cluster. Dropping it stops the node and its tasks.
pub struct Cluster {
    dev: Child,
    pub api: SocketAddr,
    pub directory: TempDir,
}

impl Cluster {
    /// Starts the cluster; does not wait until it is ready.
    pub fn start() -> Cluster {
        let api = SocketAddr::from((shoal_testkit::loopback_network(), 5050));
        let directory = TempDir::with_prefix("shoal-compat-").unwrap();
        let dev = shoal()
            .args(["dev", "--http", &api.to_string(), "--resources"])
            .arg("cpus:4;mem:4096;disk:8192;ports:[31000-32000]")
            .arg("--data")
            .arg(directory.path().join("data"))
            .stdout(Stdio::null())
            .stderr(File::create(directory.path().join("dev.log")).unwrap())
            .spawn()
            .unwrap();
        Cluster {
            dev,
            api,
            directory,
        }
    }

    /// Sends `METHOD PATH [BODY]` and returns the status and a reader of the body. A path that starts with
    /// `agent:` goes to the agent's port. A body that is not JSON is sent as a form.
    pub fn request(&self, request: &str) -> io::Result<(u16, impl Read + use<>)> {
        let (method, rest) = request.split_once(' ').expect("a method and a path");
        let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let (port, path) = match path.strip_prefix("agent:") {
            Some(path) => (self.api.port() + 1, path),
            None => (self.api.port(), path),
        };
        let kind = match body.is_empty() || body.starts_with(['{', '[']) {
            true => "json",
            false => "x-www-form-urlencoded",
        };
        let mut stream = TcpStream::connect((self.api.ip(), port))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        // HTTP/1.0 keeps the server from chunking the response.
        let (host, length) = (self.api, body.len());
        let message = format!(
            "{method} {path} HTTP/1.0\r\nHost: {host}\r\nContent-Type: application/{kind}\r\n\
             Accept: */*, text/event-stream\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(message.as_bytes())?;
        let (mut reader, mut head) = (BufReader::new(stream), String::new());
        while reader.read_line(&mut head)? > 2 {}
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        Ok((status.ok_or(io::ErrorKind::InvalidData)?, reader))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let stopped = kill_process(Pid::from_child(&self.dev), Signal::TERM);
        let status = self.dev.wait();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.path().join("dev.log"));
            eprintln!(
                "shoal dev: {stopped:?}, {status:?}\n{}",
                log.unwrap_or_default()
            );
        }
    }
}
