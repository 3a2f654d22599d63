//! Batches outgoing messages to agents, for up to 20 ms under load.
//!
//! A write to a connection costs about as much as the launch that it carries. While consecutive
//! entries produce messages for many agents, the outbox delays them briefly to combine the writes.
//! Under light load it delays nothing.

use shoal_api::Instant;
use shoal_api::session::MasterMessage;
use shoal_master::Conn;

use crate::limits::{MANY_AGENTS, OUTBOX_MESSAGES, OUTBOX_PAUSE};

/// The pending messages to agents.
#[derive(Debug, Default)]
pub struct Outbox {
    waiting: Vec<(Conn, MasterMessage)>,
    /// The end of the pause that follows a batch for many agents.
    pause: Instant,
    /// Whether the pending messages are for many agents, and so wait until `pause`.
    is_held: bool,
}

impl Outbox {
    pub fn push(&mut self, conn: Conn, message: MasterMessage) {
        self.waiting.push((conn, message));
    }

    /// When the held messages must be sent.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.is_held.then_some(self.pause)
    }

    /// Takes the messages that are due. They are grouped by agent, and keep their order per agent.
    pub fn due(&mut self, now: Instant) -> Vec<(Conn, MasterMessage)> {
        let pauses = now < self.pause && self.waiting.len() < OUTBOX_MESSAGES;
        if !self.is_held {
            self.waiting.sort_by_key(|(conn, _)| *conn);
            let agents = self.waiting.chunk_by(|one, next| one.0 == next.0);
            self.is_held = agents.count() >= MANY_AGENTS;
        }
        match self.is_held {
            true if pauses => return Vec::new(),
            true => self.pause = now + OUTBOX_PAUSE,
            false => {}
        }
        self.all()
    }

    /// Takes all messages, grouped as in [`Outbox::due`].
    pub fn all(&mut self) -> Vec<(Conn, MasterMessage)> {
        self.is_held = false;
        self.waiting.sort_by_cached_key(|(conn, _)| *conn);
        std::mem::take(&mut self.waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(outbox: &mut Outbox, agents: usize) {
        for conn in (0..agents as u64).rev() {
            outbox.push(Conn(conn), MasterMessage::Ping);
        }
    }

    #[test]
    fn only_repeated_batches_for_many_agents_are_delayed() {
        let (mut outbox, now) = (Outbox::default(), Instant::ZERO);
        for agents in [MANY_AGENTS - 1, MANY_AGENTS, MANY_AGENTS - 1] {
            write(&mut outbox, agents);
            assert_eq!(outbox.due(now).len(), agents);
        }
        // A later message does not overtake held ones.
        for agents in [MANY_AGENTS, 1] {
            write(&mut outbox, agents);
            assert!(outbox.due(now).is_empty());
        }
        let then = outbox.next_deadline().expect("something waits");
        assert_eq!(then, now + OUTBOX_PAUSE);
        let all = outbox.due(then);
        assert!(all.len() == MANY_AGENTS + 1 && all.is_sorted_by_key(|(conn, _)| *conn));
        assert_eq!(outbox.next_deadline(), None);
        write(&mut outbox, OUTBOX_MESSAGES);
        assert_eq!(outbox.due(then).len(), OUTBOX_MESSAGES);
    }
}
