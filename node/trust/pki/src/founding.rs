//! Provisions the first master of a new or restored cluster, before its ledger runs.

use std::path::Path;

use shoal_api::{Incarnation, NodeId, Timestamp};
use shoal_ledger::records::{Records, Transaction};

use crate::authority::Authority;
use crate::bundle::Bundle;
use crate::certificate::to_seconds;
use crate::cluster_key::ClusterKey;
use crate::error::PkiError;
use crate::records::{ApiTokenRecord, GossipKeys, NodeRecord};
use crate::store::TrustStore;
use crate::token::Token;

/// A cluster's keys and first records, in memory. Add join tokens to `seed`, then call [`Founding::write`].
#[derive(Debug)]
pub struct Founding {
    /// The cluster key, which is also the recovery key.
    pub cluster_key: ClusterKey,
    /// The CA.
    pub authority: Authority,
    /// The token for `admin.toml`.
    pub admin_token: Token,
    /// The records that the master commits when it starts.
    pub seed: Transaction,
    /// The records and the incarnation that the ledger has before that.
    base: (Records, Incarnation),
    now: Timestamp,
}

impl Founding {
    /// A new CA, gossip key and admin token. `permissive` is for the migration of a running cluster.
    ///
    /// # Errors
    /// The CA cannot be created.
    pub fn new(permissive: bool, now: Timestamp) -> Result<Founding, PkiError> {
        let cluster_key = ClusterKey::generate();
        let mut authority = Authority::create(&cluster_key, now)?;
        authority.permissive = permissive;
        let gossip = GossipKeys {
            sealed: vec![GossipKeys::generate(&cluster_key)],
            ..GossipKeys::default()
        };
        let mut founding = Founding::on(Default::default(), cluster_key, authority, "admin", now);
        founding.seed.put(Authority::NAME, &founding.authority);
        founding.seed.put(GossipKeys::NAME, &gossip);
        Ok(founding)
    }

    /// Continues from the records of a backup, with a new admin token of that name.
    ///
    /// # Errors
    /// The backup has no CA, or the key is not its recovery key.
    pub fn restored(
        base: (Records, Incarnation),
        cluster_key: ClusterKey,
        admin: &str,
        now: Timestamp,
    ) -> Result<Founding, PkiError> {
        let authority = Authority::of(&base.0)?;
        // Fails if the key does not open the gossip keys.
        Bundle::of(&base.0, base.1, &cluster_key, Vec::new())?;
        Ok(Founding::on(base, cluster_key, authority, admin, now))
    }

    fn on(
        base: (Records, Incarnation),
        cluster_key: ClusterKey,
        authority: Authority,
        admin: &str,
        now: Timestamp,
    ) -> Founding {
        let (admin_token, mut seed) = (Token::generate(), Transaction::new(&base.0));
        let record = ApiTokenRecord::admin(&admin_token, admin, now);
        seed.put(admin_token.id(), &record);
        Founding {
            cluster_key,
            authority,
            admin_token,
            seed,
            base,
            now,
        }
    }

    /// Writes the master's trust store and the seed into an existing data directory. `record` gives its name, roles,
    /// site and hosts, and `peer` is its advertised peer address.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write(
        &self,
        data: &Path,
        node: NodeId,
        mut record: NodeRecord,
        peer: String,
    ) -> Result<TrustStore, PkiError> {
        let (authority, key) = (&self.authority, &self.cluster_key);
        record.public_key = TrustStore::node_key(data)?.public_key();
        record.joined = to_seconds(self.now);
        let identity = record.identity(&authority.domain, node);
        let certificate =
            authority.issue(key, &identity, &record.public_key, &record.hosts, self.now)?;
        let mut seed = self.seed.clone();
        seed.put(&node.to_string(), &record);
        let (mut records, incarnation) = self.base.clone();
        let is_applied = records.apply(seed.clone());
        assert!(is_applied, "the seed is based on these records");
        let bundle = Bundle::of(&records, incarnation, key, vec![peer])?;
        TrustStore::write_seed(data, seed)?;
        TrustStore::create(data, certificate, bundle, Some(key))
    }
}
