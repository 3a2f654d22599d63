//! Tests of tables, patches and publishers together.

use prost::Message;
use shoal_api::Dice;

use crate::limits::HISTORY;
use crate::patch::Patch;
use crate::{Gap, Publisher, Table};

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
fn a_patch_rebuilds_bytes_that_are_not_protobuf() {
    let mut dice = Dice::new(1);
    let mut bytes = || {
        Vec::from_iter(
            (0..dice.below(900)).map(|_| [8, 8, 8, 10, 10, 2, 130][dice.below(7) as usize]),
        )
    };
    for _ in 0..500 {
        let (old, new) = (bytes(), bytes());
        assert_eq!(Patch::between(&old, &new).apply(&old), Some(new));
    }
}
