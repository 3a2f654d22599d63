//! The DRF sorter: orders sibling roles by weighted dominant share, and a role's frameworks by dominant share.
//!
//! The caller decides which clients are eligible for an agent.

use std::collections::BTreeMap;

use shoal_api::{FrameworkId, Role, Weight};

use super::share::{Scalars, Totals};
use super::tournament::{Key, Tournament};
use crate::allocator::bitset::Bitset;
use crate::allocator::limits::ORDERED_ATTEMPTS;

/// A framework in one of its roles.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) framework: FrameworkId,
    pub(crate) role: Role,
    /// Allocated and offered, according to the ledger.
    pub(crate) used: Scalars,
    /// Planned offers that the ledger does not show yet.
    pub(crate) pending: Scalars,
    /// The number of offers made to it by this leader.
    pub(crate) allocations: u64,
    /// The positions of its ancestors and itself, from the root down.
    path: Vec<Position>,
}

impl Client {
    fn total(&self) -> Scalars {
        let mut total = self.used;
        total.add(&self.pending);
        total
    }
}

/// A member's parent node, and its player number in that node's tournament.
#[derive(Clone, Copy, Debug, Default)]
struct Position {
    node: u32,
    player: u32,
}

/// A child of a node.
#[derive(Clone, Copy, Debug)]
enum Member {
    /// Another node.
    Node(u32),
    /// A client, by slot.
    Client(u32),
}

/// A role, or a prefix of role paths. If a role has child roles, its own frameworks form a virtual child that competes
/// with them. Source: Mesos.
#[derive(Clone, Debug, Default)]
struct Node {
    /// In order of name; a role's own frameworks first.
    members: Vec<Member>,
    tree: Tournament,
    /// Summed over the subtree.
    used: Scalars,
    allocations: u64,
    weight: Weight,
    /// `None` for the root.
    position: Option<Position>,
}

impl Node {
    fn key(&self, totals: &Totals) -> Key {
        match self.tree.winner() {
            Some(_) => Key {
                share: totals.share(&self.used, self.weight),
                allocations: self.allocations,
            },
            None => Key::OUT,
        }
    }
}

const ROOT: u32 = 0;

/// All clients in order.
///
/// # Invariants
/// - a client's key in its node's tree is its share while it is active, else [`Key::OUT`];
/// - a node's key is its weighted share while an active client is below it, else [`Key::OUT`];
/// - a node's index is greater than its parent's;
/// - all hold whenever `stale` is false.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sorter {
    slots: Vec<Option<Client>>,
    free: Vec<u32>,
    by_name: BTreeMap<(Role, FrameworkId), u32>,
    active: Bitset,
    weights: BTreeMap<Role, Weight>,
    nodes: Vec<Node>,
    stale: bool,
    /// The keys that a search removed and must restore. A field, to reuse the allocation.
    scratch: Vec<(Position, Key)>,
}

