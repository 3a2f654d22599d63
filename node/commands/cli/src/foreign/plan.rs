//! Plans services in the client: those in Marathon's format, and all for a master that cannot plan native definitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Map, Value, json};
use shoal_api::service::ServiceKind;
use shoal_api::{Feature, FormatLevel, ServiceId};
use shoal_client::client::{Client, of_marathon};
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_marathon::{
    AUTO_ROLLBACK, App, GroupApp, GroupUpdate, Problem, Unparsed, default_to_auto_rollback,
    read_group, replaces_instances, stored, with_defaults,
};
use shoal_v1::placement::{PlanRequest, PlannedService};
use shoal_v1::why::{self, Diagnosis};
use shoal_workload::KeyError;

use super::files::is_group;
use super::services::{definition, is_pod, path_of, pods};
use super::stored::current;
use crate::definitions::{Definition, Kind};
use crate::output::placement::effect;
use crate::output::text_at;
use crate::response::{found, parse};

/// The newest format level of a master that cannot plan native definitions.
pub const LEGACY: FormatLevel = Feature::Workloads.last_level_without();

/// Adds an app, a pod or a group to the rows and to the request for a trial placement.
pub fn gather(
    client: &Client,
    definition: &Definition,
    rows: &mut Vec<Value>,
    request: &mut PlanRequest,
) -> Result<(), Failure> {
    for (app, now) in apps_of(client, definition)? {
        if let Some(old) = now.as_ref().filter(|_| definition.native.is_some()) {
            shoal_spec::apply::check_sidecars(app.id.as_str(), is_pod(old), app.spec.is_pod())
                .map_err(|(error, hint)| Failure::new(Exit::Failed, error, hint))?;
        }
        let kept = match now {
            Some(_) => Kept::of(client, app.id.as_str())?,
            None => Kept::default(),
        };
        rows.push(planned(&app, now.as_ref(), kept));
        request.services.push(PlannedService {
            id: app.id.to_string(),
            instances: app.spec.instances,
            definition: stored(&app.spec),
        });
    }
    for app in removed_by(client, &definition.document)? {
        let kept = Kept::of(client, &text_at(&app, "/id"))?;
        let instances = format!("{} ended", kept.instances);
        let row = json!({ "service": app["id"], "changes": "removed", "instances": instances });
        rows.push(row);
        request.removed.push(text_at(&app, "/id"));
    }
    if definition.kind == Kind::Group {
        let now = found(client.get(&format!("/v2/groups/{}", path_of(&definition.name))))?;
        let changes = |update: GroupUpdate<'_>| group_changes(&update, now.as_ref());
        for (group, changes) in with_group(&definition.document, changes)? {
            rows.push(json!({ "service": group, "changes": changes, "instances": "" }));
        }
    }
    Ok(())
}

/// For `shoal diff`: the id, the deployed fields and the new fields of each service that a definition writes or removes.
pub fn pairs(client: &Client, one: &Definition) -> Result<Vec<(String, Value, Value)>, Failure> {
    let mut pairs = Vec::new();
    for (app, now) in apps_of(client, one)? {
        let mut wanted = with_defaults(stored(&app.spec));
        wanted.insert("instances".to_owned(), json!(app.spec.instances));
        pairs.push((app.id.to_string(), now.unwrap_or(json!({})), wanted.into()));
    }
    for app in removed_by(client, &one.document)? {
        pairs.push((text_at(&app, "/id"), definition(&app).into(), json!({})));
    }
    Ok(pairs)
}

/// The changes to groups that the rows of their services do not imply. `now` is the existing tree.
fn group_changes(update: &GroupUpdate<'_>, now: Option<&Value>) -> Vec<(String, &'static str)> {
    let (mut existing, mut open) = (BTreeMap::new(), Vec::from_iter(now));
    while let Some(group) = open.pop() {
        existing.insert(text_at(group, "/id"), group);
        open.extend(group["groups"].as_array().into_iter().flatten());
    }
    let members = update.apps.iter().chain(&update.pods).map(|one| &one.id);
    let members = members.chain(update.groups.iter().map(|(id, _)| id));
    let parents: BTreeSet<ServiceId> = members.filter_map(ServiceId::parent).collect();
    let mut changes = Vec::new();
    for (id, needs) in &update.groups {
        let needs: Option<&[Arc<str>]> = needs.as_deref();
        let change = match (existing.get(id.as_str()), needs) {
            (Some(old), Some(needs)) if old["dependencies"] != json!(needs) => "group dependencies",
            (None, None | Some([])) if parents.contains(id) => continue,
            (None, _) => "new group",
            (Some(_), _) => continue,
        };
        changes.push((id.to_string(), change));
    }
    for (id, group) in existing {
        let is_empty = |key: &&str| group[*key].as_array().is_none_or(Vec::is_empty);
        if update.removes_group(&id) && ["apps", "groups", "pods"].iter().all(is_empty) {
            changes.push((id, "removed group"));
        }
    }
    changes
}

