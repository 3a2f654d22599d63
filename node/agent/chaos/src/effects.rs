//! Checks, applies and reverts each effect.
//!
//! Reverting needs only the plan, and does nothing if the effect is not in place. The node can therefore revert the
//! fault of a guard that has died.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::process::Signal;

use crate::order::Effect;
use crate::plan::Plan;
use crate::processes::Task;
use crate::stress::{self, Load, Worker};
use crate::{delay, firewall, limits};

impl Plan {
    /// Why this machine cannot apply the effect. It changes nothing.
    pub fn check(&self) -> Result<(), String> {
        let mut tasks = self.tasks.iter();
        match &self.order.effect {
            Effect::KillTasks
            | Effect::PauseTasks
            | Effect::KillNode
            | Effect::PauseNode
            | Effect::Outage => Ok(()),
            Effect::Cpu(threads) => {
                tasks.try_for_each(|task| stress::check(task, Load::Cpu(*threads)))
            }
            Effect::Memory(bytes) => {
                tasks.try_for_each(|task| stress::check(task, Load::Memory(*bytes)))
            }
            Effect::Disk(bytes) => {
                let total = bytes.saturating_mul(self.tasks.len() as u64);
                tasks.try_for_each(|task| check_space(task, total))
            }
            Effect::Drop(network, percent) => firewall::check(self, network.direction, *percent),
            Effect::Delay(_, latency) => delay::check(self, *latency),
        }
    }

    /// Applies the effect. After an error, part of it may be in place. Stress lasts until the workers are dropped.
    pub fn apply(&self) -> Result<Vec<Worker>, String> {
        let stress = |load| {
            self.tasks
                .iter()
                .map(|task| Worker::start(task, load))
                .collect()
        };
        match &self.order.effect {
            Effect::KillTasks => self.signal_tasks(Signal::KILL)?,
            Effect::PauseTasks => self.signal_tasks(Signal::STOP)?,
            Effect::Cpu(threads) => return stress(Load::Cpu(*threads)),
            Effect::Memory(bytes) => return stress(Load::Memory(*bytes)),
            Effect::Disk(bytes) => self
                .tasks
                .iter()
                .try_for_each(|task| self.fill(task, *bytes))?,
            Effect::KillNode => self.node.signal(Signal::KILL)?,
            Effect::PauseNode | Effect::Outage => {
                let watchdog = Worker::watchdog(self.node)?;
                self.node.signal(Signal::STOP)?;
                self.signal_tasks(Signal::KILL)?;
                return Ok(vec![watchdog]);
            }
            Effect::Drop(network, percent) => firewall::apply(self, network.direction, *percent)?,
            Effect::Delay(_, latency) => delay::apply(self, *latency)?,
        }
        Ok(Vec::new())
    }

    /// Reverts the effect.
    pub fn revert(&self) -> Result<(), String> {
        match &self.order.effect {
            Effect::KillTasks | Effect::KillNode | Effect::Cpu(_) | Effect::Memory(_) => Ok(()),
            Effect::PauseTasks => self.signal_tasks(Signal::CONT),
            Effect::Disk(_) => {
                for task in &self.tasks {
                    let _absent = fs::remove_file(self.filler(task));
                }
                Ok(())
            }
            Effect::PauseNode | Effect::Outage => self.node.signal(Signal::CONT),
            Effect::Drop(..) => firewall::revert(self),
            Effect::Delay(..) => delay::revert(self),
        }
    }

    /// Continues after an error, so that a revert reaches every task.
    fn signal_tasks(&self, signal: Signal) -> Result<(), String> {
        let outcomes: Vec<_> = self.tasks.iter().map(|task| task.signal(signal)).collect();
        outcomes.into_iter().collect()
    }

    fn filler(&self, task: &Task) -> PathBuf {
        task.sandbox
            .join(format!(".shoal-chaos-{}", self.order.key))
    }

    /// The task can write to its sandbox. `create_new` follows no link that it may have put there.
    fn fill(&self, task: &Task, bytes: u64) -> Result<(), String> {
        check_space(task, bytes)?;
        let path = self.filler(task);
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path);
        let filled = file.and_then(|file| Ok(fallocate(file, FallocateFlags::empty(), 0, bytes)?));
        filled.map_err(|error| format!("cannot write {}: {error}", path.display()))
    }
}

fn check_space(task: &Task, bytes: u64) -> Result<(), String> {
    let space = statvfs(&task.sandbox);
    let space =
        space.map_err(|error| format!("cannot measure the sandbox of {}: {error}", task.id))?;
    let usable = (space.f_bavail * space.f_frsize).saturating_sub(limits::DISK_RESERVE_BYTES);
    match bytes <= usable {
        true => Ok(()),
        false => Err(format!(
            "the disk has room for {} MiB, because {} MiB must stay free; choose a smaller size",
            usable >> 20,
            limits::DISK_RESERVE_BYTES >> 20
        )),
    }
}
