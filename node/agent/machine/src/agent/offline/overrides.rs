//! Takes local commands, stores the site's overrides and reports them to masters. `follow` applies them to tasks.

use shoal_api::Room;
use shoal_api::overrides::{Command, Override, Refusal};
use shoal_api::session::AgentMessage;

use crate::agent::{Agent, Keeper};
use crate::checkpoint::Record;
use crate::io::{Output, OverrideInput, OverrideOutput};
use crate::limits;

impl Agent {
    pub(crate) fn override_input(&mut self, input: OverrideInput) {
        match input {
            OverrideInput::Prefetched(task, result) => {
                self.followers.prefetched(self.io.now, &task, result)
            }
            OverrideInput::Command(number, command) => match self.decide_override(&command) {
                Ok(decided) => {
                    self.step_site(shoal_site::Input::Override(decided));
                    self.unanswered
                        .push_back((self.store.last_ticket(), number));
                }
                Err(refusal) => self.io.emit(Output::Override(OverrideOutput::Answer(
                    number,
                    Err(refusal),
                ))),
            },
        }
    }

    fn decide_override(&self, command: &Command) -> Result<Override, Refusal> {
        let why = if self.keeper == Keeper::Unheard || self.stopping {
            "is starting or stopping"
        } else if self.config.may_be_downgraded() {
            "has not confirmed its upgrade"
        } else if self.room != Room::Free || self.unanswered.len() >= limits::OVERRIDE_COMMANDS {
            "cannot write to its disk"
        } else {
            return self
                .site
                .decide_override(command, self.clock.best(self.io.now));
        };
        Err(Refusal::Unavailable(format!(
            "this agent {why}; use another agent of the site"
        )))
    }

    /// Answers the commands that are on disk.
    pub(crate) fn answer_overrides(&mut self) {
        while let Some(&(ticket, number)) = self.unanswered.front()
            && self.store.is_written(ticket)
        {
            self.unanswered.pop_front();
            self.io
                .emit(Output::Override(OverrideOutput::Answer(number, Ok(()))));
        }
    }

    /// Stores and reports the overrides that the site machine has changed.
    pub(crate) fn store_overrides(&mut self) {
        let all = self.site.overrides().iter();
        let changed = all.filter(|it| self.store.overrides.get(&it.service) != Some(it));
        let changed = Vec::from_iter(changed.map(Override::to_bytes));
        if changed.is_empty() || self.config.may_be_downgraded() {
            return;
        }
        for bytes in changed {
            self.record(Record::Override(bytes));
        }
        self.report_overrides();
    }

    /// Sends the overrides that the last plan lacks. Plans thus serve as acknowledgements, and restored masters catch up.
    pub(crate) fn report_overrides(&mut self) {
        let Some((connection, plan)) = self.session.open().zip(self.site.plan().cloned()) else {
            return;
        };
        for service in plan.services.iter().filter(|it| it.release != 0) {
            let known = self.site.overrides().get(&service.id);
            if let Some(news) = known.and_then(|it| it.merged(service.overridden.as_ref())) {
                let message = AgentMessage::Override(news.to_bytes());
                self.io.send(connection, message);
            }
        }
    }
}
