//! Requests to the Docker daemon. Each runs the `docker` command.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::net::IpAddr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use serde::Deserialize;
use shoal_agent::Signal;
use shoal_agent::image::{Digest, ImageName, Platform};
use shoal_api::limits::STATUS_MESSAGE_BYTES;
use shoal_api::{Image, Timestamp};
use shoal_host::cancel::Cancel;
use shoal_keeper::protocol::Spec;

use crate::limits;
use crate::runtime::network::{finish_within, search_path};
use crate::settings::docker::Daemon;

/// An OOM event at most this long before a container's exit counts as its cause. Ours.
const OOM_SECONDS: i64 = 30;
/// The timeout of the query for OOM events. Ours: it delays the report of the exit.
pub const OOM_QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// The label with the id of the node that owns a container.
pub const LABEL: &str = "shoal.node";
/// The label with the agent's PID namespace, in which the container's attach process is visible.
pub const PID_NS_LABEL: &str = "shoal.processes";
/// The format for `docker ps`. No field contains the separator.
const LIST_FORMAT: &str =
    r#"{{.Names}}|{{.Label "shoal.node"}}|{{.Label "shoal.processes"}}|{{.Status}}"#;
/// The default stop signal.
const TERM: &str = "TERM";
/// The format for `docker inspect`, which produces JSON.
const INSPECT_FORMAT: &str =
    "[{{json .State.Pid}},{{json .Config.StopSignal}},{{json .NetworkSettings.Networks}}]";
type About = (
    u32,
    Option<String>,
    Option<BTreeMap<String, Option<Endpoint>>>,
);

/// Runs the Docker CLI. Requests block.
#[derive(Debug)]
pub struct Client {
    program: String,
    /// The global options, which select the daemon and the registry credentials.
    global_options: [String; 2],
}

/// The result of `docker inspect`.
#[derive(Debug)]
pub struct Inspected {
    /// Its first process, if it runs.
    pub process: Option<u32>,
    /// Its stop signal.
    pub signal: String,
    /// The networks in which it has addresses.
    pub networks: Vec<(String, Vec<IpAddr>)>,
}

/// A container of this agent or another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub name: String,
    /// The value of [`LABEL`].
    pub node: String,
    /// The value of [`PID_NS_LABEL`], or empty.
    pub pid_namespace: String,
    /// Whether it has started and not exited.
    pub runs: bool,
}

/// A container's addresses in one network. Source: Docker, `EndpointSettings`.
#[derive(Debug, Deserialize)]
struct Endpoint {
    #[serde(rename = "IPAddress", default)]
    address: String,
    #[serde(rename = "GlobalIPv6Address", default)]
    longer: String,
}

impl Client {
    /// Creates a client that keeps its configuration in the given directory.
    ///
    /// # Errors
    /// An I/O error.
    pub fn of(directory: &Path, daemon: &Daemon) -> io::Result<Client> {
        let config = directory.join("config.json");
        match fs::remove_file(&config) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        if let Some(logins) = &daemon.logins {
            symlink(std::path::absolute(logins)?, &config)?;
        }
        Ok(Client {
            program: daemon.client.0.clone(),
            global_options: [
                format!("--host=unix://{}", daemon.socket.0),
                format!("--config={}", directory.display()),
            ],
        })
    }

    fn query(&self, args: &[&str]) -> Result<String, String> {
        self.run(args, "", limits::TOOL_TIME, &Cancel::default())
    }

    fn run(
        &self,
        args: &[impl AsRef<OsStr>],
        input: &str,
        time: Duration,
        cancel: &Cancel,
    ) -> Result<String, String> {
        let mut command = Command::new(&self.program);
        command.args(&self.global_options).args(args);
        let output = finish_within(&mut command, input.as_bytes(), time, cancel);
        let output = output.map_err(|error| format!("cannot run '{}': {error}", self.program))?;
        match output.status.code() {
            Some(0) => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            Some(_) => Err(error_message(&String::from_utf8_lossy(&output.stderr))),
            None if cancel.is_cancelled() => {
                Err("cancelled because the task was killed".to_owned())
            }
            None => Err(format!("the Docker daemon timed out after {time:?}")),
        }
    }

