//! The access table of the peer port: for each purpose, the role that may dial and what it must prove.
//! Only masters listen.

use shoal_auth::purpose::Purpose;
use shoal_host::roles::NodeRoles;

/// The role that a dialer needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dialer {
    Master,
    Agent,
    MasterOrAgent,
    Any,
}

/// What a dialer must prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// An unexpired certificate from a trusted CA. Nothing, in a cluster that does not enforce TLS.
    Certificate,
    /// The same, and TLS is required even during a migration. Only a development cluster is exempt.
    CertificateAlways,
    /// TLS with any certificate that the cluster has issued. The service checks the key and the eviction in the
    /// node's record.
    KnownKey,
    /// TLS without a certificate. The service checks a join token.
    JoinToken,
}

fn rule(purpose: Purpose) -> (Dialer, Proof) {
    match purpose {
        Purpose::Raft | Purpose::Forward | Purpose::Bootstrap => {
            (Dialer::Master, Proof::Certificate)
        }
        Purpose::Session
        | Purpose::Tunnel
        | Purpose::Routes
        | Purpose::Ingress
        | Purpose::Inventory
        | Purpose::Audit => (Dialer::Agent, Proof::Certificate),
        Purpose::Secrets => (Dialer::Agent, Proof::CertificateAlways),
        Purpose::Upgrade => (Dialer::MasterOrAgent, Proof::Certificate),
        Purpose::Trust => (Dialer::Any, Proof::KnownKey),
        Purpose::Enroll => (Dialer::Any, Proof::JoinToken),
    }
}

/// Whether nodes with these roles may have a connection for a purpose.
pub fn allows(purpose: Purpose, dialer: NodeRoles, listener: NodeRoles) -> bool {
    let has_role = match rule(purpose).0 {
        Dialer::Master => dialer.master,
        Dialer::Agent => dialer.agent,
        Dialer::MasterOrAgent => dialer.master || dialer.agent,
        Dialer::Any => true,
    };
    has_role && listener.master
}

/// What the dialer must prove for a purpose.
pub fn proof(purpose: Purpose) -> Proof {
    rule(purpose).1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The matrix in `tests::tls` is generated from the table, so this pins the table itself.
    #[test]
    fn each_role_opens_only_its_purposes() {
        let master = NodeRoles::from_bits(1);
        let open = |bits| {
            let all = Purpose::ALL.into_iter();
            let allowed = all.filter(|it| allows(*it, NodeRoles::from_bits(bits), master));
            allowed.map(Purpose::label).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(open(0), "enroll trust");
        assert_eq!(open(1), "raft forward bootstrap enroll trust upgrade");
        assert_eq!(
            open(2),
            "session tunnel enroll trust secrets routes ingress audit upgrade inventory"
        );
        for purpose in Purpose::ALL {
            let (both, agent) = (NodeRoles::from_bits(3), NodeRoles::from_bits(2));
            assert!(!allows(purpose, both, agent), "{purpose}");
        }
        let with = |wanted| -> Vec<Purpose> {
            let all = Purpose::ALL.into_iter();
            all.filter(|it| proof(*it) == wanted).collect()
        };
        assert_eq!(with(Proof::JoinToken), [Purpose::Enroll]);
        assert_eq!(with(Proof::KnownKey), [Purpose::Trust]);
        assert_eq!(with(Proof::CertificateAlways), [Purpose::Secrets]);
    }
}
