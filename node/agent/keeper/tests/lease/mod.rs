//! A task with a lease outlives neither the lease nor its keeper.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use shoal_keeper::Blocking;
use shoal_keeper::protocol::{Body, Deadlines, End, Request, State};

use crate::harness::{Keeper, alive, ended, shell};

const LONG_MS: u64 = 1_000_000;

fn lease(client: &mut Blocking, term_ms: u64, kill_ms: u64) {
    let now = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap();
    let [term_at, kill_at] = [term_ms, kill_ms].map(|it| now + Duration::from_millis(it));
    let (key, deadlines) = ("t".into(), Deadlines { term_at, kill_at });
    assert_eq!(
        client.ask(&Request::Lease { key, deadlines }).unwrap(),
        Body::Done
    );
}

/// Starts a task with a long lease and this handler of TERM. Returns the pid of its child.
fn start(keeper: &Keeper, trap: &str) -> (Blocking, u32) {
    let (ready, mut client) = (keeper.gate("ready"), keeper.subscribe());
    lease(&mut client, LONG_MS, LONG_MS);
    let script =
        format!("trap '{trap}' TERM; sh -c 'echo $$ > pid; echo > ready; exec sleep 1000' & wait");
    keeper.spawn(&mut client, "t", &shell(keeper, &script));
    ready.wait();
    (client, keeper.read("pid").trim().parse().unwrap())
}

fn upgrade(keeper: &Keeper, client: &mut Blocking) {
    let command = keeper.command();
    assert_eq!(
        keeper.upgrade(client, command.get_program().to_str().unwrap()),
        None
    );
}

#[test]
fn an_upgraded_keeper_without_a_client_kills_a_task_that_ignores_term() {
    let keeper = Keeper::start();
    let (mut client, child) = start(&keeper, "");
    lease(&mut client, 3_000, 3_100);
    upgrade(&keeper, &mut client);
    keeper.until("the child is killed", || !alive(child));
}

#[test]
fn a_task_that_exits_cleanly_at_the_expiry_has_not_finished() {
    let keeper = Keeper::start();
    let (mut client, _) = start(&keeper, "exit 0");
    lease(&mut client, 0, LONG_MS);
    assert_eq!(ended(&mut client, "t"), End::Signal(15));
}

#[test]
fn a_task_does_not_start_after_the_expiry() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    lease(&mut client, 0, LONG_MS);
    let (key, spec) = ("t".into(), Box::new(shell(&keeper, "true")));
    assert!(matches!(
        client.ask(&Request::Spawn { key, spec }),
        Ok(Body::Refused(_))
    ));
}

#[test]
fn a_task_survives_an_upgrade_and_dies_with_its_keeper() {
    let keeper = Keeper::start();
    let (mut client, child) = start(&keeper, "");
    upgrade(&keeper, &mut client);
    let state = keeper.list(&mut keeper.subscribe()).remove(0).state;
    assert!(matches!(state, State::Running { .. }) && alive(child));
    keeper.kill("KILL");
    keeper.until("the child is killed", || !alive(child));
}
