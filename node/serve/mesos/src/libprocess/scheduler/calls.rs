//! Translates the messages of a scheduler driver to v1 calls. Source: `messages.proto` and `scheduler.proto` of Mesos.

use shoal_mesos::proto::v1::offer::operation::Type as Operation;
use shoal_mesos::proto::v1::scheduler::call::Type;

use crate::libprocess::wire::{Fields, Writer};

/// An encoded v1 call, which is not validated yet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Translated {
    /// With `force`, the driver is a new process that replaces the framework's current scheduler.
    Subscribe {
        call: Writer,
        force: bool,
    },
    /// A SUPPRESS, after which the outstanding offers are to be declined.
    Deactivate(Writer),
    Call(Writer),
}

/// `None` if the message is unknown or malformed.
pub(crate) fn translate(name: &str, body: &[u8]) -> Option<Translated> {
    let fields = Fields::of(body)?;
    let call = |framework, kind: Type| fields.renumber(&[(framework, 1)]).int(2, kind);
    let moved = |numbers: &[(u32, u32)]| fields.renumber(numbers);
    Some(Translated::Call(match name {
        "mesos.scheduler.Call" if fields.varint(2) == Type::Subscribe as u64 => {
            let subscribe = fields.nested(3)?;
            let v1 = subscribe.renumber(&[(1, 1), (3, 2), (4, 3)]);
            return Some(Translated::Subscribe {
                call: call(1, Type::Subscribe).bytes(3, v1),
                force: subscribe.varint(2) != 0,
            });
        }
        "mesos.scheduler.Call" => Writer::after(body),
        "RegisterFramework" => return register(fields.bytes(1)?, 0),
        "ReregisterFramework" => return register(fields.bytes(2)?, fields.varint(3)),
        "DeactivateFramework" => return Some(Translated::Deactivate(call(1, Type::Suppress))),
        "UnregisterFramework" => call(1, Type::Teardown),
        "LaunchTasks" if fields.bytes(3).is_none() => {
            call(1, Type::Decline).bytes(5, moved(&[(6, 1), (5, 2)]))
        }
        "LaunchTasks" => {
            let launch = Writer::new()
                .int(1, Operation::Launch)
                .bytes(2, moved(&[(3, 1)]));
            call(1, Type::Accept).bytes(4, moved(&[(6, 1), (5, 3)]).bytes(2, launch))
        }
        "ReviveOffers" => call(1, Type::Revive).bytes(15, moved(&[(2, 1)])),
        "KillTask" => call(1, Type::Kill).bytes(6, moved(&[(2, 1), (3, 3)])),
        "StatusUpdateAcknowledgement" => {
            call(2, Type::Acknowledge).bytes(8, moved(&[(1, 1), (3, 2), (4, 3)]))
        }
        "ReconcileTasks" => {
            let tasks = fields.all(2).try_fold(Writer::new(), |tasks, status| {
                Some(tasks.bytes(1, Fields::of(status)?.renumber(&[(1, 1), (5, 2)])))
            });
            call(1, Type::Reconcile).bytes(9, tasks?)
        }
        "FrameworkToExecutor" => call(2, Type::Message).bytes(10, moved(&[(1, 1), (3, 2), (4, 3)])),
        "ResourceRequest" => call(1, Type::Request).bytes(11, moved(&[(2, 1)])),
        _ => return None,
    }))
}

fn register(info: &[u8], failover: u64) -> Option<Translated> {
    let call = Fields::of(info)?
        .renumber(&[(3, 1)])
        .int(2, Type::Subscribe);
    Some(Translated::Subscribe {
        call: call.bytes(3, Writer::new().bytes(1, info)),
        force: failover != 0,
    })
}

