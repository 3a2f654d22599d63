//! Schedules the agent's periodic work: log truncation and forwarding, the enforcement of disk quotas and ports, and
//! the garbage collection of sandboxes and images.
//!
//! The mechanisms are in `output`, `sandbox` and `isolators::ports`.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use shoal_agent::Input;
use shoal_api::trash::OwnedVolume;
use shoal_api::{AgentInfo, Amount, ContainerId, size};
use shoal_host::clock;
use shoal_images::Images;
use tokio::sync::{Semaphore, mpsc};

use super::OutputObserver;
use super::cgroups::pressure::Pressures;
use super::containerizer::dns::name_watch::NameWatch;
use super::containerizer::launcher::Launcher;
use super::isolators::ports::{self, PortWatch};
use super::output::forward::Forwarder;
use super::output::log_handles::{Handles, LogHandles};
use super::output::logs::Logs;
use super::running::Running;
use super::sandbox::layout::Sandboxes;
use super::sandbox::provisional::ProvisionalCopies;
use super::sandbox::{durability, quota};
use super::trash::VolumeTrash;
use crate::limits;
use crate::lock::lock;
use crate::settings::isolation::Isolator;
use crate::settings::storage::MachineLog;

/// The agent's disk policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Storage {
    /// The size limit of each task log. `None` is unlimited.
    pub log_bytes: Option<u64>,
    /// The destination for forwarded task logs.
    pub machine_log: Option<MachineLog>,
    /// Whether a task fails when it exceeds its `disk` resource.
    pub enforces_quota: bool,
    /// The maximum age of a sandbox on an empty disk. Source: Mesos, `gc_delay`.
    pub kept: Duration,
    /// The share of the disk to keep free, in thousandths.
    pub headroom: u16,
    /// The size of the fetcher cache.
    pub fetched_bytes: u64,
    /// How long the volumes of removed services stay in the trash.
    pub trash_retention: Duration,
}

impl Default for Storage {
    fn default() -> Storage {
        Storage {
            log_bytes: None,
            machine_log: None,
            enforces_quota: false,
            kept: limits::SANDBOX_KEPT,
            headroom: 100,
            fetched_bytes: limits::FETCHER_CACHE_BYTES,
            trash_retention: shoal_volumes::limits::TRASH_RETENTION,
        }
    }
}

impl Storage {
    /// The maximum age of a sandbox when `used` thousandths of the disk are full. Source: Mesos.
    fn age(&self, used: u16) -> Duration {
        let left = 1000_u32.saturating_sub(u32::from(self.headroom) + u32::from(used));
        self.kept * left / 1000
    }
}

/// Runs each kind of periodic work on a blocking thread, at most one round at a time.
#[derive(Clone, Debug)]
pub struct Housekeeper {
    policy: Storage,
    sandboxes: Sandboxes,
    images: Arc<Images>,
    trash: VolumeTrash,
    provisional: Arc<ProvisionalCopies>,
    events: mpsc::Sender<Input>,
    logs: Arc<Mutex<Logs>>,
    log_handles: Arc<LogHandles>,
    names: Arc<tokio::sync::Mutex<NameWatch>>,
    /// Set with `task_log_forward`.
    forwarder: Option<Arc<Mutex<Forwarder>>>,
    observer: Option<Arc<dyn OutputObserver>>,
    /// Tasks that have ended since the last round. At most [`limits::ENDED_TASK_LOGS`].
    ended: Arc<Mutex<Vec<(Running, Handles)>>>,
    pressures: Arc<Mutex<Pressures>>,
    /// Whether pressure listeners remain, which need one more round after the last task exits.
    listens: Arc<AtomicBool>,
    /// Set with the isolator `network/ports`.
    ports: Option<Arc<Mutex<PortWatch>>>,
    /// The earliest time of the next scan of quotas and ports.
    next_scan: Arc<Mutex<Instant>>,
    /// The time of the last sandbox collection, and the maximum age that it used.
    swept: Arc<Mutex<Option<(Instant, Duration)>>>,
    /// Whether the sandboxes of the tasks that ran when the agent started were synced.
    adopted: Arc<AtomicBool>,
    monitoring: Arc<Semaphore>,
    sweeping: Arc<Semaphore>,
}

