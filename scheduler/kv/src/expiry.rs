//! The leader's deadlines of sessions. They are soft state: a new leader grants every session its full timeout.

use std::collections::BTreeMap;

use shoal_api::{Instant, Timestamp};

use crate::{Expire, Kv, limits};

/// When each session expires.
///
/// # Invariants
/// - once [`Expiry::due`] has returned a session, [`Expiry::touch`] does not renew it.
#[derive(Debug, Default)]
pub struct Expiry {
    /// `None` from the decision to expire the session.
    deadlines: BTreeMap<i64, Option<Instant>>,
    next_sweep: Instant,
}

impl Expiry {
    /// Restarts a session's timeout. Returns false if it has expired, or is about to.
    pub fn touch(&mut self, kv: &Kv, id: i64, now: Instant) -> bool {
        let Some(session) = kv.session(id) else {
            return false;
        };
        let deadline = self.deadlines.entry(id).or_insert(Some(now));
        *deadline = deadline.map(|_| now + session.timeout());
        deadline.is_some()
    }

    /// The command that is due. The caller must get it into the ledger, or drop this value.
    pub fn due(&mut self, kv: &Kv, now: Instant, wall: Timestamp) -> Option<Expire> {
        self.deadlines.retain(|id, _| kv.session(*id).is_some());
        let mut expire = Expire::default();
        for (id, session) in kv.sessions() {
            let deadline = self
                .deadlines
                .entry(id)
                .or_insert(Some(now + session.timeout()));
            if deadline.take_if(|at| *at <= now).is_some() {
                expire.sessions.push(id);
            }
        }
        if self.next_sweep <= now {
            self.next_sweep = now + limits::SWEEP_INTERVAL;
            expire.sweep = kv.expired(wall).next().is_some();
        }
        (expire != Expire::default()).then_some(expire)
    }
}
