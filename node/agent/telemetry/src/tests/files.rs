//! Reading log files through restarts, and through what a task can do to them.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use rustix::fs::{CWD, FallocateFlags, FileType, Mode};

use crate::collector::Collector;
use crate::destination::Destination;
use crate::{Labels, TaskLogs, limits, tail};

/// An agent with one task.
struct Agent {
    dir: tempfile::TempDir,
    stdout: PathBuf,
    collector: Collector,
    to: [Arc<Destination>; 1],
}

impl Agent {
    fn new() -> Agent {
        let dir = tempfile::tempdir().unwrap();
        let agent = Agent {
            stdout: dir.path().join("stdout"),
            collector: Collector::open(dir.path()),
            to: [Destination::new(
                super::open(dir.path(), 1 << 20),
                Labels::new(),
            )],
            dir,
        };
        agent.write("");
        agent.start_task();
        agent
    }

    fn start_task(&self) {
        let (sandbox, labels) = (self.dir.path().to_owned(), Labels::new());
        self.collector.tasks.starting(TaskLogs { sandbox, labels });
    }

    fn restart(&mut self) {
        self.collector = Collector::open(self.dir.path());
    }

    fn write(&self, text: &str) -> File {
        let mut file = File::options()
            .append(true)
            .create(true)
            .open(&self.stdout)
            .unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    fn round(&mut self) -> String {
        self.collector.collect(&self.to);
        self.collector.save(&self.to).unwrap();
        super::drain(&mut self.to[0].buffer()).join("|")
    }
}

#[test]
fn a_task_that_ends_while_the_agent_is_down_is_read_to_its_end_and_forgotten() {
    let mut agent = Agent::new();
    agent.write("one\r\n\ntwo");
    agent.restart();
    let rounds = [(); 4].map(|()| {
        agent.collector.tasks.running(Vec::new());
        agent.round()
    });
    assert_eq!(rounds, ["one", "", "two", ""]);
    agent.write("late\n");
    agent.restart();
    assert_eq!(agent.round(), "");
}

#[test]
fn a_restart_repeats_nothing_and_a_reboot_continues_from_the_checkpoint() {
    let mut agent = Agent::new();
    agent.write("one\n");
    assert_eq!(agent.round(), "one");
    agent.collector.checkpoint(&agent.to).unwrap();
    agent.write("two\nthr");
    assert_eq!(agent.round(), "two");
    agent.start_task();
    agent.write("ee\n");
    agent.restart();
    assert_eq!(agent.round(), "three");
    let recent = agent.dir.path().join("recent");
    let mut of_another_boot = fs::read(&recent).unwrap();
    of_another_boot[1] ^= 1;
    fs::write(recent, of_another_boot).unwrap();
    agent.restart();
    assert_eq!(agent.round(), "two|three");
}

#[test]
fn truncation_renaming_and_the_size_limit_are_followed() {
    let mut agent = Agent::new();
    for text in ["first", "equal", "much longer", "short"] {
        fs::write(&agent.stdout, format!("{text}\n")).unwrap();
        assert_eq!(agent.round(), text);
    }
    let mut old = agent.write("");
    fs::rename(&agent.stdout, agent.dir.path().join("stdout.1")).unwrap();
    agent.write("");
    assert_eq!(agent.round(), "");
    old.write_all(b"old").unwrap();
    agent.write("new\n");
    assert_eq!(agent.round(), "old|new");
    let file = agent.write(&format!("{}kept\n", "x".repeat(65_532)));
    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    rustix::fs::fallocate(file, hole, 0, 65_536).unwrap();
    assert_eq!(
        agent.round(),
        "(65532 bytes of this log were truncated before they were forwarded)|kept"
    );
    assert_eq!(agent.round(), "");
}

#[test]
fn a_link_or_a_fifo_in_place_of_the_log_is_not_read() {
    for kind in ["symbolic", "hard", "fifo"] {
        let mut agent = Agent::new();
        let other = agent.dir.path().join("other");
        fs::write(&other, "not for the task\n").unwrap();
        agent.write("own\n");
        fs::remove_file(&agent.stdout).unwrap();
        match kind {
            "symbolic" => std::os::unix::fs::symlink(&other, &agent.stdout).unwrap(),
            "hard" => fs::hard_link(&other, &agent.stdout).unwrap(),
            _ => rustix::fs::mknodat(CWD, &agent.stdout, FileType::Fifo, Mode::RWXU, 0).unwrap(),
        }
        assert_eq!(agent.round(), "own", "{kind}");
        agent.restart();
        assert_eq!(agent.round(), "", "{kind}");
    }
}

#[test]
fn long_lines_are_split_between_characters_and_invalid_bytes_are_replaced() {
    let long = "€".repeat(limits::LINE_BYTES);
    let (lines, length) = tail::split(long.as_bytes(), true);
    assert!(lines.iter().all(|it| it.len() <= limits::LINE_BYTES));
    assert_eq!((length, lines.concat()), (long.len(), long));
    assert_eq!(
        tail::split(b"a\xffb\nc", false),
        (vec!["a\u{fffd}b".to_owned()], 4)
    );
}
