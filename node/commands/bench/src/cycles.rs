//! Measures what many finished tasks leak: on the machine, in the agent and in its keeper.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use shoal_agent_shell::runtime::Isolation;
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::isolation::ResourceLimits;
use shoal_api::{LaunchIndex, Resources, TaskState};
use shoal_host::failure::Failure;

use crate::Measured;
use crate::alone::{Folder, Home, Life};
use crate::figure::Figure;
use crate::flags::CyclesFlags;
use crate::guest::failed;
use crate::processes::memory;

/// The maximum number of warm-up tasks. They trigger the one-time allocations before the baseline
/// is taken.
const WARM_UP: u64 = 500;
/// The number of concurrent tasks.
const AT_ONCE: u64 = 50;
const KIB: f64 = 1024.0;
/// How long the cleanup of finished tasks may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// The resources in use at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Left {
    /// The open file descriptors of the agent and the keeper.
    descriptors: usize,
    /// Their private memory, in bytes.
    memory: u64,
    groups: usize,
    mounts: usize,
    networks: usize,
    sandboxes: usize,
}

/// Runs the measurement.
///
/// # Errors
/// The benchmark cannot be set up, or one of its steps fails.
pub(super) async fn run(flags: &CyclesFlags) -> Result<Measured, Failure> {
    let mut all = Isolator::STANDARD.to_vec();
    all.extend([Isolator::Namespaces, Isolator::NoNetwork]);
    let isolation = Isolation::of(Some(&all)).map_err(failed)?;
    let mut home = Home::new(Folder::new()?, isolation)?;
    let mut life = home.live().await?;
    let tasks = u64::from(flags.tasks);
    let warm_up = tasks.min(WARM_UP);
    cycle(&mut life, 0..warm_up).await?;
    life.end().await?;
    let mut life = home.live().await?;
    let before = settled(&home, &mut life).await?;
    let started = Instant::now();
    cycle(&mut life, warm_up..warm_up + tasks).await?;
    let rate = tasks as f64 / started.elapsed().as_secs_f64();
    // A restarted agent collects leftovers at once. A running agent does so only once an hour.
    life.end().await?;
    let mut life = home.live().await?;
    let after = settled(&home, &mut life).await?;
    life.end().await?;
    home.end()?;
    let figure = |name, unit, of: fn(&Left) -> f64| {
        Figure::new(name, of(&after), unit).beside("before", of(&before))
    };
    Ok(Measured {
        figures: vec![
            figure("cycles.descriptors", "open", |left| left.descriptors as f64),
            figure("cycles.memory", "KiB", |left| left.memory as f64 / KIB),
            figure("cycles.groups", "there", |left| left.groups as f64),
            figure("cycles.mounts", "there", |left| left.mounts as f64),
            figure("cycles.networks", "there", |left| left.networks as f64),
            figure("cycles.sandboxes", "there", |left| left.sandboxes as f64),
            Figure::new("cycles.rate", rate, "tasks/s"),
        ],
        setup: vec![format!(
            "one standalone agent; {tasks} /bin/true tasks after {warm_up} warm-up tasks, {AT_ONCE} at a time; each \
             has its own cgroups, namespaces and network, and is removed when it exits; usage of the agent, its \
             keeper and the host is counted before and after"
        )],
    })
}

/// Runs the tasks with these numbers to completion, and tells the agent to forget them.
async fn cycle(life: &mut Life, numbers: std::ops::Range<u64>) -> Result<(), Failure> {
    for first in numbers.clone().step_by(AT_ONCE as usize) {
        let some = first..(first + AT_ONCE).min(numbers.end);
        for number in some.clone() {
            life.launch(number, "/bin/true", Vec::new()).await?;
        }
        let mut left = some.end - some.start;
        while left > 0 {
            let update = life.update().await?;
            if update.state.is_terminal() && update.state != TaskState::Finished {
                let (state, why) = (update.state, update.message);
                return Err(failed(format!(
                    "a task reached the unexpected state {state}: {why}"
                )));
            }
            left -= u64::from(update.state.is_terminal());
        }
        for number in some {
            life.forget(number).await?;
        }
    }
    life.settle().await
}

/// The resources in use once the cleanup has finished.
async fn settled(home: &Home, life: &mut Life) -> Result<Left, Failure> {
    let started = Instant::now();
    let mut last = Left::default();
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        // An agent disconnects from a silent master.
        life.settle().await?;
        let now = look(home)?;
        let is_still = Left { memory: 0, ..now } == Left { memory: 0, ..last };
        if (is_still && now.sandboxes == 0) || started.elapsed() > PATIENCE {
            return Ok(now);
        }
        last = now;
    }
}

fn look(home: &Home) -> Result<Left, Failure> {
    let keeper = home
        .keeper()
        .ok_or_else(|| failed("the keeper is not running"))?;
    let both = ["self".to_owned(), keeper.to_string()];
    let mut left = Left::default();
    for process in &both {
        let about = Path::new("/proc").join(process);
        left.descriptors += entries(&about.join("fd")).len();
        left.memory += memory(process)?;
    }
    let table = fs::read_to_string("/proc/self/mountinfo").map_err(failed)?;
    left.mounts = table.lines().count();
    left.groups = groups(home).len();
    let processes = entries(Path::new("/proc")).into_iter();
    let networks = processes.filter_map(|process| fs::read_link(process.join("ns/net")).ok());
    left.networks = networks.collect::<BTreeSet<PathBuf>>().len();
    left.sandboxes = sandboxes(&home.data().join("slaves"), 5);
    Ok(left)
}

/// The control groups of the agent's tasks.
fn groups(home: &Home) -> Vec<PathBuf> {
    let some = Resources::parse("cpus:1;mem:64").expect("they are well formed");
    let (node, limits) = (home.node(), ResourceLimits::default());
    let one = home.isolation().groups(node, LaunchIndex(1), &some, limits);
    let around = one
        .iter()
        .filter_map(|group| Path::new(&group.folder).parent());
    let own = format!("{node}.");
    let all = around.flat_map(entries);
    all.filter(|folder| {
        let name = folder.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| name.starts_with(&own))
    })
    .collect()
}

/// Counts the sandboxes, which are at the depth of `AGENT/frameworks/FRAMEWORK/executors/TASK`.
fn sandboxes(folder: &Path, depth: u32) -> usize {
    match depth {
        0 => 1,
        _ => entries(folder)
            .iter()
            .map(|entry| sandboxes(entry, depth - 1))
            .sum(),
    }
}

/// The entries of a directory. A missing directory has none.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}
