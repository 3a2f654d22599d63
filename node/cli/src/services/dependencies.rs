//! Whether the services of some files can be put in an order, by the rules of the ledger and without writing to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::Services;
use shoal_builtin::services::{GroupChange, GroupWanted, ServiceChange, Wanted};
use shoal_host::failure::{Exit, Failure};
use shoal_marathon::{App, Unparsed, absolute, read_group};

use crate::output::text_at;
use crate::services::is_group;

/// What there would be after the documents so far. Of groups and pods it knows those in the documents only.
#[derive(Debug)]
pub struct Outlook {
    services: BTreeMap<ServiceId, ServiceSpec>,
    /// Each with what it needs.
    groups: BTreeMap<ServiceId, Vec<Arc<str>>>,
}

impl Outlook {
    /// Before the first document, by what `/v2/apps` answers. An app that this build cannot read is left out.
    pub fn of(listed: &Value) -> Outlook {
        let apps = listed["apps"].as_array().into_iter().flatten();
        let apps = apps.filter_map(|app| App::read_named(app.as_object()?).ok());
        Outlook {
            services: apps.map(|app| (app.id, app.spec)).collect(),
            groups: BTreeMap::new(),
        }
    }

    /// Takes in the next document, which has these apps and pods.
    ///
    /// # Errors
    /// A service needs what needs it then, or has the path of a group.
    pub fn take(&mut self, document: &Value, apps: Vec<App>) -> Result<(), Failure> {
        let text = is_group(document).then(|| document.to_string());
        let given = text
            .as_ref()
            .and_then(|text| Unparsed::new(text.as_bytes()).ok()?.object());
        let path = absolute("", &text_at(document, "/id"));
        if let Some(update) = given.and_then(|given| read_group(&path, &given).ok()) {
            self.services.retain(|id, spec| match spec.is_pod() {
                true => !update.removes_pod(id),
                false => !update.removes(id),
            });
            self.groups
                .retain(|id, _| !update.removes_group(id.as_str()));
            for (group, needs) in update.groups {
                let known = self.groups.remove(&group);
                self.groups
                    .insert(group, needs.or(known).unwrap_or_default());
            }
        }
        self.services
            .extend(apps.into_iter().map(|app| (app.id, app.spec)));
        self.check()
    }

    fn check(&self) -> Result<(), Failure> {
        let services = self.services.iter().map(|(id, spec)| ServiceChange {
            service: id.clone(),
            known: None,
            wanted: Wanted::Spec(Box::new(spec.clone())),
        });
        let groups = self.groups.iter().map(|(id, needs)| GroupChange {
            group: id.clone(),
            wanted: GroupWanted::There(needs.clone()),
        });
        let (services, groups) = (Vec::from_iter(services), Vec::from_iter(groups));
        Services::check_order(&services, &groups).map_err(|refusal| {
            let hint = "`shoal apply` would be refused: change `dependencies`, the id, or the order of the files";
            Failure::new(Exit::Usage, refusal.to_string(), hint)
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shoal_api::Timestamp;
    use shoal_marathon::show;

    use super::*;

    fn app(id: &str, needs: &[&str]) -> App {
        let app = json!({ "id": id, "cmd": "x", "dependencies": needs });
        App::read_named(app.as_object().unwrap()).unwrap()
    }

    /// With these apps, as the API shows them.
    fn outlook(apps: &[App]) -> Outlook {
        let at = Timestamp::default();
        let shown = apps
            .iter()
            .map(|app| show::version(&app.id, &app.spec, at, at, at));
        Outlook::of(&json!({ "apps": Vec::from_iter(shown) }))
    }

    #[test]
    fn a_cycle_is_found_with_the_file_that_closes_it() {
        let (there, single) = ([app("/b", &["/a"])], json!({}));
        let refused = outlook(&there).take(&single, vec![app("/a", &["/b"])]);
        assert!(refused.unwrap_err().error.contains("cyclic"));
        let mut mended = outlook(&there);
        assert_eq!(mended.take(&single, vec![app("/b", &[])]), Ok(()));
        assert_eq!(mended.take(&single, vec![app("/a", &["/b"])]), Ok(()));
    }

    #[test]
    fn a_cycle_may_lead_through_a_group_unless_that_removes_its_apps() {
        let there = [app("/shop/web", &[]), app("/db", &["/shop"])];
        let mut group = json!({ "id": "/shop", "groups": [], "dependencies": ["/db"] });
        assert!(outlook(&there).take(&group, Vec::new()).is_err());
        group["apps"] = json!([]);
        assert_eq!(outlook(&there).take(&group, Vec::new()), Ok(()));
    }
}
