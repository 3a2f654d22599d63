//! Takes local commands, stores the site's overrides and reports them to masters. `follow` applies them to tasks.

use std::sync::Arc;

use shoal_api::overrides::{Command, Override, Refusal};
use shoal_api::session::AgentMessage;
use shoal_api::{FormatLevel, Room, TaskKey};

use crate::book::Book;
use crate::limits;
use crate::machine::{Agent, Keeper};
use crate::port::{Output, Spawn};
use crate::record::Record;

/// An input about local overrides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverrideInput {
    /// A command, with a number for its answer.
    Command(u64, Command),
    /// The result of [`OverrideOutput::Prefetch`] for a previous release.
    Prefetched(TaskKey, Result<(), String>),
}

/// An output about local overrides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverrideOutput {
    /// The answer to a command. A success is on disk.
    Answer(u64, Result<(), Refusal>),
    /// Download what this start would need from other machines. Report the result if it is of a previous release.
    Prefetch(Spawn),
}

impl Book {
    /// Applies [`Record::Override`].
    pub fn set_override(&mut self, bytes: &[u8]) {
        self.overrides
            .extend(Override::parse(bytes).map(|it| (it.service.clone(), it)));
    }

    /// Applies [`Record::Followed`].
    pub fn set_followed(&mut self, task: &TaskKey, restart: i64, is_rolled_back: bool) {
        let Some(standing) = self.tasks.get_mut(task) else {
            return;
        };
        let previous = standing.previous().filter(|_| is_rolled_back);
        standing.assignment = previous.unwrap_or_else(|| Arc::clone(&standing.launched));
        standing.restart = restart;
    }

    /// The records of overrides in a snapshot. They follow those of the tasks.
    pub fn override_records(&self) -> impl Iterator<Item = Record> {
        let followed = self.tasks.iter().filter_map(|(task, it)| {
            let is_rolled_back = !Arc::ptr_eq(&it.assignment, &it.launched);
            (is_rolled_back || it.restart != 0)
                .then(|| Record::Followed(task.clone(), it.restart, is_rolled_back))
        });
        self.overrides
            .values()
            .map(|it| Record::Override(it.to_bytes()))
            .chain(followed)
    }
}

impl Agent {
    pub(crate) fn override_input(&mut self, input: OverrideInput) {
        match input {
            OverrideInput::Prefetched(task, result) => self.prefetched(&task, result),
            OverrideInput::Command(number, command) => match self.decide_override(&command) {
                Ok(decided) => {
                    self.step_site(shoal_site::Input::Override(decided));
                    self.unanswered.push_back((self.last_ticket(), number));
                }
                Err(refusal) => self.output(Output::Override(OverrideOutput::Answer(
                    number,
                    Err(refusal),
                ))),
            },
        }
    }

    fn decide_override(&self, command: &Command) -> Result<Override, Refusal> {
        let why = if self.keeper == Keeper::Unheard || self.is_stopping() {
            "is starting or stopping"
        } else if self.may_be_downgraded() {
            "has not confirmed its upgrade"
        } else if self.room != Room::Free || self.unanswered.len() >= limits::OVERRIDE_COMMANDS {
            "cannot write to its disk"
        } else {
            return self
                .site
                .decide_override(command, self.clock.best(self.now));
        };
        Err(Refusal::Unavailable(format!(
            "this agent {why}; use another agent of the site"
        )))
    }

    /// Until its upgrade is confirmed, an agent reports its previous version, which may be unable to read these records.
    fn may_be_downgraded(&self) -> bool {
        FormatLevel::of_agent(&self.config.info.version) < FormatLevel(3)
    }

    /// Answers the commands that are on disk.
    pub(crate) fn answer_overrides(&mut self) {
        while let Some(&(ticket, number)) = self.unanswered.front()
            && ticket <= self.written
        {
            self.unanswered.pop_front();
            self.output(Output::Override(OverrideOutput::Answer(number, Ok(()))));
        }
    }

    /// Stores and reports the overrides that the site machine has changed.
    pub(crate) fn store_overrides(&mut self) {
        let all = self.site.overrides().iter();
        let changed = all.filter(|it| self.book.overrides.get(&it.service) != Some(it));
        let changed = Vec::from_iter(changed.map(Override::to_bytes));
        if changed.is_empty() || self.may_be_downgraded() {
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
                self.output(Output::Send {
                    connection,
                    message,
                });
            }
        }
    }
}
