//! Updates through Marathon's and Chronos' APIs, of a workload that their formats cannot express.
//!
//! The client has seen only a rendering. Its changes to that rendering are applied to the workload, so the other keys stay.

use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use shoal_api::job::{Delivery, JobSpec};
use shoal_api::service::{ServiceId, ServiceSpec};
use shoal_api::{Feature, FormatLevel, Timestamp};
use shoal_chronos::Dialect;
use shoal_marathon::{App, Problem};
use shoal_workload::KeyError;

use super::level2;
use crate::export::{self, Exported};
use crate::model::{Job, Service, keys_above};

/// Reads the app or pod `given`, which replaces `old`. `None` if Marathon's reader alone loses nothing of `old`.
pub fn marathon_update(
    id: &ServiceId,
    old: Option<&ServiceSpec>,
    given: &Map<String, Value>,
) -> Option<Result<App, Problem>> {
    let old = old.filter(|old| old.is_pod() == given.contains_key("containers"))?;
    let workload = Service::stored(&old.definition)?;
    if level2::service(id.as_str(), &workload).is_some() {
        return None;
    }
    let (mut shown, known) = App::read_leniently(id, &shoal_marathon::stored(old));
    let (mut sent, checked) = App::read_leniently(id, given);
    if checked != known
        && let Err(problem) = checked
    {
        return Some(Err(problem));
    }
    // A client that writes back what it read repeats the assigned ports and the defaults.
    shown.ports.clone_from(&old.ports);
    shoal_marathon::keep_equivalent(&shown, &mut sent);
    shown.instances = sent.instances;
    let app = merge(&workload, &export::service(&shown), &export::service(&sent)).and_then(|new| {
        super::service(id.as_str(), &new, level_of(&workload)).map_err(|it| KeyError::join(&it))
    });
    Some(app.map_err(Problem::Text).map(|mut app| {
        export::keep_equivalent(id, old, &mut app.spec);
        app.spec.instances = sent.instances;
        app.into()
    }))
}

/// Gives `sent` the keys of `old` that Chronos' format cannot express.
///
/// # Errors
/// The combined job is invalid.
pub fn chronos_update(
    old: &JobSpec,
    sent: &mut shoal_chronos::Job,
    now: Timestamp,
) -> Result<(), String> {
    let name = sent.name.as_str();
    if Job::stored(&old.definition).is_none_or(|it| level2::job(name, &it, now).is_some()) {
        return Ok(());
    }
    let workload = export::job(old).native;
    let shown = shoal_chronos::read(&shoal_chronos::render(name, &workload), Dialect::Three, now)?;
    let new = merge(
        &workload,
        &export::job(&shown.spec),
        &export::job(&sent.spec),
    )?;
    let new = super::job(name, &new, level_of(&workload), now).map_err(|it| KeyError::join(&it))?;
    // The default depends on the ledger's level, which may be above that of the keys.
    let is_default = Job::stored(&new.spec.definition).is_some_and(|it| it.delivery.is_none());
    sent.spec = JobSpec {
        trigger: sent.spec.trigger.clone(),
        ..new.spec
    };
    if is_default && (old.delivery, sent.spec.delivery) == (Delivery::AtMostOnce, Delivery::Once) {
        sent.spec.delivery = old.delivery;
    }
    sent.demands = new.demands;
    Ok(())
}

/// A level that the ledger has reached, because it stores this workload.
fn level_of(stored: &impl Serialize) -> FormatLevel {
    let keys = keys_above(Feature::Workloads.level(), &json!(stored));
    keys.into_iter()
        .map(|(_, level)| level)
        .fold(Feature::Workloads.level(), Ord::max)
}

fn merge<T: Serialize + DeserializeOwned>(
    workload: &T,
    shown: &Exported<T>,
    sent: &Exported<T>,
) -> Result<T, String> {
    if let Some(lost) = sent.warnings.iter().find(|it| !shown.warnings.contains(it)) {
        return Err(format!(
            "the definition uses keys that only `shoal apply` can set, and {lost}"
        ));
    }
    let mut merged = json!(workload);
    let [mut old, mut new] = [shown, sent].map(|it| {
        let mut keys = json!(it.native);
        // The absence of these tables means defaults, and must not remove the native keys in them.
        for table in ["update", "restart"] {
            if keys[table].is_null() {
                keys[table] = json!({});
            }
        }
        keys
    });
    let checks = [&mut merged, &mut old, &mut new].map(take_checks);
    patch(&mut merged, &old, &new);
    if let all @ [_, ..] = &patched_checks(&checks)[..] {
        merged["health"] = all.into();
    }
    serde_json::from_value(merged).map_err(|error| error.to_string())
}

