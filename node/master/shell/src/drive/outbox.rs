//! What agents are to be told, until it is handed to their connections.
//!
//! A write to a connection costs about as much as the launch that it carries. While entry after entry has something for
//! many agents, letters therefore wait a moment for the next ones. Nothing waits on a master that is not so busy.

use shoal_api::Instant;
use shoal_api::session::MasterMessage;
use shoal_master::Conn;

use crate::limits::{MANY_AGENTS, OUTBOX_MESSAGES, OUTBOX_PAUSE};

/// Letters in the order in which they were written.
#[derive(Debug, Default)]
pub struct Outbox {
    waiting: Vec<(Conn, MasterMessage)>,
    /// The end of the pause after many agents were told something.
    pause: Instant,
    /// What waits is for many, and waits for that.
    is_held: bool,
}

impl Outbox {
    pub fn push(&mut self, conn: Conn, message: MasterMessage) {
        self.waiting.push((conn, message));
    }

    /// When what is held has to go.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.is_held.then_some(self.pause)
    }

    /// What is to go at this moment; those of each agent together, and in order.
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

    /// All of them, in the same way.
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
        // Nothing overtakes what waits.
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
