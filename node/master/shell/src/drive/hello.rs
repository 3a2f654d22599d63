//! Checks an agent's hello against its certificate.
//!
//! The ledger finds an agent by the node id in its hello, and takes a session's reports only for that agent's tasks.
//! This check therefore binds everything that a session reports to the certificate.

use shoal_api::site::CONFINED;
use shoal_api::{AgentInfo, AttributeValue};
use shoal_pki::NodeIdentity;

/// The attribute that holds the site of an agent's certificate.
pub const SITE: &str = "site";

/// Verifies the node id and, if the certificate has a site, the attributes [`SITE`] and [`CONFINED`].
///
/// # Errors
/// A message for the agent's operator.
pub fn check(info: &AgentInfo, certified: &NodeIdentity) -> Result<(), String> {
    if info.node != certified.node {
        return Err(format!(
            "it is from node {}, but the certificate is for node {}",
            info.node, certified.node
        ));
    }
    let Some(site) = &certified.site else {
        return Ok(());
    };
    let claims = info.attributes.iter().filter(|it| &*it.name == SITE);
    let mut matches = claims.map(|claim| match &claim.value {
        AttributeValue::Text(text) => **text == **site,
        AttributeValue::Scalar(number) => number.to_string() == *site,
        AttributeValue::Ranges(_) | AttributeValue::Domain(_) => false,
    });
    if matches.next() != Some(true) || !matches.all(|is_match| is_match) {
        return Err(format!(
            "the certificate limits this agent to site {site}; remove {SITE} from its attributes, or set \
             {SITE}:{site}"
        ));
    }
    match info.is_confined() {
        true => Ok(()),
        false => Err(format!(
            "the certificate limits this agent to site {site}, but the agent lacks the attribute {CONFINED}; \
             upgrade the agent"
        )),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Attribute, Name, NodeId};
    use shoal_host::roles::NodeRoles;

    use super::*;

    fn passes(node: u128, claimed: &[&str], site: Option<&str>) -> bool {
        let mut info = shoal_offers::sample::hello(NodeId(node), &Name::new("a").unwrap()).info;
        let attribute = |text: &&str| Attribute {
            name: if *text == CONFINED { CONFINED } else { SITE }.into(),
            value: AttributeValue::Text((*text).into()),
        };
        info.attributes = claimed.iter().map(attribute).collect();
        let certified = NodeIdentity {
            domain: String::new(),
            node: NodeId(1),
            roles: NodeRoles::from_bits(2),
            site: site.map(str::to_owned),
        };
        check(&info, &certified).is_ok()
    }

    #[test]
    fn a_hello_must_match_the_certificate() {
        assert!(passes(1, &[], None));
        assert!(!passes(2, &[], None));
        assert!(passes(1, &["oslo"], None));
        assert!(passes(1, &["oslo", CONFINED], Some("oslo")));
        assert!(!passes(1, &["oslo"], Some("oslo")));
        for claimed in [&[][..], &["rome"], &["oslo", "rome"], &["rome", "oslo"]] {
            let claimed = [claimed, &[CONFINED]].concat();
            assert!(!passes(1, &claimed, Some("oslo")), "{claimed:?}");
        }
    }
}
