//! The operations on events.

use super::Operation;
use crate::events::{EventStreamItem, EventsGone};
use crate::timeline::TaskTimeline;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("events", "Stream the events of the ledger")
            .query::<String>(
                "from",
                "`now` (the default), `oldest`, or the first position: `INDEX` or `INDEX.NUMBER`. \
                 The header `Last-Event-ID` overrides it.",
            )
            .query::<bool>(
                "follow",
                "`false` ends the stream after the existing events.",
            )
            .query::<String>("type", "Only these types, separated by commas.")
            .query::<String>("task", "Only this task: `TASK` or `FRAMEWORK/TASK`.")
            .query::<String>("agent", "Only this agent, by id or unique name.")
            .query::<String>("framework", "Only this framework, by id or unique name.")
            .responds::<EventStreamItem>(200, "text/event-stream")
            .responds::<EventsGone>(410, "application/json"),
        Operation::get("tasks/{task}/timeline", "Get the history of a task")
            .query::<String>("framework", "Selects among tasks with the same id.")
            .returns::<TaskTimeline>(),
    ]
}
