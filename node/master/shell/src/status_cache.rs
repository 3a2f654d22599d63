//! The latest status that the state machines have published. Handlers read it without sending a
//! request.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};

use shoal_api::agent::HostPort;
use shoal_api::member::Member;
use shoal_api::{Incarnation, Index, Timestamp};
use shoal_ledger::StateHash;
use shoal_ledger::records::Records;
use shoal_master::{Leadership, MasterInfo, State};
use shoal_quorum::Snapshot;
use tokio::sync::{broadcast, watch};

use crate::events::ring::Ring;

/// The records as one master has applied them.
#[derive(Clone, Debug, Default)]
pub struct AppliedRecords {
    /// The ledger's incarnation. A restore raises it, and can lower the revision.
    pub incarnation: Incarnation,
    /// The records.
    pub records: Records,
}

/// The node's status cache. The drivers write it. Each getter returns a consistent value, but two
/// calls may see different moments.
#[derive(Debug)]
pub struct StatusCache {
    http: HostPort,
    started: Timestamp,
    members: watch::Sender<Arc<[Member]>>,
    masters: RwLock<Arc<[MasterInfo]>>,
    leadership: RwLock<Option<Leadership>>,
    elected: RwLock<Option<Timestamp>>,
    events: Ring,
    snapshot_bytes: AtomicUsize,
    disk_full: watch::Sender<bool>,
    failing_controllers: watch::Sender<BTreeSet<&'static str>>,
    stalled_voters: watch::Sender<BTreeSet<shoal_api::RaftId>>,
    records: watch::Sender<AppliedRecords>,
    has_leader: watch::Sender<bool>,
    leading: watch::Sender<Option<shoal_api::Term>>,
    applied: watch::Sender<Index>,
    definitions: watch::Sender<StateHash>,
    kv: broadcast::Sender<Arc<shoal_kv::Applied>>,
}

impl StatusCache {
    /// Creates an empty cache for a node with this API address and start time.
    pub fn new(http: HostPort, started: Timestamp) -> StatusCache {
        StatusCache {
            http,
            started,
            members: watch::Sender::default(),
            masters: RwLock::default(),
            leadership: RwLock::default(),
            elected: RwLock::default(),
            events: Ring::default(),
            snapshot_bytes: AtomicUsize::new(0),
            disk_full: watch::Sender::new(false),
            failing_controllers: watch::Sender::default(),
            stalled_voters: watch::Sender::default(),
            records: watch::Sender::default(),
            has_leader: watch::Sender::new(false),
            leading: watch::Sender::new(None),
            applied: watch::Sender::new(Index(0)),
            definitions: watch::Sender::new(StateHash::EMPTY),
            kv: broadcast::Sender::new(crate::limits::KV_FEED),
        }
    }

    /// The size of this master's latest snapshot, as another master would receive it.
    pub fn snapshot_bytes(&self) -> usize {
        self.snapshot_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn measure_snapshot(&self, snapshot: Option<&Snapshot>) {
        if let Some(snapshot) = snapshot {
            let bytes = snapshot.chunks.iter().map(bytes::Bytes::len).sum();
            self.snapshot_bytes.store(bytes, Ordering::Relaxed);
        }
    }

    /// Whether the master on this node is waiting for disk space.
    pub fn is_disk_full(&self) -> bool {
        *self.disk_full.borrow()
    }

    /// Follows [`StatusCache::is_disk_full`].
    pub fn watch_disk_full(&self) -> watch::Receiver<bool> {
        self.disk_full.subscribe()
    }

    /// Sets [`StatusCache::is_disk_full`].
    pub fn set_disk_full(&self, is_full: bool) {
        self.disk_full.send_replace(is_full);
    }

    /// Follows the names of the controllers that have recently crashed on this node.
    pub fn watch_failing_controllers(&self) -> watch::Receiver<BTreeSet<&'static str>> {
        self.failing_controllers.subscribe()
    }

    pub(crate) fn controller_crashed(&self, name: &'static str) {
        self.failing_controllers
            .send_if_modified(|names| names.insert(name));
    }

    pub(crate) fn controller_recovered(&self, name: &'static str) {
        self.failing_controllers
            .send_if_modified(|names| names.remove(name));
    }

    /// Follows the live voters that store no log entries. Empty unless the master on this node leads.
    pub fn watch_stalled_voters(&self) -> watch::Receiver<BTreeSet<shoal_api::RaftId>> {
        self.stalled_voters.subscribe()
    }

    pub(crate) fn set_stalled_voters(&self, voters: BTreeSet<shoal_api::RaftId>) {
        if *self.stalled_voters.borrow() != voters {
            self.stalled_voters.send_replace(voters);
        }
    }

