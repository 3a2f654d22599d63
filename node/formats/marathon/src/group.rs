//! Parses groups: trees of apps and pods that are written together. Source: Marathon. Pods in a
//! group update are an extension.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::ServiceId;

use crate::app::{absolute, needed, resolve};
use crate::limits::{DEPTH, ITEMS_PER_REQUEST};
use crate::outline::{Outline, Unparsed};
use crate::problem::{Detail, Problem};

/// An app or a pod of a group, as it was sent.
#[derive(Clone, Debug)]
pub struct GroupApp<'a> {
    /// Its absolute path.
    pub id: ServiceId,
    /// Its definition.
    pub given: Unparsed<'a>,
    /// Its position in the document.
    pub at: String,
}

/// A parsed group update.
#[derive(Clone, Debug, Default)]
pub struct GroupUpdate<'a> {
    /// All apps in the update, at any depth.
    pub apps: Vec<GroupApp<'a>>,
    /// All pods in the update, at any depth.
    pub pods: Vec<GroupApp<'a>>,
    /// All groups in the update, including the target but not the root, with their dependencies if
    /// those are given.
    pub groups: Vec<(ServiceId, Option<Vec<Arc<str>>>)>,
    /// The ids of the apps and the pods.
    named: BTreeSet<ServiceId>,
    /// The groups whose list of apps is complete, so that other apps are removed.
    whole_apps: BTreeSet<String>,
    /// The groups whose list of pods is complete.
    whole_pods: BTreeSet<String>,
    /// The groups whose list of subgroups is complete, with that list.
    whole_groups: BTreeMap<String, BTreeSet<String>>,
    /// Elements of all lists read so far.
    items: usize,
}

impl<'a> GroupUpdate<'a> {
    /// Whether the update removes an existing app.
    pub fn removes(&self, id: &ServiceId) -> bool {
        self.leaves_out(&self.whole_apps, id)
    }

    /// Whether the update removes an existing pod.
    pub fn removes_pod(&self, id: &ServiceId) -> bool {
        self.leaves_out(&self.whole_pods, id)
    }

    fn leaves_out(&self, whole: &BTreeSet<String>, id: &ServiceId) -> bool {
        let own = id.parent();
        let own = own.as_ref().map_or("", ServiceId::as_str);
        let is_left_out = whole.contains(own) && !self.named.contains(id);
        is_left_out || (!own.is_empty() && self.removes_group(own))
    }

    /// Whether the update removes an existing group.
    pub fn removes_group(&self, path: &str) -> bool {
        let mut below = path;
        while let Some((group, _)) = below.rsplit_once('/') {
            let kept = self.whole_groups.get(group);
            if kept.is_some_and(|kept| !kept.contains(below)) {
                return true;
            }
            below = group;
        }
        false
    }

    /// Reads a list of a group, and counts its elements towards the limit of the request.
    fn list(
        &mut self,
        given: &Outline<'a>,
        name: &str,
        at: &str,
    ) -> Result<Option<Vec<Unparsed<'a>>>, Problem> {
        let Some(value) = given.get(name) else {
            return Ok(None);
        };
        let list = value.array()?;
        let list = list.ok_or_else(|| types(&format!("{at}/{name}"), "error.expected.jsarray"))?;
        self.items += list.len();
        match self.items > ITEMS_PER_REQUEST {
            true => Err(Problem::TooManyItems),
            false => Ok(Some(list)),
        }
    }
}

/// Parses the update of the group at `path`, which is empty or `/` for the root.
///
/// # Errors
/// The update is invalid.
pub fn read_group<'a>(path: &str, given: &Outline<'a>) -> Result<GroupUpdate<'a>, Problem> {
    let mut update = GroupUpdate::default();
    read(path.trim_end_matches('/'), given, "", &mut update, DEPTH)?;
    Ok(update)
}

fn read<'a>(
    path: &str,
    given: &Outline<'a>,
    at: &str,
    update: &mut GroupUpdate<'a>,
    depth: usize,
) -> Result<(), Problem> {
    if depth == 0 {
        return Err(Problem::Text(format!(
            "groups are nested more than {DEPTH} deep"
        )));
    }
    let id = (!path.is_empty()).then(|| resolve("", path)).transpose();
    let id = id.map_err(|why| rule(&format!("{at}/id"), why))?;
    let needs = match update.list(given, "dependencies", at)? {
        None => None,
        Some(needs) => {
            let needs: Option<Vec<_>> = needs.into_iter().map(Unparsed::string).collect();
            let not_strings = || types(&format!("{at}/dependencies"), "error.expected.jsstring");
            let needs = needs.ok_or_else(not_strings)?.into_iter();
            // As in Marathon, a sibling is `../sibling`.
            let needs = needs.map(|need| needed(path, &need).map(Arc::from));
            let needs: Result<Vec<Arc<str>>, String> = needs.collect();
            Some(needs.map_err(|why| rule(&format!("{at}/dependencies"), why))?)
        }
    };
    update.groups.extend(id.map(|id| (id, needs)));
    if let Some(apps) = update.list(given, "apps", at)? {
        update.whole_apps.insert(path.to_owned());
        let apps = members(path, apps, &format!("{at}/apps"), &mut update.named)?;
        update.apps.extend(apps);
    }
    if let Some(pods) = update.list(given, "pods", at)? {
        update.whole_pods.insert(path.to_owned());
        let pods = members(path, pods, &format!("{at}/pods"), &mut update.named)?;
        update.pods.extend(pods);
    }
    if let Some(groups) = update.list(given, "groups", at)? {
        let mut kept = BTreeSet::new();
        for (number, group) in groups.into_iter().enumerate() {
            let at = format!("{at}/groups({number})");
            let group = object(group, &at)?;
            let below = child(path, &group, &at)?;
            read(&below, &group, &at, update, depth - 1)?;
            kept.insert(below);
        }
        // A group that is listed twice keeps only the groups that both lists name.
        let known = update.whole_groups.entry(path.to_owned());
        known
            .and_modify(|known| known.retain(|group| kept.contains(group)))
            .or_insert(kept);
    }
    Ok(())
}