fn with_group<T>(document: &Value, read: impl FnOnce(GroupUpdate<'_>) -> T) -> Result<T, Failure> {
    let id = shoal_marathon::absolute("", &text_at(document, "/id"));
    let text = document.to_string();
    let given = Unparsed::new(text.as_bytes()).ok();
    let given = given.and_then(Unparsed::object).unwrap_or_default();
    let update = read_group(&id, &given).map_err(|problem| refused(&id, &problem))?;
    Ok(read(update))
}

/// The current definitions of the services that a group's document omits, and therefore removes.
fn removed_by(client: &Client, document: &Value) -> Result<Vec<Value>, Failure> {
    if !is_group(document) {
        return Ok(Vec::new());
    }
    let id = shoal_marathon::absolute("", &text_at(document, "/id"));
    let apps = client.get(&format!("/v2/apps/{}/*", path_of(&id)))?;
    let mut there = apps["*"].as_array().cloned().unwrap_or_default();
    there.extend(pods(client)?);
    left_out(document, &Value::from(there))
}

fn left_out(document: &Value, there: &Value) -> Result<Vec<Value>, Failure> {
    with_group(document, |update| {
        let is_left_out = |app: &&Value| {
            let id = ServiceId::new(&text_at(app, "/id"));
            id.is_ok_and(|id| match is_pod(app) {
                true => update.removes_pod(&id),
                false => update.removes(&id),
            })
        };
        let there = there.as_array().into_iter().flatten();
        there.filter(is_left_out).cloned().collect()
    })
}

/// The apps and pods of a definition, each with its [`current`] definition.
fn apps_of(client: &Client, definition: &Definition) -> Result<Vec<(App, Option<Value>)>, Failure> {
    let mut all = Vec::new();
    for mut app in stored_apps(definition, LEGACY)? {
        let now = current(client, &mut app, definition)?;
        keep_count(&mut app, now.as_ref());
        // Add the auto-rollback default only if the deployed service already has that label.
        // Otherwise the default alone would show as a change.
        let label = now.as_ref().map(|now| &now["labels"][AUTO_ROLLBACK]);
        if definition.rolls_back() && label.is_some_and(|label| !label.is_null()) {
            default_to_auto_rollback(&mut app.spec);
        }
        all.push((app, now));
    }
    Ok(all)
}

/// The services of a definition, as a ledger of this level stores them.
pub fn stored_apps(one: &Definition, level: FormatLevel) -> Result<Vec<App>, Failure> {
    let Some(service) = one.service() else {
        return apps_in(&one.document);
    };
    let app = shoal_spec::store::service(&one.name, service, level);
    Ok(vec![
        app.map_err(|it| one.invalid(&KeyError::join(&it)))?.into(),
    ])
}

fn apps_in(document: &Value) -> Result<Vec<App>, Failure> {
    if !is_group(document) {
        let given = document.as_object().cloned().unwrap_or_default();
        let read = match is_pod(document) {
            true => App::read_named_pod(&given),
            false => App::read_named(&given),
        };
        let app = read.map_err(|problem| refused(&text_at(document, "/id"), &problem))?;
        return Ok(vec![app]);
    }
    with_group(document, |update| {
        let read = |member: &GroupApp<'_>, kind: Kind| {
            let given = serde_json::from_slice(member.given.as_bytes()).unwrap_or_default();
            let app = kind.parse(member.id.clone(), &given);
            app.map_err(|problem| refused(member.id.as_str(), &problem))
        };
        let apps = update.apps.iter().map(|app| read(app, Kind::App));
        let pods = update.pods.iter().map(|pod| read(pod, Kind::Pod));
        apps.chain(pods).collect()
    })?
}

