//! Measures how long an agent takes to start a program from an image, with its own namespaces,
//! cgroups and seccomp filter. runc and Docker run the same files for comparison.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use shoal_agent_shell::runtime::Isolation;
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::task::Demand;
use shoal_api::{Image, TaskState};
use shoal_host::failure::Failure;
use shoal_images::{Place, Sources};

use crate::Measured;
use crate::alone::{Folder, Home, Life};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median};
use crate::flags::StartsFlags;
use crate::guest::failed;
use crate::limits::TASK_PIDS;

/// The program to run.
const PROGRAM: &str = "/bin/true";
/// The isolators of its task.
const HELD: [Isolator; 8] = [
    Isolator::Cpu,
    Isolator::Memory,
    Isolator::Pids(TASK_PIDS),
    Isolator::Privileges,
    Isolator::Namespaces,
    Isolator::NoNetwork,
    Isolator::Seccomp,
    Isolator::Images,
];
/// The system calls that runc blocks, so that it also loads a seccomp filter.
const REFUSED: [&str; 6] = ["bpf", "kexec_load", "mount", "ptrace", "setns", "unshare"];

/// Runs the measurement.
///
/// # Errors
/// The benchmark cannot be set up, or one of its steps fails.
pub(super) async fn run(flags: &StartsFlags) -> Result<Measured, Failure> {
    let folder = Folder::new()?;
    let files = Files::make(folder.path())?;
    let sources = Sources {
        places: vec![Place::Directory(files.images.clone())],
        ..Sources::default()
    };
    let isolation = Isolation::of(Some(&HELD)).map_err(failed)?;
    let mut home = Home::new(folder, isolation.with_images(Some(sources)))?;
    // Set these up before the agent starts, because it does not wait for a busy master.
    let mut peers = [runc(&files), docker(&files)];
    let mut life = home.live().await?;
    let (mut running, mut ended) = (Vec::new(), Vec::new());
    // The first one unpacks the image.
    start(&mut life, 0, flags.pause).await?;
    for round in 1..=u64::from(flags.rounds) {
        let (begun, over) = start(&mut life, round, flags.pause).await?;
        running.push(begun);
        ended.push(over);
        peers
            .iter_mut()
            .for_each(|peer| peer.run(round, flags.pause));
    }
    life.end().await?;
    home.end()?;
    let (begun, own) = (median(&running), median(&ended));
    let mut figures = vec![
        Figure::new("starts.running_median", begun, "ms"),
        Figure::new("starts.ended_median", own, "ms"),
    ];
    let mut setup = vec![format!(
        "one standalone agent, checkpoint fsync on; {} {PROGRAM} tasks in sequence, timed from the launch request \
         until the agent reports them running, and finished; each runs in an image with PID, mount, network, IPC \
         and UTS namespaces, the cpu, memory and pids cgroups, and a seccomp filter; {:?} pause before each start, \
         for every runtime",
        flags.rounds, flags.pause
    )];
    for peer in peers {
        match &peer.missing {
            None => {
                let figure = |name| Figure::new(name, median(&peer.times), "ms");
                let [to_end, to_start] = peer.figures.map(figure);
                figures.push(to_end.beside("Shoal, until the task exits", own));
                figures.push(to_start.beside("Shoal, until the task runs", begun));
            }
            Some(why) => setup.push(format!("{} was skipped: {why}", peer.name)),
        }
    }
    Ok(Measured { figures, setup })
}

/// Runs the program as a task. Returns the times until it was reported as running and as finished.
async fn start(life: &mut Life, number: u64, pause: Duration) -> Result<(f64, f64), Failure> {
    let image = Demand::Image(Image::named("bench:1"));
    tokio::time::sleep(pause).await;
    let started = Instant::now();
    life.launch(number, PROGRAM, vec![image]).await?;
    let mut running = None;
    loop {
        let update = life.update().await?;
        let state = update.state;
        if state == TaskState::Running {
            running = Some(milliseconds(started.elapsed()));
        }
        if state == TaskState::Finished {
            break;
        }
        if state.is_terminal() {
            return Err(failed(format!(
                "a task reached the unexpected state {state}: {}",
                update.message
            )));
        }
    }
    let ended = milliseconds(started.elapsed());
    life.forget(number).await?;
    let running = running.ok_or_else(|| failed("a task ended without reporting TASK_RUNNING"))?;
    Ok((running, ended))
}

/// A container runtime for comparison.
struct Peer {
    name: &'static str,
    /// The names of its figures, which compare it with the agent's time to finish and to start.
    figures: [&'static str; 2],
    /// Builds the command that runs the program once, given a container name.
    once: Box<dyn Fn(&str) -> Command>,
    /// The cleanup command.
    last: Option<Command>,
    times: Vec<f64>,
    missing: Option<String>,
}

impl Peer {
    fn run(&mut self, round: u64, pause: Duration) {
        if self.missing.is_some() {
            return;
        }
        let name = format!("shoal-bench-{}-{round}", std::process::id());
        std::thread::sleep(pause);
        let started = Instant::now();
        match finish(&mut (self.once)(&name)) {
            Ok(()) => self.times.push(milliseconds(started.elapsed())),
            Err(why) => self.missing = Some(why),
        }
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        if let Some(last) = &mut self.last {
            // If this fails, an image of a few megabytes stays behind.
            let _stays = finish(last);
        }
    }
}

/// Runs a command to its end.
fn finish(command: &mut Command) -> Result<(), String> {
    command.stdin(Stdio::null());
    let output = command.output().map_err(|error| error.to_string())?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = errors.trim().lines().last().unwrap_or_default();
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("{}, {last}", output.status)),
    }
}

