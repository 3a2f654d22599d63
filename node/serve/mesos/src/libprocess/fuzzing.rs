//! The entry point of the fuzzer: everything that is parsed of a driver's request.

use shoal_mesos::{call, executor};

use crate::libprocess::executor::calls as executor_calls;
use crate::libprocess::pid::Pid;
use crate::libprocess::scheduler::calls as scheduler_calls;
use crate::libprocess::v1::head;
use crate::libprocess::wire::Writer;
use crate::libprocess::{cram, message};

/// Parses a path, a line feed and a body. Returns whether they are a valid call, pid or CRAM-MD5 response.
///
/// # Panics
/// A pid changes when it is printed and parsed again.
pub fn request(input: &[u8]) -> bool {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let path = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let (name, body) = (message::name_in(&path), parts.next().unwrap_or_default());
    let pid = Pid::parse(&path);
    if let Some(pid) = &pid {
        assert_eq!(Pid::parse(&pid.to_string()).as_ref(), Some(pid));
    }
    let head = head(None, None);
    let of_scheduler = scheduler_calls::translate(name, body).is_some_and(|translated| {
        use scheduler_calls::Translated::{Call, Deactivate, Subscribe};
        let (Subscribe { call, .. } | Deactivate(call) | Call(call)) = translated;
        call::receive(&head, call.as_ref()).is_ok()
    });
    let of_executor = executor_calls::translate(name, body).is_some_and(|translated| {
        use executor_calls::Translated::{Call, Register, Reregister};
        let call = match translated {
            Register(call) | Reregister(call) => call,
            Call(call) => executor_calls::addressed(&call, "f", "e"),
        };
        executor::receive(&head, call.as_ref()).is_ok()
    });
    of_scheduler || of_executor || pid.is_some() || cram::response(body).is_some()
}

/// Valid inputs of [`request`].
pub fn seeds() -> Vec<Vec<u8>> {
    let info = Writer::new().bytes(1, "user").bytes(2, "name").id(3, "f");
    let subscribe = Writer::new().bytes(1, &info).int(2, true).bytes(3, "*");
    let command = Writer::new().bytes(3, "true");
    let task = Writer::new()
        .bytes(1, "name")
        .id(2, "t")
        .id(3, "a")
        .bytes(7, command);
    let status = Writer::new().id(1, "t").int(2, 1).id(5, "a");
    let update = Writer::new()
        .id(1, "f")
        .bytes(4, &status)
        .double(5, 1.0)
        .bytes(6, [7; 16]);
    let framework = || Writer::new().id(1, "f");
    let addressed = || {
        Writer::new()
            .id(1, "a")
            .id(2, "f")
            .id(3, "x")
            .bytes(4, [7; 16])
    };
    let seeds = [
        (
            "mesos.scheduler.Call",
            framework().int(2, 1).bytes(3, subscribe),
        ),
        ("RegisterFramework", Writer::new().bytes(1, &info)),
        (
            "ReregisterFramework",
            Writer::new().bytes(2, &info).int(3, true),
        ),
        ("UnregisterFramework", framework()),
        ("DeactivateFramework", framework()),
        ("LaunchTasks", framework().bytes(3, &task).id(6, "o")),
        ("ReviveOffers", framework().bytes(2, "role")),
        ("KillTask", framework().id(2, "t")),
        ("ReconcileTasks", framework().bytes(2, &status)),
        ("StatusUpdateAcknowledgement", addressed()),
        ("FrameworkToExecutor", addressed()),
        ("RegisterExecutor", framework().id(2, "e")),
        (
            "ReregisterExecutor",
            framework().id(2, "f").bytes(3, &task).bytes(4, &update),
        ),
        ("StatusUpdate", Writer::new().bytes(1, &update)),
        ("ExecutorToFramework", addressed()),
        (
            "scheduler(1)@127.0.0.1:9",
            Writer::after(b"tim b913a602c7eda7a495b4e6e7334d3890"),
        ),
    ];
    seeds
        .map(|(name, body)| [name.as_bytes(), b"\n", body.as_ref()].concat())
        .into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_seed_is_accepted() {
        for seed in super::seeds() {
            assert!(super::request(&seed), "{}", seed.escape_ascii());
        }
    }
}