/// The apps of a group, or its pods.
fn members<'a>(
    path: &str,
    all: Vec<Unparsed<'a>>,
    at: &str,
    named: &mut BTreeSet<ServiceId>,
) -> Result<Vec<GroupApp<'a>>, Problem> {
    let mut members = Vec::new();
    for (number, one) in all.into_iter().enumerate() {
        let at = format!("{at}({number})");
        let outline = object(one, &at)?;
        // A client that writes back a listing sends each pod's status, with the definition under
        // `spec`.
        let spec = outline.get("spec");
        let spec = spec.and_then(|spec| Some((spec, spec.object()?)));
        let (given, outline) = spec.unwrap_or((one, outline));
        let id = child(path, &outline, &at)?;
        let id = resolve("", &id).map_err(|why| rule(&format!("{at}/id"), why))?;
        if !named.insert(id.clone()) {
            let why = format!("'{id}' is defined twice");
            return Err(rule(&format!("{at}/id"), why));
        }
        members.push(GroupApp { id, given, at });
    }
    Ok(members)
}

/// The absolute path of a group's member.
fn child(group: &str, given: &Outline<'_>, at: &str) -> Result<String, Problem> {
    let id = given.string("id");
    let id = id.ok_or_else(|| types(&format!("{at}/id"), "error.path.missing"))?;
    let path = absolute(group, &id);
    let prefix = format!("{group}/");
    match path.strip_prefix(&prefix) {
        Some(rest) if !rest.is_empty() && !rest.contains('/') => Ok(path),
        Some(_) | None => {
            let group = if group.is_empty() { "/" } else { group };
            let why = format!("Identifier is not child of '{group}'. Hint: use relative paths.");
            Err(rule(&format!("{at}/id"), why))
        }
    }
}

fn object<'a>(value: Unparsed<'a>, at: &str) -> Result<Outline<'a>, Problem> {
    value
        .object()
        .ok_or_else(|| types(at, "error.expected.jsobject"))
}

fn detail(path: &str, error: impl Into<String>) -> Vec<Detail> {
    vec![Detail {
        path: path.to_owned(),
        error: error.into(),
    }]
}

fn types(path: &str, error: &str) -> Problem {
    Problem::Types(detail(path, error))
}

fn rule(path: &str, error: String) -> Problem {
    Problem::Rules(detail(path, error))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn id(path: &str) -> ServiceId {
        ServiceId::new(path).unwrap()
    }

    fn shop(text: &str) -> Result<GroupUpdate<'_>, Problem> {
        read_group("/shop", &Unparsed::new(text.as_bytes())?.object().unwrap())
    }

    #[test]
    fn the_limit_on_items_counts_all_lists_of_a_request() {
        let group = |count| json!({ "id": "g", "dependencies": vec!["/x"; count] });
        let half = ITEMS_PER_REQUEST / 2;
        let fits = json!({ "groups": [group(half - 1), group(half - 1)] });
        assert!(shop(&fits.to_string()).is_ok());
        let more = json!({ "groups": [group(half), group(half - 1)] });
        assert_eq!(shop(&more.to_string()).err(), Some(Problem::TooManyItems));
    }

    #[test]
    fn a_group_names_all_its_apps() {
        let given = json!({
            "apps": [{ "id": "web" }],
            "groups": [{
                "id": "data", "dependencies": ["../net"],
                "apps": [{ "id": "/shop/data/db", "dependencies": ["/x"] }],
            }],
        });
        let given = given.to_string();
        let update = shop(&given).unwrap();
        let paths: Vec<&str> = update.apps.iter().map(|app| app.id.as_str()).collect();
        assert_eq!(paths, ["/shop/web", "/shop/data/db"]);
        let needs = |needs: &[&str]| needs.iter().map(|need| Arc::from(*need)).collect();
        let groups = [
            (id("/shop"), None),
            (id("/shop/data"), Some(needs(&["/shop/net"]))),
        ];
        assert_eq!(update.groups, groups);
        assert!(update.removes_group("/shop/old/x") && !update.removes_group("/shop/data"));
        assert!(!update.removes_group("/shop") && !update.removes_group("/shopping"));
        for (path, removed) in [
            ("/shop/web", false),
            ("/shop/old", true),
            ("/shop/data/db", false),
            ("/shop/data/old", true),
            ("/shop/data/deep/one", false),
            ("/shop/database/one", true),
            ("/shop/other/one", true),
            ("/elsewhere", false),
        ] {
            assert_eq!(update.removes(&id(path)), removed, "{path}");
        }
        let nobody = json!({ "dependencies": ["../Net"] });
        assert!(shop(&nobody.to_string()).is_err());
        let foreign = json!({ "apps": [{ "id": "/other/web" }] });
        let refused = shop(&foreign.to_string()).unwrap_err();
        assert!(
            refused
                .to_json()
                .to_string()
                .contains("is not child of '/shop'")
        );
    }
}
