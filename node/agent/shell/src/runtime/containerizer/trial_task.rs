//! The task with which the trial of an upgrade shows that its binary can start tasks.
//!
//! It has the agent's isolation, but a directory and a keeper of its own: the agent's keeper still runs the previous binary.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{self, Stdio};
use std::sync::Arc;
use std::time::Instant;

use shoal_agent::{Spawn, Start};
use shoal_api::isolation::ResourceLimits;
use shoal_api::task::Command;
use shoal_api::{ContainerId, LaunchIndex, Resources};
use shoal_host::cancel::Cancel;
use shoal_keeper::Blocking;
use shoal_keeper::protocol::{Body, End, Request, State};
use tokio::sync::mpsc;

use super::context::AgentContext;
use super::launcher::Launcher;
use crate::limits::{KEEPER_RETRY_MIN, TRIAL_TASK};
use crate::runtime::output::log_handles::LogHandles;
use crate::runtime::sample;

/// Runs the task to its end, and removes `directory`. It blocks.
pub(crate) fn run(directory: &Path, mut context: AgentContext) -> io::Result<()> {
    let _absent = fs::remove_dir_all(directory);
    let keeper = directory.join("keeper");
    fs::create_dir_all(directory)?;
    DirBuilder::new().mode(0o700).create(&keeper)?;
    context.output_observer = None;
    context.log_handles = Arc::new(LogHandles::new(directory));
    let launcher = Launcher::new(directory, mpsc::channel(1).0, mpsc::channel(1).0, context);
    let mut child = process::Command::new(&*launcher.context.program)
        .arg0(shoal_program::NAME)
        .args(["keeper", "--lifeline", "--dir"])
        .arg(&keeper)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()?;
    let spawn = task();
    let request = launcher.prepare(&spawn, &Cancel::default());
    let result = request
        .map_err(io::Error::other)
        .and_then(|it| launch(&keeper, &it));
    // Waiting closes the lifeline.
    let _reaped = child.wait();
    launcher.context.free(&spawn.task);
    let _removed_by_the_next_trial = fs::remove_dir_all(directory);
    result
}

fn task() -> Spawn {
    let mut assignment = sample::assignment(Some(Command::Shell(Arc::from("exit 0"))), &[]);
    // The index names the task's cgroups, and no ledger entry has this one.
    assignment.key.launch = LaunchIndex(0);
    // Every agent maps this name to its own user.
    assignment.framework_user = Arc::from("root");
    Arc::make_mut(&mut assignment.spec).resources =
        Resources::parse("cpus:0.5;mem:64").expect("they are well formed");
    Spawn {
        task: assignment.key.clone(),
        container: ContainerId::of(assignment.agent, assignment.key.launch),
        assignment: Arc::new(assignment),
        holds: None,
        limits: ResourceLimits::default(),
        host_volumes: Resources::new(),
        start: Start::First,
    }
}

fn launch(directory: &Path, request: &Request) -> io::Result<()> {
    let start = Instant::now();
    let mut keeper = loop {
        match Blocking::connect(directory, TRIAL_TASK) {
            Ok(keeper) => break keeper,
            Err(error) if start.elapsed() > TRIAL_TASK => return Err(error),
            Err(_) => std::thread::sleep(KEEPER_RETRY_MIN),
        }
    };
    keeper.ask(&Request::Subscribe)?;
    let answer = keeper.ask(request)?;
    let Body::Task(mut task) = answer else {
        return Err(io::Error::other(format!("the keeper answered {answer:?}")));
    };
    while matches!(task.state, State::Running { .. }) {
        task = keeper.change()?;
    }
    match matches!(
        task.state,
        State::Ended {
            end: End::Code(0),
            ..
        }
    ) {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "the task failed: {:?}",
            task.state
        ))),
    }
}