/// Removes `health`, which is a table if there is one check.
fn take_checks(keys: &mut Value) -> Vec<Value> {
    match keys.as_object_mut().and_then(|it| it.remove("health")) {
        Some(Value::Array(all)) => all,
        one => Vec::from_iter(one),
    }
}

/// The health checks `after`, each with the native keys of the stored check that it continues.
///
/// Checks have no names. A check continues an equal one, or else one with the same probe, or else the one at its position.
fn patched_checks([stored, before, after]: &[Vec<Value>; 3]) -> Vec<Value> {
    // Marathon does not show the image's check. As in Docker, a first check of the client's own replaces it.
    let is_image = |it: &Value| it["image"] == true;
    let is_replaced = before.is_empty() && !after.is_empty();
    let image = stored
        .iter()
        .enumerate()
        .find(|it| is_image(it.1) && !is_replaced);
    let stored = Vec::from_iter(stored.iter().filter(|it| !is_image(it)));
    let probe = |it: &Value| ["http", "tcp", "command", "port"].map(|key| it[key].clone());
    let rules: [&dyn Fn(usize, usize) -> bool; 3] = [
        &|old, new| before[old] == after[new],
        &|old, new| probe(&before[old]) == probe(&after[new]),
        &|old, new| old == new,
    ];
    let mut free = Vec::from_iter(0..stored.len().min(before.len()));
    let mut origins = vec![None; after.len()];
    for continues in rules {
        for (new, origin) in origins.iter_mut().enumerate().filter(|it| it.1.is_none()) {
            let found = free.iter().position(|old| continues(*old, new));
            *origin = found.map(|at| free.remove(at));
        }
    }
    let all = after.iter().zip(origins).map(|(new, origin)| {
        let Some(old) = origin else {
            return new.clone();
        };
        let mut kept = stored[old].clone();
        patch(&mut kept, &before[old], new);
        kept
    });
    let mut all = Vec::from_iter(all);
    if let Some((at, image)) = image {
        all.insert(at.min(all.len()), image.clone());
    }
    all
}

/// Applies the differences between `old` and `new` to `target`.
fn patch(target: &mut Value, old: &Value, new: &Value) {
    match (target, old, new) {
        _ if old == new => {}
        (Value::Object(target), Value::Object(before), Value::Object(after)) => {
            for key in before
                .keys()
                .chain(after.keys().filter(|it| !before.contains_key(*it)))
            {
                patch(
                    target.entry(key).or_insert(Value::Null),
                    &old[key],
                    &new[key],
                );
            }
            target.retain(|_, value| !value.is_null());
        }
        // A string is short for the `name` of an image or a network.
        (target, Value::String(name), _) if target.get("name").is_some() => {
            patch(target, &json!({ "name": name }), new)
        }
        (target, Value::Object(_), Value::String(name)) if target.get("name").is_some() => {
            patch(target, old, &json!({ "name": name }))
        }
        (Value::Array(target), Value::Array(before), Value::Array(after)) => {
            let patched = |it| patched_volume(target, before, it).unwrap_or_else(|| it.clone());
            *target = after.iter().map(patched).collect();
        }
        (target, ..) => target.clone_from(new),
    }
}

/// The volume of `target` at the path of `new`, with the client's changes. `None` if `new` is no such volume, or
/// has another kind of storage.
fn patched_volume(target: &[Value], before: &[Value], new: &Value) -> Option<Value> {
    let path = Path::new(new["path"].as_str()?);
    let is_same = |it: &&Value| it["path"].as_str().map(Path::new) == Some(path);
    let (mut kept, old) = (
        target.iter().find(is_same)?.clone(),
        before.iter().find(is_same)?,
    );
    // Chronos' reader gives a volume without a host path a directory that is named after its position.
    let [old, new] = &[old, new].map(|it| {
        let mut own = it.clone();
        let is_numbered = it["host"]
            .as_str()
            .is_some_and(|it| it.starts_with("volume-"));
        if is_numbered && kept["host"].is_null() {
            own["host"] = Value::Null;
        }
        own
    });
    let kind = |it: &Value| ["host", "size", "secret"].map(|key| it[key].is_null());
    patch(&mut kept, old, new);
    (kind(old) == kind(new)).then_some(kept)
}