fn refused(id: &str, problem: &Problem) -> Failure {
    let text = problem.to_json().to_string();
    wrong(id, of_marathon(text.as_bytes()).as_deref().unwrap_or(&text))
}

/// An autoscaled service and a system service keep their number of instances, unless the file suspends them.
fn keep_count(app: &mut App, now: Option<&Value>) {
    let system = now.filter(|now| now["labels"]["SHOAL_KIND"] == "everywhere");
    if let Some(had) = system.and_then(|now| now["instances"].as_u64())
        && app.spec.kind == ServiceKind::Everywhere
        && app.spec.instances > 0
    {
        app.spec.instances = had.max(1) as u32;
    }
    let had = now.filter(|now| now["labels"]["SHOAL_SCALE_MAX"].is_string());
    let had = had.and_then(|now| u32::try_from(now["instances"].as_u64()?).ok());
    let spec = &mut app.spec;
    if let (Some(scaling), true) = (spec.kind.scaling(), spec.instances > 0) {
        let count = had.filter(|had| *had > 0).unwrap_or(spec.instances);
        spec.instances = count.clamp(scaling.least, scaling.most);
    }
}

fn wrong(id: &str, why: &str) -> Failure {
    Failure::new(Exit::Usage, format!("{id}: {why}"), "")
}

/// The actual instances of a service. They differ from its definition after a cancelled deployment.
#[derive(Clone, Copy, Debug, Default)]
struct Kept {
    instances: u64,
    /// How many of them run an earlier definition.
    old: u64,
}

impl Kept {
    fn of(client: &Client, service: &str) -> Result<Kept, Failure> {
        let document = found(client.get(&format!("{}/{}", why::PATH, encode(service))))?;
        let Some(Diagnosis::Service(service)) = document.map(parse).transpose()? else {
            // It was removed a moment ago.
            return Ok(Kept::default());
        };
        // A deployment that is in progress reaches the stored definition without another `shoal apply`.
        let (instances, old) = match service.deployment {
            Some(_) => (service.instances, 0),
            None => (service.kept.instances, service.kept.old),
        };
        Ok(Kept {
            instances: instances.into(),
            old: old.into(),
        })
    }
}

/// The labels whose change replaces instances.
fn task_labels(labels: Option<&Value>) -> Vec<(&String, &Value)> {
    let all = labels.and_then(Value::as_object).into_iter().flatten();
    all.filter(|(name, _)| replaces_instances(name)).collect()
}

