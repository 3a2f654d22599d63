//! Answers local commands once they are on disk, and reports overrides to masters.

use std::collections::VecDeque;

use shoal_api::session::AgentMessage;
use shoal_site::Site;

use crate::checkpoint::Ticket;
use crate::io::{Io, Output, OverrideOutput};
use crate::limits;
use crate::session::Session;
use crate::store::Store;

/// The accepted local commands that wait for a write.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    /// The record and the number of each, in order.
    unanswered: VecDeque<(Ticket, u64)>,
}

impl Commands {
    pub fn pending(&self) -> usize {
        self.unanswered.len()
    }

    /// Queues the answer to a command behind all records so far.
    pub fn accept(&mut self, store: &Store, number: u64) {
        debug_assert!(self.pending() < limits::OVERRIDE_COMMANDS);
        self.unanswered.push_back((store.last_ticket(), number));
    }

    /// Answers the commands that are on disk.
    pub fn answer(&mut self, store: &Store, io: &mut Io) {
        while let Some(&(ticket, number)) = self.unanswered.front()
            && store.is_written(ticket)
        {
            self.unanswered.pop_front();
            io.emit(Output::Override(OverrideOutput::Answer(number, Ok(()))));
        }
    }
}

/// Sends the overrides that the last plan lacks. Plans thus serve as acknowledgements, and restored masters catch up.
pub(crate) fn report_overrides(session: &Session, site: &Site, io: &mut Io) {
    let Some((connection, plan)) = session.connection().zip(site.plan().cloned()) else {
        return;
    };
    for service in plan.services.iter().filter(|it| it.release != 0) {
        let known = site.overrides().get(&service.id);
        if let Some(news) = known.and_then(|it| it.merged(service.overridden.as_ref())) {
            let message = AgentMessage::Override(news.to_bytes());
            io.send(connection, message);
        }
    }
}
