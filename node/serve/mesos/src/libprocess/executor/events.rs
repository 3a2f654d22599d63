//! Translates v1 events to the messages of an executor driver. Source: `messages.proto` of Mesos.

use shoal_mesos::proto::v1::executor::Event;
use shoal_mesos::proto::v1::executor::event::{Subscribed, Type};

use super::record::Record;
use crate::libprocess::link::Outgoing;
use crate::libprocess::wire::Writer;

pub(super) fn registered(subscribed: &Subscribed, ids: &Record) -> Outgoing {
    let body = Writer::new()
        .message(2, subscribed.executor_info.as_ref())
        .id(3, &ids.framework)
        .message(4, subscribed.framework_info.as_ref())
        .id(5, &ids.agent)
        .message(6, subscribed.agent_info.as_ref());
    ("ExecutorRegistered", body)
}

pub(super) fn reregistered(subscribed: &Subscribed, ids: &Record) -> Outgoing {
    let body = Writer::new().id(1, &ids.agent);
    (
        "ExecutorReregistered",
        body.message(2, subscribed.agent_info.as_ref()),
    )
}

pub(super) fn reconnect(ids: &Record) -> Outgoing {
    ("ReconnectExecutor", Writer::new().id(1, &ids.agent))
}

pub(super) fn shutdown() -> Outgoing {
    ("ShutdownExecutor", Writer::new())
}

/// The message for an event after SUBSCRIBED, or `None` if v0 has none.
pub(super) fn translate(event: &Event, subscribed: &Subscribed, ids: &Record) -> Option<Outgoing> {
    let of_framework = || Writer::new().id(1, &ids.framework);
    let of_agent = || Writer::new().id(1, &ids.agent).id(2, &ids.framework);
    Some(match event.r#type() {
        Type::Launch => {
            // Old drivers require the scheduler's pid, and do not use it.
            let body = of_framework()
                .message(2, subscribed.framework_info.as_ref())
                .bytes(3, "");
            (
                "RunTask",
                body.message(4, event.launch.as_ref()?.task.as_ref()),
            )
        }
        Type::Kill => {
            let kill = event.kill.as_ref()?;
            let body = of_framework().message(2, kill.task_id.as_ref());
            ("KillTask", body.message(3, kill.kill_policy.as_ref()))
        }
        Type::Acknowledged => {
            let acknowledged = event.acknowledged.as_ref()?;
            let body = of_agent().message(3, acknowledged.task_id.as_ref());
            (
                "StatusUpdateAcknowledgement",
                body.bytes(4, acknowledged.uuid()),
            )
        }
        Type::Message => {
            let data = event.message.as_ref()?.data();
            (
                "FrameworkToExecutor",
                of_agent().id(3, &ids.executor).bytes(4, data),
            )
        }
        Type::Shutdown => shutdown(),
        Type::Unknown | Type::Subscribed | Type::LaunchGroup | Type::Error | Type::Heartbeat => {
            return None;
        }
    })
}
