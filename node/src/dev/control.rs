//! `shoal dev cut`, `heal`, `kill` and `start`, which control a running development cluster through its directory.
//!
//! | File | Writer | Meaning |
//! | --- | --- | --- |
//! | `running` | `shoal dev` | Locked while the cluster runs. |
//! | `cut` | `cut`, `heal` | The ids of the nodes whose uplink is cut, one on each line. |
//! | `NODE.killed` | `kill`, `start` | The node must stay off. |
//! | `NODE.pid` | `shoal dev` | The node is on. |

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use shoal_cli::print_text;
use shoal_client::client::Client;
use shoal_disk::DataDirectory;
use shoal_host::failure::{Exit, Failure};

use super::flags::{DevCommand, DevFlags};
use super::{folder, layout};
use crate::limits;

const RUNNING: &str = "running";
const KILLED: &str = "killed";
const PID: &str = "pid";

/// Marks the cluster as running until the result is dropped, and undoes the cuts and kills of an earlier run.
///
/// # Errors
/// Another `shoal dev` uses the directory, or it cannot be written.
pub fn claim(cluster: &Path) -> Result<File, Failure> {
    let path = cluster.join(RUNNING);
    let lock = File::create(&path).map_err(cannot("create", &path))?;
    if lock.try_lock().is_err() {
        let error = format!("another `shoal dev` uses {}", cluster.display());
        let hint = "stop it, or choose another directory with --data";
        return Err(Failure::new(Exit::Failed, error, hint));
    }
    let entries = fs::read_dir(cluster).map_err(cannot("read", cluster))?;
    for path in entries.flatten().map(|entry| entry.path()) {
        if path.ends_with(folder::CUT)
            || path.extension().is_some_and(|it| it == KILLED || it == PID)
        {
            fs::remove_file(&path).map_err(cannot("remove", &path))?;
        }
    }
    Ok(lock)
}

/// The power switch of one node.
#[derive(Debug)]
pub struct Switch {
    killed: PathBuf,
    pid: PathBuf,
}

impl Switch {
    /// For the node with this data directory.
    pub fn of(node: &Path) -> Switch {
        Switch {
            killed: node.with_extension(KILLED),
            pid: node.with_extension(PID),
        }
    }

    /// Returns once `shoal dev kill` wants the node off.
    pub async fn killed(&self) {
        while !self.killed.exists() {
            tokio::time::sleep(limits::DEV_CONTROL_POLL).await;
        }
    }

    /// Returns once `shoal dev start` wants it on again.
    pub async fn started(&self) {
        while self.killed.exists() {
            tokio::time::sleep(limits::DEV_CONTROL_POLL).await;
        }
    }

    /// Records the node's process, or that the node and its tasks have stopped.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn report(&self, pid: Option<u32>) -> Result<(), Failure> {
        match pid {
            Some(pid) => fs::write(&self.pid, format!("{pid}\n")),
            None => fs::remove_file(&self.pid),
        }
        .map_err(cannot("write", &self.pid))
    }

    fn wait_for(&self, what: &str, is_done: impl Fn(&Path) -> bool) -> Result<(), Failure> {
        let deadline = Instant::now() + 2 * limits::DEV_END;
        while !is_done(&self.pid) {
            if Instant::now() >= deadline {
                let error = format!("the node did not {what} in time");
                return Err(Failure::new(
                    Exit::Failed,
                    error,
                    "see the output of `shoal dev`",
                ));
            }
            std::thread::sleep(limits::DEV_CONTROL_POLL);
        }
        Ok(())
    }
}

/// Runs one of the commands.
///
/// # Errors
/// No development cluster runs, or it has no such site or node.
pub fn run(flags: &DevFlags, command: &DevCommand) -> Result<(), Failure> {
    let cluster = find_cluster(flags)?;
    let done = match command {
        DevCommand::Cut { site } => {
            let mut cut = read_cut(&cluster);
            cut.extend(nodes_of_site(&cluster, site)?);
            write_cut(&cluster, &cut)?;
            format!("cut {site} off from the masters")
        }
        DevCommand::Heal { site: Some(site) } => {
            let cut = &read_cut(&cluster) - &nodes_of_site(&cluster, site)?;
            write_cut(&cluster, &cut)?;
            format!("restored the uplink of {site}")
        }
        DevCommand::Heal { site: None } => {
            write_cut(&cluster, &BTreeSet::new())?;
            "restored the uplinks of all sites".to_owned()
        }
        DevCommand::Kill { node } => {
            let switch = find_node(&cluster, node)?;
            fs::write(&switch.killed, "").map_err(cannot("write", &switch.killed))?;
            switch.wait_for("stop", |pid| !pid.exists())?;
            format!("killed {node} and its tasks")
        }
        DevCommand::Start { node } => {
            let switch = find_node(&cluster, node)?;
            if !switch.killed.exists() {
                return print_text(&format!("{node} is already running\n"));
            }
            fs::remove_file(&switch.killed).map_err(cannot("remove", &switch.killed))?;
            switch.wait_for("start", Path::exists)?;
            format!("started {node}")
        }
    };
    print_text(&format!("{done}\n"))
}

