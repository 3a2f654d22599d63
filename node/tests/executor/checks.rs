//! Counts how often command checks execute Shoal.

use std::io::Read as _;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::process::{Pid, Signal, kill_process};
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::check::{Check, Pace, Probe};
use shoal_api::task::Demand;
use shoal_host::process_stat::Stat;

use super::isolation::{isolated, launch, until};
use super::*;

/// The `shoal enter` of this program that the agent started and that leads no session, unlike a supervisor.
fn fork_server(program: &Path) -> Option<Pid> {
    fs::read_dir("/proc").unwrap().flatten().find_map(|entry| {
        let pid: u32 = entry.file_name().to_str()?.parse().ok()?;
        let stat = Stat::of(pid)?;
        let is_server = stat.parent == std::process::id()
            && stat.session != pid
            && fs::read_link(entry.path().join("exe")).ok()? == program
            && fs::read(entry.path().join("cmdline")).ok()? == b"shoal\0enter\0";
        Pid::from_raw(pid.cast_signed()).filter(|_| is_server)
    })
}

#[test]
fn checks_do_not_execute_shoal_and_outlive_their_fork_server() {
    let Some(mut home) = isolated(&[Isolator::Pids(40), Isolator::Namespaces]) else {
        return;
    };
    // Each execution opens the binary. A watch on this directory sees only those of this link.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    home.program = directory.path().canonicalize().unwrap().join("shoal");
    fs::hard_link(env!("CARGO_BIN_EXE_shoal"), &home.program).unwrap();
    let opens = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
    inotify::add_watch(&opens, directory.path(), WatchFlags::OPEN).unwrap();
    let opens = fs::File::from(opens);
    let was_executed = || (&opens).read(&mut [0; 4096]).is_ok();

    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let check = Demand::Check(Check {
        probe: Probe::Command {
            command: shell("echo >> checks"),
            environment: Vec::new(),
        },
        pace: Pace {
            delay: Duration::ZERO,
            interval: Duration::from_millis(100),
            timeout: PATIENCE,
        },
    });
    let command = shell("until test -e stop; do sleep 0.1; done");
    launch(&life, &mut session, &key("t", 1), command, &[check]);
    life.updates(&mut session, 3);
    let file = |name: &str| home.runs("t").join("latest").join(name);
    let checks = || fs::metadata(file("checks")).map_or(0, |it| it.len());
    let settle = || {
        until("a fork server starts", was_executed);
        until("three checks in a row execute no Shoal", || {
            let before = checks();
            until("three checks run", || checks() >= before + 3);
            !was_executed()
        });
    };
    settle();
    for signal in [Signal::KILL, Signal::STOP] {
        until("the fork server has the signal", || {
            fork_server(&home.program).is_some_and(|it| kill_process(it, signal).is_ok())
        });
        settle();
    }
    // A failed check would have sent an update.
    fs::write(file("stop"), "").unwrap();
    assert_eq!(life.updates(&mut session, 1)[0].state, TaskState::Finished);
}
