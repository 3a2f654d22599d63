//! A consistent hash ring of nodes. It picks an agent's home master, a site's next standby and a lane key's agents.

use std::collections::BTreeSet;

use hashring::HashRing;

use crate::base::id::NodeId;

/// Points of each node on the ring. More spread the keys more evenly and cost memory. Ours.
const POINTS: u8 = 128;

#[derive(Clone, Debug, Hash, PartialEq, Eq)]
struct Point {
    node: NodeId,
    number: u8,
}

/// Nodes on a ring. When one leaves, only its share of the keys moves.
#[derive(Debug)]
pub struct Ring(HashRing<Point>);

impl Ring {
    /// The ring of these nodes, whatever their order.
    pub fn new(nodes: impl IntoIterator<Item = NodeId>) -> Ring {
        let nodes: BTreeSet<NodeId> = nodes.into_iter().collect();
        let points = |node| (0..POINTS).map(move |number| Point { node, number });
        let mut ring = HashRing::new();
        ring.batch_add(nodes.into_iter().flat_map(points).collect());
        Ring(ring)
    }

    /// The ring member that a node hashes to; `None` on an empty ring.
    pub fn home(&self, of: NodeId) -> Option<NodeId> {
        self.0.get(&of).map(|point| point.node)
    }

    /// Every node once, in the order in which a key prefers them.
    pub fn order<'a>(&'a self, key: &'a str) -> impl Iterator<Item = NodeId> + 'a {
        let mut seen = BTreeSet::new();
        let hits = (0..u32::MAX).map_while(move |attempt| self.0.get(&(key, attempt)));
        let nodes = hits.map(|point| point.node);
        let nodes = nodes.filter(move |node| seen.insert(*node));
        nodes.take(self.0.len() / usize::from(POINTS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_visits_every_node_and_keeps_its_first_when_another_leaves() {
        let mut order: Vec<NodeId> = Ring::new((1..=32).map(NodeId)).order("/till").collect();
        assert_eq!(order.iter().collect::<BTreeSet<_>>().len(), 32);
        order.remove(1);
        let rest = Ring::new(order.iter().copied());
        assert_eq!(rest.order("/till").next(), Some(order[0]));
        assert_eq!(Ring::new([]).order("/till").count(), 0);
    }

    #[test]
    fn only_the_share_of_a_lost_master_moves() {
        let all = Ring::new([NodeId(1), NodeId(2), NodeId(3)]);
        let less = Ring::new([NodeId(3), NodeId(1)]);
        let mut moved = 0;
        for agent in (0..3_000).map(|n| NodeId(n * 7_919 + 1)) {
            let (before, after) = (all.home(agent).unwrap(), less.home(agent).unwrap());
            if before == NodeId(2) {
                moved += 1;
            } else {
                assert_eq!(before, after);
            }
        }
        assert!((600..1_400).contains(&moved), "{moved} of 3000 moved");
        assert_eq!(Ring::new([]).home(NodeId(1)), None);
    }
}
