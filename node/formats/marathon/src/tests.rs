//! Tests of what the key `site` implies for an app.

use shoal_api::ServiceSpec;
use shoal_api::policy::Offline;
use shoal_api::service::Unreachable;
use shoal_builtin::extension::site;
use std::time::Duration;

use serde_json::{Value, json};
use shoal_api::{ServiceId, Timestamp};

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
