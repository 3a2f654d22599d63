//! Makes the tasks of a service pull the recorded builds of their images.

use shoal_api::ServiceSpec;

use super::key::Key;
use crate::model::Service;

/// Call it after the configuration hash is computed, because an adopted digest must not change that.
pub(super) fn pin(key: &Key, service: &Service, spec: &mut ServiceSpec) {
    for (name, own) in &service.digests {
        let digits = own.digest.strip_prefix("sha256:").unwrap_or_default();
        let is_valid = digits.len() == 64
            && digits
                .bytes()
                .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
        key.item(name).refuse_if(
            !is_valid,
            "digest",
            "must be `sha256:` and 64 hexadecimal digits",
        );
    }
    let containers = spec.pod.iter_mut().flat_map(|it| &mut it.containers);
    let compiled = containers
        .map(|it| &mut it.task)
        .chain([&mut spec.task])
        .filter_map(|it| it.image.as_mut());
    for (image, written) in compiled.zip(service.images()) {
        let Some(own) = service
            .digests
            .get(&written.name)
            .filter(|_| written.is_pinnable())
        else {
            continue;
        };
        (image.name, image.fresh) = (own.reference(&written.name).into(), own.local);
        if !own.adopted {
            spec.config = xxhash_rust::xxh3::xxh3_64_with_seed(own.digest.as_bytes(), spec.config);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn compiled(digests: Value) -> ServiceSpec {
        let keys = json!({ "image": "db", "sidecars": { "a": { "image": { "name": "web", "pull": "always" } } }, "digests": digests });
        crate::compile::service("web", &serde_json::from_value(keys).unwrap())
            .unwrap()
            .1
    }

    #[test]
    fn a_digest_replaces_the_instances_unless_it_is_adopted() {
        let (digest, plain) = (format!("sha256:{}", "a".repeat(64)), compiled(json!({})));
        for adopted in [false, true] {
            let spec = compiled(json!({ "web": { "digest": digest, "adopted": adopted } }));
            let images = spec.containers().iter().flat_map(|it| &it.task.image);
            let pinned = format!("web@{digest}");
            assert_eq!(
                Vec::from_iter(images.map(|it| (&*it.name, it.fresh))),
                [("db", false), (&*pinned, false)]
            );
            assert_eq!(spec.config == plain.config, adopted);
        }
        assert_eq!(
            compiled(json!({ "web:0": { "digest": digest } })).config,
            plain.config
        );
    }
}
