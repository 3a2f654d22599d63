//! The member table. It extends SWIM's states with leaving and left, retains departed members, stores
//! metadata, and hashes the rows for state sync.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut;
use foca::State;
use shoal_api::member::{Member, MemberEvent, MemberStatus, Tags};
use shoal_api::{Instant, Name, NodeId, Prng};

use crate::coordinates::Coordinate;
use crate::limits;
use crate::runtime::Runtime;
use crate::wire::{Entry, Identity, Life, Meta, kind, proto};

/// A pending fetch of a member's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fetch {
    /// The advertised version, or 1 for a new generation.
    pub version: u64,
    pub due: Instant,
    pub tries: u32,
    /// The address that advertised the version.
    pub source: Option<SocketAddr>,
}

/// One member.
///
/// Invariants: version 0 means that this generation's metadata is unknown, and the tags are then empty; a
/// pending fetch is for a higher version; the status is up exactly when SWIM's state is.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// Copy-on-write, so that the thousands of tables in a simulation share one allocation.
    member: Arc<Member>,
    /// The only field of the identity that `member` lacks.
    renewal: u32,
    pub incarnation: u16,
    pub state: State,
    /// This generation has announced that it leaves.
    pub leaving: bool,
    /// When this node observed the latest change of status.
    since: Instant,
    /// The version of the stored metadata.
    pub version: u64,
    /// The member failed while this node was isolated, so its death is not gossiped.
    pub death_suppressed: bool,
    /// An operator has removed this departed identity.
    pub removed: bool,
    /// The member is known to have been up for [`limits::SHORT_LIFETIME`].
    long_lived: bool,
    /// The member has answered this node or a witness, or has refuted a suspicion.
    pub verified: bool,
    extra: Option<Box<Extra>>,
}

// Tables of thousands of rows are scanned periodically, and a simulation has thousands of tables.
const _: () = assert!(size_of::<Row>() <= 48);

/// Fields that few rows use, boxed to keep the other rows small.
#[derive(Clone, Debug, Default, PartialEq)]
struct Extra {
    /// How long the member had its status before this node learned of it.
    prior_age: Duration,
    fetch: Option<Fetch>,
    /// When it was last notified that it is considered dead.
    death_notified: Option<Instant>,
    /// From its latest ack.
    coordinate: Option<Coordinate>,
}

impl Row {
    fn new(now: Instant, identity: Identity, incarnation: u16, state: State) -> Row {
        let mut row = Row {
            member: Arc::new(Member {
                id: identity.node,
                generation: identity.generation,
                name: None,
                gossip: identity.address(),
                status: MemberStatus::Alive,
                tags: Tags::new(),
            }),
            renewal: identity.renewal,
            incarnation,
            state,
            leaving: false,
            since: now,
            version: 0,
            death_suppressed: false,
            removed: false,
            long_lived: false,
            verified: false,
            extra: None,
        };
        let status = row.status_of(state);
        row.member_mut().status = status;
        row
    }

    pub fn identity(&self) -> Identity {
        Identity {
            node: self.member.id,
            generation: self.member.generation,
            renewal: self.renewal,
            endpoint: self.member.gossip.into(),
        }
    }

    pub fn set_identity(&mut self, identity: Identity) {
        assert_eq!(
            identity.node, self.member.id,
            "a row never changes its node"
        );
        self.renewal = identity.renewal;
        let known = (self.member.generation, self.member.gossip);
        if known != (identity.generation, identity.address()) {
            let member = self.member_mut();
            member.generation = identity.generation;
            member.gossip = identity.address();
        }
    }

    pub fn member(&self) -> &Member {
        &self.member
    }

    pub fn member_mut(&mut self) -> &mut Member {
        Arc::make_mut(&mut self.member)
    }

    fn extra_mut(&mut self) -> &mut Extra {
        self.extra.get_or_insert_default()
    }

    pub fn fetch(&self) -> Option<&Fetch> {
        self.extra.as_ref()?.fetch.as_ref()
    }

    pub fn fetch_mut(&mut self) -> Option<&mut Fetch> {
        self.extra.as_mut()?.fetch.as_mut()
    }

    pub fn set_fetch(&mut self, fetch: Fetch) {
        self.extra_mut().fetch = Some(fetch);
    }

