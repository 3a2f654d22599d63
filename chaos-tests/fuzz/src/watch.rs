//! Runs each target in its own process, so that an abort, a stack overflow or an endless loop is
//! reported like any other finding.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use crate::limits;
use crate::run::{Budget, Current};
use crate::target::Target;

/// What to run, and where.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The targets to run.
    pub targets: Vec<&'static Target>,
    /// The budget of each target.
    pub budget: Budget,
    /// The number of concurrent processes.
    pub jobs: usize,
    /// The corpus directory.
    pub corpus: PathBuf,
    /// The directory for failing inputs.
    pub found: PathBuf,
}

/// A target that failed a check.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The target's name.
    pub target: &'static str,
    /// How its process ended.
    pub how: String,
    /// The input.
    pub input: PathBuf,
}

struct Running {
    target: &'static Target,
    child: Child,
    current: PathBuf,
    until: Instant,
}

/// Runs a plan to its end.
///
/// # Errors
/// A process cannot be started or watched.
pub fn watch(plan: &Plan) -> io::Result<Vec<Finding>> {
    std::fs::create_dir_all(&plan.found)?;
    let mut waiting: VecDeque<&'static Target> = plan.targets.iter().copied().collect();
    let mut running: Vec<Running> = Vec::new();
    let mut findings = Vec::new();
    while !waiting.is_empty() || !running.is_empty() {
        while running.len() < plan.jobs.max(1)
            && let Some(target) = waiting.pop_front()
        {
            running.push(start(plan, target)?);
        }
        let mut at = 0;
        while at < running.len() {
            match ended(&mut running[at])? {
                Some(how) => {
                    let done = running.swap_remove(at);
                    findings.extend(judge(plan, &done, how)?);
                }
                None => at += 1,
            }
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(findings)
}

fn start(plan: &Plan, target: &'static Target) -> io::Result<Running> {
    let current = plan
        .found
        .join(format!("{}.{}.current", target.name, std::process::id()));
    let child = Command::new(std::env::current_exe()?)
        .args(["one", target.name, "--corpus"])
        .arg(&plan.corpus)
        .arg("--current")
        .arg(&current)
        .args(["--seconds", &plan.budget.time.as_secs().to_string()])
        .args(["--inputs", &plan.budget.inputs.to_string()])
        .args(["--seed", &plan.budget.seed.to_string()])
        .spawn()?;
    Ok(Running {
        target,
        child,
        current,
        until: Instant::now() + plan.budget.time + limits::HANG,
    })
}

/// The result of a process, if it has exited. An overdue process is killed.
fn ended(running: &mut Running) -> io::Result<Option<Result<ExitStatus, &'static str>>> {
    if let Some(status) = running.child.try_wait()? {
        return Ok(Some(Ok(status)));
    }
    if Instant::now() < running.until {
        return Ok(None);
    }
    running.child.kill()?;
    running.child.wait()?;
    Ok(Some(Err("it did not end by itself")))
}

fn judge(
    plan: &Plan,
    done: &Running,
    how: Result<ExitStatus, &'static str>,
) -> io::Result<Option<Finding>> {
    let how = match how {
        Ok(status) if status.success() => {
            std::fs::remove_file(&done.current)?;
            return Ok(None);
        }
        Ok(status) => status.to_string(),
        Err(why) => why.to_owned(),
    };
    // There is no input if the target failed before its first one.
    let input = Current::read(&done.current).unwrap_or_default();
    let _none = std::fs::remove_file(&done.current);
    let path = kept(&plan.found, done.target.name, &input)?;
    Ok(Some(Finding {
        target: done.target.name,
        how,
        input: path,
    }))
}

fn kept(folder: &Path, target: &str, input: &[u8]) -> io::Result<PathBuf> {
    let folder = folder.join(target);
    std::fs::create_dir_all(&folder)?;
    let sum = input.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    let path = folder.join(format!("{sum:016x}"));
    std::fs::write(&path, input)?;
    Ok(path)
}
