//! Tests of renewal, eviction and rotation, from the records of a master to the trust store of a node.

use shoal_api::{HostPort, Incarnation, NodeId, Timestamp};
use shoal_gossip_shell::keyring::Slot;
use shoal_host::roles::NodeRoles;
use shoal_ledger::records::{Records, Transaction};
use shoal_master_shell::records::AppliedRecords;
use shoal_pki::certificate::from_seconds;
use shoal_pki::founding::Founding;
use shoal_pki::records::{GossipKeys, JoinTokenRecord, NodeRecord};
use shoal_pki::{Authority, ClusterKey, TrustStore};
use tempfile::TempDir;

use super::service::{Claim, revised};
use super::snapshot::{Snapshot, Subscriber};
use super::wire::{Update, Verdict};
use super::{Local, Standing, keyring};
use crate::eviction::{self, EvictionError, Voters};
use crate::rotation;

fn day(number: i64) -> Timestamp {
    from_seconds(1_900_000_000 + number * 86_400)
}

#[derive(Clone)]
struct Ledger {
    applied: AppliedRecords,
    key: ClusterKey,
}

struct Node {
    local: Local,
    _data: TempDir,
}

impl Node {
    fn subscriber(&self) -> Subscriber {
        Subscriber {
            certificate: self.local.trust().current().info.clone(),
            hosts: self.local.hosts().to_vec(),
            sent: None,
        }
    }

    fn expires(&self) -> Timestamp {
        self.local.trust().current().info.expires
    }

    fn gossip_keys(&self) -> Vec<Slot> {
        keyring::of(&self.local.trust().current().bundle).0
    }
}

impl Ledger {
    fn new(permissive: bool) -> Ledger {
        let founding = Founding::new(permissive, day(0)).unwrap();
        let mut applied = AppliedRecords::default();
        assert!(applied.records.apply(founding.seed));
        let key = founding.cluster_key;
        Ledger { applied, key }
    }

    fn change<T>(
        &mut self,
        change: impl FnOnce(&Records, &mut Transaction, &ClusterKey) -> T,
    ) -> T {
        let mut transaction = Transaction::new(&self.applied.records);
        let result = change(&self.applied.records, &mut transaction, &self.key);
        assert!(self.applied.records.apply(transaction));
        result
    }

    fn snapshot(&self) -> Snapshot {
        let masters = [HostPort::new("10.0.0.1", 7947)];
        Snapshot::new(&self.applied, &masters, &self.key, None).unwrap()
    }

    /// Enrolls node `nNUMBER` at 10.0.0.NUMBER on day 0.
    fn join(&mut self, number: u8, roles: &str) -> Node {
        let (data, node) = (TempDir::new().unwrap(), NodeId(number.into()));
        let record = NodeRecord {
            name: format!("n{number}"),
            roles: NodeRoles::from_tag(roles).bits(),
            public_key: TrustStore::node_key(data.path()).unwrap().public_key(),
            hosts: vec![format!("10.0.0.{number}")],
            ..NodeRecord::default()
        };
        self.change(|_, transaction, _| transaction.put(&node.to_string(), &record));
        let Snapshot {
            authority, bundle, ..
        } = self.snapshot();
        let (identity, key) = (record.identity(&authority.domain, node), &self.key);
        let issued = authority.issue(key, &identity, &record.public_key, &record.hosts, day(0));
        let trust = TrustStore::create(data.path(), issued.unwrap(), bundle, Some(key));
        let local = Local::new(trust.unwrap(), record.hosts);
        Node { local, _data: data }
    }

    fn update(&self, node: &mut Subscriber, now: Timestamp) -> Update {
        let snapshot = self.snapshot();
        snapshot.update(node, Verdict::Current, &self.key, now)
    }

    async fn sync(&self, node: &Node, now: Timestamp) -> Verdict {
        let update = self.update(&mut node.subscriber(), now);
        node.local.install(update).await
    }

    fn evict(&mut self, name: &str, voters: &[(u8, bool)]) -> Result<String, EvictionError> {
        let voter = |(number, alive): &(u8, bool)| (Some(NodeId((*number).into())), *alive);
        let voters = Voters(voters.iter().map(voter).collect());
        self.change(|records, transaction, key| {
            eviction::request(name, &voters, (records, transaction), key, day(1))
        })
    }

