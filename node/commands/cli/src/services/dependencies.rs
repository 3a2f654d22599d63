//! Checks that the services of some files have no dependency cycle, by the ledger's rules but
//! without writing to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};
use shoal_api::{FormatLevel, ServiceId, ServiceSpec};
use shoal_builtin::Services;
use shoal_builtin::services::{GroupChange, GroupWanted, ServiceChange, Wanted};
use shoal_host::failure::{Exit, Failure};
use shoal_marathon::{App, Unparsed, absolute, read_group};

use crate::definitions::Definition;
use crate::foreign::files::is_group;
use crate::foreign::plan::stored_apps;
use crate::output::text_at;

/// The state after the documents so far. It has only the groups that those documents define.
#[derive(Clone, Debug)]
pub struct Outlook {
    services: BTreeMap<ServiceId, ServiceSpec>,
    /// The dependencies of each group.
    groups: BTreeMap<ServiceId, Vec<Arc<str>>>,
}

impl Outlook {
    /// The state before the first document: the id and the dependencies of each deployed service.
    pub fn of(deployed: Vec<(String, Vec<String>)>) -> Outlook {
        let apps = deployed
            .iter()
            .map(|(id, needs)| json!({ "id": id, "cmd": "true", "dependencies": needs }));
        let apps = apps.filter_map(|app| App::read_named(app.as_object()?).ok());
        Outlook {
            services: apps.map(|app| (app.id, app.spec)).collect(),
            groups: BTreeMap::new(),
        }
    }

    /// Checks the state after each of these definitions.
    ///
    /// # Errors
    /// After the definition that the error names, a service depends on itself or has the path of a group.
    pub fn check_all<'a>(self, all: impl Iterator<Item = &'a Definition>) -> Result<(), Failure> {
        let all: Vec<&Definition> = all.collect();
        // A definition that only names an earlier version has no apps of its own.
        let read = |one: &&'a Definition| {
            let document = one.native.as_ref().map_or(&one.document, |_| &Value::Null);
            (
                document,
                stored_apps(one, FormatLevel::NEWEST).unwrap_or_default(),
            )
        };
        let documents: Vec<_> = all.iter().map(read).collect();
        self.first_problem(&documents)
            .map_or(Ok(()), |(position, failure)| {
                let error = format!("{}: {}", all[position].origin, failure.error);
                Err(Failure { error, ..failure })
            })
    }

    /// The first document after which the check fails.
    ///
    /// A check reads all services. Only a document that removes something can end a problem, so one check covers all
    /// documents up to the next such one.
    fn first_problem(mut self, documents: &[(&Value, Vec<App>)]) -> Option<(usize, Failure)> {
        let mut start = 0;
        while start < documents.len() {
            let (before, mut end) = (self.clone(), start);
            while let Some((document, apps)) = documents.get(end)
                && (end == start || !self.may_remove(document, apps))
            {
                self.add(document, apps);
                end += 1;
            }
            if self.check().is_err() {
                let check_up_to = |last: usize| {
                    let mut outlook = before.clone();
                    (documents[start..=last].iter()).for_each(|(it, apps)| outlook.add(it, apps));
                    outlook.check()
                };
                let positions: Vec<usize> = (start..end).collect();
                let first = start + positions.partition_point(|last| check_up_to(*last).is_ok());
                return Some((first, check_up_to(first).err()?));
            }
            start = end;
        }
        None
    }

    /// Whether a document may remove a service, a group or a dependency after those before it are saved. A native
    /// definition has no document, and is saved together with the others.
    fn may_remove(&self, document: &Value, apps: &[App]) -> bool {
        let drops_dependency = |app: &App| {
            let old = self.services.get(&app.id).into_iter();
            let mut old = old.flat_map(|spec| &spec.dependencies);
            old.any(|need| !app.spec.dependencies.contains(need))
        };
        is_group(document) || !document.is_null() && apps.iter().any(drops_dependency)
    }

    /// Adds a document, which has these apps and pods.
    fn add(&mut self, document: &Value, apps: &[App]) {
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
            .extend(apps.iter().map(|app| (app.id.clone(), app.spec.clone())));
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
            let hint = "`shoal apply` would be refused: change the dependencies, the name, or the order of the files";
            Failure::new(Exit::Usage, refusal.to_string(), hint)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn app(id: &str, needs: &[&str]) -> App {
        let app = json!({ "id": id, "cmd": "x", "dependencies": needs });
        App::read_named(app.as_object().unwrap()).unwrap()
    }

    fn outlook(apps: &[App]) -> Outlook {
        let needs =
            |app: &App| Vec::from_iter(app.spec.dependencies.iter().map(ToString::to_string));
        Outlook::of(Vec::from_iter(
            apps.iter().map(|app| (app.id.to_string(), needs(app))),
        ))
    }

    #[test]
    fn a_cycle_is_found_with_the_file_that_closes_it() {
        let (there, single) = ([app("/b", &["/a"])], json!({}));
        let first_problem = |apps: Vec<App>| {
            let documents: Vec<_> = apps.into_iter().map(|app| (&single, vec![app])).collect();
            outlook(&there).first_problem(&documents)
        };
        let (closes, mends) = (|| app("/a", &["/b"]), || app("/b", &[]));
        let other = |number| app(&format!("/other-{number}"), &["/b"]);
        let apps = vec![other(1), other(2), closes(), other(3), mends()];
        let (position, failure) = first_problem(apps).unwrap();
        assert!(
            position == 2 && failure.error.contains("cyclic"),
            "{failure:?}"
        );
        assert_eq!(first_problem(vec![other(1), mends(), closes()]), None);
    }

    #[test]
    fn a_cycle_may_lead_through_a_group_unless_that_removes_its_apps() {
        let there = [app("/shop/web", &[]), app("/db", &["/shop"])];
        let mut group = json!({ "id": "/shop", "groups": [], "dependencies": ["/db"] });
        assert!(
            outlook(&there)
                .first_problem(&[(&group, Vec::new())])
                .is_some()
        );
        group["apps"] = json!([]);
        assert_eq!(outlook(&there).first_problem(&[(&group, Vec::new())]), None);
    }
}