impl Housekeeper {
    /// Violations are reported to the state machine through the launcher's event queue.
    pub fn new(policy: Storage, info: &AgentInfo, launcher: &Launcher) -> Housekeeper {
        launcher.sandboxes.record_volumes(&info.resources);
        let isolators = launcher.context.isolation.isolators();
        let watches = isolators.contains(&Isolator::Ports);
        let log = policy.machine_log.clone();
        let forwarder = log.map(|log| Forwarder::new(log, launcher.sandboxes.clone()));
        let log_handles = Arc::clone(&launcher.context.log_handles);
        let logs = Logs::new(policy.log_bytes, Arc::clone(&log_handles));
        Housekeeper {
            sandboxes: launcher.sandboxes.clone(),
            images: Arc::clone(&launcher.context.images),
            trash: (launcher.trash)
                .get_or_init(|| VolumeTrash::new(&launcher.sandboxes, policy.trash_retention))
                .clone(),
            provisional: Arc::clone(&launcher.provisional),
            events: launcher.events.clone(),
            logs: Arc::new(Mutex::new(logs)),
            log_handles,
            names: Arc::new(NameWatch::new(launcher).into()),
            policy,
            forwarder: forwarder.map(|forwarder| Arc::new(Mutex::new(forwarder))),
            observer: launcher.context.output_observer.clone(),
            ended: Arc::default(),
            pressures: Arc::new(Mutex::new(Pressures::new())),
            listens: Arc::default(),
            ports: watches.then(|| Arc::new(Mutex::new(PortWatch::of(info)))),
            next_scan: Arc::new(Mutex::new(Instant::now())),
            swept: Arc::default(),
            adopted: Arc::default(),
            monitoring: Arc::new(Semaphore::new(1)),
            sweeping: Arc::new(Semaphore::new(1)),
        }
    }

    pub fn trash(&self) -> VolumeTrash {
        self.trash.clone()
    }

    /// The time between two sweeps. A short trash retention shortens it.
    pub fn sweep_interval(&self) -> Duration {
        (self.policy.trash_retention).clamp(limits::DISK_WATCH_LEAST, limits::DISK_WATCH)
    }

    pub fn logs(&self) -> Arc<Mutex<Logs>> {
        Arc::clone(&self.logs)
    }

    pub fn pressures(&self) -> Arc<Mutex<Pressures>> {
        Arc::clone(&self.pressures)
    }

    /// Whether a round is needed even without running tasks.
    pub fn has_more(&self) -> bool {
        self.forwarder.is_some()
            || self.observer.is_some()
            || self.listens.load(Ordering::Relaxed)
            || !lock(&self.ended).is_empty()
    }

    fn adopt(&self, running: &[Running]) {
        if running.iter().all(|one| one.pid.is_none()) || self.adopted.swap(true, Ordering::Relaxed)
        {
            return;
        }
        for one in running {
            let task = &one.task;
            if one.pid.is_some() && durability::restarts_at_boot(&task.spec) {
                durability::adopt(&self.sandboxes.of_running(one));
            }
        }
    }

    fn listen(&self, running: &[Running]) {
        let mut pressures = lock(&self.pressures);
        pressures.poll(running);
        self.listens
            .store(pressures.is_listening(), Ordering::Relaxed);
    }

    /// Queues an exited task, so that the next round truncates and forwards its last output.
    pub fn leave(&self, task: Running) {
        let handles = self.log_handles.close(task.container);
        let mut ended = lock(&self.ended);
        if ended.len() < limits::ENDED_TASK_LOGS {
            ended.push((task, handles));
        }
    }

    fn forward(&self, running: &[Running], ended: &[Running]) {
        if let Some(observer) = &self.observer {
            let sandbox = |it: &Running| self.sandboxes.of_running(it);
            observer.running(&mut running.iter().map(|it| (&*it.task, sandbox(it))));
        }
        if let Some(forwarder) = &self.forwarder {
            let mut forwarder = lock(forwarder);
            forwarder.poll(running, ended);
        }
    }

