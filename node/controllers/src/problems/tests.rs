//! The notifications that timelines of problems cause.

use std::ops::Range;
use std::sync::Arc;

use shoal_api::Instant;

use super::*;
use crate::Deadlines;
use crate::notifications::{ServiceNotification, queued};

/// Each problem with the seconds in which it exists.
#[derive(Debug)]
struct Timeline(Vec<(Range<u64>, Problem)>);

impl Source for Timeline {
    fn problems(&self, _: &View, calendar: Timestamp) -> Vec<Problem> {
        let second = calendar.as_seconds() as u64;
        let current = self.0.iter().filter(|it| it.0.contains(&second));
        current.map(|it| it.1.clone()).collect()
    }
}

fn warning(id: &str, kind: &str, names: &[&str]) -> Problem {
    let object = |name: &&str| Object {
        kind: kind.to_owned(),
        name: (*name).to_owned(),
    };
    Problem {
        id: id.to_owned(),
        cause: id.to_owned(),
        topic: id.to_owned(),
        condition: id.to_owned(),
        objects: names.iter().map(object).collect(),
        message: format!("{id} happened"),
        ..Problem::default()
    }
}

fn dead(agents: &[&str]) -> Problem {
    let mut problem = warning("dead", "agent", agents);
    problem.silences = problem.objects.clone();
    problem
}

fn down(cause: &str) -> Problem {
    Problem {
        cause: cause.to_owned(),
        is_error: true,
        ..warning("down", "service", &["web"])
    }
}

fn subscriber(errors: bool, warnings: bool) -> ChannelRecord {
    ChannelRecord {
        errors,
        warnings,
        ..ChannelRecord::default()
    }
}

/// Runs a round, and commits its writes.
fn round(controller: &mut Problems<Timeline>, view: &mut View, second: u64) {
    let mut round = Round {
        view: view.clone(),
        now: Instant::ZERO + Duration::from_secs(second),
        calendar: Timestamp::from_seconds(second as f64),
        requests: Default::default(),
        effects: Vec::new(),
        wake: Deadlines::default(),
    };
    controller.reconcile(&mut round);
    for (request, ()) in round.requests {
        let Request::ChangeRecords(writes) = request else {
            panic!("{request:?}");
        };
        assert!(Arc::make_mut(&mut view.state).records.apply(writes));
    }
}

/// The ledger after an hour, with a new leader at each second of `elections`.
fn play(timeline: Vec<(Range<u64>, Problem)>, elections: &[u64]) -> View {
    let mut view = crate::machine::tests::view(1);
    let mut controller = Problems::new(Timeline(timeline), vec![subscriber(true, true)]);
    for second in 0..3_600 {
        if elections.contains(&second) {
            controller.reset();
        }
        round(&mut controller, &mut view, second);
    }
    view
}

/// The second and the subject of each notification for a channel.
fn received(view: &View, channel: &ChannelRecord) -> Vec<String> {
    let records = view.state.records.list::<ServiceNotification>();
    let all = records.zip(queued(&view.state));
    let own = all.filter(|(_, row)| channel.awaits(row));
    own.map(|((_, it), _)| format!("{} {}", it.time / 1_000_000_000, it.subject))
        .collect()
}

fn sent(timeline: Vec<(Range<u64>, Problem)>, elections: &[u64]) -> Vec<String> {
    received(&play(timeline, elections), &subscriber(true, true))
}

#[test]
fn a_cause_sends_one_message_with_its_effects_and_one_at_its_end() {
    let timeline = vec![
        (100..300, dead(&["a1"])),
        (112..300, down("dead")),
        (300..360, down("down")),
    ];
    let view = play(timeline, &[]);
    assert_eq!(
        received(&view, &subscriber(true, true)),
        [
            "117 error: dead (agent a1)",
            "315 resolved: dead (agent a1)"
        ]
    );
    let records = &view.state.records;
    let (_, first) = records.list::<ServiceNotification>().next().unwrap();
    assert_eq!(first.message, "dead happened\n- down happened");
    assert_eq!(records.list::<Incident>().count(), 0);
    let unsubscribed = ChannelRecord {
        all_events: true,
        ..ChannelRecord::default()
    };
    assert!(received(&view, &unsubscribed).is_empty());
}

#[test]
fn an_effect_that_outlasts_its_cause_becomes_one() {
    let timeline = vec![
        (100..300, dead(&["a1"])),
        (100..300, down("dead")),
        (300..3_600, down("down")),
    ];
    assert_eq!(sent(timeline, &[])[2..], ["419 error: down (service web)"]);
}

