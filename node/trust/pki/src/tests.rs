//! Tests of sealing, issuing and the trust store.

use std::os::unix::fs::PermissionsExt;

use shoal_api::NodeId;
use shoal_host::roles::NodeRoles;

use crate::certificate::{from_seconds, master_name, to_seconds};
use crate::founding::Founding;
use crate::records::NodeRecord;
use crate::token::Token;
use crate::{Authority, CertificateInfo, ClusterKey, NodeIdentity, NodeKey, TrustStore};

const NOW: i64 = 1_800_000_000;

#[test]
fn a_sealed_value_opens_only_unmodified_with_its_key_and_context() {
    let key = ClusterKey::generate();
    let sealed = key.seal("/shop/db 1", b"hunter2");
    let reread = ClusterKey::parse(&format!("# note\r\n\r\n {}\r\n", *key.text())).unwrap();
    assert_eq!(&reread.open("/shop/db 1", &sealed).unwrap()[..], b"hunter2");
    assert!(key.open("/shop/db 2", &sealed).is_err());
    assert!(ClusterKey::generate().open("/shop/db 1", &sealed).is_err());
    for at in 0..sealed.len() {
        let mut modified = sealed.clone();
        modified[at] ^= 1;
        assert!(key.open("/shop/db 1", &modified).is_err());
        assert!(key.open("/shop/db 1", &sealed[..at]).is_err());
    }
}

#[test]
fn a_certificate_carries_the_identity_and_no_reserved_name() {
    let (key, now) = (ClusterKey::generate(), from_seconds(NOW));
    let mut authority = Authority::create(&key, now).unwrap();
    authority.rotate(&key, now).unwrap();
    let mut identity = NodeIdentity {
        domain: authority.domain.clone(),
        node: NodeId(7),
        roles: NodeRoles::from_tag("agent"),
        site: Some("oslo-1".to_owned()),
    };
    let reserved = master_name(&authority.domain).to_uppercase();
    let hosts = ["10.0.0.7", "::1", "Edge-7", "*.example", &reserved].map(str::to_owned);
    let public_key = NodeKey::generate().unwrap().public_key();
    let issue = |identity: &NodeIdentity| authority.issue(&key, identity, &public_key, &hosts, now);
    let der = issue(&identity).unwrap();

    let info = CertificateInfo::parse(&der).unwrap();
    assert_eq!((&info.identity, &info.public_key), (&identity, &public_key));
    assert_eq!(info.hosts, ["10.0.0.7", "::1", "edge-7"]);
    assert!(!String::from_utf8_lossy(&der).contains("master."));
    assert_eq!(info.issuer, authority.name_of(2));
    assert_eq!(to_seconds(info.expires), NOW + 90 * 86_400);
    assert!(authority.cas[0].sealed_key.is_empty());

    identity.site = Some("a/site/b".to_owned());
    assert!(issue(&identity).is_err());
}

#[test]
fn a_founded_store_reopens_privately_and_ignores_an_older_bundle() {
    let data = tempfile::tempdir().unwrap();
    let founding = Founding::new(false, from_seconds(NOW)).unwrap();
    let record = NodeRecord {
        roles: NodeRoles::from_tag("master").bits(),
        ..NodeRecord::default()
    };
    let store = founding.write(data.path(), NodeId(1), record, "a:7947".to_owned());
    let store = store.unwrap();
    let first = store.current().bundle.clone();
    let admin = Token::parse_api(&founding.admin_token.api_text()).unwrap();
    assert!(admin.matches(&first.api_tokens[0].hash));
    assert!(!admin.matches(&[]) && !Token::generate().matches(&admin.hash()));
    assert!(first.authority.cas[0].sealed_key.is_empty());

    let mut second = first.clone();
    second.revision += 1;
    second.api_tokens.clear();
    store.update(None, Some(second.clone())).unwrap();
    store.update(None, Some(first)).unwrap();
    let reopened = TrustStore::open(data.path()).unwrap();
    assert_eq!(reopened.current().bundle, second);
    assert!(reopened.cluster_key().is_some() && reopened.seed().unwrap().is_some());
    for entry in std::fs::read_dir(data.path().join("tls")).unwrap() {
        let mode = entry.unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0);
    }
}
