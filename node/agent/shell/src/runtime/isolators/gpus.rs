//! Assigns GPUs to tasks exclusively, and masks the devices of other GPUs.
//!
//! An assignment is recorded before its task starts, so a restarted agent assigns no GPU twice.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use shoal_api::{Resources, TaskKey};
use shoal_keeper::protocol::{Fixture, Place};

use super::isolation::Isolation;
use super::mounts::Mounts;
use crate::lock::lock;
use crate::runtime::capabilities::has_capability;
use crate::runtime::sandbox::private;
use crate::settings::gpus::Gpu;

/// The directory, below the agent's, with one file for each assigned GPU. The file holds the task's key.
const RECORDS: &str = "gpus";
/// Mounted over the devices that a task must not use.
const MASK: &str = "/dev/null";

#[derive(Debug)]
pub struct Gpus {
    all: Vec<Gpu>,
    records: PathBuf,
    /// The key of the task that holds each GPU, parallel to `all`.
    holders: Mutex<Vec<Option<String>>>,
}

impl Isolation {
    /// Sets the GPUs that tasks can request.
    ///
    /// # Errors
    /// A device is missing, or the agent cannot mask devices.
    pub fn with_gpus(mut self, gpus: &[Gpu]) -> Result<Isolation, String> {
        if !gpus.is_empty() && !has_capability("SYS_ADMIN") {
            return Err(
                "gpu_devices: the agent must run as root to assign GPUs to tasks".to_owned(),
            );
        }
        for gpu in gpus {
            let devices = gpu.devices.iter().map(|path| device(path));
            let devices = devices.collect::<Result<_, _>>()?;
            self.gpus.push(Gpu { devices });
        }
        Ok(self)
    }
}

/// The canonical path of a character device.
fn device(path: &str) -> Result<String, String> {
    let found = fs::canonicalize(path).and_then(|path| Ok((fs::metadata(&path)?, path)));
    match found {
        Ok((found, path)) if found.file_type().is_char_device() => Ok(path.display().to_string()),
        Ok(_) => Err(format!("gpu_devices: {path} is not a device")),
        Err(error) => Err(format!("gpu_devices: {path}: {error}")),
    }
}

impl Gpus {
    /// Recovers the assignments from `data`.
    pub fn of(data: &Path, all: Vec<Gpu>) -> Gpus {
        let records = data.join(RECORDS);
        let holder = |gpu: &Gpu| fs::read_to_string(record(&records, gpu)).ok();
        let holders = all.iter().map(holder).collect();
        Gpus {
            all,
            records,
            holders: Mutex::new(holders),
        }
    }

    /// Assigns the GPUs in a task's resources, and returns the mounts that expose or mask each device.
    ///
    /// # Errors
    /// The count is fractional or exceeds the free GPUs, or the assignment cannot be recorded.
    pub fn assign(
        &self,
        task: &TaskKey,
        has: &Resources,
        has_image: bool,
    ) -> Result<Mounts, String> {
        let mut mounts = Mounts::default();
        if self.all.is_empty() {
            return Ok(mounts);
        }
        self.take(task, has)?;
        let own = self.devices(task);
        let all: BTreeSet<&String> = self.all.iter().flat_map(|gpu| &gpu.devices).collect();
        for device in all {
            // A container with an image sees only the devices that are mounted into it.
            let source = match (own.contains(device), has_image) {
                (true, true) => device.as_str(),
                (false, false) => MASK,
                (true, false) | (false, true) => continue,
            };
            mounts.fixtures.push(Fixture::Bind {
                source: source.to_owned(),
                target: device.clone(),
                read_only: false,
            });
        }
        mounts.writes.extend(own.into_iter().map(Place::File));
        Ok(mounts)
    }

    /// The devices of a task's GPUs.
    pub fn devices(&self, task: &TaskKey) -> BTreeSet<String> {
        let (key, holders) = (task.to_string(), lock(&self.holders));
        let gpus = self.all.iter().zip(holders.iter());
        gpus.filter(|(_, holder)| holder.as_ref() == Some(&key))
            .flat_map(|(gpu, _)| gpu.devices.iter().cloned())
            .collect()
    }

