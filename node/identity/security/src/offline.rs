//! A CA in a file, which provisions the nodes of a throwaway cluster on one machine without join tokens.
//!
//! Benchmarks and fault tests use it. The masters record each node when it first connects.

use std::path::{Path, PathBuf};

use prost::Message;
use shoal_api::{Incarnation, NodeId};
use shoal_disk::DataDirectory;
use shoal_disk::Minted;
use shoal_host::clock;
use shoal_host::entropy;
use shoal_host::failure::{Exit, Failure};
use shoal_host::roles::NodeRoles;
use shoal_ledger::records::{Records, Transaction};
use shoal_pki::founding::Founding;
use shoal_pki::{Authority, Bundle, ClusterKey, NodeIdentity, TrustStore};

const FILE: &str = "offline-ca";

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct Stored {
    #[prost(message, required, tag = "1")]
    authority: Authority,
    #[prost(string, tag = "2")]
    cluster_key: String,
    #[prost(message, required, tag = "3")]
    bundle: Bundle,
    #[prost(string, tag = "4")]
    admin_token: String,
    /// The cluster's first records, until a master has taken them.
    #[prost(message, optional, tag = "5")]
    seed: Option<Transaction>,
}

/// The CA, its key and an admin token.
#[derive(Clone)]
pub struct OfflineCa {
    file: PathBuf,
    stored: Stored,
}

impl std::fmt::Debug for OfflineCa {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "OfflineCa({})", self.file.display())
    }
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, format!("cannot provision TLS: {error}"), "")
}

impl OfflineCa {
    /// Opens the CA in an existing directory, or creates it there.
    ///
    /// # Errors
    /// Its file cannot be read or written.
    pub fn open(directory: &Path) -> Result<OfflineCa, Failure> {
        let file = directory.join(FILE);
        if file.exists() {
            let stored = Stored::decode(&std::fs::read(&file).map_err(failed)?[..]);
            let stored = stored.map_err(failed)?;
            return Ok(OfflineCa { file, stored });
        }
        let founding = Founding::new(false, clock::calendar()).map_err(failed)?;
        let mut records = Records::default();
        let is_applied = records.apply(founding.seed.clone());
        assert!(is_applied, "the seed is based on empty records");
        let key = &founding.cluster_key;
        let bundle = Bundle::of(&records, Incarnation::default(), key, Vec::new());
        let stored = Stored {
            bundle: bundle.map_err(failed)?,
            cluster_key: key.text().to_string(),
            admin_token: founding.admin_token.api_text(),
            authority: founding.authority,
            seed: Some(founding.seed),
        };
        let ca = OfflineCa { file, stored };
        ca.save().map(|()| ca)
    }

    /// The CA without its key.
    pub fn authority(&self) -> &Authority {
        &self.stored.bundle.authority
    }

    /// The admin token.
    pub fn admin_token(&self) -> &str {
        &self.stored.admin_token
    }

    /// Gives a node's data directory a trust store, unless it has one. The first master also gets the first records.
    ///
    /// # Errors
    /// The directory cannot be opened or written.
    pub fn provision(&mut self, data: &Path, roles: NodeRoles, host: &str) -> Result<(), Failure> {
        if TrustStore::exists(data) {
            return Ok(());
        }
        let node = DataDirectory::open(data, Minted::from_entropy(entropy::draw))
            .map_err(Failure::of_storage)?
            .identity()
            .node;
        self.issue(data, node, roles, &[host.to_owned()])?;
        if let Some(seed) = self.stored.seed.take_if(|_| roles.master) {
            TrustStore::write_seed(data, seed).map_err(failed)?;
            self.save()?;
        }
        Ok(())
    }

    /// Creates a trust store for a node id, in a directory that is created if necessary.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn issue(
        &self,
        data: &Path,
        node: NodeId,
        roles: NodeRoles,
        hosts: &[String],
    ) -> Result<TrustStore, Failure> {
        let Stored {
            authority, bundle, ..
        } = &self.stored;
        let key = ClusterKey::parse(&self.stored.cluster_key).map_err(failed)?;
        std::fs::create_dir_all(data).map_err(failed)?;
        let public_key = TrustStore::node_key(data).map_err(failed)?.public_key();
        let identity = NodeIdentity {
            domain: authority.domain.clone(),
            node,
            roles,
            site: None,
        };
        let certificate = authority.issue(&key, &identity, &public_key, hosts, clock::calendar());
        let key = roles.master.then_some(&key);
        TrustStore::create(data, certificate.map_err(failed)?, bundle.clone(), key).map_err(failed)
    }

    fn save(&self) -> Result<(), Failure> {
        shoal_disk::atomic_write_private(&self.file, &self.stored.encode_to_vec()).map_err(failed)
    }
}