impl Sorter {
    /// The slot of a client, which is added if it is new.
    pub(crate) fn slot(&mut self, framework: &FrameworkId, role: &Role) -> u32 {
        let name = (role.clone(), framework.clone());
        if let Some(&slot) = self.by_name.get(&name) {
            return slot;
        }
        let client = Client {
            framework: framework.clone(),
            role: role.clone(),
            used: Scalars::default(),
            pending: Scalars::default(),
            allocations: 0,
            path: Vec::new(),
        };
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot as usize] = Some(client);
                slot
            }
            None => {
                self.slots.push(Some(client));
                self.slots.len() as u32 - 1
            }
        };
        self.by_name.insert(name, slot);
        self.stale = true;
        slot
    }

    pub(crate) fn find(&self, framework: &FrameworkId, role: &Role) -> Option<u32> {
        self.by_name
            .get(&(role.clone(), framework.clone()))
            .copied()
    }

    pub(crate) fn client(&self, slot: u32) -> &Client {
        self.slots[slot as usize]
            .as_ref()
            .expect("a slot in use has a client")
    }

    pub(crate) fn remove(&mut self, slot: u32) {
        let client = self.slots[slot as usize]
            .take()
            .expect("a slot in use has a client");
        self.by_name.remove(&(client.role, client.framework));
        self.active.remove(slot);
        self.free.push(slot);
        self.stale = true;
    }

    /// The clients that want offers.
    pub(crate) fn active(&self) -> &Bitset {
        &self.active
    }

    /// Returns true if the client became active.
    pub(crate) fn set_active(&mut self, slot: u32, active: bool) -> bool {
        if self.active.contains(slot) == active {
            return false;
        }
        self.active.set(slot, active);
        self.stale = true;
        active
    }

    /// The weights of roles; all others have [`Weight::ONE`].
    pub(crate) fn set_weights(&mut self, weights: BTreeMap<Role, Weight>) {
        if self.weights != weights {
            self.weights = weights;
            self.stale = true;
        }
    }

    /// Sets a client's allocated and offered resources.
    pub(crate) fn set_used(&mut self, slot: u32, used: Scalars, totals: &Totals) {
        let before = self.client(slot).used;
        if before != used {
            self.change(slot, &before, &used, totals, |client| client.used = used);
        }
    }

    /// Charges a pending offer to a client.
    pub(crate) fn charge(&mut self, slot: u32, more: &Scalars, totals: &Totals) {
        assert!(!self.stale, "the order is refreshed before a pass");
        let client = self.slots[slot as usize].as_ref();
        for position in &client.expect("a slot in use has a client").path {
            self.nodes[position.node as usize].allocations += 1;
        }
        self.change(slot, &Scalars::default(), more, totals, |client| {
            client.pending.add(more);
            client.allocations += 1;
        });
    }

    /// Removes the charge for a pending offer.
    pub(crate) fn settle(&mut self, slot: u32, less: &Scalars, totals: &Totals) {
        self.change(slot, less, &Scalars::default(), totals, |client| {
            client.pending.subtract(less);
        });
    }

    fn change(
        &mut self,
        slot: u32,
        less: &Scalars,
        more: &Scalars,
        totals: &Totals,
        edit: impl FnOnce(&mut Client),
    ) {
        let client = self.slots[slot as usize]
            .as_mut()
            .expect("a slot in use has a client");
        edit(client);
        if self.stale {
            return;
        }
        let mut key = match self.active.contains(slot) {
            true => client_key(client, totals),
            false => Key::OUT,
        };
        for position in client.path.iter().rev() {
            let node = &mut self.nodes[position.node as usize];
            node.used.exchange(less, more, totals.kinds());
            node.tree.set(position.player, key);
            key = node.key(totals);
        }
    }

    /// All shares change when the totals do.
    pub(crate) fn totals_changed(&mut self) {
        self.stale = true;
    }

    /// Brings the order up to date after anything but a change of usage.
    pub(crate) fn refresh(&mut self, totals: &Totals) {
        if !self.stale {
            return;
        }
        self.stale = false;
        self.nodes.clear();
        self.nodes.push(Node::default());
        let mut roles: BTreeMap<Vec<&str>, Vec<u32>> = BTreeMap::new();
        for ((role, _), &slot) in &self.by_name {
            let path = role.as_str().split('/').collect();
            roles.entry(path).or_default().push(slot);
        }
        let roles: Vec<(Vec<&str>, Vec<u32>)> = roles.into_iter().collect();
        let mut open: Vec<(&str, u32)> = Vec::new();
        for (at, (path, slots)) in roles.iter().enumerate() {
            let same = |((name, _), own): &(&(&str, u32), &&str)| name == *own;
            let common = open.iter().zip(path).take_while(same).count();
            open.truncate(common);
            for depth in common..path.len() {
                let above = open.last().map_or(ROOT, |(_, node)| *node);
                let role = Role::new(&path[..=depth].join("/"));
                let weight = role.ok().and_then(|role| self.weights.get(&role).copied());
                let node = add_node(&mut self.nodes, above, weight.unwrap_or_default());
                open.push((path[depth], node));
            }
            let mut node = open.last().map_or(ROOT, |(_, node)| *node);
            let next = roles.get(at + 1);
            if next.is_some_and(|(next, _)| next.starts_with(path)) {
                node = add_node(&mut self.nodes, node, Weight::ONE);
            }
            for &slot in slots {
                let position = join(&mut self.nodes, node, Member::Client(slot));
                let client = self.slots[slot as usize].as_mut();
                let path = &mut client.expect("a named slot has a client").path;
                path.clear();
                let mut above = Some(position);
                while let Some(position) = above {
                    path.push(position);
                    above = self.nodes[position.node as usize].position;
                }
                path.reverse();
            }
        }
        self.rank(totals);
    }

    /// Computes the sums and tournaments, bottom up.
    fn rank(&mut self, totals: &Totals) {
        for at in (0..self.nodes.len()).rev() {
            let (mut used, mut allocations) = (Scalars::default(), 0);
            let mut keys = Vec::with_capacity(self.nodes[at].members.len());
            for member in &self.nodes[at].members {
                keys.push(match *member {
                    Member::Node(below) => {
                        let below = &self.nodes[below as usize];
                        used.add(&below.used);
                        allocations += below.allocations;
                        below.key(totals)
                    }
                    Member::Client(slot) => {
                        let client = self.client(slot);
                        used.add(&client.total());
                        allocations += client.allocations;
                        match self.active.contains(slot) {
                            true => client_key(client, totals),
                            false => Key::OUT,
                        }
                    }
                });
            }
            let node = &mut self.nodes[at];
            node.used = used;
            node.allocations = allocations;
            node.tree = Tournament::new(keys);
        }
    }

    /// The first eligible client in fair-share order. All eligible clients must be active.
    ///
    /// Walks the order for a bounded number of steps, then falls back to comparing all eligible clients.
    pub(crate) fn first(&mut self, eligible: &Bitset) -> Option<u32> {
        assert!(!self.stale, "the sorter is refreshed before use");
        let count = eligible.len();
        if count == 0 {
            return None;
        }
        if count <= ORDERED_ATTEMPTS {
            return self.compare(eligible);
        }
        self.search(eligible).or_else(|| self.compare(eligible))
    }

    fn search(&mut self, eligible: &Bitset) -> Option<u32> {
        let mut attempts = 0;
        let mut found = None;
        let mut at = ROOT;
        loop {
            let node = &self.nodes[at as usize];
            let Some(player) = node.tree.winner() else {
                // This subtree is exhausted, so continue with its next sibling.
                let Some(position) = node.position else { break };
                self.take_out(position);
                at = position.node;
                continue;
            };
            match node.members[player as usize] {
                Member::Node(below) => at = below,
                Member::Client(slot) if eligible.contains(slot) => {
                    found = Some(slot);
                    break;
                }
                Member::Client(_) if attempts == ORDERED_ATTEMPTS => break,
                Member::Client(_) => {
                    attempts += 1;
                    self.take_out(Position { node: at, player });
                }
            }
        }
        for (position, key) in self.scratch.drain(..) {
            self.nodes[position.node as usize]
                .tree
                .set(position.player, key);
        }
        found
    }

    fn take_out(&mut self, position: Position) {
        let tree = &mut self.nodes[position.node as usize].tree;
        self.scratch.push((position, tree.key(position.player)));
        tree.set(position.player, Key::OUT);
    }

    /// A client's unweighted dominant share.
    pub(crate) fn share(&self, slot: u32, totals: &Totals) -> u64 {
        client_key(self.client(slot), totals).share
    }

    /// The number of active clients that precede this one.
    pub(crate) fn ahead(&self, slot: u32) -> u32 {
        let mut active = self.active.clone();
        active.remove(slot);
        let before = active
            .iter()
            .filter(|&other| self.order(other).lt(self.order(slot)));
        before.count() as u32
    }

    fn compare(&self, eligible: &Bitset) -> Option<u32> {
        let first = eligible.iter();
        first.min_by(|&one, &other| self.order(one).cmp(self.order(other)))
    }

    /// A client's sort key: the keys on its path from the root, compared lexicographically.
    fn order(&self, slot: u32) -> impl Iterator<Item = (Key, u32)> {
        self.client(slot).path.iter().map(|position| {
            let tree = &self.nodes[position.node as usize].tree;
            (tree.key(position.player), position.player)
        })
    }
}

