//! Opens a node's trust store, and repairs it or names the remedy if one of its files is lost.

use std::path::Path;

use shoal_api::Name;
use shoal_disk::{DataDirectory, DirectoryError};
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_master::incarnation;
use shoal_master_shell::records::AppliedRecords;
use shoal_pki::records::NodeRecord;
use shoal_pki::{Authority, Bundle, PkiError, StoreFile, TrustStore};
use tokio::sync::watch;

/// A node that is about to start with TLS.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    /// Its data directory.
    pub data: &'a Path,
    /// Its name.
    pub name: &'a Name,
    /// Whether it has the role master.
    pub is_master: bool,
}

impl Node<'_> {
    /// Opens the trust store. A master rebuilds a lost certificate and bundle from its ledger.
    ///
    /// # Errors
    /// The node has never joined a cluster, or it has lost a file. The hint is the remedy.
    pub fn open_trust(self) -> Result<TrustStore, Failure> {
        let data = self.data;
        if !data.join(shoal_pki::store::DIRECTORY).exists() {
            let error = format!(
                "tls is set, but the node in {} has no usable certificate",
                data.display()
            );
            let hint = "run `shoal cluster init` or `shoal cluster join` on this machine";
            return Err(Failure::new(Exit::Usage, error, hint));
        }
        match DataDirectory::look(data) {
            Ok(Some(_)) => {}
            Ok(None) | Err(DirectoryError::Damaged { .. }) => {
                let error = format!("{}/identity is missing or damaged", data.display());
                return Err(Failure::new(Exit::Usage, error, self.rejoin_as_new()));
            }
            Err(error) => return Err(Failure::of_storage(error)),
        }
        let trust = TrustStore::open(data).or_else(|error| match error {
            PkiError::Damaged {
                file: StoreFile::State,
                ..
            } if self.is_master => rebuild_state(data).ok_or(error),
            error => Err(error),
        });
        let trust = trust.map_err(|error| self.failure(&error))?;
        if let Err(error) = trust.refresh_files() {
            tracing::warn!(%error, "cannot save the trust store");
        }
        Ok(trust)
    }

    /// Returns once the ledger shows that this master's cluster key is wrong. It must then stop: it could neither store
    /// a readable secret nor learn that a token is revoked.
    pub async fn wrong_key(
        self,
        trust: &TrustStore,
        mut records: watch::Receiver<AppliedRecords>,
    ) -> Failure {
        let domain = trust.current().bundle.authority.domain.clone();
        let own = |applied: &AppliedRecords| {
            let authority = Authority::of(&applied.records).ok();
            authority.filter(|it| it.domain == domain)
        };
        let found = records.wait_for(|applied| own(applied).is_some()).await;
        let authority = found.ok().and_then(|applied| own(&applied));
        match authority.zip(trust.cluster_key()) {
            Some((authority, key)) if !authority.accepts(key) => {
                self.failure(&StoreFile::ClusterKey.damaged(self.data))
            }
            Some(_) | None => std::future::pending().await,
        }
    }

    fn failure(self, error: &PkiError) -> Failure {
        let PkiError::Damaged { file, path } = error else {
            return Failure::new(Exit::Usage, error.to_string(), "");
        };
        let hint = match file {
            StoreFile::NodeKey => self.rejoin_as_new(),
            StoreFile::ClusterKey => format!(
                "run `install -m 600 recovery.key {}` with the cluster's recovery key, and start the node; \
                 the same file of another master works too",
                path.display()
            ),
            StoreFile::State => {
                "run `shoal cluster join` with a new token; the node keeps its identity, its tasks \
                                 and its volumes"
                    .to_owned()
            }
        };
        Failure::new(Exit::Usage, error.to_string(), hint)
    }

    fn rejoin_as_new(self) -> String {
        let (data, name) = (self.data.display(), self.name);
        let rejoin = format!("`shoal reset {data}` and `shoal cluster join` with a new token");
        match self.is_master {
            true => format!(
                "if other masters have a quorum, run `shoal quorum remove {name}`, {rejoin}; otherwise move {data} away \
                 and restore a backup with `shoal cluster restore`"
            ),
            false => format!(
                "run `shoal gone --accept volumes_lost:{name} {name}`, {rejoin}; the reset moves the node's volumes aside, and deletes nothing"
            ),
        }
    }
}

/// Issues a master's own certificate from its ledger. `None` if the ledger or a key does not allow that.
fn rebuild_state(data: &Path) -> Option<TrustStore> {
    let directory = DataDirectory::hold(data).ok()?;
    let identity = directory.identity();
    let log = shoal_disk::recover(&directory.master()).ok()??;
    let state = incarnation::replay(&log, identity.raft).ok()?.state;
    let public_key = TrustStore::read_node_key(data).ok()?.public_key();
    let key = TrustStore::read_cluster_key(data).ok()?;
    let node = state.records.get::<NodeRecord>(&identity.node.to_string());
    let node = node.filter(|it| it.public_key == public_key && it.evicted.is_none())?;

    let authority = Authority::of(&state.records).ok()?;
    let subject = node.identity(&authority.domain, identity.node);
    let certificate = authority.issue(&key, &subject, &public_key, &node.hosts, clock::calendar());
    let masters = state.charter.masters().map(|it| it.peer.to_string());
    let bundle = Bundle::of(&state.records, state.incarnation(), &key, masters.collect()).ok()?;
    // The end of the log may not be committed, so any bundle from a running master replaces this one.
    let bundle = Bundle {
        revision: 0,
        ..bundle
    };
    let trust = TrustStore::create(data, certificate.ok()?, bundle, Some(&key)).ok()?;
    let file = StoreFile::State.path(data);
    tracing::warn!(file = %file.display(), "rebuilt a missing or damaged file from the ledger");
    Some(trust)
}