    /// Updates the name resolution files of tasks, unless the last update is still in progress.
    fn follow_names(&self, running: &[Running], is_current: fn(&NameWatch, &[Running]) -> bool) {
        let Ok(mut names) = Arc::clone(&self.names).try_lock_owned() else {
            return;
        };
        let concerned = running.iter().filter(|one| names.concerns(&one.task));
        let concerned: Vec<Running> = concerned.cloned().collect();
        if !concerned.is_empty() && !is_current(&names, &concerned) {
            tokio::task::spawn_blocking(move || names.check(&concerned));
        }
    }

    /// Starts a round over the running tasks, unless one is in progress.
    pub fn monitor(&self, running: Vec<Running>) {
        let Ok(permit) = Arc::clone(&self.monitoring).try_acquire_owned() else {
            // A slow disk must not delay name resolution, and this thread must not read files.
            self.follow_names(&running, |_, _| false);
            return;
        };
        let own = self.clone();
        tokio::task::spawn_blocking(move || {
            own.follow_names(&running, NameWatch::is_current);
            // Release the lock at once, because the event loop takes it.
            let ended = std::mem::take(&mut *lock(&own.ended));
            let mut logs = lock(&own.logs);
            let cut = |(one, handles): (Running, Handles)| {
                logs.truncate_handles(&one.task, &handles);
                one
            };
            let ended: Vec<Running> = ended.into_iter().map(cut).collect();
            logs.truncate(&own.sandboxes, clock::calendar(), &ended);
            logs.poll(&own.sandboxes, clock::calendar(), &running);
            drop(logs);
            own.report_writes(own.provisional.due());
            own.adopt(&running);
            own.listen(&running);
            own.forward(&running, &ended);
            if own.policy.enforces_quota || own.ports.is_some() {
                own.enforce(&running);
            }
            drop(permit);
            // These rounds keep the blocking threads alive, and those have no idle hook that would
            // trim their heaps.
            shoal_keeper::trim_heap();
        });
    }

    /// Enforces ports and disk quotas. The pause between scans is proportional to their duration.
    fn enforce(&self, running: &[Running]) {
        let mut next = lock(&self.next_scan);
        let started = Instant::now();
        if started < *next {
            return;
        }
        if let Some(watch) = &self.ports {
            let mut watch = lock(watch);
            for (task, port) in watch.scan(running) {
                let why = Arc::from(ports::message(port));
                self.report(Input::PortTaken { task, port, why });
            }
        }
        if self.policy.enforces_quota {
            self.enforce_quotas(running);
        }
        let pause = started.elapsed() * limits::SCAN_PAUSE_FACTOR;
        *next = Instant::now() + pause.min(limits::SCAN_PAUSE_MAX);
    }

    fn report_writes(&self, copies: Vec<OwnedVolume>) {
        for copy in copies {
            self.report(Input::VolumeWritten(Box::new(copy)));
        }
    }

    /// Reports all written provisional copies to a new session. An agent that has rebooted has not compared them yet.
    pub fn report_all_writes(&self) {
        let own = self.clone();
        tokio::task::spawn_blocking(move || own.report_writes(own.provisional.written(None)));
    }

    fn report(&self, input: Input) {
        // An error means that the agent has stopped.
        let _stopped = self.events.blocking_send(input);
    }

    /// Reports the tasks that exceed a disk quota.
    fn enforce_quotas(&self, running: &[Running]) {
        let groups = running.iter().filter_map(|one| one.pid).collect();
        let deleted_open = quota::deleted_open(&groups, &self.sandboxes.root);
        for one in running {
            if let Some((quota, used)) = quota::excess(&self.sandboxes, one, &deleted_open) {
                // Drops the writable layer, or the task's replacement would exceed the quota too.
                self.images.unkeep(one.container);
                self.report(Input::DiskExceeded {
                    task: one.task.key.clone(),
                    quota,
                    why: Arc::from(excess(quota, used)),
                });
            }
        }
    }

