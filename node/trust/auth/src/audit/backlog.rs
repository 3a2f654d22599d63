//! The entries that an agent of a site has not reported to a master yet.

use std::io;

use super::chain::Snapshot;
use super::entry::{Entry, Outcome};
use super::limits;

/// The prefix of the actions of local control.
pub const LOCAL_ACTION: &str = "local ";

/// A position in the log of changes and in that of refusals.
pub type Cursor = [u64; 2];

/// The next entries to report.
#[derive(Debug)]
pub struct Backlog {
    /// At most [`limits::REPORTED`] of each log.
    pub entries: Vec<Entry>,
    /// The position after them.
    pub next: Cursor,
}

impl Backlog {
    pub(super) fn of(logs: &[Snapshot; 2], mut next: Cursor) -> io::Result<Backlog> {
        let mut entries = Vec::new();
        for (log, position) in logs.iter().zip(&mut next) {
            let mut room = limits::REPORTED;
            log.visit_after(*position, |entry| {
                *position = entry.seq;
                if entry.is_reported() {
                    entries.push(entry);
                    room -= 1;
                }
                room > 0
            })?;
        }
        Ok(Backlog { entries, next })
    }
}

impl Entry {
    /// Whether an agent of a site reports it.
    pub(super) fn is_reported(&self) -> bool {
        self.result == Outcome::Refused
            || self.action.starts_with(LOCAL_ACTION)
            || self.action.ends_with("/exec")
    }

    /// Whether both describe one event. An agent repeats a report whose confirmation was lost.
    pub(super) fn repeats(&self, other: &Entry) -> bool {
        self.time == other.time
            && *other
                == Entry {
                    seq: other.seq,
                    ..self.clone()
                }
    }
}

#[cfg(test)]
mod tests {
    use super::super::chain::Chain;
    use super::super::entry::Event;
    use super::super::query::Report;
    use super::*;

    #[test]
    fn each_local_action_is_reported_once_across_batches_and_files() {
        let directory = tempfile::tempdir().unwrap();
        let mut chains =
            ["changes", "refusals"].map(|name| Chain::new(directory.path(), name, 1 << 20));
        let objects = Vec::from_iter((0..2 * limits::REPORTED + 1).map(|it| it.to_string()));
        for object in &objects {
            for action in ["local restart", "POST /shoal/v1/lanes/a/run"] {
                chains[0]
                    .append(&mut Event::new(action, Outcome::Ok).object(object).0)
                    .unwrap();
            }
        }
        let logs = chains.each_mut().map(|it| it.snapshot().unwrap());
        let (mut cursor, mut reported) = (Cursor::default(), Vec::new());
        for expected in [limits::REPORTED, limits::REPORTED, 1, 0] {
            let backlog = Backlog::of(&logs, cursor).unwrap();
            assert_eq!(backlog.entries.len(), expected);
            reported.extend(backlog.entries.into_iter().map(|it| it.object));
            cursor = backlog.next;
        }
        assert_eq!(reported, objects);
        let of_deleted_log = Backlog::of(&logs, [1 << 40, 0]).unwrap();
        assert_eq!(of_deleted_log.entries[0].seq, 1);
    }

    #[test]
    fn an_entry_that_two_masters_received_is_listed_once() {
        let (entry, mut merged) = (
            Event::new("local rollback", Outcome::Ok).0,
            Report::default(),
        );
        for (seq, node) in [(1, "a"), (7, "a"), (8, "b")] {
            let entries = vec![Entry {
                seq,
                node: node.to_owned(),
                ..entry.clone()
            }];
            merged.merge(
                Report {
                    entries,
                    total: 1,
                    ..Report::default()
                },
                10,
            );
        }
        assert_eq!((merged.entries.len(), merged.total), (2, 2));
    }
}