    pub fn cancel_fetch(&mut self) {
        if let Some(extra) = &mut self.extra {
            extra.fetch = None;
            if **extra == Extra::default() {
                self.extra = None;
            }
        }
    }

    pub fn coordinate(&self) -> Option<&Coordinate> {
        self.extra.as_ref()?.coordinate.as_ref()
    }

    pub fn set_coordinate(&mut self, coordinate: Coordinate) {
        self.extra_mut().coordinate = Some(coordinate);
    }

    /// Whether SWIM's state is alive or suspect.
    pub fn is_up(&self) -> bool {
        self.state != State::Down
    }

    /// Whether the member is not known to have been up for [`limits::SHORT_LIFETIME`].
    pub fn is_short_lived(&self) -> bool {
        !self.long_lived
    }

    /// Whether SWIM's state is suspect, even if the status is leaving.
    pub fn is_suspect(&self) -> bool {
        self.state == State::Suspect
    }

    pub fn life(&self) -> Life {
        Life {
            node: self.member.id,
            generation: self.member.generation,
            version: self.version,
        }
    }

    /// `None` until this generation's metadata has been fetched.
    pub fn meta(&self) -> Option<Meta> {
        let name = self.member.name.clone().filter(|_| self.version > 0)?;
        Some(Meta {
            life: self.life(),
            name,
            tags: self.member.tags.clone(),
        })
    }

    /// How long the member has had its status. That can predate the local clock, which starts with the
    /// process.
    pub fn age(&self, now: Instant) -> Duration {
        let before = self
            .extra
            .as_ref()
            .map_or(Duration::ZERO, |extra| extra.prior_age);
        now.since(self.since).saturating_add(before)
    }

    pub fn entry(&self, now: Instant) -> Entry {
        let gone = !self.is_up();
        Entry {
            identity: self.identity(),
            incarnation: self.incarnation,
            gone,
            leaving: self.leaving,
            removed: self.removed,
            brief: gone && self.is_short_lived(),
            age: if gone { self.age(now) } else { Duration::ZERO },
            meta: self.meta(),
        }
    }

    fn hash(&self) -> u32 {
        let mut bytes = [0; limits::IDENTITY_BYTES + 10];
        let mut rest = &mut bytes[..];
        self.identity().encode(&mut rest);
        rest.put_u8(u8::from(self.is_up()));
        rest.put_u8(u8::from(self.leaving) | u8::from(self.removed) << 1);
        rest.put_u64(self.version);
        let left = rest.len();
        crc32fast::hash(&bytes[..bytes.len() - left])
    }

    fn status_of(&self, state: State) -> MemberStatus {
        match (state, self.leaving) {
            (State::Alive, false) => MemberStatus::Alive,
            (State::Suspect, false) => MemberStatus::Suspect,
            (State::Alive | State::Suspect, true) => MemberStatus::Leaving,
            (State::Down, false) if !self.removed => MemberStatus::Failed,
            (State::Down, true | false) => MemberStatus::Left,
        }
    }

    fn set_status(&mut self, now: Instant, status: MemberStatus) {
        if self.member.status != status {
            let lived = is_up(self.member.status);
            self.long_lived |= lived && self.age(now) >= limits::SHORT_LIFETIME;
            self.member_mut().status = status;
            self.since = now;
            if let Some(extra) = &mut self.extra {
                extra.prior_age = Duration::ZERO;
            }
        }
    }
}

fn is_up(status: MemberStatus) -> bool {
    match status {
        MemberStatus::Alive | MemberStatus::Suspect | MemberStatus::Leaving => true,
        MemberStatus::Left | MemberStatus::Failed => false,
    }
}

/// All members, this node among them. At most [`limits::MEMBERS`].
#[derive(Debug)]
pub(crate) struct Table {
    me: NodeId,
    rows: BTreeMap<NodeId, Row>,
    /// The other members that are up, sorted.
    living: Vec<NodeId>,
    /// Tombstones of the identities that an operator has pruned, with their incarnations, oldest first.
    /// They keep stale gossip from restoring a member. At most [`limits::PRUNED`].
    pruned: VecDeque<(Identity, u16)>,
}

