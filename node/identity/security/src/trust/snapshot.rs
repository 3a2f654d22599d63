//! One master's view of the records, and the updates that it derives for a node.

use std::collections::BTreeSet;

use shoal_api::{HostPort, Timestamp};
use shoal_host::roles::NodeRoles;
use shoal_ledger::records::Records;
use shoal_master_shell::records::AppliedRecords;
use shoal_pki::limits::CERTIFICATE_HOSTS;
use shoal_pki::records::NodeRecord;
use shoal_pki::{Authority, Bundle, CertificateInfo, ClusterKey, PkiError};

use super::wire::{Update, Verdict};
use super::{local, renewal};
use crate::limits;

/// The records at one revision, with what all connections need of them.
#[derive(Debug)]
pub struct Snapshot {
    /// The records.
    pub records: Records,
    /// The CAs, with the sealed key.
    pub authority: Authority,
    /// The bundle.
    pub bundle: Bundle,
    /// The ids of the masters whose eviction has started.
    pub evicting: Vec<String>,
    /// Rises whenever the contents of the bundle change.
    edition: u64,
    /// The canonical hosts of all masters.
    reserved: BTreeSet<String>,
}

/// A node, as far as one master has served it.
#[derive(Debug)]
pub struct Subscriber {
    /// The certificate that it presented, or the last one issued to it.
    pub certificate: CertificateInfo,
    /// The hosts that it wants.
    pub hosts: Vec<String>,
    /// The edition of the last bundle sent to it, and whether the master was current then.
    pub sent: Option<(u64, Verdict)>,
}

impl Snapshot {
    /// Builds the snapshot that follows `previous`. `masters` are peer addresses.
    pub fn new(
        applied: &AppliedRecords,
        masters: &[HostPort],
        key: &ClusterKey,
        previous: Option<&Snapshot>,
    ) -> Result<Snapshot, PkiError> {
        let records = applied.records.clone();
        let addresses = masters.iter().map(ToString::to_string).collect();
        let bundle = Bundle::of(&records, applied.incarnation, key, addresses)?;
        let hosts = masters.iter().map(|peer| renewal::canonical(&peer.host));
        let (mut reserved, mut evicting) = (hosts.collect::<BTreeSet<_>>(), Vec::new());
        for (id, node) in records.list::<NodeRecord>() {
            if NodeRoles::from_bits(node.roles).master && node.evicted.is_none() {
                reserved.extend(node.hosts.iter().map(|host| renewal::canonical(host)));
                evicting.extend(node.evicting.then(|| id.to_owned()));
            }
        }
        let edition = previous.map_or(0, |previous| {
            previous.edition + u64::from(!local::is_same(&bundle, &previous.bundle))
        });
        Ok(Snapshot {
            authority: Authority::of(&records)?,
            records,
            bundle,
            evicting,
            edition,
            reserved,
        })
    }

    /// Whether an earlier snapshot has the same bundle and the same pending evictions.
    pub fn is_equivalent(&self, other: &Snapshot) -> bool {
        self.edition == other.edition && self.evicting == other.evicting
    }

    /// The record of the node with this certificate.
    pub fn record(&self, certificate: &CertificateInfo) -> Option<NodeRecord> {
        self.records.get(&certificate.identity.node.to_string())
    }

    /// The wanted hosts that a node with these roles may have. With a master's name, an agent could pose as that
    /// master to HTTPS clients and collect their tokens.
    pub fn permitted(&self, roles: NodeRoles, wanted: &[String]) -> Vec<String> {
        let wanted = wanted.iter().take(CERTIFICATE_HOSTS);
        let wanted = wanted.filter(|host| host.len() <= limits::HOST_BYTES);
        let hosts = wanted.map(|host| renewal::canonical(host));
        let hosts = hosts.filter(|host| roles.master || !self.reserved.contains(host));
        hosts.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// An update without contents.
    pub fn bare(&self, verdict: Verdict) -> Update {
        Update {
            verdict: verdict.into(),
            incarnation: self.bundle.incarnation,
            revision: self.bundle.revision,
            ..Update::default()
        }
    }

    /// The next update for a node. The node's record and the bundle come from the same revision, so an evicted node
    /// never receives a key that was created with or after its revocation.
    pub fn update(
        &self,
        node: &mut Subscriber,
        verdict: Verdict,
        key: &ClusterKey,
        now: Timestamp,
    ) -> Update {
        let record = self.record(&node.certificate);
        let record = record.filter(|record| record.public_key == node.certificate.public_key);
        let Some(record) = record else {
            return self.bare(Verdict::Unknown);
        };
        if record.evicted.is_some() {
            return self.bare(Verdict::Evicted);
        }
        let sent = Some((self.edition, verdict));
        let is_sent = std::mem::replace(&mut node.sent, sent) == sent;
        Update {
            bundle: (!is_sent).then(|| self.bundle.clone()),
            certificate: self.renew(node, &record, key, now),
            evicting: record.evicting,
            ..self.bare(verdict)
        }
    }

    fn renew(
        &self,
        node: &mut Subscriber,
        record: &NodeRecord,
        key: &ClusterKey,
        now: Timestamp,
    ) -> Option<Vec<u8>> {
        let authority = &self.authority;
        let identity = record.identity(&authority.domain, node.certificate.identity.node);
        let hosts = self.permitted(identity.roles, &node.hosts);
        let now = renewal::due(authority, &node.certificate, &hosts, now)?;
        let issued = authority.issue(key, &identity, &record.public_key, &hosts, now);
        match issued.and_then(|der| Ok((CertificateInfo::parse(&der)?, der))) {
            Ok((info, der)) => {
                // Remember the requested hosts. The certificate omits a malformed host, and that
                // difference must not trigger another renewal.
                node.certificate = CertificateInfo { hosts, ..info };
                Some(der)
            }
            Err(error) => {
                tracing::error!(node = record.name, %error, "cannot renew a certificate");
                None
            }
        }
    }
}
