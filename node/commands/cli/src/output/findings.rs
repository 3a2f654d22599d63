//! Collects the warnings and notes of a command that has several sources for them, so that it prints the worst first.

use std::cell::RefCell;

use shoal_v1::warning::Warning;

use super::{printable, say};

thread_local! {
    static HELD: RefCell<Option<Vec<Warning>>> = const { RefCell::new(None) };
}

/// While it exists, [`report`] prints nothing. Dropping it prints what was reported meanwhile.
#[derive(Debug)]
pub(crate) struct Held(());

impl Held {
    pub fn start() -> Held {
        HELD.set(Some(Vec::new()));
        Held(())
    }

    /// Changes what was reported so far, which is sorted and has no finding twice.
    pub fn edit<T>(&self, edit: impl FnOnce(&mut Vec<Warning>) -> T) -> T {
        HELD.with_borrow_mut(|held| {
            let all = held.get_or_insert_default();
            let mut seen = std::collections::BTreeSet::new();
            all.retain(|it| seen.insert(it.line()));
            all.sort_by_key(Warning::rank);
            edit(all)
        })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.edit(|_| ());
        report(HELD.take().unwrap_or_default());
    }
}

/// Prints findings to standard error, one line each. Every warning and note of the command line goes through here.
pub fn report(findings: impl IntoIterator<Item = Warning>) {
    for finding in findings {
        HELD.with_borrow_mut(|held| match held {
            Some(all) => all.push(finding),
            None => say(printable(&finding.to_string())),
        });
    }
}
