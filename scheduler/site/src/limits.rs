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
/// How long a local restart or rollback waits for each process to be healthy again, before it stops the next. Ours.
pub const TURN: Duration = Duration::from_secs(20);
/// A process keeps failing after this many exits without a stable period between them. Ours.
pub const FAILING_EXITS: u32 = 2;
/// A process is stable once it has been healthy for this many times `takeover_after`. Ours.
pub const STABLE_FACTOR: u32 = 2;
/// A process that takes longer to start, downloads included, counts as failing. Ours.
pub const START_WITHIN: Duration = Duration::from_secs(300);
/// After this many takeovers of one definition while no member was down, a standby waits [`FLAP_HOLD`] before it stands
/// down. Ours.
pub const FLAP_TAKEOVERS: u32 = 3;
/// How long such a standby must be surplus, and how long a member without a serving standby remembers the count. Ours.
pub const FLAP_HOLD: Duration = Duration::from_secs(3_600);
/// Faults that a member reports; further ones are left out. Ours.
pub const FAULTS: usize = 128;
/// Characters in the subject and in the error of a fault; the rest is cut. Ours.
pub const FAULT_CHARS: usize = 300;
/// How much later each further holder of a site job takes a scheduled time. Ours.
pub const JOB_STAGGER: Duration = Duration::from_secs(10);
/// A job time that another member took is ignored if it is further ahead of this member's clock. Ours.
pub const MARK_AHEAD: Duration = Duration::from_secs(30);
/// Interval at which the holder of a floating address renews it and sends a heartbeat. Ours.
pub const FLOATING_HEARTBEAT: Duration = Duration::from_millis(500);
/// An agent that has had no heartbeat for this long probes for the address. RFC 5798: three intervals.
pub const FLOATING_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Unanswered ARP probes before an agent takes the address. RFC 5227.
pub const FLOATING_PROBES: u32 = 3;
/// How long it waits for the answer to each. Ours.
pub const FLOATING_PROBE_GAP: Duration = Duration::from_millis(100);
/// The kernel removes an address that was not renewed for this long. Ours.
pub const FLOATING_LIFETIME: Duration = Duration::from_secs(3);
/// The lifetime of the address while its agent restarts. Ours.
pub const FLOATING_RESTART: Duration = Duration::from_secs(30);
/// How long another agent must have been healthier before a running holder hands the address over. Ours.
pub const FLOATING_PATIENCE: Duration = Duration::from_secs(2);
/// Interval of gratuitous ARP, for clients that missed a move. Ours.
pub const FLOATING_REANNOUNCE: Duration = Duration::from_secs(4);
/// The fewest members of a site that grant a lease.
pub const LEASE_MEMBERS: usize = shoal_api::site::LEASE_MEMBERS;
/// Interval at which a task asks for its lease, or renews it. Ours.
pub const LEASE_RENEWAL: Duration = Duration::from_secs(1);
/// How long an answer counts, and how long a claim without a majority keeps its promises. Ours: one lost round.
pub const LEASE_ANSWER: Duration = Duration::from_millis(2_500);
/// How much later each further member claims again after a split vote. Ours.
pub const LEASE_STAGGER: Duration = Duration::from_millis(400);
/// A holder gives up this fraction of a promise's duration. Ours: it covers two clocks whose rates are each 2% off.
pub const LEASE_DRIFT_DIVISOR: u32 = 20;
/// It also gives up this long, for SIGKILL to take effect. Ours.
pub const LEASE_MARGIN: Duration = Duration::from_secs(1);
/// The time between SIGTERM and SIGKILL at the end of a lease. Ours.
pub const LEASE_GRACE: Duration = Duration::from_secs(2);
/// The longest promise; a request for a longer one is ignored. Ours: the longest `takeover_after`.
pub const LEASE_MAX: Duration = Duration::from_secs(86_400);
/// Bytes of the service and the task in a lease message; a longer one is ignored. Ours: its answer fits a datagram.
pub const LEASE_NAME_BYTES: usize = 900;
/// Memberships whose majorities a lease needs at once. More: it needs every member of the newest one. Ours.
pub const LEASE_MEMBERSHIPS: usize = 32;
/// Services on whose lease a member votes. More: claims for services outside its plan are ignored. Ours.
pub const LEASES: usize = 256;
/// How long a starting agent without a master waits for all its neighbours before it uses a volume. Ours.
pub const VOLUME_LISTEN: Duration = Duration::from_secs(15);
/// How long a proposed generation waits for its votes, and the pause after a failed attempt. Ours.
pub const VOLUME_VOTE: Duration = Duration::from_secs(10);
/// How long a machine that announced its shutdown may stay away before its volumes fail over. Ours: a reboot.
pub const VOLUME_REBOOT: Duration = Duration::from_secs(300);

const _: () = assert!(NOTE_INTERVAL.as_millis() < SETTLE.as_millis());
// An isolated member must find all its neighbours silent before it finds the first one down.
const _: () = assert!(2 * SILENCE.as_millis() < TAKEOVER_MIN.as_millis());