fn is_running(cluster: &Path) -> bool {
    let lock = File::open(cluster.join(RUNNING));
    lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// The directory that the flags name. From another working directory, that of the master at `--http`.
fn find_cluster(flags: &DevFlags) -> Result<PathBuf, Failure> {
    let named = layout::data_folder(flags)?;
    if is_running(&named) {
        return Ok(named);
    }
    let demo = layout::data_folder(&DevFlags {
        demo: true,
        ..flags.clone()
    })?;
    if is_running(&demo) {
        return Ok(demo);
    }
    let ask = || {
        let client = Client::new(&flags.http.to_string()).ok()?;
        let answer = client.get("/flags").ok()?;
        let node = Path::new(answer["flags"]["work_dir"].as_str()?);
        node.parent().map(Path::to_owned)
    };
    let asked = flags.data.is_none().then(ask).flatten();
    asked.filter(|cluster| is_running(cluster)).ok_or_else(|| {
        let error = format!("no development cluster runs in {}", named.display());
        let hint = "start one with `shoal dev --sites 2`, or pass the --http or --data that it was started with";
        Failure::new(Exit::Failed, error, hint)
    })
}

/// The nodes that run as children of `shoal dev`, on or off.
fn nodes(cluster: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(cluster).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| {
        let file = entry.file_name().into_string().ok()?;
        let (name, extension) = file.rsplit_once('.')?;
        [PID, KILLED].contains(&extension).then(|| name.to_owned())
    });
    names.collect()
}

fn find_node(cluster: &Path, name: &str) -> Result<Switch, Failure> {
    let nodes = nodes(cluster);
    if nodes.contains(name) {
        return Ok(Switch::of(&cluster.join(name)));
    }
    let hint = match nodes.is_empty() {
        true => {
            "this cluster is a single process; start it with --sites 1 or --agents 2".to_owned()
        }
        false => format!("its nodes are {}", Vec::from_iter(nodes).join(", ")),
    };
    let error = format!("the development cluster has no node process named {name:?}");
    Err(Failure::new(Exit::Failed, error, hint))
}

/// The node ids of a site's agents.
fn nodes_of_site(cluster: &Path, site: &str) -> Result<BTreeSet<String>, Failure> {
    let (nodes, mut ids) = (nodes(cluster), BTreeSet::new());
    for name in nodes.iter().filter(|it| layout::site_of(it) == Some(site)) {
        let identity = DataDirectory::look(&cluster.join(name))
            .map_err(Failure::of_storage)?
            .ok_or_else(|| {
                let error = format!("{name} is still starting");
                Failure::new(Exit::Failed, error, "wait until `shoal dev` is ready")
            })?;
        ids.insert(identity.node.to_string());
    }
    if !ids.is_empty() {
        return Ok(ids);
    }
    let sites: BTreeSet<&str> = nodes.iter().filter_map(|it| layout::site_of(it)).collect();
    let hint = match sites.is_empty() {
        true => "start it with `shoal dev --sites 2`".to_owned(),
        false => format!("its sites are {}", Vec::from_iter(sites).join(", ")),
    };
    let error = format!("the development cluster has no site {site:?}");
    Err(Failure::new(Exit::Failed, error, hint))
}

fn read_cut(cluster: &Path) -> BTreeSet<String> {
    let text = fs::read_to_string(cluster.join(folder::CUT)).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// Returns once the nodes have had time to read the file.
fn write_cut(cluster: &Path, nodes: &BTreeSet<String>) -> Result<(), Failure> {
    let path = cluster.join(folder::CUT);
    let text: String = nodes.iter().flat_map(|id| [id, "\n"]).collect();
    shoal_disk::atomic_write(&path, text.as_bytes()).map_err(cannot("write", &path))?;
    std::thread::sleep(2 * limits::DEV_CONTROL_POLL);
    Ok(())
}

fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Failure + use<> {
    let what = format!("cannot {verb} {}", path.display());
    move |error| Failure::new(Exit::Failed, format!("{what}: {error}"), "")
}
