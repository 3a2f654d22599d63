//! Drives the state machines of the leader's controllers.

use shoal_controllers::{Controller, Input, Machine, Output};
use shoal_host::clock;
use shoal_master::{Answer, Refused, Request};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use crate::drive::mailbox::Mailbox;
use crate::status_cache::Board;

/// Runs a controller on this master until the future is dropped. After a panic it continues with a `new` one.
///
/// `perform` executes an effect. For one that takes time, it spawns a task that returns the report.
pub async fn drive<C: Controller + Send + 'static>(
    master: &Mailbox,
    board: &Board,
    new: impl Fn() -> C,
    mut perform: impl FnMut(C::Effect, &mut JoinSet<C::Report>),
) {
    let (mut machine, mut tasks) = (Machine::new(new()), JoinSet::new());
    let (mut applied, mut turn) = (board.watch_records(), None);
    let leading = || {
        Input::Leading(
            board
                .leadership()
                .and_then(|it| it.leading.then_some(it.term)),
        )
    };
    loop {
        machine.step(clock::now(), leading());
        while let Some(joined) = tasks.try_join_next() {
            if let Ok(report) = joined {
                machine.step(clock::now(), Input::Report(report));
            }
        }
        let records = applied.borrow_and_update().records.clone();
        machine.step(clock::now(), Input::Wake(records, clock::calendar()));
        let mut has_conflict = false;
        while let Some(output) = machine.poll_output() {
            let request = match output {
                Output::Request(request) => *request,
                Output::Effect(effect) => {
                    perform(effect, &mut tasks);
                    continue;
                }
            };
            let is_write = !matches!(request.unfenced(), Request::Read);
            let answer = master.ask(request).await;
            turn.take_if(|_| is_write);
            has_conflict |= matches!(answer, Answer::Refused(Refused::Conflict));
            machine.step(clock::now(), leading());
            // A round over hundreds of sites takes too long for the threads that serve Raft.
            let stepped = spawn_blocking(move || {
                machine.step(clock::now(), Input::Answer(answer));
                machine
            });
            machine = stepped.await.unwrap_or_else(|_| Machine::new(new()));
        }
        drop(turn.take());
        if has_conflict {
            // The next round queues with this master's other writers, so that they cannot starve it.
            turn = Some(master.record_writers.lock().await);
            continue;
        }
        let pause = machine
            .next_deadline()
            .map_or(C::INTERVAL, |at| at.since(clock::now()));
        tokio::select! {
            () = sleep(pause.max(C::INTERVAL)) => {}
            _ = applied.changed() => {}
            Some(Ok(report)) = tasks.join_next() => machine.step(clock::now(), Input::Report(report)),
        }
    }
}
