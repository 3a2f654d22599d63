//! Filters member updates by incarnation number before they reach `foca`.
//!
//! `foca` treats a death as final: the member must take a new identity, even if it refuted long ago and the
//! update was merely delayed. Here the incarnation also decides about deaths:
//!
//! - a death at a lower incarnation than the known one is stale, and is ignored;
//! - a member that is alive at a higher incarnation than its death is revived;
//! - a node that learns of its own death refutes it with the next incarnation.
//!
//! A member therefore keeps its identity through a partition. A leave is final for that generation. Source:
//! memberlist's rules for dead and alive messages.

use foca::{Member, State};

use super::Row;
use crate::wire::Identity;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The update is known or stale.
    Ignore,
    Apply,
    /// A dead member is alive. `foca` must forget the death before it receives the update.
    Revive,
}

/// Compares an update with the row of the same node. `foca` decides between different identities.
pub(crate) fn compare(row: &Row, update: &Member<Identity>) -> Verdict {
    if row.identity() != *update.id() {
        return Verdict::Apply;
    }
    let newer = update.incarnation() > row.incarnation;
    let same = update.incarnation() == row.incarnation;
    let applies = match (row.state, update.state()) {
        (State::Down, State::Down) => false,
        (State::Down, State::Alive | State::Suspect) => {
            return match newer && !row.leaving {
                true => Verdict::Revive,
                false => Verdict::Ignore,
            };
        }
        (State::Alive | State::Suspect, State::Down) => newer || same || row.leaving,
        (State::Alive, State::Suspect) => newer || same,
        (State::Alive | State::Suspect, State::Alive) | (State::Suspect, State::Suspect) => newer,
    };
    if applies {
        Verdict::Apply
    } else {
        Verdict::Ignore
    }
}

/// The incarnation at which `update` suspects this node or declares it dead, unless that is already refuted.
pub(crate) fn accusation(me: &Row, update: &Member<Identity>) -> Option<u16> {
    let mine = *update.id() == me.identity() && update.incarnation() >= me.incarnation;
    match update.state() {
        State::Alive => None,
        State::Suspect | State::Down => mine.then_some(update.incarnation()),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::member::Tags;
    use shoal_api::{Instant, Name, NodeId};

    use super::*;
    use crate::members::Table;
    use crate::wire::identity::tests::identity;

    const NOW: Instant = Instant::from_nanos(5);

    fn row(state: State, incarnation: u16) -> (Table, Identity) {
        let me = identity(1, 1, 0, "10.0.0.1:1");
        let two = identity(2, 1, 0, "10.0.0.2:1");
        let mut table = Table::new(NOW, me, Name::new("me").expect("a name"), Tags::new());
        table.observe(NOW, two, incarnation, state);
        (table, two)
    }

    #[test]
    fn the_incarnation_decides() {
        use State::{Alive, Down, Suspect};
        for (known, at, update, of, verdict) in [
            (Alive, 3, Down, 2, Verdict::Ignore),
            (Alive, 3, Down, 3, Verdict::Apply),
            (Suspect, 3, Down, 2, Verdict::Ignore),
            (Down, 3, Alive, 3, Verdict::Ignore),
            (Down, 3, Alive, 4, Verdict::Revive),
            (Down, 3, Suspect, 4, Verdict::Revive),
            (Down, 3, Down, 9, Verdict::Ignore),
            (Alive, 3, Alive, 3, Verdict::Ignore),
            (Alive, 3, Suspect, 3, Verdict::Apply),
            (Suspect, 3, Suspect, 3, Verdict::Ignore),
            (Suspect, 3, Alive, 4, Verdict::Apply),
        ] {
            let (table, two) = row(known, at);
            let row = table.get(NodeId(2)).expect("known");
            let case = (known, at, update, of);
            assert_eq!(
                compare(row, &Member::new(two, of, update)),
                verdict,
                "{case:?}"
            );
        }
    }

    #[test]
    fn foca_decides_between_identities() {
        let (table, _) = row(State::Down, 9);
        let newer = identity(2, 2, 0, "10.0.0.2:1");
        let row = table.get(NodeId(2)).expect("known");
        assert_eq!(compare(row, &Member::alive(newer)), Verdict::Apply);
    }
}
