//! Agents that a master redirects to another master after the hash ring has changed.

use super::*;

/// An agent that has received `Move`.
struct Redirected {
    cluster: Cluster,
    node: u128,
    conn: Conn,
    from: RaftId,
    to: RaftId,
}

impl Redirected {
    /// Connects agents to the leader, and then removes a third master from the ring.
    fn new() -> Redirected {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(5));
        let from = cluster.leader();
        let [to, third] = [0, 1].map(|step| RaftId((from.0 + step) % 3 + 1));
        let nodes: BTreeMap<Conn, u128> = (100..108)
            .map(|node| (cluster.agent(from, node), node))
            .collect();
        let member = Member {
            id: NodeId(u128::from(third.0)),
            generation: Generation(1),
            name: None,
            gossip: "127.0.0.1:7946".parse().unwrap(),
            status: MemberStatus::Failed,
            tags: BTreeMap::new(),
        };
        cluster.step(from, Input::Member(MemberEvent::StatusChanged(member)));
        let conn = (0..20).find_map(|_| {
            cluster.run(Duration::from_millis(100));
            let mut sent = cluster.to_agents.iter();
            let found = sent.find(|(.., message)| matches!(message, MasterMessage::Move { .. }));
            found.map(|(_, conn, _)| *conn)
        });
        let conn = conn.expect("an agent is redirected");
        Redirected {
            cluster,
            node: nodes[&conn],
            conn,
            from,
            to,
        }
    }

    fn close(&mut self) {
        let closed = Input::SessionClosed(self.conn);
        self.cluster.step(self.from, closed);
    }

    /// Advances the time, and returns the master that holds the agent's session according to the ledger.
    fn holder_after(&mut self, millis: u64) -> Option<RaftId> {
        self.cluster.run(Duration::from_millis(millis));
        let state = self.cluster.masters[&self.from].state();
        let agent = state.offers.agent_of(NodeId(self.node)).unwrap();
        let node = state.offers.agent(agent).unwrap().presence.master()?;
        Some(state.charter.master_on(node).unwrap().raft)
    }
}

#[test]
fn a_redirected_agent_stays_connected_between_its_sessions() {
    let mut agent = Redirected::new();
    agent.close();
    assert_eq!(agent.holder_after(1_000), Some(agent.from));
    agent.cluster.agent(agent.to, agent.node);
    assert_eq!(agent.holder_after(0), Some(agent.to));
    assert_eq!(agent.holder_after(3_000), Some(agent.to));
}

#[test]
fn a_redirected_agent_that_does_not_arrive_is_disconnected_after_two_seconds() {
    let mut agent = Redirected::new();
    agent.close();
    assert_eq!(agent.holder_after(1_800), Some(agent.from));
    assert_eq!(agent.holder_after(400), None);
}

#[test]
fn an_expired_redirect_does_not_delay_a_disconnect() {
    let mut agent = Redirected::new();
    assert_eq!(agent.holder_after(2_100), Some(agent.from));
    agent.close();
    assert_eq!(agent.holder_after(20), None);
}
