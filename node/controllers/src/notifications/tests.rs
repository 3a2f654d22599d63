//! Deliveries on a ledger without a master.

use std::sync::Arc;

use shoal_api::Term;
use shoal_ledger::records::Transaction;
use shoal_master::{Refused, Request};

use super::*;
use crate::limits::NOTIFY_FAILURES;
use crate::{Input, Machine, Output};

/// The second, the channel and the number of an attempt.
type Attempt = (u64, usize, u64);

fn channel(name: &str, per_minute: u32) -> ChannelRecord {
    ChannelRecord {
        name: name.to_owned(),
        all_events: true,
        per_minute,
        ..ChannelRecord::default()
    }
}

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
    let channels = rates.iter().map(|it| channel(&it.to_string(), *it));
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
                Output::Effect(Effect::Send(record, batch)) => {
                    let channel = rates
                        .iter()
                        .position(|it| *it == record.per_minute)
                        .unwrap();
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
                            channel: record,
                            delivered,
                            failed,
                            error: failed.map(|_| "refused".to_owned()),
                        }),
                    );
                }
                Output::Effect(Effect::Expired(..) | Effect::Beat(_)) => {}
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

/// The effects of the round that is due, if one is. Its read is refused unless the leader `has_quorum`.
fn effects(
    machine: &mut Machine<Notifications>,
    view: &View,
    second: u64,
    has_quorum: bool,
) -> Vec<Effect> {
    let (now, mut effects) = (Instant::ZERO + Duration::from_secs(second), Vec::new());
    machine.step(
        now,
        Input::Wake(Box::new(view.clone()), Timestamp::from_nanos(0)),
    );
    while let Some(output) = machine.poll_output() {
        match output {
            Output::Effect(effect) => effects.push(effect),
            Output::Request(_) if has_quorum => {
                machine.step(now, Input::Answer(Answer::State(view.clone())))
            }
            Output::Request(_) => {
                machine.step(now, Input::Answer(Answer::Refused(Refused::Unavailable)))
            }
        }
    }
    effects
}

fn change(view: &mut View, write: impl FnOnce(&Records, &mut Transaction)) {
    let records = &mut Arc::make_mut(&mut view.state).records;
    let mut writes = Transaction::new(records);
    write(records, &mut writes);
    assert!(records.apply(writes));
}

fn heartbeat() -> ChannelRecord {
    ChannelRecord {
        name: "pulse".to_owned(),
        every_seconds: Some(10),
        ..ChannelRecord::default()
    }
}

#[test]
fn a_heartbeat_needs_a_leader_with_a_quorum() {
    let view = crate::machine::tests::view(1);
    let mut machine = Machine::new(Notifications::new(vec![heartbeat()]));
    let mut beats = Vec::new();
    for second in 0..100 {
        let term = (5..80).contains(&second).then_some(Term(1));
        machine.step(Instant::ZERO, Input::Leading(term));
        for effect in effects(&mut machine, &view, second, !(30..60).contains(&second)) {
            let Effect::Beat(channel) = effect else {
                panic!("{effect:?}");
            };
            beats.push(second);
            let sent = Sent {
                channel,
                ..Sent::default()
            };
            machine.step(Instant::ZERO, Input::Report(sent));
        }
    }
    assert_eq!(beats, [5, 15, 25, 60, 70]);
}

#[test]
fn only_a_channel_that_keeps_failing_is_recorded_until_it_works() {
    let (mut view, mut channel) = (crate::machine::tests::view(1), Channel::new(heartbeat()));
    let mut attempt = |error: Option<&str>| {
        channel.finish(&Sent {
            error: error.map(str::to_owned),
            ..Sent::default()
        });
        change(&mut view, |records, writes| {
            channel.record_failure(records, Timestamp::from_nanos(0), writes);
        });
        let failure = view.state.records.get::<FailureRecord>("pulse");
        failure.map(|it| (it.error, it.is_heartbeat))
    };
    for _ in 1..NOTIFY_FAILURES {
        assert_eq!(attempt(Some("refused")), None);
    }
    assert_eq!(attempt(Some("refused")), Some(("refused".to_owned(), true)));
    assert_eq!(attempt(None), None);
}

#[test]
fn stored_channels_come_and_go_while_batches_are_in_progress() {
    let mut view = crate::machine::tests::view(1);
    let stored = |name: &str, revision| ChannelRecord {
        revision,
        ..channel(name, 60)
    };
    change(&mut view, |records, writes| {
        enqueue(records, writes, &[ServiceNotification::default()]);
        writes.put("a", &stored("a", 1));
        writes.put("b", &stored("b", 1));
        writes.put("file", &stored("file", 1));
    });
    let mut machine = Machine::new(Notifications::new(vec![channel("file", 60)]));
    machine.step(Instant::ZERO, Input::Leading(Some(Term(1))));
    let batches = |machine: &mut _, view: &View, second| {
        let all = effects(machine, view, second, true).into_iter();
        Vec::from_iter(all.map(|effect| match effect {
            Effect::Send(channel, _) => channel,
            Effect::Beat(_) | Effect::Expired(..) => panic!("{effect:?}"),
        }))
    };
    let first = [channel("file", 60), stored("a", 1), stored("b", 1)];
    assert_eq!(batches(&mut machine, &view, 0), first);
    change(&mut view, |_, writes| {
        writes.delete::<ChannelRecord>("a");
        writes.put("c", &stored("c", 2));
    });
    assert_eq!(batches(&mut machine, &view, 1), [stored("c", 2)]);
    // The delivery to the removed channel counts for no other.
    for (channel, is_delivered) in [(stored("a", 1), true), (stored("b", 1), false)] {
        let sent = Sent {
            channel,
            delivered: Vec::from_iter(is_delivered.then_some(Key::Service(0))),
            ..Sent::default()
        };
        machine.step(Instant::ZERO, Input::Report(sent));
    }
    assert_eq!(batches(&mut machine, &view, 2), [stored("b", 1)]);
}