    /// Pulls an image unless the daemon has it.
    ///
    /// # Errors
    /// The name is invalid, or the pull fails.
    pub fn provide(&self, image: &Image, cancel: &Cancel) -> Result<(), String> {
        // A valid name cannot be mistaken for an option.
        ImageName::parse(&image.name)?;
        let has_it = [
            "image",
            "inspect",
            "--format={{.Os}}/{{.Architecture}}",
            &*image.name,
        ];
        let wanted = image.platform().map(Platform::parse);
        let fits = |own: String| {
            wanted
                .as_ref()
                .is_none_or(|it| it.matches(&Platform::parse(&own)))
        };
        if !image.fresh
            && self
                .run(&has_it, "", limits::TOOL_TIME, cancel)
                .is_ok_and(fits)
        {
            return Ok(());
        }
        let platform = wanted.map(|it| format!("--platform={it}"));
        let mut pull = vec!["pull", "--quiet", &*image.name];
        pull.extend(platform.as_deref());
        let pulled = self.run(&pull, "", limits::FETCH_TIME, cancel);
        let failed = |why| format!("cannot pull image '{}': {why}", image.name);
        pulled.map(drop).map_err(failed)
    }

    /// The `USER` of an image that the daemon has; empty if it has none.
    ///
    /// # Errors
    /// The daemon's message.
    pub fn user(&self, image: &Image) -> Result<String, String> {
        let format = "--format={{json .Config}}";
        let config = self.query(&["image", "inspect", format, &image.name])?;
        // Newer daemons omit the field when it is empty.
        let config: serde_json::Value = serde_json::from_str(&config).unwrap_or_default();
        Ok(config["User"].as_str().unwrap_or_default().to_owned())
    }

    /// The id and the configuration of an image, if the daemon has it.
    pub fn inspect_image(&self, image: &Image) -> Option<(Option<Digest>, serde_json::Value)> {
        let format = "--format=[{{json .Id}},{{json .Config}}]";
        serde_json::from_str(
            &self
                .query(&["image", "inspect", format, "--", &image.name])
                .ok()?,
        )
        .ok()
    }

    /// A part of a container's configuration, which includes that of its image.
    ///
    /// # Errors
    /// The daemon's message.
    pub fn configuration<T: serde::de::DeserializeOwned>(&self, name: &str) -> Result<T, String> {
        let config = self.query(&["container", "inspect", "--format={{json .Config}}", name])?;
        serde_json::from_str(&config).map_err(|error| error.to_string())
    }

    /// Creates a container. It is idempotent.
    ///
    /// # Errors
    /// The daemon's message.
    pub fn create(
        &self,
        name: &str,
        args: &[String],
        variables: &str,
        cancel: &Cancel,
    ) -> Result<(), String> {
        let create = || {
            let made = self.run(args, variables, limits::FETCH_TIME, cancel);
            made.map(drop)
        };
        let Err(why) = create() else {
            return Ok(());
        };
        if cancel.is_cancelled() {
            return Err(why);
        }
        match self.inspect(name) {
            // A previous keeper started it, and the next one attaches to it.
            Some(state) if state.process.is_some() => Ok(()),
            // The agent was killed between creating and starting it.
            Some(_) => self.query(&["rm", name]).and_then(|_| create()),
            None => Err(why),
        }
    }

    /// The process that starts a container, copies its output and exits with its status.
    pub fn attach(&self, name: &str, sandbox: &Path) -> Spec {
        let file = |name: &str| sandbox.join(name).display().to_string();
        let args = ["start", "--attach", name].map(str::to_owned);
        let arguments = [self.program.clone()].into_iter();
        Spec {
            program: self.program.clone(),
            arguments: arguments
                .chain(self.global_options.clone())
                .chain(args)
                .collect(),
            environment: vec![("PATH".to_owned(), search_path())],
            directory: "/".to_owned(),
            stdout: file("stdout"),
            stderr: file("stderr"),
            identity: None,
            umask: 0o022,
        }
    }

