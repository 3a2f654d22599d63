//! The buffer's order, bound and accounting.

use std::fs;

use super::{batch, drain, line, open};
use crate::limits;

#[test]
fn every_line_is_delivered_in_order_or_counted_and_the_files_stay_bounded() {
    let (dir, capacity) = (tempfile::tempdir().unwrap(), 1600);
    let (mut buffer, mut numbers) = (open(dir.path(), capacity), 0_u64..);
    let (mut delivered, mut dropped) = (Vec::new(), 0);
    for round in 0..105 {
        let sending = batch(&mut buffer, 3);
        for number in numbers.by_ref().take([0, 1, 9, 100, 2][round % 5]) {
            buffer.push(line(format!("{number:05}")));
        }
        if round % 3 > 0 {
            buffer.remove_batch();
            delivered.extend(sending);
            if round % 7 == 0 {
                dropped += buffer.health.dropped;
                buffer = open(dir.path(), capacity);
            }
        }
        let files = fs::read_dir(dir.path().join("buffer"))
            .into_iter()
            .flatten()
            .flatten();
        let segments = files.filter(|it| it.file_name() != "cursor");
        assert!(segments.map(|it| it.metadata().unwrap().len()).sum::<u64>() <= capacity);
    }
    delivered.extend(drain(&mut buffer));
    dropped += buffer.health.dropped;
    assert!(dropped > 0 && delivered.is_sorted_by(|a, b| a < b));
    assert_eq!(delivered.len() as u64 + dropped, numbers.start);
    assert_eq!(delivered.pop(), Some(format!("{:05}", numbers.start - 1)));
}

#[test]
fn a_frame_that_is_torn_or_damaged_at_any_byte_costs_only_the_rest_of_its_file() {
    let length = line("a").len();
    let damages: [fn(&mut Vec<u8>, usize); 3] = [
        |bytes, at| bytes.truncate(at),
        |bytes, at| bytes[at..].fill(0),
        |bytes, at| bytes[at] ^= 0x55,
    ];
    for (damage, at) in damages
        .iter()
        .flat_map(|it| (length..2 * length).map(move |at| (it, at)))
    {
        let dir = tempfile::tempdir().unwrap();
        let mut buffer = open(dir.path(), 1 << 20);
        buffer.push(line("a"));
        buffer.push(line("b"));
        let path = dir.path().join("buffer/000000000001");
        let mut bytes = fs::read(&path).unwrap();
        damage(&mut bytes, at);
        fs::write(&path, bytes).unwrap();
        let mut buffer = open(dir.path(), 1 << 20);
        buffer.push(line("c"));
        assert_eq!(drain(&mut buffer), ["a", "c"], "at {at}");
    }
}

#[test]
fn an_unwritable_disk_falls_back_to_bounded_memory() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("buffer"), "not a directory").unwrap();
    let mut buffer = open(dir.path(), 1 << 30);
    buffer.push(line("a"));
    assert_eq!(drain(&mut buffer), ["a"]);
    buffer.push(line("b"));
    assert_eq!(batch(&mut buffer, 1), ["b"]);
    let mut large = line("large");
    large.resize(limits::MEMORY_BYTES, 0);
    buffer.push(large);
    assert_eq!(buffer.health.dropped, 1);
    assert!(buffer.sync().is_err());
    fs::remove_file(dir.path().join("buffer")).unwrap();
    buffer.push(line("c"));
    buffer.remove_batch();
    assert_eq!(drain(&mut open(dir.path(), 1 << 30)), ["c"]);
}