#[test]
fn each_object_is_news_and_those_that_change_together_share_a_message() {
    let timeline = vec![
        (100..104, dead(&["a1"])),
        (104..200, dead(&["a1", "a2"])),
        (200..300, dead(&["a1", "a2", "a3"])),
        (300..400, dead(&["a2", "a3"])),
        (400..403, dead(&["a3"])),
    ];
    let expected = [
        "115 warning: dead (agent a1, agent a2)",
        "215 warning: dead (agent a3)",
        "315 resolved: dead (agent a1)",
        "415 resolved: dead (agent a2, agent a3)",
    ];
    assert_eq!(sent(timeline, &[]), expected);
}

#[test]
fn a_new_leader_repeats_nothing_and_waits_for_reports() {
    let full = || warning("full", "agent", &["a1"]);
    let timeline = vec![(100..200, full()), (225..500, full())];
    assert_eq!(
        sent(timeline, &[200, 300, 505]),
        [
            "115 warning: full (agent a1)",
            "535 resolved: full (agent a1)"
        ]
    );
}

#[test]
fn a_silent_object_keeps_its_problems() {
    let full = || warning("full", "agent", &["a1"]);
    let timeline = vec![
        (100..200, full()),
        (200..300, dead(&["a1"])),
        (303..3_600, full()),
    ];
    let expected = [
        "115 warning: full (agent a1)",
        "215 warning: dead (agent a1)",
        "315 resolved: dead (agent a1)",
    ];
    assert_eq!(sent(timeline, &[]), expected);
}

#[test]
fn a_brief_problem_is_silent_and_a_flapping_one_goes_quiet() {
    let pulses = |on: u64, period: u64| {
        let starts = (100..3_600).step_by(period as usize);
        let all = starts.map(|at| (at..at + on, warning("flap", "", &[])));
        sent(all.collect(), &[])
    };
    assert!(pulses(14, 30).is_empty());
    assert_eq!(pulses(3, 5), ["115 warning: flap"]);
    assert_eq!(
        pulses(20, 40),
        [
            "115 warning: flap",
            "135 resolved: flap",
            "155 warning: flap"
        ]
    );
}

#[test]
fn the_stages_of_one_topic_are_one_incident() {
    let degraded = Problem {
        topic: "down".to_owned(),
        ..warning("degraded", "service", &["web"])
    };
    assert_eq!(
        sent(vec![(100..200, down("down")), (200..300, degraded)], &[]),
        [
            "115 error: down (service web)",
            "315 resolved: down (service web)"
        ]
    );
}

#[test]
fn a_warning_that_becomes_an_error_reaches_each_channel_once() {
    let view = play(
        vec![(100..300, dead(&["a1"])), (200..300, down("dead"))],
        &[],
    );
    let end = "315 resolved: dead (agent a1)";
    for (errors, warnings, beginning) in [
        (true, true, "115 warning: dead (agent a1)"),
        (false, true, "115 warning: dead (agent a1)"),
        (true, false, "215 error: dead (agent a1)"),
    ] {
        assert_eq!(
            received(&view, &subscriber(errors, warnings)),
            [beginning, end]
        );
    }
    let view = play(vec![(100..300, dead(&["a1"]))], &[]);
    assert!(received(&view, &subscriber(true, false)).is_empty());
}

#[test]
fn many_objects_are_split_and_none_is_lost() {
    let names = Vec::from_iter((0..=PROBLEM_OBJECTS).map(|it| format!("a{it}")));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let expected = [
        "115 warning: dead (agent a0, agent a1, agent a2 and 97 more)",
        "116 warning: dead (agent a100)",
    ];
    assert_eq!(sent(vec![(100..200, dead(&names))], &[])[..2], expected);
}

#[test]
fn without_a_subscriber_the_reported_problems_are_forgotten_silently() {
    let mut view = play(vec![(100..3_600, dead(&["a1"]))], &[]);
    let mut controller = Problems::new(Timeline(Vec::new()), vec![subscriber(false, false)]);
    round(&mut controller, &mut view, 3_600);
    assert_eq!(view.state.records.list::<Incident>().count(), 0);
    assert_eq!(queued(&view.state).len(), 1);
}

#[test]
fn a_disturbed_agent_is_reported_only_if_it_stays_away() {
    let mut master = warning("missing", "master", &["m1"]);
    master.disturbs = dead(&["a1"]).objects;
    let timeline = |back| vec![(100..3_600, master.clone()), (100..back, dead(&["a1"]))];
    let missing = "115 warning: missing (master m1)";
    assert_eq!(sent(timeline(145), &[]), [missing]);
    assert_eq!(
        sent(timeline(3_600), &[]),
        [missing, "220 warning: dead (agent a1)"]
    );
}
