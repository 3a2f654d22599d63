//! Deliveries on a ledger without a master.

use std::sync::Arc;

use shoal_api::Term;
use shoal_ledger::records::Transaction;
use shoal_master::Request;

use super::*;
use crate::{Input, Machine, Output};

/// The second, the channel and the number of an attempt.
type Attempt = (u64, usize, u64);

/// Queues one notification for each letter of `services`, under a calendar that is years ahead. The machine is woken
/// only at its deadlines. Returns the attempts, and the second of the last request.
fn run(rates: &[u32], services: &str, fails: fn(Attempt) -> bool) -> (Vec<Attempt>, u64) {
    let mut view = crate::machine::tests::view(1);
    let records = &mut Arc::make_mut(&mut view.state).records;
    let mut writes = Transaction::new(records);
    let new = services.chars().map(|it| ServiceNotification {
        service: it.to_string(),
        ..ServiceNotification::default()
    });
    enqueue(records, &mut writes, &Vec::from_iter(new));
    assert!(records.apply(writes));
    let channels = rates
        .iter()
        .map(|it| Channel::new(it.to_string(), None, *it));
    let mut machine = Machine::new(Notifications::new(channels.collect()));
    machine.step(Instant::ZERO, Input::Leading(Some(Term(1))));
    let (mut attempts, mut last) = (Vec::new(), 0);
    while let Some(now) = machine
        .next_deadline()
        .filter(|it| *it < Instant::ZERO + 2 * NOTIFY_KEEP)
    {
        let second = now.since(Instant::ZERO).as_secs();
        machine.step(
            now,
            Input::Wake(Box::new(view.clone()), Timestamp::from_seconds(1e9)),
        );
        while let Some(output) = machine.poll_output() {
            match output {
                Output::Request(request) => {
                    let mut answer = Answer::State(view.clone());
                    if let Request::ChangeRecords(writes) = request.unfenced() {
                        assert!(Arc::make_mut(&mut view.state).records.apply(writes.clone()));
                        answer = Answer::Done;
                    }
                    last = second;
                    machine.step(now, Input::Answer(answer));
                }
                Output::Effect(Effect::Send(channel, batch)) => {
                    let keys = batch.iter().map(|it| it.key);
                    let failed = keys
                        .clone()
                        .find(|&(Key::Service(number) | Key::Job(number))| {
                            attempts.push((second, channel, number));
                            fails((second, channel, number))
                        });
                    let delivered = keys.take_while(|it| Some(*it) != failed).collect();
                    machine.step(
                        now,
                        Input::Report(Sent {
                            channel,
                            delivered,
                            failed,
                        }),
                    );
                }
                Output::Effect(Effect::Expired(..)) => {}
            }
        }
    }
    assert!(queued(&view.state).is_empty());
    (attempts, last)
}

#[test]
fn a_channel_keeps_its_rate_and_an_empty_queue_causes_no_round() {
    let (attempts, last) = run(&[3], "abcde", |_| false);
    assert_eq!(
        Vec::from_iter(attempts.iter().map(|it| it.0)),
        [0, 0, 0, 20, 40]
    );
    assert_eq!(last, 41);
}

#[test]
fn a_failure_holds_back_only_the_same_object() {
    let (attempts, _) = run(&[60], "ababc", |(second, ..)| second == 0);
    assert_eq!(
        Vec::from_iter(attempts.iter().map(|it| it.2)),
        [0, 1, 3, 4, 0, 2]
    );
}

#[test]
fn a_dead_channel_delays_no_other_and_backs_off_for_a_day() {
    let (attempts, last) = run(&[600, 601], &"a".repeat(150), |(_, channel, _)| {
        channel == 0
    });
    let seconds =
        |channel| Vec::from_iter(attempts.iter().filter(|it| it.1 == channel).map(|it| it.0));
    assert_eq!(seconds(0)[..9], [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    assert_eq!(seconds(1), [vec![0; 100], vec![1; 50]].concat());
    assert_eq!(last, NOTIFY_KEEP.as_secs() + 1);
}
