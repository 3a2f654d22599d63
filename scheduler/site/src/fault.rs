//! What does not work on one member. Members report their faults to each other and to masters, for `shoal site status`.

/// Stands for the ingress in [`Fault::port`].
pub const INGRESS: u32 = 0;
/// The [`Fault::port`] of a fault that concerns a whole service.
pub const NO_PORT: u32 = u32::MAX;

/// One fault of a member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Fault {
    /// Its kind.
    #[prost(enumeration = "Kind", tag = "1")]
    pub kind: i32,
    /// The service's id, unless the kind says otherwise.
    #[prost(string, tag = "2")]
    pub subject: String,
    /// The published port as in the plan, or [`INGRESS`].
    #[prost(uint32, tag = "3")]
    pub port: u32,
    /// The cause, if the kind does not say it all.
    #[prost(string, tag = "4")]
    pub error: String,
}

/// The kinds of [`Fault`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Kind {
    /// The member cannot listen on the port.
    Unbound = 0,
    /// The member is not meant to publish the port.
    Unselected = 1,
    /// The member knows no healthy process with that port.
    NoInstance = 2,
    /// A healthy process does not accept the member's connections.
    Unreachable = 3,
    /// The member is still downloading the image or the files of the job in `subject`.
    JobPreparing = 4,
    /// That download has failed.
    JobUnprepared = 5,
    /// The task in `subject` keeps failing.
    TaskFailing = 6,
    /// The member tried to take over the service's volumes, and could not.
    VolumesUnavailable = 7,
    /// An unusually long run blocks the schedule of the job in `subject`. The port is [`NO_PORT`], so that earlier
    /// releases ignore it.
    JobBlocked = 8,
}

impl Fault {
    /// A fault whose `error` is cut to [`crate::limits::FAULT_CHARS`] printable characters.
    pub fn new(kind: Kind, subject: &str, port: u32, error: &str) -> Fault {
        let short = |text: &str| {
            text.chars()
                .filter(|it| !it.is_control())
                .take(crate::limits::FAULT_CHARS)
                .collect()
        };
        Fault {
            kind: kind.into(),
            subject: short(subject),
            port,
            error: short(error),
        }
    }
}
