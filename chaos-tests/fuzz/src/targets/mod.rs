//! All targets, grouped by their input.

mod calls;
mod compose;
mod dialects;
mod files;
mod floating;
mod forwarding;
mod http;
mod import;
mod joins;
mod lanes;
mod ledger;
mod libprocess;
mod native;
mod peers;
mod planted;
mod samples;
mod serf;
mod sites;
mod texts;
mod tokens;
mod upgrade;
mod zookeeper;

use crate::target::{Memory, Target};

/// The memory limit of a decoder that copies its input a few times, and creates a row for every few
/// bytes.
const PLAIN: Memory = Memory {
    fixed: 256 * 1024,
    per_byte: 64,
};

/// Every decoder.
pub const TARGETS: [Target; 56] = [
    calls::SCHEDULER_JSON,
    calls::SCHEDULER_PROTOBUF,
    calls::OPERATOR_JSON,
    calls::OPERATOR_PROTOBUF,
    calls::AGENT_JSON,
    calls::AGENT_PROTOBUF,
    calls::RECORD_IO,
    http::REQUEST,
    tokens::AUTHORIZATION,
    dialects::APP,
    dialects::JOB,
    compose::PROJECT,
    import::AURORA,
    import::SERF,
    forwarding::OUTPUT,
    native::FILE,
    native::TEMPLATE,
    native::ROUTES,
    http::RUN,
    texts::RESOURCES,
    texts::ATTRIBUTES,
    texts::IDS,
    texts::CONFIGURATION,
    peers::GOSSIP_DATAGRAM,
    peers::GOSSIP_SECTIONS,
    peers::GOSSIP_TALK,
    peers::GOSSIP_FRAMES,
    peers::GOSSIP_STREAM,
    peers::KEYRING,
    peers::MDNS,
    peers::DNS,
    peers::PEER_FRAMES,
    peers::RAFT_MESSAGE,
    peers::LEDGER_MESSAGE,
    peers::AGENT_MESSAGE,
    peers::MASTER_MESSAGE,
    lanes::MESSAGE,
    zookeeper::FRAME,
    zookeeper::SASL,
    libprocess::MESSAGE,
    serf::REQUEST,
    sites::NOTE,
    sites::PLAN,
    sites::LEASE,
    sites::DOWNLOAD,
    floating::MESSAGE,
    upgrade::SIGNATURE,
    joins::JOIN_TOKEN,
    joins::ENROLL_REQUEST,
    ledger::ENTRY,
    ledger::SNAPSHOT,
    files::LOG_SEGMENT,
    files::SNAPSHOT_FILE,
    files::CHECKPOINT_LOG,
    files::KEEPER,
    files::IDENTITY,
];

/// Deliberately broken decoders, which verify that each kind of failure is detected.
pub const PLANTED: [Target; 5] = [
    planted::PANIC,
    planted::ABORT,
    planted::STACK,
    planted::MEMORY,
    planted::DEAF,
];