fn runc(files: &Files) -> Peer {
    let (bundle, state) = (files.bundle.clone(), files.bundle.join("state"));
    let missing = describe(&bundle).err();
    let once = move |name: &str| {
        let mut command = Command::new("runc");
        command.arg("--root").arg(&state).args(["run", "--bundle"]);
        command.arg(&bundle).arg(name);
        command
    };
    Peer {
        name: "runc",
        figures: ["starts.runc_median", "starts.runc_to_start"],
        once: Box::new(once),
        last: None,
        times: Vec::new(),
        missing,
    }
}

/// Writes runc's configuration: its default spec, plus the program, limits and a seccomp filter.
fn describe(bundle: &Path) -> Result<(), String> {
    finish(Command::new("runc").args(["spec", "--bundle"]).arg(bundle))?;
    let path = bundle.join("config.json");
    let text = fs::read(&path).map_err(|error| error.to_string())?;
    let mut config: Value = serde_json::from_slice(&text).map_err(|error| error.to_string())?;
    config["process"]["terminal"] = json!(false);
    config["process"]["args"] = json!([PROGRAM]);
    let resources = &mut config["linux"]["resources"];
    resources["cpu"] = json!({ "shares": 1024 });
    resources["memory"] = json!({ "limit": 64 << 20 });
    resources["pids"] = json!({ "limit": TASK_PIDS });
    config["linux"]["seccomp"] = json!({
        "defaultAction": "SCMP_ACT_ALLOW",
        "syscalls": [{ "names": REFUSED, "action": "SCMP_ACT_ERRNO" }],
    });
    fs::write(path, config.to_string()).map_err(|error| error.to_string())
}

fn docker(files: &Files) -> Peer {
    let image = format!("shoal-bench:{}", std::process::id());
    let mut import = Command::new("docker");
    import.arg("import").arg(&files.layer).arg(&image);
    let missing = finish(&mut import).err();
    let mut last = Command::new("docker");
    last.args(["rmi", "--force", &image]);
    let once = move |name: &str| {
        let mut command = Command::new("docker");
        command.args(["run", "--rm", "--network=none", "--memory=64m"]);
        command.arg(format!("--pids-limit={TASK_PIDS}"));
        command.args(["--name", name, &image, PROGRAM]);
        command
    };
    Peer {
        name: "docker",
        figures: ["starts.docker_median", "starts.docker_to_start"],
        once: Box::new(once),
        last: missing.is_none().then_some(last),
        times: Vec::new(),
        missing,
    }
}

/// The program and its libraries, in the format of each runtime.
struct Files {
    /// A directory with an image as `docker save` writes it.
    images: PathBuf,
    /// All files as an archive.
    layer: PathBuf,
    /// The bundle directory for runc.
    bundle: PathBuf,
}

impl Files {
    fn make(folder: &Path) -> Result<Files, Failure> {
        let files = Files {
            images: folder.join("images"),
            layer: folder.join("layer.tar"),
            bundle: folder.join("bundle"),
        };
        fs::create_dir_all(&files.images).map_err(failed)?;
        let listed = Command::new("ldd").arg(PROGRAM).output().map_err(failed)?;
        let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
        let words = listed.split_whitespace();
        let libraries = words.filter(|word| word.starts_with('/') && !word.ends_with(':'));
        let mut all = Vec::new();
        for path in libraries.chain([PROGRAM]) {
            let inside = path.trim_start_matches('/');
            let bytes = fs::read(path).map_err(failed)?;
            let copy = files.bundle.join("rootfs").join(inside);
            let around = copy.parent().expect("it is in a folder");
            fs::create_dir_all(around).map_err(failed)?;
            fs::write(&copy, &bytes).map_err(failed)?;
            fs::set_permissions(&copy, fs::Permissions::from_mode(0o755)).map_err(failed)?;
            all.push((inside.to_owned(), bytes));
        }
        let layer = archive(&all).map_err(failed)?;
        fs::write(&files.layer, &layer).map_err(failed)?;
        let image = archive(&image(layer)).map_err(failed)?;
        fs::write(files.images.join("bench.tar"), image).map_err(failed)?;
        Ok(files)
    }
}

/// The files of an image with one layer.
pub(crate) fn image(layer: Vec<u8>) -> [(String, Vec<u8>); 3] {
    let sum = digest(&SHA256, &layer);
    let sum: String = sum.as_ref().iter().map(|b| format!("{b:02x}")).collect();
    let config = json!({
        "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
        "os": "linux",
        "config": { "Env": ["PATH=/bin"] },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{sum}")] },
    });
    let manifest = json!([{ "Config": "c", "RepoTags": ["bench:1"], "Layers": ["l"] }]);
    [
        ("c".to_owned(), config.to_string().into_bytes()),
        ("l".to_owned(), layer),
        (
            "manifest.json".to_owned(),
            manifest.to_string().into_bytes(),
        ),
    ]
}

/// A tar archive of executable files.
pub(crate) fn archive(files: &[(String, Vec<u8>)]) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o755);
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, path, &**bytes)?;
    }
    archive.into_inner()
}
