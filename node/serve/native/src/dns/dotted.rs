//! An index of the services whose id contains a dot. Their DNS name does not show where a path segment ends.

use std::collections::BTreeMap;

use shoal_api::ServiceId;

/// Maps `api.v2.shop` to `/shop/api.v2`. The names above such a name exist too, without a service.
#[derive(Debug, Default)]
pub struct DottedIds(BTreeMap<String, Option<ServiceId>>);

impl DottedIds {
    /// Indexes the ids that contain a dot. If several have one name, the first wins.
    pub fn of<'a>(ids: impl Iterator<Item = &'a ServiceId>) -> DottedIds {
        let mut names = BTreeMap::<String, Option<ServiceId>>::new();
        for id in ids.filter(|id| id.as_str().contains('.')) {
            let segments: Vec<&str> = id.as_str()[1..].rsplit('/').collect();
            let name = segments.join(".");
            for (dot, _) in name.match_indices('.') {
                names.entry(name[dot + 1..].to_owned()).or_default();
            }
            let service = names.entry(name).or_default();
            service.get_or_insert_with(|| id.clone());
        }
        DottedIds(names)
    }

    /// The service of a name.
    pub fn service(&self, name: &str) -> Option<&ServiceId> {
        self.0.get(name)?.as_ref()
    }

    /// Whether a name is that of a service, or is above one.
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_keeps_the_order_of_its_labels() {
        let ids = ["/eu.prod/db", "/plain", "/shop/api.v2", "/v2.shop/api"];
        let ids = ids.map(|id| ServiceId::new(id).unwrap());
        let index = DottedIds::of(ids.iter());
        assert_eq!(index.service("db.eu.prod"), Some(&ids[0]));
        assert_eq!(index.service("api.v2.shop"), Some(&ids[2]));
        for above in ["eu.prod", "prod", "v2.shop"] {
            assert!(index.contains(above) && index.service(above).is_none());
        }
        assert!(!index.contains("v2.api.shop") && !index.contains("plain"));
    }
}
