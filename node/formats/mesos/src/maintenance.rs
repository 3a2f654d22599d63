//! The maintenance requests and responses of the v0 and v1 APIs.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::InverseAnswer;
use shoal_api::{FrameworkId, Machine, Timestamp, Unavailability, Window};

use crate::codec::{Codec, check_list};
use crate::proto::v1;
use crate::proto::v1::allocator::InverseOfferStatus;
use crate::proto::v1::allocator::inverse_offer_status::Status;
use crate::proto::v1::maintenance::cluster_status::DrainingMachine;
use crate::proto::v1::maintenance::{self as wire, ClusterStatus, Schedule};
use crate::proto::v1::master::call::StartMaintenance;

/// A machine of the schedule, to list.
#[derive(Clone, Debug)]
pub struct MachineEntry<'a> {
    /// Its id.
    pub machine: &'a Machine,
    /// Whether its maintenance has begun.
    pub is_down: bool,
    /// The frameworks' responses to its inverse offers, with their times.
    pub answers: Vec<(&'a FrameworkId, InverseAnswer, Timestamp)>,
}

/// Parses the schedule that an operator sent.
///
/// # Errors
/// Mesos' message for an invalid schedule. The ledger does the remaining checks.
pub fn windows(schedule: &Schedule) -> Result<Vec<Window>, String> {
    let one = |window: &wire::Window| {
        let given = window.unavailability.unwrap_or_default();
        let start = given.start.unwrap_or_default().nanoseconds();
        let duration = given.duration.map(|duration| {
            u64::try_from(duration.nanoseconds())
                .map(Duration::from_nanos)
                .map_err(|_| "Unavailability 'duration' is negative".to_owned())
        });
        Ok(Window {
            machines: machines(&window.machine_ids),
            unavailability: Unavailability {
                start: Timestamp::from_nanos(start),
                duration: duration.transpose()?,
            },
        })
    };
    schedule.windows.iter().map(one).collect()
}

/// Parses the body of a POST to `/maintenance/schedule`.
///
/// # Errors
/// The body is not a schedule, or as for [`windows`].
pub fn windows_of_body(body: &[u8]) -> Result<Vec<Window>, String> {
    let schedule: Schedule = Codec::Json
        .decode(body)
        .map_err(|error| error.to_string())?;
    windows(&schedule)
}

/// Machines as an operator named them.
pub fn machines(ids: &[v1::MachineId]) -> Vec<Machine> {
    let one = |id: &v1::MachineId| Machine {
        hostname: Arc::from(id.hostname()),
        ip: Arc::from(id.ip()),
    };
    ids.iter().map(one).collect()
}

/// Parses the body of a POST to `/machine/down` or `/machine/up`: a JSON list of machines.
///
/// # Errors
/// The body is not such a list.
pub fn machines_of_body(body: &[u8]) -> Result<Vec<Machine>, String> {
    check_list(body)?;
    let whole = [b"{\"machines\":", body, b"}"].concat();
    let list: StartMaintenance = Codec::Json
        .decode(&whole)
        .map_err(|error| error.to_string())?;
    Ok(machines(&list.machines))
}

/// A period of unavailability, as a message.
pub fn unavailability(unavailability: Unavailability) -> v1::Unavailability {
    let nanoseconds = |duration: Duration| i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX);
    v1::Unavailability {
        start: Some(v1::TimeInfo {
            nanoseconds: Some(unavailability.start.as_nanos()),
        }),
        duration: unavailability.duration.map(|duration| v1::DurationInfo {
            nanoseconds: Some(nanoseconds(duration)),
        }),
    }
}

fn machine_id(machine: &Machine) -> v1::MachineId {
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    v1::MachineId {
        hostname: text(&machine.hostname),
        ip: text(&machine.ip),
    }
}

/// The schedule as a message.
pub fn schedule(windows: &[Window]) -> Schedule {
    let one = |window: &Window| wire::Window {
        machine_ids: window.machines.iter().map(machine_id).collect(),
        unavailability: Some(unavailability(window.unavailability)),
    };
    Schedule {
        windows: windows.iter().map(one).collect(),
    }
}