    fn next_stage(&mut self) {
        self.change(|records, transaction, key| {
            let keys = rotation::next_stage(rotation::gossip_keys(records), key);
            transaction.put(GossipKeys::NAME, &keys);
        });
    }

    fn rotate_all(&mut self) {
        self.change(|records, transaction, key| {
            rotation::rotate_gossip_key(records, transaction, key);
            rotation::rotate_ca(records, transaction, key, day(1)).unwrap();
        });
        let generation = self.generation();
        let retired = self.change(|records, transaction, _| {
            rotation::retire_before(generation, records, transaction)
        });
        retired.unwrap();
        self.next_stage();
        self.next_stage();
    }

    fn generation(&self) -> u32 {
        let authority = Authority::of(&self.applied.records).unwrap();
        authority.current().unwrap().generation
    }
}

#[tokio::test]
async fn a_certificate_is_renewed_after_a_third_of_its_life_and_after_expiry() {
    let mut ledger = Ledger::new(false);
    let node = ledger.join(5, "agent");
    for (now, expires) in [(29, 90), (30, 120), (31, 120), (500, 590)] {
        ledger.sync(&node, day(now)).await;
        assert_eq!(node.expires(), day(expires), "on day {now}");
    }
}

#[tokio::test]
async fn a_master_whose_clock_is_behind_issues_no_expired_certificate() {
    let mut ledger = Ledger::new(false);
    let node = ledger.join(5, "agent");
    ledger.rotate_all();
    ledger.sync(&node, day(-4000)).await;
    assert!(node.local.trust().current().info.issuer.ends_with(" 2"));
    assert_eq!(node.expires(), day(90));
}

#[tokio::test]
async fn a_node_catches_up_on_many_rotations_and_a_lagging_master_cannot_undo_that() {
    let mut ledger = Ledger::new(false);
    let node = ledger.join(5, "member");
    let (lagging, first_key) = (ledger.clone(), node.gossip_keys());
    ledger.change(|_, transaction, _| transaction.put("t", &JoinTokenRecord::default()));
    (0..12).for_each(|_| ledger.rotate_all());
    assert_eq!(ledger.applied.records.list::<JoinTokenRecord>().count(), 0);
    ledger.sync(&node, day(2)).await;
    let (state, key) = (node.local.trust().current(), node.gossip_keys());
    assert!(state.info.issuer.ends_with(" 13"));
    assert!(key.len() == 1 && key != first_key);

    lagging.sync(&node, day(80)).await;
    assert_eq!(node.local.trust().current().certificate, state.certificate);
    assert_eq!(node.gossip_keys(), key);
}

#[test]
fn a_node_without_a_record_can_be_evicted_by_its_id() {
    let mut ledger = Ledger::new(false);
    let id = ledger.evict(&NodeId(9).to_string(), &[]).unwrap();
    let record = ledger.applied.records.get::<NodeRecord>(&id);
    assert!(record.unwrap().evicted.is_some());
}

#[tokio::test]
async fn a_restore_replaces_a_newer_bundle_and_records_a_later_node_again() {
    let mut ledger = Ledger::new(false);
    let mut restored = ledger.clone();
    restored.applied.incarnation = Incarnation(7);
    let node = ledger.join(5, "agent");
    assert_eq!(restored.sync(&node, day(1)).await, Verdict::Unknown);

    let Subscriber {
        certificate, hosts, ..
    } = node.subscriber();
    let record_in = |ledger: &Ledger, is_verified| {
        let claim = Claim {
            certificate: &certificate,
            is_verified,
            name: None,
            hosts: &hosts,
        };
        revised(&ledger.snapshot(), &ledger.applied.records, &claim)
    };
    assert_eq!(record_in(&restored, false), None);
    let mut rotated = restored.clone();
    rotated.rotate_all();
    assert_eq!(record_in(&rotated, true), None);
    let record = record_in(&restored, true).unwrap();
    assert_eq!(record.roles, NodeRoles::from_tag("agent").bits());
    restored.change(|_, transaction, _| transaction.put(&NodeId(5).to_string(), &record));

    let key = node.gossip_keys();
    ledger.change(rotation::rotate_gossip_key);
    ledger.sync(&node, day(1)).await;
    assert_ne!(node.gossip_keys(), key);
    assert_eq!(restored.sync(&node, day(1)).await, Verdict::Current);
    assert_eq!(ledger.sync(&node, day(1)).await, Verdict::Stale);
    assert_eq!(node.gossip_keys(), key);
}

