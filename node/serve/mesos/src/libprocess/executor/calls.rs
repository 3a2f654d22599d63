//! Translates the messages of an executor driver to v1 calls. Source: `messages.proto` and `executor.proto` of Mesos.

use shoal_mesos::proto::v1::TaskState;
use shoal_mesos::proto::v1::executor::call::Type;
use shoal_mesos::proto::v1::task_status::Source;

use crate::libprocess::wire::{Fields, Writer};

/// An encoded v1 call, which is not validated yet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Translated {
    /// The first SUBSCRIBE.
    Register(Writer),
    /// A later one, with what was not acknowledged.
    Reregister(Writer),
    /// A call without ids. They are taken from the sender's session.
    Call(Writer),
}

/// `None` if the message is unknown or malformed.
pub(crate) fn translate(name: &str, body: &[u8]) -> Option<Translated> {
    let fields = Fields::of(body)?;
    let subscribe = |ids: &[(u32, u32)], unacknowledged: Writer| {
        fields
            .renumber(ids)
            .int(3, Type::Subscribe)
            .bytes(4, unacknowledged)
    };
    let call = |kind: Type| Writer::new().int(3, kind);
    Some(match name {
        "RegisterExecutor" => Translated::Register(subscribe(&[(2, 1), (1, 2)], Writer::new())),
        "ReregisterExecutor" => {
            let tasks = fields.renumber(&[(3, 1)]);
            let all = fields
                .all(4)
                .try_fold(tasks, |all, sent| Some(all.bytes(2, update(sent)?)));
            Translated::Reregister(subscribe(&[(1, 1), (2, 2)], all?))
        }
        "StatusUpdate" => Translated::Call(call(Type::Update).bytes(5, update(fields.bytes(1)?)?)),
        "ExecutorToFramework" => {
            Translated::Call(call(Type::Message).bytes(6, fields.renumber(&[(4, 2)])))
        }
        _ => return None,
    })
}

/// Old drivers set the uuid only beside the status, and set no source.
fn update(sent: &[u8]) -> Option<Writer> {
    let sent = Fields::of(sent)?;
    let status = sent
        .bytes(4)
        .filter(|status| Fields::of(status).is_some())?;
    let status = Writer::after(status)
        .int(9, Source::Executor)
        .bytes(11, sent.bytes(6)?);
    Some(Writer::new().bytes(1, status))
}

/// The update that ends a task of a group, for which v0 has no message.
pub(super) fn reject_grouped(task: &str) -> Writer {
    let status = Writer::new()
        .id(1, task)
        .int(2, TaskState::TaskError)
        .bytes(
            4,
            "a v0 executor cannot run task groups: use LAUNCH, or a v1 executor",
        )
        .int(9, Source::Executor)
        .bytes(11, shoal_host::entropy::bits().to_be_bytes());
    Writer::new()
        .int(3, Type::Update)
        .bytes(5, Writer::new().bytes(1, status))
}

/// Adds the ids to a [`Translated::Call`].
pub(crate) fn addressed(call: &Writer, framework: &str, executor: &str) -> Writer {
    call.clone().id(1, executor).id(2, framework)
}

#[cfg(test)]
mod tests {
    use shoal_mesos::executor::{Call, receive};

    use super::*;
    use crate::libprocess::v1::head;

    #[test]
    fn a_reregistration_carries_unacknowledged_tasks_and_updates() {
        let task = Writer::new().bytes(1, "n").id(2, "t").id(3, "a");
        let status = Writer::new().id(1, "u").int(2, TaskState::TaskRunning);
        let update = Writer::new()
            .id(1, "f")
            .bytes(4, status)
            .bytes(6, 7_u128.to_be_bytes());
        let body = Writer::new()
            .id(1, "e")
            .id(2, "f")
            .bytes(3, task)
            .bytes(4, update);
        let Some(Translated::Reregister(call)) = translate("ReregisterExecutor", body.as_ref())
        else {
            panic!("not a reregistration");
        };
        let asked = receive(&head(None, None), call.as_ref()).unwrap();
        assert_eq!(
            (asked.framework.as_str(), asked.executor.as_str()),
            ("f", "e")
        );
        let Call::Subscribe { tasks, updates, .. } = asked.call else {
            panic!("not a subscription");
        };
        assert_eq!(tasks.first().unwrap().as_str(), "t");
        assert_eq!((updates[0].task.as_str(), updates[0].id.0), ("u", 7));
    }

    #[test]
    fn a_task_of_a_group_is_rejected_by_a_valid_update() {
        let call = addressed(&reject_grouped("t"), "f", "e");
        let asked = receive(&head(None, None), call.as_ref()).unwrap();
        assert!(matches!(asked.call, Call::Update(update) if update.state.is_terminal()));
    }
}
