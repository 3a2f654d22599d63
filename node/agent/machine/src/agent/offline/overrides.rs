//! Takes local commands, stores the site's overrides and reports them to masters. `follow` applies them to tasks.

use shoal_api::Room;
use shoal_api::overrides::{Command, Override, Refusal};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::Record;
use crate::io::{Output, OverrideInput, OverrideOutput};
use crate::limits;
use crate::offline::overrides::report_overrides;

impl Agent {
    pub(crate) fn override_input(&mut self, input: OverrideInput) {
        match input {
            OverrideInput::Prefetched(task, result) => {
                self.followers.prefetched(self.io.now, &task, result)
            }
            OverrideInput::Command(number, command) => match self.decide_override(&command) {
                Ok(decided) => {
                    self.step_site(shoal_site::Input::Override(decided));
                    self.commands.accept(&self.store, number);
                }
                Err(refusal) => self.io.emit(Output::Override(OverrideOutput::Answer(
                    number,
                    Err(refusal),
                ))),
            },
        }
    }

    fn decide_override(&self, command: &Command) -> Result<Override, Refusal> {
        let why = if self.keeper == Keeper::Unlisted || self.stopping {
            "is starting or stopping"
        } else if self.config.may_be_downgraded() {
            "has not confirmed its upgrade"
        } else if self.room != Room::Free || self.commands.pending() >= limits::OVERRIDE_COMMANDS {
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
        report_overrides(&self.session, &self.site, &mut self.io);
    }
}
