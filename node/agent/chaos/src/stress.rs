//! The child processes of a guard: CPU and memory stress in the cgroups of a task, and the watchdog of a paused node.

use std::fs;
use std::io::{self, Read, Write};
use std::process::{Child, Command, ExitCode, Stdio};

use serde::{Deserialize, Serialize};

use crate::processes::{Process, Task};

/// The hidden command of a worker. Its argument is a [`Load`] as JSON.
pub const COMMAND: &str = "chaos-stress";

/// What a worker consumes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Load {
    /// Busy threads.
    Cpu(u32),
    /// Bytes.
    Memory(u64),
}

/// Refuses stress that the task's cgroups would not confine.
pub(crate) fn check(task: &Task, load: Load) -> Result<(), String> {
    let (controller, files) = match load {
        Load::Cpu(_) => ("cpu", ["cpu.shares", "cpu.weight"]),
        Load::Memory(_) => ("memory", ["memory.limit_in_bytes", "memory.max"]),
    };
    let mut cgroups = task.cgroups.iter();
    match cgroups.any(|cgroup| files.iter().any(|file| cgroup.join(file).exists())) {
        true => Ok(()),
        false => Err(format!(
            "task {} has no {controller} cgroup to confine the stress; `shoal doctor` shows what cgroups need",
            task.id
        )),
    }
}

/// A running worker. It exits when it is dropped, or when its guard dies.
#[derive(Debug)]
pub(crate) struct Worker(Child);

impl Worker {
    /// Resumes the node if the guard dies, because a paused node cannot revert its fault.
    pub fn watchdog(node: Process) -> Result<Worker, String> {
        let mut command = Command::new("/bin/sh");
        command.args([
            "-c",
            r#"read -r line; kill -CONT "$0""#,
            &node.pid.to_string(),
        ]);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
        child
            .map(Worker)
            .map_err(|error| format!("cannot start /bin/sh: {error}"))
    }

    pub fn start(task: &Task, load: Load) -> Result<Worker, String> {
        let started = Worker::spawn(task, load);
        started.map_err(|error| format!("cannot stress task {}: {error}", task.id))
    }

    fn spawn(task: &Task, load: Load) -> io::Result<Worker> {
        let mut command = Command::new("/proc/self/exe");
        std::os::unix::process::CommandExt::arg0(&mut command, shoal_program::NAME);
        command
            .arg(COMMAND)
            .arg(serde_json::to_string(&load)?)
            .env_clear();
        let mut worker = Worker(
            command
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .spawn()?,
        );
        let pid = worker.0.id().to_string();
        // A node protects itself from the OOM killer, and the worker must not inherit that.
        fs::write(format!("/proc/{pid}/oom_score_adj"), "0").ok();
        for cgroup in &task.cgroups {
            fs::write(cgroup.join("cgroup.procs"), &pid)?;
        }
        // If the task has ended, another task may have reused its cgroups.
        if !task.leader.is_alive() {
            return Err(io::Error::other("it has ended"));
        }
        worker
            .0
            .stdin
            .as_mut()
            .expect("it is piped")
            .write_all(b"\n")?;
        Ok(worker)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _exited = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// The worker. It starts at the first byte of its standard input, and exits at the end of it.
pub fn work(argument: &str) -> ExitCode {
    let (Ok(load), Ok(1)) = (serde_json::from_str(argument), io::stdin().read(&mut [0])) else {
        return ExitCode::FAILURE;
    };
    match load {
        Load::Cpu(threads) => {
            for _ in 0..threads {
                std::thread::spawn(|| {
                    loop {
                        std::hint::spin_loop();
                    }
                });
            }
        }
        Load::Memory(bytes) => {
            std::thread::spawn(move || {
                // In pieces, so that the cgroup's limit applies before the machine's overcommit policy.
                for _ in 0..bytes.div_ceil(1 << 20) {
                    std::hint::black_box(vec![1_u8; 1 << 20].leak());
                }
            });
        }
    }
    let _closed = io::copy(&mut io::stdin(), &mut io::sink());
    ExitCode::SUCCESS
}
