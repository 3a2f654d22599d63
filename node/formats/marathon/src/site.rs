//! What the key `site` implies for a service, and what it cannot be combined with.

use std::sync::Arc;

use shoal_api::ServiceSpec;
use shoal_api::extension::Extension;
use shoal_api::service::{ServiceKind, Unreachable};
use shoal_api::standing::Offline;
use shoal_api::task::Demand;
use shoal_builtin::extension::{Invalid, site};
use shoal_builtin::limits::{SITE_GIVE_UP_AFTER, SITE_REPLACE_AFTER};

/// Adds the site and its implied settings to `spec`. `sets_offline` is whether the definition has an offline policy.
pub(crate) fn apply(
    extension: &Extension,
    spec: &mut ServiceSpec,
    sets_offline: bool,
) -> Result<(), Invalid> {
    let Some(policy) = site::policy(extension)? else {
        return Ok(());
    };
    if spec.is_pod() {
        let why = "cannot be combined with `sidecars` or `pod`; define each container as a service of the site";
        return Err(Invalid::new("site", why));
    }
    if sets_offline && spec.restarts.offline != Offline::Restart {
        let why = "a site service always restarts while offline; remove `restart.offline`";
        return Err(Invalid::new("site", why));
    }
    if let Some(why) = standby_obstacle(spec).filter(|_| policy.standby > 0) {
        return Err(Invalid::new("standby", why));
    }
    spec.restarts.offline = Offline::Restart;
    if let Unreachable::Replace { inactive, expunge } = &mut spec.unreachable {
        *inactive = SITE_REPLACE_AFTER.max(*inactive);
        *expunge = SITE_GIVE_UP_AFTER.max(*expunge);
    }
    spec.task.constraints.push(site::constraint(&policy.site));
    spec.demands.push(Demand::Site(Arc::new(policy)));
    Ok(())
}

fn standby_obstacle(spec: &ServiceSpec) -> Option<&'static str> {
    if spec.is_resident() {
        Some("cannot be combined with a persistent volume, because a standby would lack its data")
    } else if spec.kind == ServiceKind::Everywhere {
        Some(
            "cannot be combined with `instances = \"all\"`, because every agent already has an instance",
        )
    } else if spec.unreachable == Unreachable::Wait {
        Some(
            "cannot be combined with `unreachable.replace = false`, because a standby replaces unreachable instances",
        )
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{Value, json};
    use shoal_api::{ServiceId, Timestamp};

    use super::*;
    use crate::{App, keep_equivalent, keep_extension, show};

    fn till(extension: &Value) -> ServiceSpec {
        let app = json!({ "id": "/till", "cmd": "./till", "shoal": extension });
        App::read_named(app.as_object().unwrap()).unwrap().spec
    }

    #[test]
    fn a_marathon_client_keeps_the_implied_settings() {
        let old = till(&json!({ "site": "shop-17", "standby": 1 }));
        let id = ServiceId::new("/till").unwrap();
        let mut shown = show::definition(&id, &old, Timestamp::default());
        shown.insert("constraints".to_owned(), json!([]));
        shown.insert("cmd".to_owned(), json!("./till2"));
        keep_extension(&mut shown, Some(&old));
        let new = App::read_named(&shown).unwrap().spec;
        assert_eq!(new.site(), old.site());
        assert_eq!(new.task.constraints, [site::constraint("shop-17")]);
        assert_eq!(new.restarts.offline, Offline::Restart);
        let (inactive, expunge) = (Duration::from_secs(60), Duration::from_secs(3_600));
        assert_eq!(new.unreachable, Unreachable::Replace { inactive, expunge });

        let labels = json!({ "SHOAL_RESTART_OFFLINE": "wait" });
        shown.insert("labels".to_owned(), labels);
        assert!(App::read_named(&shown).is_err());
    }

    #[test]
    fn only_another_site_replaces_instances() {
        let old = till(&json!({ "site": "a" }));
        let mut new = till(&json!({ "site": "a", "standby": 2, "takeover_after_ms": 20_000 }));
        keep_equivalent(&old, &mut new);
        assert_eq!(new.config, old.config);
        let policy = new.site().unwrap();
        assert_eq!((policy.standby, policy.takeover_after.as_secs()), (2, 20));
        assert_ne!(till(&json!({ "site": "b" })).config, old.config);
    }
}
