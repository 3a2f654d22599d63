//! Follows the endorsements by which each CA of a cluster vouches for its successor.
//!
//! webpki stops after six intermediates, and a verifier may have missed more rotations than that.

use x509_parser::certificate::X509Certificate;

/// Whether the first CA in `endorsements` descends from an anchor. Each one must be signed by an anchor or by the
/// next one. All are in DER. Validity dates are not checked.
pub fn is_endorsed(endorsements: &[impl AsRef<[u8]>], anchors: &[impl AsRef<[u8]>]) -> bool {
    let anchors: Vec<_> = anchors
        .iter()
        .filter_map(|der| parse(der.as_ref()))
        .collect();
    let cas: Vec<_> = endorsements
        .iter()
        .map_while(|der| parse(der.as_ref()))
        .collect();
    let is_anchored = |ca| anchors.iter().any(|anchor| has_signed(anchor, ca));
    // From the anchor down, so that a forged chain fails at its first signature.
    let top = cas.iter().position(is_anchored);
    top.is_some_and(|top| (0..top).rev().all(|at| has_signed(&cas[at + 1], &cas[at])))
}

/// The trust domain in the name of a cluster's CA, or `None` for any other certificate.
pub fn domain_of(ca: &[u8]) -> Option<String> {
    let ca = parse(ca)?;
    let name = ca.subject().iter_common_name().next()?.as_str().ok()?;
    let (domain, _generation) = name.strip_prefix("Shoal CA ")?.split_once(' ')?;
    Some(domain.to_owned())
}

/// Whether `ca` is a CA certificate that `issuer` has signed. Without the `is_ca` check, a node
/// could act as a CA.
fn has_signed(issuer: &X509Certificate<'_>, ca: &X509Certificate<'_>) -> bool {
    ca.is_ca()
        && ca.issuer().as_raw() == issuer.subject().as_raw()
        && ca.verify_signature(Some(issuer.public_key())).is_ok()
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    Some(x509_parser::parse_x509_certificate(der).ok()?.1)
}