    /// `None` if the container does not exist or the daemon does not answer.
    pub fn inspect(&self, name: &str) -> Option<Inspected> {
        let format = format!("--format={INSPECT_FORMAT}");
        let reply = self.query(&["inspect", "--type=container", &format, name]);
        parse(&reply.ok()?)
    }

    /// Sends KILL or the container's stop signal. Returns whether the container was running.
    ///
    /// # Errors
    /// The daemon's message.
    pub fn signal(&self, name: &str, signal: Signal) -> Result<bool, String> {
        let word = match signal {
            Signal::Kill => "KILL".to_owned(),
            Signal::Term => {
                let state = self.inspect(name);
                let is_term =
                    |state: &&Inspected| [TERM, "SIGTERM", "15"].contains(&&*state.signal);
                if let Some(init) = state
                    .as_ref()
                    .filter(is_term)
                    .and_then(|state| state.process)
                {
                    shoal_keeper::terminate_behind_init(init);
                }
                state.map_or_else(|| TERM.to_owned(), |state| state.signal)
            }
        };
        let Err(why) = self.query(&["kill", &format!("--signal={word}"), name]) else {
            return Ok(true);
        };
        match self.query(&["ps", "--quiet", &format!("--filter=name={name}")]) {
            Ok(running) if running.is_empty() => Ok(false),
            Ok(_) | Err(_) => Err(why),
        }
    }

    /// Whether the container had an OOM kill shortly before its exit. It has been removed by then, so only the
    /// daemon's recent events show that.
    pub fn ran_out_of_memory(&self, name: &str, ended: Timestamp) -> bool {
        const SECOND: i64 = 1_000_000_000;
        let since = format!("--since={}", ended.as_nanos() / SECOND - OOM_SECONDS);
        let which = format!("--filter=container={name}");
        // Without `--until`, or with a future time, the command blocks. A relative time is truncated to seconds.
        let now = shoal_host::clock::calendar().as_nanos();
        let until = format!("--until={}.{:09}", now / SECOND, now % SECOND);
        // An earlier container may have had the same name.
        let (start, oom) = ("--filter=event=start", "--filter=event=oom");
        let args = [
            "events",
            &since,
            &until,
            &which,
            start,
            oom,
            "--format={{.Action}}",
        ];
        let reply = self.run(&args, "", OOM_QUERY_TIMEOUT, &Cancel::default());
        reply.is_ok_and(|events| events.lines().last() == Some("oom"))
    }

    /// Lists the containers of all agents.
    ///
    /// # Errors
    /// The daemon's message.
    pub fn list(&self) -> Result<Vec<Listed>, String> {
        let (filter, format) = (
            format!("--filter=label={LABEL}"),
            format!("--format={LIST_FORMAT}"),
        );
        let reply = self.query(&["ps", "--all", &format, &filter])?;
        Ok(reply.lines().filter_map(listed).collect())
    }

    /// Kills a container, and removes it with its anonymous volumes.
    ///
    /// # Errors
    /// The daemon's message. Some versions also fail if the container does not exist.
    pub fn remove(&self, name: &str) -> Result<(), String> {
        let removed = self.query(&["rm", "--force", "--volumes", name]);
        removed.map(drop)
    }

    /// Whether a network's addresses are routable only from this host.
    pub fn is_local(&self, network: &str) -> bool {
        let driver = self.query(&["network", "inspect", "--format={{.Driver}}", network]);
        driver.map_or(true, |driver| driver == "bridge")
    }
}

fn listed(line: &str) -> Option<Listed> {
    let mut parts = line.split('|').map(str::to_owned);
    Some(Listed {
        name: parts.next()?,
        node: parts.next()?,
        pid_namespace: parts.next()?,
        // Source: Docker, as in "Up 3 minutes".
        runs: parts.next()?.starts_with("Up"),
    })
}

