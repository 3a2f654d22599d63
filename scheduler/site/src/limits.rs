//! Limits and timeouts of sites.

use std::time::Duration;

/// Interval at which a member sends its note to every other member, and applies the takeover rule. Ours.
pub const NOTE_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest time between two notes; changes within it share one note. Ours.
pub const NOTE_GAP: Duration = Duration::from_millis(50);
/// A changed note is sent a second time after this long, in case the first was lost. Ours.
pub const NOTE_REPEAT: Duration = Duration::from_millis(250);
/// Bytes in one datagram of a note; a longer datagram is ignored. Ours: it fits a gossip packet.
pub const DATAGRAM_BYTES: usize = 1_100;
/// Bytes of a note's content in one datagram. Ours.
pub const PART_BYTES: usize = 1_024;
/// Datagrams of one note; processes that do not fit are left out. Ours: about 1,000 processes on one member.
pub const PARTS: usize = 128;
/// A member without a note for this long is silent: it does not count towards the members that a takeover needs. Ours:
/// three lost notes.
pub const SILENCE: Duration = Duration::from_secs(7);
/// How long a member must have been able to take over before it does. Ours: it hears every live member in that time.
pub const SETTLE: Duration = Duration::from_secs(3);
/// The shortest `takeover_after`; a shorter one in a plan is raised to this. Ours.
pub const TAKEOVER_MIN: Duration = Duration::from_secs(15);
/// A member that gossip calls alive is down after this many times `takeover_after` without a note. Ours.
pub const ALIVE_FACTOR: u32 = 3;
/// The longest absence that a member may announce for a planned restart. Ours.
pub const RESTART_MAX: Duration = Duration::from_secs(60);
/// Missing processes of one service that a member tracks; further ones start no standby until these are replaced. Ours.
pub const SHORTFALL: usize = 1_024;
/// How much later each further holder of a site job takes a scheduled time. Ours.
pub const JOB_STAGGER: Duration = Duration::from_secs(10);
/// A job time that another member took is ignored if it is further ahead of this member's clock. Ours.
pub const MARK_AHEAD: Duration = Duration::from_secs(30);

const _: () = assert!(NOTE_INTERVAL.as_millis() < SETTLE.as_millis());
// An isolated member must find all its neighbours silent before it finds the first one down.
const _: () = assert!(2 * SILENCE.as_millis() < TAKEOVER_MIN.as_millis());
