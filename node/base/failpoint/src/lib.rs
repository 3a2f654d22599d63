//! Failpoints: places where tests can make a real process crash.
//!
//! A file with the point's name, in the directory that [`VARIABLE`] names, arms a point. The first
//! process to reach it renames the file and dies immediately, without flushing or sending anything.
//! Builds without debug assertions, which include all releases, have no failpoints.

/// The environment variable that names the directory. Without it, no point is armed.
pub const VARIABLE: &str = "SHOAL_FAILPOINTS";
/// The extension that a point's file gets once a process has crashed there.
pub const HIT: &str = "hit";

macro_rules! points {
    ($($name:ident = $text:literal, $about:literal;)*) => {
        /// A place where a process can be made to crash.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Point {
            $(#[doc = $about] $name,)*
        }

        impl Point {
            /// All failpoints.
            pub const ALL: &[Point] = &[$(Point::$name,)*];

            /// The name of its file.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Point::$name => $text,)*
                }
            }
        }
    };
}

points! {
    LogAppend = "master-log-append", "A batch is about to be written to a master's log.";
    LogSync = "master-log-sync", "It is written there, and not synced.";
    LogSynced = "master-log-synced", "It is on disk, and nobody knows.";
    MasterCommit = "master-commit", "A master knows that it is on disk, and has not applied what this commits.";
    MasterApplied = "master-applied", "A master has applied entries, and has told nobody.";
    MasterAnswer = "master-answer", "A caller of a master is about to be answered.";
    MasterAnswered = "master-answered", "It was answered.";
    CommandSend = "master-command-send", "Commands are about to be sent to an agent.";
    CommandSent = "master-command-sent", "They were sent.";
    CheckpointAppend = "agent-checkpoint-append", "Records are about to be written to an agent's checkpoint log.";
    CheckpointSync = "agent-checkpoint-sync", "They are written there, and not synced.";
    CheckpointSynced = "agent-checkpoint-synced", "They are on disk, and the agent does not know.";
    AgentSpawn = "agent-spawn", "A launch is on disk, and nothing was done for it.";
    AgentOrder = "agent-order", "A task's sandbox is made, and its keeper was not asked for a process.";
    ReportSend = "agent-report-send", "Reports are about to be sent to a master.";
    ReportSent = "agent-report-sent", "They were sent.";
    KeeperIntended = "keeper-intended", "A keeper has noted that it will start a process, and has not.";
    KeeperSpawned = "keeper-spawned", "A process runs, and its keeper has not noted it.";
    KeeperStarted = "keeper-started", "It has noted it, and has told nobody.";
    KeeperReaped = "keeper-reaped", "A process has ended and is gone, and its keeper has not noted it.";
    KeeperEnded = "keeper-ended", "It has noted it, and has told nobody.";
    KeeperForgotten = "keeper-forgotten", "A keeper has noted that a task may be forgotten, and has told nobody.";
}

/// Crashes the process if the point is armed.
#[inline]
pub fn pass(point: Point) {
    #[cfg(debug_assertions)]
    armed::pass(point);
    #[cfg(not(debug_assertions))]
    let _ = point;
}

/// Panics for as long as the file `panic-NAME` exists, to test code that must survive a panic.
#[inline]
pub fn panic_if_armed(name: &str) {
    #[cfg(debug_assertions)]
    if armed::directory().is_some_and(|it| it.join(format!("panic-{name}")).exists()) {
        panic!("injected panic in {name}");
    }
    #[cfg(not(debug_assertions))]
    let _ = name;
}

#[cfg(debug_assertions)]
mod armed {
    use std::path::{Path, PathBuf};
    use std::sync::OnceLock;

    use super::{HIT, Point, VARIABLE};

    static FOLDER: OnceLock<Option<PathBuf>> = OnceLock::new();

    pub fn directory() -> Option<&'static Path> {
        FOLDER
            .get_or_init(|| std::env::var_os(VARIABLE).map(PathBuf::from))
            .as_deref()
    }

    pub fn pass(point: Point) {
        if let Some(folder) = directory()
            && take(folder, point)
        {
            eprintln!("process {} dies at {}", std::process::id(), point.name());
            std::process::abort();
        }
    }

    /// Disarms a point. Returns true only for the first caller that finds it armed.
    pub fn take(folder: &Path, point: Point) -> bool {
        let armed = folder.join(point.name());
        std::fs::rename(&armed, armed.with_extension(HIT)).is_ok()
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    fn a_point_takes_one_process() {
        let folder = tempfile::tempdir().unwrap();
        let point = Point::LogSync;
        assert!(!armed::take(folder.path(), point));
        std::fs::write(folder.path().join(point.name()), "").unwrap();
        assert!(!armed::take(folder.path(), Point::LogSynced));
        assert!(armed::take(folder.path(), point));
        assert!(!armed::take(folder.path(), point));
        assert!(folder.path().join("master-log-sync.hit").exists());
        pass(point);
    }
}
