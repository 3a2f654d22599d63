//! Tests of single rules. The simulator's `feed` world tests them together.

use prost::Message;
use shoal_api::{Generation, HostPort, Instant, NodeId, Prng};

use crate::client::{Client, Input, LinkId, Output};
use crate::limits::{HISTORY, REDIAL_MIN, REPORT_LINGER};
use crate::patch::Patch;
use crate::{Gap, Inbox, Publisher, Stamp, Table};

/// 1,000 rows inside one nested message. One row depends on `revision`.
fn table(revision: usize) -> Table {
    let rows = (0..1000).map(|row| format!("row {row}: {}", if row == 500 { revision } else { 0 }));
    Table::of(&Vec::from_iter(rows.flat_map(|it| it.encode_to_vec())))
}

fn publisher(revisions: usize) -> Publisher {
    let mut publisher = Publisher::default();
    assert!((0..=revisions).all(|it| publisher.publish(table(it))));
    publisher
}

#[test]
fn a_subscriber_gets_a_full_copy_only_beyond_the_history() {
    let publisher = publisher(HISTORY + 1);
    for behind in [0, 1, HISTORY, HISTORY + 1] {
        let mut held = table(HISTORY + 1 - behind);
        let update = publisher.update(held.version());
        assert_eq!(update.base.is_none(), behind > HISTORY);
        assert_eq!(update.encoded_len() > 50 * (behind + 1), behind > HISTORY);
        assert_eq!(held.apply(&update), Ok(()));
        assert_eq!(&held, publisher.table());
    }
}

#[test]
fn a_lost_or_damaged_update_leaves_the_table_unchanged() {
    let (mut held, mut update) = (table(0), publisher(2).update(table(1).version()));
    assert_eq!(held.apply(&update), Err(Gap));
    (update.base, update.version) = (None, table(3).version());
    assert_eq!(held.apply(&update), Err(Gap));
    assert_eq!(held, table(0));
}

#[test]
fn a_changed_row_costs_only_its_changed_bytes() {
    let [old, new] = [1, 2].map(|it| {
        let rows = ["first".to_owned(), format!("{it:-^200}"), "last".to_owned()];
        rows.map(|row| row.encode_to_vec()).concat()
    });
    let patch = Patch::between(&old, &new);
    assert!(patch.encoded_len() < 20, "{patch:?}");
    assert_eq!(patch.apply(&old), Some(new));
}

#[test]
fn a_patch_rebuilds_bytes_that_are_not_protobuf() {
    let mut rng = Prng::new(1);
    let mut bytes = || {
        Vec::from_iter(
            (0..rng.below(900)).map(|_| [8, 8, 8, 10, 10, 2, 130][rng.below(7) as usize]),
        )
    };
    for _ in 0..500 {
        let (old, new) = (bytes(), bytes());
        assert_eq!(Patch::between(&old, &new).apply(&old), Some(new));
    }
}

#[test]
fn an_outdated_report_that_is_served_last_does_not_remove_the_current_one() {
    let stamp = |number, link| Stamp {
        generation: Generation(1),
        number,
        link: LinkId(link),
    };
    for (current, meanwhile) in [(1, "current"), (0, "outdated")] {
        let (mut inbox, node) = (Inbox::default(), NodeId(1));
        inbox.insert(node, stamp(current, 1), "current");
        inbox.insert(node, stamp(0, 2), "outdated");
        assert_eq!(inbox.get(node), Some(&meanwhile));
        inbox.close(node, LinkId(2));
        assert_eq!(inbox.get(node), Some(&"current"));
        inbox.close(node, LinkId(1));
        assert_eq!(inbox.iter().count(), 0);
    }
}

#[test]
fn reports_use_the_open_links_and_a_failover_waits() {
    let mut client = Client::new(vec![table(0)], Prng::new(1));
    let mut step = |now, input| {
        client.step(now, input);
        let outputs = std::iter::from_fn(|| client.poll_output()).map(|it| match it {
            Output::Dial(_, to, request) => format!("dial {to} for {}", request.versions.len()),
            Output::Send(link, request) => format!("send {} on {}", request.number, link.0),
            Output::Close(link) => format!("close {}", link.0),
            Output::Changed(..) => "changed".to_owned(),
        });
        Vec::from_iter(outputs).join(", ")
    };
    let masters = vec![HostPort::new("a", 1), HostPort::new("b", 1)];
    for (input, expected) in [
        (Input::Masters(masters), "dial a:1 for 1"),
        (Input::Report("x".into()), "send 1 on 1, dial b:1 for 0"),
        (Input::Report("y".into()), "send 2 on 1, send 2 on 2"),
        (Input::Report("".into()), "send 3 on 1, send 3 on 2"),
        (Input::Closed(LinkId(1)), "close 1"),
    ] {
        assert_eq!(step(Instant::ZERO, input), expected);
    }
    assert_eq!(
        step(Instant::ZERO + REDIAL_MIN, Input::Wake),
        "close 2, dial b:1 for 1"
    );
    let at = |lingers: u32| Instant::ZERO + REPORT_LINGER * lingers;
    for (now, input, expected) in [
        (
            at(1),
            Input::Report("x".into()),
            "send 4 on 3, dial a:1 for 0",
        ),
        (at(2), Input::Wake, ""),
        (at(2), Input::Report("".into()), "send 5 on 4, send 5 on 3"),
        (at(3), Input::Wake, "close 4"),
    ] {
        assert_eq!(step(now, input), expected);
    }
}
