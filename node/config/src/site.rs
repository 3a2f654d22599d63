//! The keys that make a node part of a remote site.

use shoal_api::site::{ATTRIBUTE, CONFINED, GOSSIP};
use shoal_api::{Attribute, AttributeValue};
use shoal_host::roles::NodeRoles;
use shoal_membership::Label;
use shoal_pki::token::{hex, sha256};

use crate::node::NodeConfig;
use crate::settings::Settings;
use crate::site_name::SiteName;

impl NodeConfig {
    /// The label under which the node gossips. Each remote site has its own.
    pub fn gossip_label(&self) -> Label {
        match &self.site {
            Some(site) => label(&self.cluster, site),
            None => self.cluster.clone(),
        }
    }

    /// The agent's configured attributes, with those of its fault domain and its remote site.
    pub fn agent_attributes(&self) -> Vec<Attribute> {
        let mut all = self.attributes.clone();
        all.extend(self.domain.clone().map(Attribute::from));
        if let Some(site) = &self.site {
            let implied = [
                (ATTRIBUTE, site.to_string()),
                (CONFINED, "true".to_owned()),
                (GOSSIP, self.gossip_advertise.to_string()),
            ];
            all.retain(|own| implied.iter().all(|(name, _)| *own.name != **name));
            all.extend(implied.map(|(name, text)| Attribute {
                name: name.into(),
                value: AttributeValue::Text(text.into()),
            }));
        }
        all
    }
}

/// A hash, because both names together can exceed the length of a label.
fn label(cluster: &Label, site: &SiteName) -> Label {
    let digest = sha256(format!("{site}/{}", cluster.as_str()).as_bytes());
    Label::new(&format!("site-{}", hex(&digest[..12]))).expect("the label is short")
}

/// The first contradiction among the keys of a site: the key, the error and a hint.
pub(crate) fn contradiction(settings: &Settings) -> Option<(&'static str, String, String)> {
    let found = |key, error: &str, hint: &str| Some((key, error.to_owned(), hint.to_owned()));
    if settings.dev_cut_file.is_some() && !settings.gossip.ip().is_loopback() {
        let error = "dev_cut_file is only for a development cluster on loopback";
        return found("dev_cut_file", error, "remove it");
    }
    let Some(site) = &settings.site else {
        // With TLS, the certificate may name the site.
        if settings.masters.is_empty() || settings.tls {
            return None;
        }
        let hint = "set site, or list the masters' gossip addresses in join";
        return found("masters", "masters is set, but site is not", hint);
    };
    let mut attributes = settings.attributes.iter().flat_map(|all| all.list());
    if NodeRoles::of(&settings.roles).master {
        let hint = format!("remove site; the attribute site:{site} adds its agent to a local site");
        found("site", "a master cannot be part of a remote site", &hint)
    } else if settings.masters.is_empty() && !settings.tls {
        let hint = "set masters to the masters' peer addresses, such as master1.example.org:7947";
        found("site", "site is set, but masters is not", hint)
    } else if attributes.any(|own| &*own.name == ATTRIBUTE && !site.is(&own.value)) {
        let error = format!("site is {site}, but attributes names another site");
        found("attributes", &error, "remove site from attributes")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::HostPort;
    use shoal_host::roles::NodeRole;

    use super::*;
    use crate::attributes::Attributes;

    fn remote(site: &str, attributes: &str) -> Settings {
        Settings {
            name: Some(shoal_api::Name::new("a").unwrap()),
            site: Some(SiteName::parse(site).unwrap()),
            masters: vec![HostPort::new("m", 7947)],
            attributes: Some(Attributes::parse(attributes).unwrap()),
            ..Settings::default()
        }
    }

    #[test]
    fn contradictions_name_their_key() {
        let key = |settings: Settings| contradiction(&settings).map(|found| found.0);
        assert_eq!(key(remote("17", "site:17")), None);
        assert_eq!(key(remote("17", "site:18")), Some("attributes"));
        let changed = |change: fn(&mut Settings)| {
            let mut settings = remote("oslo", "");
            change(&mut settings);
            key(settings)
        };
        assert_eq!(
            changed(|it| it.roles = vec![NodeRole::Master]),
            Some("site")
        );
        assert_eq!(changed(|it| it.masters.clear()), Some("site"));
        assert_eq!(changed(|it| it.site = None), Some("masters"));
    }

    #[test]
    fn a_site_has_its_own_label_and_attributes() {
        let config = |site| NodeConfig::of(remote(site, "site:oslo;rack:a")).unwrap();
        let (oslo, rome) = (config("oslo"), config("rome"));
        assert_ne!(oslo.gossip_label(), rome.gossip_label());
        assert_ne!(oslo.gossip_label(), oslo.cluster);
        let names: Vec<_> = (oslo.agent_attributes().into_iter())
            .map(|it| it.name.to_string())
            .collect();
        assert_eq!(names, ["rack", ATTRIBUTE, CONFINED, GOSSIP]);
    }
}