    /// Follows the records as the master on this node applies them. They can lag behind the leader's.
    pub fn watch_records(&self) -> watch::Receiver<AppliedRecords> {
        self.records.subscribe()
    }

    /// Publishes the records of a state, if they have changed.
    pub fn set_records(&self, state: &State) {
        let version = (state.incarnation(), state.records.revision());
        self.records.send_if_modified(|shown| {
            let is_changed = (shown.incarnation, shown.records.revision()) != version;
            if is_changed {
                (shown.incarnation, shown.records) = (version.0, state.records.clone());
            }
            is_changed
        });
    }

    /// Follows whether the master on this node knows a leader.
    pub fn watch_has_leader(&self) -> watch::Receiver<bool> {
        self.has_leader.subscribe()
    }

    /// The term in which the master on this node leads, if it does.
    pub(crate) fn watch_leading(&self) -> watch::Receiver<Option<shoal_api::Term>> {
        self.leading.subscribe()
    }

    /// Changes whenever the master on this node has applied entries.
    pub fn watch_applied(&self) -> watch::Receiver<Index> {
        self.applied.subscribe()
    }

    /// Changes whenever the master on this node has applied a change of a service's definition or a job's demands.
    pub fn watch_definitions(&self) -> watch::Receiver<StateHash> {
        self.definitions.subscribe()
    }

    /// Publishes the progress of the master on this node.
    pub fn set_applied(&self, index: Index, state: &State) {
        if self.applied.receiver_count() > 0 {
            publish(&self.applied, index);
        }
        publish(
            &self.definitions,
            state
                .services
                .definitions_hash()
                .with(state.jobs.demands_hash()),
        );
    }

    /// Follows the changes of the coordination store, as the master on this node applies them.
    pub fn watch_kv(&self) -> broadcast::Receiver<Arc<shoal_kv::Applied>> {
        self.kv.subscribe()
    }

    /// Publishes a change of the coordination store.
    pub fn publish_kv(&self, applied: Arc<shoal_kv::Applied>) {
        let _unwatched = self.kv.send(applied);
    }

    /// Recent events of the ledger, as the master on this node applied it.
    pub fn events(&self) -> &Ring {
        &self.events
    }

    /// The advertised address of this node's API.
    pub fn http(&self) -> HostPort {
        self.http.clone()
    }

    /// When this node started.
    pub fn started(&self) -> Timestamp {
        self.started
    }

    /// All members, in the gossip's order.
    pub fn members(&self) -> Arc<[Member]> {
        Arc::clone(&self.members.borrow())
    }

    /// Changes whenever gossip publishes its members.
    pub fn watch_members(&self) -> watch::Receiver<Arc<[Member]>> {
        self.members.subscribe()
    }

    /// Publishes the members.
    pub fn set_members(&self, members: Arc<[Member]>) {
        self.members.send_replace(members);
    }

    /// The masters that the ledger knows.
    pub fn masters(&self) -> Arc<[MasterInfo]> {
        Arc::clone(
            &self
                .masters
                .read()
                .expect("a writer of the board never panics"),
        )
    }

    /// Publishes the list of masters.
    pub fn set_masters(&self, masters: Arc<[MasterInfo]>) {
        *self
            .masters
            .write()
            .expect("a writer of the board never panics") = masters;
    }

    /// The leadership as the master on this node knows it. `None` on a node without a master.
    pub fn leadership(&self) -> Option<Leadership> {
        self.leadership
            .read()
            .expect("a writer of the board never panics")
            .clone()
    }

    /// When this master learned of the current leader. `None` while there is no leader.
    pub fn elected(&self) -> Option<Timestamp> {
        *self
            .elected
            .read()
            .expect("a writer of the board never panics")
    }

    /// Publishes the leadership.
    pub fn set_leadership(&self, leadership: Option<Leadership>) {
        let leader = |of: &Option<Leadership>| of.as_ref().and_then(|l| Some((l.leader?, l.term)));
        let now = leader(&leadership);
        let mut shown = self
            .leadership
            .write()
            .expect("a writer of the board never panics");
        if leader(&shown) != now {
            *self
                .elected
                .write()
                .expect("a writer of the board never panics") =
                now.map(|_| shoal_host::clock::calendar());
        }
        let term = leadership
            .as_ref()
            .filter(|it| it.leading)
            .map(|it| it.term);
        *shown = leadership;
        publish(&self.leading, term);
        publish(&self.has_leader, now.is_some());
    }
}

/// Wakes the receivers only if the value is new.
fn publish<T: Copy + PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|shown| std::mem::replace(shown, value) != value);
}