impl Table {
    pub fn new(now: Instant, identity: Identity, name: Name, tags: Tags) -> Table {
        let mut row = Row::new(now, identity, 0, State::Alive);
        row.version = 1;
        let member = row.member_mut();
        member.name = Some(name);
        member.tags = tags;
        Table {
            me: identity.node,
            rows: BTreeMap::from([(identity.node, row)]),
            living: Vec::new(),
            pruned: VecDeque::new(),
        }
    }

    pub fn get(&self, node: NodeId) -> Option<&Row> {
        self.rows.get(&node)
    }

    pub fn get_mut(&mut self, node: NodeId) -> Option<&mut Row> {
        self.rows.get_mut(&node)
    }

    pub fn me(&self) -> &Row {
        self.rows.get(&self.me).expect("the node knows itself")
    }

    pub fn me_mut(&mut self) -> &mut Row {
        self.rows.get_mut(&self.me).expect("the node knows itself")
    }

    /// This node's name.
    pub fn name(&self) -> &Name {
        (self.me().member.name.as_ref()).expect("the local row has a name")
    }

    /// The row of exactly this identity, if it is up.
    pub fn get_up(&self, identity: &Identity) -> Option<&Row> {
        (self.get(identity.node)).filter(|row| row.is_up() && row.identity() == *identity)
    }

    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.rows.values()
    }

    /// Includes this node and departed members.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// All rows except this node's.
    pub fn others(&self) -> impl Iterator<Item = &Row> {
        let others = self.rows.iter().filter(|(node, _)| **node != self.me);
        others.map(|(_, row)| row)
    }

    /// The number of other members that are up, plus one for this node. Timeouts scale with it.
    pub fn living(&self) -> usize {
        self.living.len() + 1
    }

    /// Whether another member is up.
    pub fn is_joined(&self) -> bool {
        !self.living.is_empty()
    }

    /// Whether a member of that id is in the table or would fit.
    pub fn fits(&self, node: NodeId) -> bool {
        self.rows.contains_key(&node) || self.rows.len() < limits::MEMBERS
    }

    /// Like [`Table::fits`], but allows for evicting a departed member.
    pub fn fits_living(&self, node: NodeId) -> bool {
        self.fits(node) || self.has_departed()
    }

    /// Whether another member has departed.
    pub fn has_departed(&self) -> bool {
        self.living.len() + 1 < self.rows.len()
    }

    /// The departed member to evict first: short-lived ones before others, then the longest departed.
    pub fn eviction_candidate(&self, now: Instant) -> Option<Identity> {
        let gone = self.others().filter(|row| !row.is_up());
        let first = gone.max_by_key(|row| (row.is_short_lived(), row.age(now)));
        first.map(Row::identity)
    }

    /// A live member with this name, other than `except`.
    pub fn holder_of(&self, name: &Name, except: NodeId) -> Option<NodeId> {
        self.rows
            .values()
            .find(|row| {
                row.is_up() && row.member.id != except && row.member.name.as_ref() == Some(name)
            })
            .map(|row| row.member.id)
    }

    /// Records SWIM's state of another member.
    pub fn observe(
        &mut self,
        now: Instant,
        identity: Identity,
        incarnation: u16,
        state: State,
    ) -> Option<MemberEvent> {
        assert_ne!(identity.node, self.me, "SWIM reports others only");
        let Some(row) = self.rows.get_mut(&identity.node) else {
            return Some(self.insert(now, identity, incarnation, state));
        };
        let before = Arc::clone(&row.member);
        let known = row.identity();
        let restarted = identity.generation > known.generation;
        if restarted {
            // Tags belong to a generation. The name stays until new metadata replaces it.
            row.leaving = false;
            row.version = 0;
            row.cancel_fetch();
            row.member_mut().tags = Tags::new();
        }
        row.death_suppressed &= known == identity && state == State::Down;
        row.removed &= known == identity && state == State::Down;
        row.set_identity(identity);
        row.incarnation = incarnation;
        row.state = state;
        let status = row.status_of(state);
        row.set_status(now, status);
        let member = Arc::clone(&row.member);
        self.index_living(identity.node, is_up(member.status));
        let joined = is_up(member.status) && (restarted || !is_up(before.status));
        if joined {
            Some(MemberEvent::Joined((*member).clone()))
        } else if before.status != member.status {
            Some(MemberEvent::StatusChanged((*member).clone()))
        } else if before != member {
            Some(MemberEvent::Updated((*member).clone()))
        } else {
            None
        }
    }

    fn insert(
        &mut self,
        now: Instant,
        identity: Identity,
        incarnation: u16,
        state: State,
    ) -> MemberEvent {
        let row = Row::new(now, identity, incarnation, state);
        let member = row.member().clone();
        let up = row.is_up();
        self.rows.insert(identity.node, row);
        if up {
            self.index_living(identity.node, true);
            MemberEvent::Joined(member)
        } else {
            MemberEvent::StatusChanged(member)
        }
    }

    /// Adds unknown live members in bulk, which packs the B-tree much more densely than single inserts.
    pub fn preload(&mut self, now: Instant, members: &[Arc<Member>]) {
        let rows = members.iter().map(|member| {
            let row = Row {
                member: Arc::clone(member),
                renewal: 0,
                incarnation: 0,
                state: State::Alive,
                leaving: false,
                since: now,
                version: 1,
                death_suppressed: false,
                removed: false,
                long_lived: false,
                verified: true,
                extra: None,
            };
            (member.id, row)
        });
        self.rows.append(&mut rows.collect());
        let up = self.others().filter(|row| row.is_up());
        self.living = up.map(|row| row.member.id).collect();
        self.living.shrink_to_fit();
    }

    /// Records an intent to leave. Returns `None` if it is known, or is for another generation.
    pub fn set_leaving(&mut self, now: Instant, life: Life) -> Option<MemberEvent> {
        let row = self.rows.get_mut(&life.node)?;
        if row.member.generation != life.generation || row.leaving {
            return None;
        }
        row.leaving = true;
        // A failed member becomes left, and keeps its time of departure.
        match row.member.status {
            MemberStatus::Alive | MemberStatus::Suspect => {
                row.set_status(now, MemberStatus::Leaving);
            }
            MemberStatus::Failed => row.member_mut().status = MemberStatus::Left,
            MemberStatus::Leaving | MemberStatus::Left => {}
        }
        Some(MemberEvent::StatusChanged(row.member().clone()))
    }

    /// Records an operator's removal of a departed identity. Returns an event if the status changes.
    pub fn set_removed(&mut self, identity: Identity) -> Option<MemberEvent> {
        let row = self.rows.get_mut(&identity.node)?;
        if row.is_up() || row.identity() != identity || row.removed {
            return None;
        }
        row.removed = true;
        let was = std::mem::replace(&mut row.member_mut().status, MemberStatus::Left);
        (was != MemberStatus::Left).then(|| MemberEvent::StatusChanged(row.member().clone()))
    }

    /// Adds a tombstone. Returns false if it exists.
    pub fn add_tombstone(&mut self, identity: Identity, incarnation: u16) -> bool {
        let mut known = self.pruned.iter_mut();
        if let Some((_, last)) = known.find(|(pruned, _)| *pruned == identity) {
            *last = incarnation.max(*last);
            return false;
        }
        self.pruned.push_back((identity, incarnation));
        if self.pruned.len() > limits::PRUNED {
            self.pruned.pop_front();
        }
        true
    }

    /// Whether exactly this identity has a tombstone.
    pub fn was_pruned(&self, identity: &Identity) -> bool {
        self.pruned.iter().any(|(pruned, _)| pruned == identity)
    }

    /// Whether a tombstone makes this update stale.
    pub fn is_tombstoned(&self, identity: &Identity, incarnation: u16, state: State) -> bool {
        let old = |last: u16| state == State::Down || incarnation <= last;
        (self.pruned.iter()).any(|(pruned, last)| pruned == identity && old(*last))
    }

    /// Removes the tombstone of an identity that has proved to be alive. Returns whether there was one.
    pub fn remove_tombstone(&mut self, identity: &Identity) -> bool {
        let before = self.pruned.len();
        self.pruned.retain(|(pruned, _)| pruned != identity);
        self.pruned.len() < before
    }

    pub fn mark_verified(&mut self, node: NodeId) {
        if let Some(row) = self.rows.get_mut(&node) {
            row.verified = true;
        }
    }

    /// Stores another member's metadata, if it is a newer version for the known generation.
    pub fn set_meta(&mut self, meta: &Meta) -> Option<MemberEvent> {
        let row = self.rows.get_mut(&meta.life.node)?;
        let is_newer = meta.life.generation == row.member.generation
            && meta.life.version > row.version
            && meta.life.node != self.me;
        if !is_newer {
            return None;
        }
        row.version = meta.life.version;
        if (row.fetch()).is_some_and(|fetch| fetch.version <= row.version) {
            row.cancel_fetch();
        }
        let member = row.member_mut();
        member.name = Some(meta.name.clone());
        member.tags = meta.tags.clone();
        Some(MemberEvent::Updated(member.clone()))
    }

    /// Inserts a departed member from a sync.
    pub fn insert_departed(&mut self, now: Instant, entry: &Entry) -> MemberEvent {
        assert!(entry.gone);
        let _event = self.insert(now, entry.identity, entry.incarnation, State::Down);
        let row = self.rows.get_mut(&entry.identity.node).expect("inserted");
        row.leaving = entry.leaving;
        row.removed = entry.removed;
        row.long_lived = !entry.brief;
        row.extra_mut().prior_age = entry.age;
        let status = row.status_of(State::Down);
        row.member_mut().status = status;
        MemberEvent::StatusChanged(row.member().clone())
    }

    /// Whether this identity is a suspect at exactly this incarnation.
    pub fn is_suspect_at(&self, identity: &Identity, incarnation: u16) -> bool {
        (self.get_up(identity))
            .is_some_and(|row| row.incarnation == incarnation && row.is_suspect())
    }

    /// Notifies a member that it is considered dead, so that it can refute. At most once per probe period.
    pub fn notify_dead(&mut self, rt: &mut Runtime, identity: Identity) {
        let Some(row) = self.get_mut(identity.node) else {
            return;
        };
        let notified = &mut row.extra_mut().death_notified;
        if notified.is_some_and(|at| rt.now.since(at) < rt.timing.probe_period) {
            return;
        }
        *notified = Some(rt.now);
        let incarnation = match row.identity() == identity {
            true => row.incarnation,
            false => 0,
        };
        let rumour = proto::Rumour {
            identity: identity.to_bytes(),
            incarnation: u32::from(incarnation),
            gone: true,
        };
        rt.send_message(identity.address(), kind::RUMOUR, &rumour);
    }

    /// Up to `count` distinct random members that are up, excluding this node.
    pub fn choose_up(&self, count: usize, rng: &mut Prng) -> Vec<Identity> {
        let count = count.min(self.living.len());
        let mut chosen: Vec<usize> = Vec::with_capacity(count);
        // Floyd's sampling algorithm.
        for last in self.living.len() - count..self.living.len() {
            let rank = rng.below(last as u64 + 1) as usize;
            chosen.push(if chosen.contains(&rank) { last } else { rank });
        }
        rng.shuffle(&mut chosen);
        let row = |rank: usize| &self.rows[&self.living[rank]];
        let identity = |rank: usize| row(rank).identity();
        chosen.into_iter().map(identity).collect()
    }

    fn index_living(&mut self, node: NodeId, up: bool) {
        match (self.living.binary_search(&node), up) {
            (Err(at), true) => self.living.insert(at, node),
            (Ok(at), false) => drop(self.living.remove(at)),
            (Ok(_), true) | (Err(_), false) => {}
        }
    }

    /// Stops the gossip of all current failures, because this node's own isolation may have caused them.
    pub fn suppress_deaths(&mut self) {
        if !self.has_departed() {
            return;
        }
        for row in self.rows.values_mut() {
            row.death_suppressed = row.member.status == MemberStatus::Failed;
        }
    }

    pub fn is_death_suppressed(&self, identity: &Identity) -> bool {
        self.rows
            .get(&identity.node)
            .is_some_and(|row| row.death_suppressed && row.identity() == *identity)
    }

    /// Removes a departed member.
    pub fn remove(&mut self, node: NodeId) -> Option<Identity> {
        assert!(self.rows.get(&node).is_none_or(|row| !row.is_up()));
        self.rows.remove(&node).map(|row| row.identity())
    }

    /// The bucket of a node: six bits of a hash of its id.
    pub fn bucket(node: NodeId) -> usize {
        (crc32fast::hash(&node.0.to_be_bytes()) >> 26) as usize
    }

    /// A hash per bucket over everything that nodes should agree on.
    pub fn digest(&self) -> Vec<u32> {
        let mut buckets = vec![0_u32; limits::SYNC_BUCKETS];
        for row in self.rows.values() {
            let bucket = &mut buckets[Table::bucket(row.member.id)];
            *bucket = bucket.wrapping_add(row.hash());
        }
        buckets
    }

    /// Checks the invariants of each [`Row`], and the counts.
    pub fn assert_invariants(&self) {
        let mut up = 0;
        for (node, row) in &self.rows {
            assert_eq!(row.member.id, *node);
            assert_eq!(row.is_up(), is_up(row.member.status));
            assert!(row.version > 0 || row.member.tags.is_empty());
            assert!((row.fetch()).is_none_or(|fetch| fetch.version > row.version));
            up += usize::from(row.is_up() && *node != self.me);
        }
        assert_eq!(up, self.living.len());
        assert!(self.rows.len() <= limits::MEMBERS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::identity::tests::identity;

    const NOW: Instant = Instant::from_nanos(5);

    fn table() -> Table {
        let me = identity(1, 1, 0, "10.0.0.1:1");
        Table::new(NOW, me, Name::new("me").expect("a name"), Tags::new())
    }

    fn status(table: &Table) -> MemberStatus {
        table.get(NodeId(2)).expect("known").member.status
    }

    #[test]
    fn a_leave_notice_distinguishes_left_from_failed() {
        let two = identity(2, 1, 0, "10.0.0.2:1");
        let life = Life {
            node: two.node,
            generation: two.generation,
            version: 0,
        };
        let mut table = table();
        assert_eq!(table.set_leaving(NOW, life), None);
        table.observe(NOW, two, 0, State::Alive);
        table.observe(NOW, two, 0, State::Down);
        assert_eq!(status(&table), MemberStatus::Failed);
        table.set_leaving(NOW, life);
        assert_eq!(status(&table), MemberStatus::Left);
        let restarted = identity(2, 2, 0, "10.0.0.2:1");
        let event = table.observe(NOW, restarted, 0, State::Alive);
        assert!(matches!(event, Some(MemberEvent::Joined(_))));
        assert_eq!(table.set_leaving(NOW, life), None);
        assert_eq!(status(&table), MemberStatus::Alive);
        table.assert_invariants();
    }

    #[test]
    fn short_lived_members_are_evicted_first() {
        let mut table = table();
        let two = identity(2, 1, 0, "10.0.0.2:1");
        let three = identity(3, 1, 0, "10.0.0.3:1");
        table.observe(NOW, two, 0, State::Alive);
        let later = NOW + limits::SHORT_LIFETIME;
        table.observe(later, two, 0, State::Down);
        table.observe(later, three, 0, State::Alive);
        let last = later + Duration::from_secs(1);
        table.observe(last, three, 0, State::Down);
        assert_eq!(table.eviction_candidate(last), Some(three));
        table.remove(three.node);
        assert_eq!(table.eviction_candidate(last), Some(two));
        table.assert_invariants();
    }

    #[test]
    fn a_higher_generation_clears_the_tags_and_keeps_the_name() {
        let two = identity(2, 1, 0, "10.0.0.2:1");
        let mut table = table();
        table.observe(NOW, two, 0, State::Alive);
        let meta = Meta {
            life: Life {
                node: two.node,
                generation: two.generation,
                version: 3,
            },
            name: Name::new("two").expect("a name"),
            tags: [("a".into(), "b".into())].into(),
        };
        assert!(table.set_meta(&meta).is_some());
        assert_eq!(table.set_meta(&meta), None, "a duplicate changes nothing");
        table.observe(NOW, identity(2, 2, 0, "10.0.0.2:1"), 0, State::Alive);
        let row = table.get(NodeId(2)).expect("known");
        assert_eq!(row.member.name.as_ref().map(Name::as_str), Some("two"));
        assert!(row.member.tags.is_empty() && row.version == 0);
        assert_eq!(table.set_meta(&meta), None, "a lower generation is refused");
        table.assert_invariants();
    }
}
