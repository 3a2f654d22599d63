//! Apps that never have a second instance: those with the label `MARATHON_SINGLE_INSTANCE_APP`.
//! Source: Marathon.

use std::sync::Arc;

use serde_json::{Value, json};
use shoal_api::ServiceSpec;
use shoal_api::service::Upgrade;

use crate::app::{Reader, stored};
use crate::problem::{Detail, Problem};

pub(crate) const LABEL: &str = "MARATHON_SINGLE_INSTANCE_APP";
const ONE: &str = "Single instance app may only have one instance";

/// Checks that a service has no more instances than its label allows.
///
/// # Errors
/// It has more.
pub fn check_single(spec: &ServiceSpec) -> Result<(), Problem> {
    let kept = stored(spec);
    let label = kept.get("labels").and_then(|labels| labels.get(LABEL));
    match spec.instances > 1 && label == Some(&json!("true")) {
        true => Err(Problem::Rules(vec![Detail {
            path: "/".to_owned(),
            error: ONE.to_owned(),
        }])),
        false => Ok(()),
    }
}

impl Reader<'_> {
    /// Adjusts the upgrade strategy: with that label, the old instance stops before the new one
    /// starts.
    pub(crate) fn single(
        &mut self,
        labels: &[(Arc<str>, Arc<str>)],
        instances: u64,
        upgrade: Upgrade,
    ) -> Upgrade {
        let mut labels = labels.iter();
        if !labels.any(|(name, value)| &**name == LABEL && &**value == "true") {
            return upgrade;
        }
        if instances > 1 {
            self.mistakes.of_rule(&self.fields.at(""), ONE);
        }
        let path = self.fields.at("upgradeStrategy");
        let given = self.fields.get("upgradeStrategy");
        for name in ["minimumHealthCapacity", "maximumOverCapacity"] {
            let share = given.and_then(|given| given.get(name)?.as_f64());
            if let Some(share) = share.filter(|share| *share != 0.0) {
                let why = format!("got {share:?}, expected 0.0");
                self.mistakes.of_rule(&format!("{path}/{name}"), why);
            }
        }
        let shown: Value = json!({ "minimumHealthCapacity": 0.0, "maximumOverCapacity": 0.0 });
        self.put("upgradeStrategy", shown);
        Upgrade {
            minimum: 0,
            surplus: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::App;

    fn read(more: &Value) -> Result<ServiceSpec, String> {
        let mut app = json!({ "id": "/a", "cmd": "x", "labels": { LABEL: "true" } });
        for (key, value) in more.as_object().into_iter().flatten() {
            app[key] = value.clone();
        }
        let read = App::read_named(app.as_object().unwrap());
        read.map(|app| app.spec)
            .map_err(|problem| problem.to_json().to_string())
    }

    #[test]
    fn there_is_never_a_second_instance() {
        let mut one = read(&json!({})).unwrap();
        assert_eq!(one.upgrade.bounds(1), (0, 1));
        assert_eq!(stored(&one)["upgradeStrategy"]["maximumOverCapacity"], 0.0);
        assert!(check_single(&one).is_ok());
        one.instances = 2;
        assert!(check_single(&one).is_err());
        assert!(read(&json!({ "instances": 2 })).unwrap_err().contains(ONE));
        let surplus = json!({ "upgradeStrategy": { "maximumOverCapacity": 0.5 } });
        let told = read(&surplus).unwrap_err();
        assert!(
            told.contains("/upgradeStrategy/maximumOverCapacity"),
            "{told}"
        );
        let many = json!({ "instances": 2, "labels": { LABEL: "false" } });
        assert!(check_single(&read(&many).unwrap()).is_ok());
    }
}