/// A DECLINE that filters nothing.
pub(crate) fn decline(framework: &str, offers: impl IntoIterator<Item = String>) -> Writer {
    let ids = offers
        .into_iter()
        .fold(Writer::new(), |ids, offer| ids.id(1, &offer));
    let decline = ids.bytes(2, Writer::new().double(1, 0.0));
    Writer::new()
        .id(1, framework)
        .int(2, Type::Decline)
        .bytes(5, decline)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use shoal_mesos::codec::Codec;
    use shoal_mesos::proto::v1::scheduler::Call;

    use super::*;

    fn assert_call(call: &Writer, json: &str) {
        let expected: Call = Codec::Json
            .decode(json.replace('\'', "\"").as_bytes())
            .unwrap();
        assert_eq!(Call::decode(call.as_ref()).unwrap(), expected);
    }

    #[test]
    fn old_messages_become_calls() {
        let framework = || Writer::new().id(1, "f");
        let addressed = || {
            Writer::new()
                .id(1, "a")
                .id(2, "f")
                .id(3, "x")
                .bytes(4, "abc")
        };
        let task = Writer::new().bytes(1, "n").id(2, "t").id(3, "a");
        let status = Writer::new().id(1, "t").int(2, 1).id(5, "a");
        let filters = Writer::new().double(1, 2.0);
        let offer = || framework().id(6, "o").bytes(5, &filters);
        for (name, body, rest) in [
            ("UnregisterFramework", framework(), "'TEARDOWN'"),
            (
                "ReviveOffers",
                framework().bytes(2, "r"),
                "'REVIVE','revive':{'roles':['r']}",
            ),
            (
                "KillTask",
                framework().id(2, "t"),
                "'KILL','kill':{'task_id':{'value':'t'}}",
            ),
            ("ResourceRequest", framework(), "'REQUEST','request':{}"),
            (
                "LaunchTasks",
                offer(),
                "'DECLINE','decline':{'offer_ids':[{'value':'o'}],'filters':{'refuse_seconds':2}}",
            ),
            (
                "LaunchTasks",
                offer().bytes(3, task),
                "'ACCEPT','accept':{'offer_ids':[{'value':'o'}],'filters':{'refuse_seconds':2},\
                 'operations':[{'type':'LAUNCH','launch':{'task_infos':[\
                 {'name':'n','task_id':{'value':'t'},'agent_id':{'value':'a'}}]}}]}",
            ),
            (
                "ReconcileTasks",
                framework().bytes(2, status),
                "'RECONCILE','reconcile':{'tasks':[{'task_id':{'value':'t'},'agent_id':{'value':'a'}}]}",
            ),
            (
                "StatusUpdateAcknowledgement",
                addressed(),
                "'ACKNOWLEDGE','acknowledge':{'agent_id':{'value':'a'},'task_id':{'value':'x'},'uuid':'YWJj'}",
            ),
            (
                "FrameworkToExecutor",
                addressed(),
                "'MESSAGE','message':{'agent_id':{'value':'a'},'executor_id':{'value':'x'},'data':'YWJj'}",
            ),
        ] {
            let Some(Translated::Call(call)) = translate(name, body.as_ref()) else {
                panic!("{name} is not a call");
            };
            assert_call(
                &call,
                &format!("{{'framework_id':{{'value':'f'}},'type':{rest}}}"),
            );
        }
        assert_eq!(translate("RegisterSlave", b""), None);
    }

    #[test]
    fn force_is_taken_out_of_a_subscription() {
        let info = Writer::new().bytes(1, "u").bytes(2, "n").id(3, "f");
        let subscribe = Writer::new().bytes(1, &info).int(2, true).bytes(3, "r");
        let new = Writer::new().id(1, "f").int(2, 1).bytes(3, subscribe);
        let old = Writer::new().bytes(2, &info).int(3, true);
        for (name, body, roles) in [
            ("mesos.scheduler.Call", new, "'r'"),
            ("ReregisterFramework", old, ""),
        ] {
            let Some(Translated::Subscribe { call, force: true }) = translate(name, body.as_ref())
            else {
                panic!("{name} is not a forced subscription");
            };
            let expected = format!(
                "{{'framework_id':{{'value':'f'}},'type':'SUBSCRIBE','subscribe':{{'suppressed_roles':[{roles}],\
                 'framework_info':{{'user':'u','name':'n','id':{{'value':'f'}}}}}}}}"
            );
            assert_call(&call, &expected);
        }
    }
}