#[tokio::test]
async fn an_agent_gets_its_new_addresses_but_none_of_a_master() {
    let mut ledger = Ledger::new(false);
    let (_master, node) = (ledger.join(2, "master"), ledger.join(5, "agent"));
    let wanted = ["10.0.0.1", "::ffff:10.0.0.2", "10.9.9.9", "Edge", "*.bad"];
    let mut subscriber = node.subscriber();
    subscriber.hosts = wanted.map(str::to_owned).to_vec();
    let update = ledger.update(&mut subscriber, day(1));
    node.local.install(update).await;
    assert_eq!(
        node.local.trust().current().info.hosts,
        ["10.9.9.9", "edge"]
    );
    let heartbeat = ledger.update(&mut subscriber, day(1));
    assert_eq!((heartbeat.bundle, heartbeat.certificate), (None, None));
}

#[tokio::test]
async fn an_evicted_node_and_a_certificate_for_another_key_get_nothing() {
    let mut ledger = Ledger::new(false);
    let (node, other) = (ledger.join(5, "agent"), ledger.join(6, "agent"));
    let mut impostor = node.subscriber();
    impostor.certificate.identity.node = NodeId(6);
    let refused = ledger.update(&mut impostor, day(50));
    assert_eq!(refused, ledger.snapshot().bare(Verdict::Unknown));

    assert_eq!(ledger.evict("n5", &[]).unwrap(), NodeId(5).to_string());
    let refused = ledger.update(&mut node.subscriber(), day(50));
    assert_eq!(refused, ledger.snapshot().bare(Verdict::Evicted));
    node.local.install(refused).await;
    assert_eq!(node.local.standing(), Standing::Evicted);

    ledger.next_stage();
    ledger.next_stage();
    ledger.evict("n5", &[]).unwrap();
    ledger.sync(&other, day(1)).await;
    assert!(other.local.trust().current().bundle.is_evicted(NodeId(5)));
    assert!(other.gossip_keys().len() == 1 && other.gossip_keys() != node.gossip_keys());
    assert_eq!(ledger.generation(), 1);
}

#[test]
fn a_master_is_evicted_only_if_the_quorum_survives_and_keys_change_only_afterwards() {
    let mut ledger = Ledger::new(false);
    let _masters = [1, 2, 3].map(|number| ledger.join(number, "master"));
    let is_refused = |result| matches!(result, Err(EvictionError::Quorum { .. }));
    assert!(is_refused(ledger.evict("n1", &[(1, true)])));
    let one_down = [(1, true), (2, true), (3, false)];
    assert!(is_refused(ledger.evict("n2", &one_down)));
    let id = ledger.evict("n3", &one_down).unwrap();
    ledger.evict("n2", &one_down).unwrap();
    assert!(is_refused(ledger.evict("n1", &one_down)));
    let keys = |ledger: &Ledger| {
        (
            ledger.generation(),
            ledger.snapshot().bundle.gossip_keys.len(),
        )
    };
    assert_eq!(keys(&ledger), (1, 1));

    let revoked = ledger.change(|records, transaction, key| {
        eviction::revoke(&id, records, transaction, key, day(1))
    });
    revoked.unwrap();
    assert_eq!(keys(&ledger), (2, 2));
    assert_eq!(ledger.snapshot().evicting, [NodeId(2).to_string()]);
}

#[tokio::test]
async fn a_migration_prescribes_gossip_keys_only_once_it_is_enforced() {
    let mut ledger = Ledger::new(true);
    let node = ledger.join(5, "agent");
    assert_eq!(node.gossip_keys(), []);
    let refused = ledger.evict("n5", &[]);
    assert!(matches!(refused, Err(EvictionError::Permissive)));
    ledger.change(rotation::enforce).unwrap();
    ledger.sync(&node, day(1)).await;
    let [Slot::Configured, fresh] = &node.gossip_keys()[..] else {
        panic!("{:?}", node.gossip_keys());
    };
    ledger.next_stage();
    ledger.next_stage();
    ledger.change(rotation::enforce).unwrap();
    ledger.sync(&node, day(1)).await;
    assert_eq!(node.gossip_keys(), std::slice::from_ref(fresh));
}
