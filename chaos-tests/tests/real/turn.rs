//! Limits how many real clusters run at a time.
//!
//! The limits are file locks, so they hold between threads (`cargo test`) and between processes
//! (`cargo nextest`). The test group `clusters` in `.config/nextest.toml` mirrors them, so that
//! nextest does not start a test that would only wait.

use std::cell::Cell;
use std::fs::{File, OpenOptions};

use crate::wait::{seconds, until};

/// Clusters mostly wait, so two cores are enough for three of them.
const SLOTS: u16 = 3;
/// The first task port of slot 0: above the gossip ports of tests, below the default task ports.
const FIRST_TASK_PORT: u16 = 21_000;
/// The number of task ports in each slot.
const TASK_PORTS: u16 = 1000;

thread_local! {
    /// Whether the test on this thread holds all slots.
    static EXCLUSIVE: Cell<bool> = const { Cell::new(false) };
}

/// Permission to run a cluster. Dropping it releases its slots.
#[derive(Debug)]
pub struct Turn {
    slot: u16,
    locks: Vec<File>,
}

impl Turn {
    /// Waits for one free slot. Returns at once if this thread holds an exclusive turn.
    pub fn take() -> Turn {
        if EXCLUSIVE.get() {
            let locks = Vec::new();
            return Turn { slot: 0, locks };
        }
        let _queue = lock("queue");
        until("a cluster slot is free", seconds(3600), || {
            let free = (0..SLOTS).find_map(|slot| {
                let file = open(&format!("slot-{slot}"));
                file.try_lock().ok()?;
                let locks = vec![file];
                Some(Turn { slot, locks })
            });
            free.ok_or_else(|| "all slots are taken".to_owned())
        })
    }

    /// Waits for all slots. For tests that other clusters could disturb: elections and timing.
    pub fn exclusive() -> Turn {
        // Holding the queue keeps other tests from taking the slots as they become free.
        let _queue = lock("queue");
        let locks = (0..SLOTS).map(|slot| lock(&format!("slot-{slot}")));
        let locks = locks.collect();
        EXCLUSIVE.set(true);
        Turn { slot: 0, locks }
    }

    /// The `ports` resource for agents. No other running cluster offers these ports.
    pub fn task_ports(&self) -> String {
        let first = FIRST_TASK_PORT + self.slot * TASK_PORTS;
        format!("ports:[{first}-{}]", first + TASK_PORTS - 1)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.locks.len() == usize::from(SLOTS) {
            EXCLUSIVE.set(false);
        }
    }
}

/// Reserves the default task ports until the result is dropped. Call it before [`Turn::take`].
pub fn default_task_ports() -> File {
    lock("default-task-ports")
}

fn open(name: &str) -> File {
    let path = std::env::temp_dir().join(format!("shoal-tests-{name}.lock"));
    let file = OpenOptions::new().create(true).append(true).open(&path);
    file.unwrap_or_else(|why| panic!("cannot open {}: {why}", path.display()))
}

fn lock(name: &str) -> File {
    let file = open(name);
    file.lock().expect("cannot lock a file");
    file
}
