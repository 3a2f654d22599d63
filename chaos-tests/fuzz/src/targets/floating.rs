//! The messages of the election for a floating address.

use std::net::Ipv4Addr;

use prost::Message as _;
use shoal_api::{Bugs, Instant, NodeId};
use shoal_site::floating::{Config, Election, Health, Input, Message};

use crate::target::{Memory, Target, Verdict};

const PEER: NodeId = NodeId(2);

pub const MESSAGE: Target = Target {
    name: "floating-message",
    covers: "a datagram from another candidate for a floating address",
    run,
    seeds: || {
        let message = |kind| Message {
            address: 1,
            kind,
            stamp: Some(0),
            ..Message::default()
        };
        (0..4).map(|kind| message(kind).encode_to_vec()).collect()
    },
    memory: Memory {
        fixed: 64 * 1024,
        per_byte: 16,
    },
};

/// No single message makes a backup take the address, and none makes a holder panic.
fn run(bytes: &[u8]) -> Verdict {
    let Some(message) = Message::parse(bytes) else {
        return Verdict::Refused;
    };
    let config = Config {
        node: NodeId(1),
        address: Ipv4Addr::from(message.address),
        bugs: Bugs::NONE,
    };
    let (now, received) = (Instant::ZERO, Input::Message(PEER, message));
    let mut election = Election::new(now, config);
    for input in [
        Input::Peers(vec![PEER]),
        Input::Health(Health::Failing),
        received.clone(),
    ] {
        election.step(now, input);
    }
    assert!(!election.is_holder());
    election.step(now, Input::Inherited);
    election.step(now, received);
    Verdict::Accepted
}