fn parse(about: &str) -> Option<Inspected> {
    let (process, signal, networks) = serde_json::from_str::<About>(about).ok()?;
    let networks = networks.into_iter().flatten();
    let networks = networks.filter_map(|(name, endpoint)| {
        let Endpoint { address, longer } = endpoint?;
        let addresses = [address, longer].into_iter();
        let addresses: Vec<IpAddr> = addresses.filter_map(|one| one.parse().ok()).collect();
        (!addresses.is_empty()).then_some((name, addresses))
    });
    let signal = signal.filter(|signal| !signal.is_empty());
    Some(Inspected {
        process: (process > 0).then_some(process),
        signal: signal.unwrap_or_else(|| TERM.to_owned()),
        networks: networks.collect(),
    })
}

/// Extracts the error from Docker's stderr, without warnings and hints.
fn error_message(text: &str) -> String {
    const HEAD: &str = "Error response from daemon: ";
    let lines = text.lines().map(str::trim);
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with("WARNING:"));
    let first = lines.clone().next().unwrap_or("no error message");
    let reply = lines.find_map(|line| line.split_once(HEAD));
    let why = reply.map_or(first, |(_, why)| why);
    why[..why.floor_char_boundary(STATUS_MESSAGE_BYTES)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client that runs a shell script in place of `docker`. `$0` is the subcommand.
    fn client(script: &str) -> Client {
        Client {
            program: "/bin/sh".to_owned(),
            global_options: ["-c".to_owned(), script.to_owned()],
        }
    }

    #[test]
    fn inspect_output_is_parsed() {
        let about = r#"[17,"SIGQUIT",{"bridge":{"IPAddress":"172.17.0.2","GlobalIPv6Address":""},"x":null}]"#;
        let state = parse(about).unwrap();
        assert_eq!((state.process, &*state.signal), (Some(17), "SIGQUIT"));
        let address: IpAddr = "172.17.0.2".parse().unwrap();
        assert_eq!(state.networks, [("bridge".to_owned(), vec![address])]);
        let state = parse(r#"[0,"",null]"#).unwrap();
        assert_eq!((state.process, &*state.signal), (None, TERM));
        assert!(state.networks.is_empty() && parse("").is_none());
    }

    #[test]
    fn containers_are_listed_with_their_node() {
        let client = client("echo 'shoal-1|a|pid:[7]|Up 3 minutes'; echo 'shoal-2|b||Created'");
        let one = |name: &str, node: &str, pid_namespace: &str, runs| Listed {
            name: name.to_owned(),
            node: node.to_owned(),
            pid_namespace: pid_namespace.to_owned(),
            runs,
        };
        let all = [
            one("shoal-1", "a", "pid:[7]", true),
            one("shoal-2", "b", "", false),
        ];
        assert_eq!(client.list().unwrap(), all);
    }

    #[test]
    fn the_error_is_extracted_from_stderr() {
        let reply = "WARNING: no swap\nUnable to find it\n\
                    docker: Error response from daemon: no such thing.\nSee 'docker'.";
        assert_eq!(error_message(reply), "no such thing.");
        assert_eq!(
            error_message("\nunknown flag: --x\nSee it"),
            "unknown flag: --x"
        );
        assert_eq!(error_message(""), "no error message");
    }

    #[test]
    fn a_container_that_never_started_is_recreated() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let client = client(&format!(
            "echo $0 >> {0}; case $0 in \
             create) cat > /dev/null; test $(grep -c create {0}) = 2;; \
             inspect) echo '[0,\"\",null]';; esac",
            log.display()
        ));
        let args = ["create".to_owned()];
        let made = client.create("a", &args, "A=1\n", &Cancel::default());
        assert_eq!(made, Ok(()));
        let reply = fs::read_to_string(log).unwrap();
        assert_eq!(reply, "create\ninspect\nrm\ncreate\n");
    }

    #[test]
    fn a_signal_reports_whether_the_container_runs() {
        let lines = "inspect) echo '[7,\"SIGINT\",null]';; kill) echo $1 >&2; exit 1;;";
        let gone = client(&format!("case $0 in {lines} esac"));
        assert_eq!(gone.signal("a", Signal::Kill), Ok(false));
        let busy = client(&format!("case $0 in {lines} ps) echo 1;; esac"));
        let why = busy.signal("a", Signal::Term).unwrap_err();
        assert_eq!(why, "--signal=SIGINT");
    }
}