    /// Collects old sandboxes that are not `known` and old images that are not `kept`, unless a sweep is in
    /// progress.
    pub fn sweep(&self, known: BTreeSet<ContainerId>, kept: BTreeSet<String>) {
        // Not on another thread: `known` would miss the tasks that start meanwhile.
        self.log_handles.sweep(&known);
        let Ok(permit) = Arc::clone(&self.sweeping).try_acquire_owned() else {
            return;
        };
        let own = self.clone();
        tokio::task::spawn_blocking(move || {
            let age = own.policy.age(used(&own.sandboxes.root));
            own.provisional.sweep(&known);
            own.report_writes(own.provisional.due());
            own.images.sweep(&known);
            own.images.collect_kept(age, Instant::now());
            let mut swept = lock(&own.swept);
            // Disks usually fill slowly, and scanning all sandboxes is expensive.
            let soon = swept.is_some_and(|(at, before)| may_wait(at.elapsed(), before, age));
            if !soon {
                *swept = Some((Instant::now(), age));
                let removed = own.sandboxes.sweep(&known, age);
                if removed > 0 {
                    tracing::info!(removed, ?age, "removed old sandboxes");
                }
                if let Err(error) = own.images.prune(age, &kept) {
                    tracing::warn!(%error, "cannot remove old images");
                }
            }
            if let Err(error) = own.trash.store.sweep() {
                tracing::warn!(%error, "cannot sweep the trash");
            }
            if let Err(error) = own.trash.copies.sweep(shoal_volumes::limits::STAGING_IDLE) {
                tracing::warn!(%error, "cannot delete abandoned copies of volumes");
            }
            drop(permit);
        });
    }
}

/// Whether a collection can be skipped, `since` after the last one, without keeping a sandbox much beyond `age`. The
/// last one used the maximum age `before`.
fn may_wait(since: Duration, before: Duration, age: Duration) -> bool {
    since < limits::SWEEP.min(age / 20) && age >= before / 20 * 19
}

/// Source: Mesos' isolator `disk/du`.
fn excess(quota: Amount, used: u64) -> String {
    format!(
        "Disk usage ({}) exceeds quota ({})",
        size::write(used),
        size::write(quota::bytes_of(quota))
    )
}

/// The usage of a directory's file system in thousandths, or 0 if unknown.
fn used(directory: &Path) -> u16 {
    let Ok(disk) = rustix::fs::statvfs(directory) else {
        return 0;
    };
    let taken = disk.f_blocks.saturating_sub(disk.f_bfree);
    // Blocks that are reserved for root do not count as free. Source: df(1).
    let all = taken + disk.f_bavail;
    let part = u128::from(taken) * 1000 / u128::from(all.max(1));
    u16::try_from(part).unwrap_or(1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fuller_the_disk_the_sooner_sandboxes_go() {
        let policy = Storage::default();
        let days = |used| policy.age(used).as_secs_f64() / 86_400.0;
        assert!((days(0) - 6.3).abs() < 0.001);
        assert!((days(400) - 3.5).abs() < 0.001);
        assert_eq!(policy.age(900), Duration::ZERO);
        assert_eq!(policy.age(1000), Duration::ZERO);
        assert!(used(Path::new("/")) <= 1000);
    }

    #[test]
    fn a_short_maximum_age_causes_frequent_sweeps() {
        let [minute, day] = [limits::DISK_WATCH, limits::SWEEP * 24];
        assert!(may_wait(minute, day, day));
        assert!(!may_wait(limits::SWEEP, day, day) && !may_wait(minute, day, day / 2));
        assert!(!may_wait(minute, minute * 10, minute * 10));
        assert!(!may_wait(minute, Duration::ZERO, Duration::ZERO));
    }

    #[test]
    fn the_quota_message_matches_mesos() {
        assert_eq!(
            excess(Amount(10_000), 24 << 20),
            "Disk usage (24MB) exceeds quota (10MB)"
        );
    }
}