/// The planned change to one service.
fn planned(app: &App, now: Option<&Value>, kept: Kept) -> Value {
    let (id, count) = (app.id.as_str(), u64::from(app.spec.instances));
    let Some(now) = now else {
        let instances = format!("{count} started");
        return json!({ "service": id, "changes": "new", "instances": instances });
    };
    let wanted = with_defaults(stored(&app.spec));
    let old = now.as_object().into_iter().flat_map(Map::keys);
    let mut keys: BTreeSet<&str> = wanted.keys().chain(old).map(String::as_str).collect();
    keys.remove("instances");
    let others = keys
        .into_iter()
        .filter(|key| wanted.get(*key) != now.get(*key));
    let others: Vec<&str> = others.collect();
    let had = kept.instances;
    let is_policy = |key: &&str| {
        *key == "labels" && task_labels(wanted.get(*key)) == task_labels(now.get(*key))
    };
    let replaced = match others.iter().all(is_policy) {
        true => kept.old.min(had),
        false => had,
    };
    let instances = effect(replaced, (had, count));
    let changes = match (others.is_empty(), replaced, had == count) {
        (true, 0, true) => "none".to_owned(),
        (true, 0, false) => String::new(),
        (true, ..) => "rest of an update".to_owned(),
        (false, ..) => others.join(" "),
    };
    json!({ "service": id, "changes": changes, "instances": instances })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_says_what_is_replaced() {
        let app = |value: Value| App::read_named(value.as_object().unwrap()).unwrap();
        let old = app(json!({ "id": "/a", "cmd": "x", "cpus": 1, "instances": 2 }));
        let mut now = Value::Object(with_defaults(stored(&old.spec)));
        now["instances"] = json!(2);
        let told_of = |wanted: &Value, instances, old| {
            let row = planned(&app(wanted.clone()), Some(&now), Kept { instances, old });
            (text_at(&row, "/changes"), text_at(&row, "/instances"))
        };
        let told = |wanted: Value| told_of(&wanted, 2, 0);
        let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        let same = json!({ "id": "/a", "cmd": "x", "instances": 2 });
        // A deployment was cancelled before it started the second instance, or before it replaced
        // the first.
        assert_eq!(told_of(&same, 1, 0), pair("", "from 1 to 2"));
        assert_eq!(
            told_of(&same, 2, 1),
            pair("rest of an update", "1 replaced")
        );
        let policy =
            json!({ "id": "/a", "cmd": "x", "instances": 2, "update": { "autoRollback": false } });
        assert_eq!(told(policy), pair("labels", ""));
        assert_eq!(told(same), pair("none", ""));
        let more = json!({ "id": "/a", "cmd": "x", "instances": 5 });
        assert_eq!(told(more), pair("", "from 2 to 5"));
        let other = json!({ "id": "/a", "cmd": "y", "user": "www", "instances": 2 });
        assert_eq!(told_of(&other, 0, 0), pair("cmd user", "from 0 to 2"));
        let fewer = "1 replaced, from 1 to 2";
        assert_eq!(told_of(&other, 1, 0), pair("cmd user", fewer));
        assert_eq!(told(other), pair("cmd user", "2 replaced"));
        assert_eq!(planned(&old, None, Kept::default())["changes"], "new");
        let scale = json!({ "min": 2, "max": 6, "cpuPercent": 50 });
        let mut scaled = app(json!({ "id": "/a", "cmd": "x", "scale": scale }));
        let mut now = Value::Object(stored(&scaled.spec));
        for (had, kept) in [(5, 5), (9, 6), (0, 2)] {
            now["instances"] = json!(had);
            scaled.spec.instances = 1;
            keep_count(&mut scaled, Some(&now));
            assert_eq!(scaled.spec.instances, kept, "of {had}");
        }
    }

    #[test]
    fn a_removed_key_is_a_change() {
        let app = |value: Value| App::read_named(value.as_object().unwrap()).unwrap();
        let old =
            app(json!({ "id": "/a", "cmd": "x", "role": "web", "resourceLimits": { "cpus": 2 } }));
        let now = Value::Object(with_defaults(stored(&old.spec)));
        let kept = Kept {
            instances: 1,
            old: 0,
        };
        let row = planned(&app(json!({ "id": "/a", "cmd": "x" })), Some(&now), kept);
        assert_eq!(row["changes"], "resourceLimits role");
    }

    #[test]
    fn groups_change_without_their_services() {
        let group = |id: &str, needs: &[&str]| json!({ "id": id, "dependencies": needs });
        let now = [
            group("/g/same", &["/x"]),
            group("/g/a", &[]),
            group("/g/old", &[]),
        ];
        let now = json!({ "id": "/g", "groups": now });
        let wanted = [
            group("same", &["/x"]),
            group("a", &["/x"]),
            json!({ "id": "new" }),
        ];
        let wanted = json!({ "id": "/g", "groups": wanted });
        assert!(apps_in(&wanted).unwrap().is_empty());
        let changes = with_group(&wanted, |update| group_changes(&update, Some(&now)));
        let expected = [
            ("/g/a", "group dependencies"),
            ("/g/new", "new group"),
            ("/g/old", "removed group"),
        ];
        assert_eq!(
            changes.unwrap(),
            expected.map(|(id, change)| (id.to_owned(), change))
        );
    }

    #[test]
    fn a_group_removes_what_is_not_in_it() {
        let there =
            json!([{ "id": "/shop/web" }, { "id": "/shop/old" }, { "id": "/shop/data/db" }]);
        let removed = |group: Value| {
            let removed = left_out(&group, &there).unwrap();
            let ids = removed.iter().map(|app| text_at(app, "/id"));
            ids.collect::<Vec<String>>()
        };
        let apps = json!({ "id": "/shop", "apps": [{ "id": "web" }] });
        assert_eq!(removed(apps), ["/shop/old"]);
        let all = json!({ "id": "/shop", "apps": [{ "id": "web" }], "groups": [] });
        assert_eq!(removed(all), ["/shop/old", "/shop/data/db"]);
    }
}