fn client_key(client: &Client, totals: &Totals) -> Key {
    Key {
        share: totals.share_of_both(&client.used, &client.pending),
        allocations: client.allocations,
    }
}

fn add_node(nodes: &mut Vec<Node>, above: u32, weight: Weight) -> u32 {
    let node = nodes.len() as u32;
    let position = join(nodes, above, Member::Node(node));
    nodes.push(Node {
        weight,
        position: Some(position),
        ..Node::default()
    });
    node
}

fn join(nodes: &mut [Node], node: u32, member: Member) -> Position {
    let members = &mut nodes[node as usize].members;
    members.push(member);
    Position {
        node,
        player: members.len() as u32 - 1,
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Prng, Resources};

    use super::*;

    /// The tree search and the linear scan agree, and neither changes the order.
    #[test]
    fn tree_search_and_linear_scan_agree() {
        let mut rng = Prng::new(3);
        let mut totals = Totals::default();
        let (all, _) = totals.scalars(&Resources::parse("cpus:1000").unwrap());
        totals.replace(&Scalars::default(), &all);
        let mut sorter = Sorter::default();
        let slots: Vec<u32> = (0..200)
            .map(|i| {
                let framework = FrameworkId::new(&format!("f{i}")).unwrap();
                let below = ["", "/a", "/b", "/a/c"][rng.below(4) as usize];
                let role = Role::new(&format!("r{}{below}", rng.below(9))).unwrap();
                sorter.slot(&framework, &role)
            })
            .collect();
        for &slot in &slots {
            sorter.set_active(slot, rng.chance(800));
        }
        for _ in 0..1_000 {
            sorter.refresh(&totals);
            let mut eligible = sorter.active().clone();
            let odds = rng.below(1_000) as u16;
            for &slot in &slots {
                if rng.chance(odds) {
                    eligible.remove(slot);
                }
            }
            let compared = sorter.compare(&eligible);
            if let Some(found) = sorter.search(&eligible) {
                assert_eq!(Some(found), compared);
            }
            assert_eq!(sorter.first(&eligible), compared);
            if let Some(slot) = compared {
                let amount = rng.below(3);
                let text = format!("cpus:{amount}.5");
                let (more, _) = totals.scalars(&Resources::parse(&text).unwrap());
                sorter.charge(slot, &more, &totals);
            }
            if rng.chance(50) {
                let slot = slots[rng.below(200) as usize];
                sorter.set_active(slot, rng.chance(500));
            }
        }
    }
}
