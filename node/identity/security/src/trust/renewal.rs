//! Decides when a certificate is replaced, and by which one.
//!
//! A certificate's expiry never moves backwards. Masters whose clocks disagree therefore cannot undo each
//! other's renewals.

use std::collections::BTreeSet;
use std::net::IpAddr;

use shoal_api::Timestamp;
use shoal_pki::certificate::{from_seconds, to_seconds};
use shoal_pki::limits::CERTIFICATE_LIFETIME;
use shoal_pki::{Authority, Ca, CertificateInfo};

const LIFETIME: i64 = CERTIFICATE_LIFETIME.as_secs().cast_signed();
/// A certificate is renewed at this age.
const DUE_AT: i64 = LIFETIME / 3;

/// A host name or an address in the form in which hosts are compared.
pub fn canonical(host: &str) -> String {
    match host.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().to_string(),
        Err(_) => host.trim_end_matches('.').to_ascii_lowercase(),
    }
}

/// Whether two lists name the same hosts.
pub fn same_hosts(a: &[String], b: &[String]) -> bool {
    let set = |hosts: &[String]| hosts.iter().map(|host| canonical(host)).collect();
    let (a, b): (BTreeSet<String>, BTreeSet<String>) = (set(a), set(b));
    a == b
}

/// The CA that signed a certificate; `None` if it is newer than this authority.
pub fn issuer<'a>(authority: &'a Authority, certificate: &CertificateInfo) -> Option<&'a Ca> {
    let mut newest_first = authority.cas.iter().rev();
    newest_first.find(|ca| authority.name_of(ca.generation) == certificate.issuer)
}

/// Whether the authority's current CA signed a certificate.
pub fn is_of_current_ca(authority: &Authority, certificate: &CertificateInfo) -> bool {
    let current = authority.current();
    current.is_ok_and(|ca| authority.name_of(ca.generation) == certificate.issuer)
}

/// If the certificate that a node holds is due, returns the time as of which to issue the next one.
pub fn due(
    authority: &Authority,
    held: &CertificateInfo,
    hosts: &[String],
    now: Timestamp,
) -> Option<Timestamp> {
    let issued = to_seconds(held.expires).saturating_sub(LIFETIME);
    let is_due = to_seconds(now).saturating_sub(issued) >= DUE_AT
        || (issuer(authority, held).is_some() && !is_of_current_ca(authority, held))
        || !same_hosts(&held.hosts, hosts);
    is_due.then(|| now.max(from_seconds(issued)))
}

/// Whether a node replaces the certificate that it holds by an offered one. A master can be offered two for the same
/// reason, one by itself and one by another master.
pub fn is_better(authority: &Authority, held: &CertificateInfo, offered: &CertificateInfo) -> bool {
    let Some(ca) = issuer(authority, offered).filter(|ca| !ca.retired) else {
        return false;
    };
    let before = issuer(authority, held).map_or(0, |ca| ca.generation);
    let gain = to_seconds(offered.expires).saturating_sub(to_seconds(held.expires));
    offered.identity.node == held.identity.node
        && (ca.generation > before
            || gain >= DUE_AT
            || (ca.generation == before && !same_hosts(&held.hosts, &offered.hosts)))
}