/// The maintenance status of each machine, as a message.
pub fn status<'a>(machines: impl Iterator<Item = MachineEntry<'a>>) -> ClusterStatus {
    let mut status = ClusterStatus::default();
    for entry in machines {
        let id = machine_id(entry.machine);
        if entry.is_down {
            status.down_machines.push(id);
        } else {
            status.draining_machines.push(DrainingMachine {
                id: Some(id),
                statuses: entry.answers.iter().map(answered).collect(),
            });
        }
    }
    status
}

fn answered(
    (framework, answer, at): &(&FrameworkId, InverseAnswer, Timestamp),
) -> InverseOfferStatus {
    let status = match answer {
        InverseAnswer::Accept => Status::Accept,
        InverseAnswer::Decline => Status::Decline,
    };
    InverseOfferStatus {
        status: Some(status.into()),
        framework_id: Some(v1::FrameworkId {
            value: Some(framework.to_string()),
        }),
        timestamp: Some(v1::TimeInfo {
            nanoseconds: Some(at.as_nanos()),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Message;

    fn text<M: Message>(message: &M) -> String {
        String::from_utf8(Codec::Json.encode(message).to_vec()).unwrap()
    }

    #[test]
    fn a_schedule_comes_back_as_it_was_sent() {
        // Recorded from a Mesos 1.11 master.
        let sent = r#"{"windows":[{"machine_ids":[{"hostname":"127.0.0.3","ip":"127.0.0.3"}],"unavailability":{"start":{"nanoseconds":1795340076063475456},"duration":{"nanoseconds":60000000000}}}]}"#;
        let windows = windows_of_body(sent.as_bytes()).unwrap();
        assert_eq!(text(&schedule(&windows)), sent);
        let bare = r#"{"windows":[{"machine_ids":[{"ip":"::1"}],"unavailability":{"start":{"nanoseconds":-1}}}]}"#;
        let windows = windows_of_body(bare.as_bytes()).unwrap();
        assert_eq!(text(&schedule(&windows)), bare);
        assert_eq!(text(&schedule(&[])), "{}");
    }

    #[test]
    fn what_is_no_schedule_is_refused() {
        let negative = r#"{"windows":[{"machine_ids":[],"unavailability":{"start":{"nanoseconds":1},"duration":{"nanoseconds":-1}}}]}"#;
        assert_eq!(
            windows_of_body(negative.as_bytes()).unwrap_err(),
            "Unavailability 'duration' is negative"
        );
        for bad in ["", "[]", "7", "{\"windows\":[{\"machine_ids\":[]}]}"] {
            assert!(windows_of_body(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn machines_are_a_list() {
        let list = machines_of_body(br#"[{"hostname":"a"},{"hostname":"b","ip":"10.0.0.1"}]"#);
        let list = list.unwrap();
        assert_eq!((list.len(), &*list[1].ip), (2, "10.0.0.1"));
        let framework = FrameworkId::new("f").unwrap();
        let said = (&framework, InverseAnswer::Decline, Timestamp::from_nanos(7));
        let entry = |machine, is_down| MachineEntry {
            machine,
            is_down,
            answers: vec![said],
        };
        let entries = [entry(&list[0], true), entry(&list[1], false)];
        assert_eq!(
            text(&status(entries.into_iter())),
            r#"{"draining_machines":[{"id":{"hostname":"b","ip":"10.0.0.1"},"statuses":[{"status":"DECLINE","framework_id":{"value":"f"},"timestamp":{"nanoseconds":7}}]}],"down_machines":[{"hostname":"a"}]}"#
        );
        for bad in ["", "{}", "[7]", "[],\"x\":[]", "[{}"] {
            assert!(machines_of_body(bad.as_bytes()).is_err(), "{bad}");
        }
        for (bad, why) in [
            ("x", "syntax error at line 1 near: x"),
            ("{}", "Unexpected JSON type parsed"),
            (
                "[] 7",
                "Parsed JSON included non-whitespace trailing characters: 7",
            ),
        ] {
            assert_eq!(machines_of_body(bad.as_bytes()), Err(why.to_owned()));
        }
    }
}
