//! The gates that no command or message of a released level can reach through the public interface.

use shoal_api::{
    Bugs, ClusterId, FormatLevel, Generation, HostPort, Instant, Name, NodeId, Protocol, RaftId,
};

use super::*;
use crate::config::{Config, Tuning};
use crate::input::Conn;
use crate::input::{Answer, Ask};
use crate::sessions::protocols::Protocols;

#[test]
fn a_command_above_the_level_is_refused_with_the_next_step() {
    let config = Config {
        node: NodeId(1),
        generation: Generation(1),
        raft: RaftId(1),
        name: Name::new("m1").unwrap(),
        cluster: ClusterId(1),
        http: HostPort::new("127.0.0.1", 5050),
        peer: HostPort::new("127.0.0.1", 7947),
        pid: 1,
        domain: None,
        seed: 1,
        tuning: Tuning::default(),
        bugs: Bugs::NONE,
    };
    let founded = shoal_quorum::found(&[RaftId(1)]);
    let mut master = Master::new(config, Instant::ZERO, founded).unwrap();
    master.submit(
        LedgerCommand::LevelRaised(FormatLevel(2)),
        Waiter::Ask(Ask(1)),
    );

    let Some(Output::Answer {
        answer: Answer::Refused(refused),
        ..
    }) = std::iter::from_fn(|| master.replica.pop_output()).last()
    else {
        panic!("the command was not refused");
    };
    assert!(
        refused.to_string().contains("`shoal upgrade finalize`"),
        "{refused}"
    );
    assert!(!master.replica.proposals.has_unsent());
}

#[test]
fn each_agent_connection_keeps_its_own_protocol() {
    let (old, new) = (Conn(1), Conn(2));
    let mut protocols = Protocols::default();
    protocols.opened(old, Protocol::FIRST);
    protocols.opened(new, Protocol(2));
    assert!(protocols.allows(old, Protocol::FIRST));
    assert!(!protocols.allows(old, Protocol(2)));
    assert!(protocols.allows(new, Protocol(2)));
    protocols.closed(new);
    assert!(!protocols.allows(new, Protocol(2)));
}