    fn take(&self, task: &TaskKey, has: &Resources) -> Result<(), String> {
        let wanted = has.scalar("gpus");
        if wanted.0 % 1000 != 0 {
            return Err(format!(
                "the task requests {wanted} gpus, but gpus must be a whole number"
            ));
        }
        let count = usize::try_from(wanted.0 / 1000).unwrap_or(0);
        let (key, mut holders) = (task.to_string(), lock(&self.holders));
        // The task already holds GPUs if the keeper disconnected before starting it.
        let own = holders
            .iter()
            .filter(|holder| holder.as_ref() == Some(&key));
        let missing = count.saturating_sub(own.count());
        let free: Vec<usize> = (0..holders.len())
            .filter(|at| holders[*at].is_none())
            .collect();
        if free.len() < missing {
            return Err(format!(
                "the task requests {wanted} gpus, but only {} are free on this agent",
                free.len()
            ));
        }
        for at in free.into_iter().take(missing) {
            let written = private::create_dir(&self.records, 0o700)
                .and_then(|()| fs::write(record(&self.records, &self.all[at]), &key));
            written.map_err(|error| format!("cannot record the GPU assignment: {error}"))?;
            holders[at] = Some(key.clone());
        }
        Ok(())
    }

    /// Releases the GPUs of a terminated task.
    pub fn release(&self, task: &TaskKey) {
        if !self.all.is_empty() {
            let key = task.to_string();
            self.free(|holder| *holder == key);
        }
    }

    /// Releases the GPUs of all tasks but `living`.
    pub fn retain(&self, living: &BTreeSet<&TaskKey>) {
        if !self.all.is_empty() {
            let living: BTreeSet<String> = living.iter().map(|task| task.to_string()).collect();
            self.free(|holder| !living.contains(holder));
        }
    }

    fn free(&self, has_ended: impl Fn(&String) -> bool) {
        for (gpu, holder) in self.all.iter().zip(lock(&self.holders).iter_mut()) {
            if holder.as_ref().is_some_and(&has_ended) {
                *holder = None;
                // A record that remains is removed after the next restart.
                let _stays = fs::remove_file(record(&self.records, gpu));
            }
        }
    }
}

/// The record is named after the devices, because the order of GPUs can change across restarts.
fn record(records: &Path, gpu: &Gpu) -> PathBuf {
    records.join(gpu.devices.join("+").replace('/', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::sample;

    #[test]
    fn gpus_stay_exclusive_across_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let gpu = |names: &[&str]| Gpu {
            devices: names.iter().map(|name| format!("/dev/{name}")).collect(),
        };
        let both = vec![gpu(&["a0", "ctl"]), gpu(&["a1", "ctl"])];
        let gpus = Gpus::of(data.path(), both.clone());
        let key = |launch| {
            let mut key = sample::assignment(None, &[]).key;
            key.launch = shoal_api::LaunchIndex(launch);
            key
        };
        let ask = |gpus: &Gpus, launch, resources: &str| {
            let resources = Resources::parse(resources).unwrap();
            let mounts = gpus.assign(&key(launch), &resources, false)?;
            let hidden = mounts.fixtures.iter().filter_map(|fixture| match fixture {
                Fixture::Bind { target, .. } => Some(target.clone()),
                Fixture::Memory { .. }
                | Fixture::File { .. }
                | Fixture::FileWithMode { .. }
                | Fixture::Sysctl { .. } => None,
            });
            Ok::<_, String>(hidden.collect::<Vec<String>>().join(" "))
        };
        assert_eq!(ask(&gpus, 1, "gpus:1").unwrap(), "/dev/a1");
        assert_eq!(ask(&gpus, 1, "gpus:1").unwrap(), "/dev/a1");
        assert_eq!(ask(&gpus, 2, "cpus:1").unwrap(), "/dev/a0 /dev/a1 /dev/ctl");
        assert!(ask(&gpus, 3, "gpus:2").unwrap_err().contains("only 1"));
        let gpus = Gpus::of(data.path(), both.into_iter().rev().collect());
        assert_eq!(ask(&gpus, 3, "gpus:1").unwrap(), "/dev/a0");
        gpus.retain(&BTreeSet::from([&key(3)]));
        assert_eq!(ask(&gpus, 4, "gpus:1").unwrap(), "/dev/a1");
        gpus.release(&key(3));
        assert_eq!(ask(&gpus, 5, "gpus:1").unwrap(), "/dev/a0");
    }
}
