//! Groups, which are trees of apps and pods. Each write, removal or rollback is one deployment.
//! Source: Marathon.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use serde_json::{Value, json};
use shoal_api::{ServiceId, Timestamp};
use shoal_auth::authorize::Sight;
use shoal_builtin::services::{GroupChange, GroupPast, GroupWanted, Others, ServiceChange, Wanted};
use shoal_builtin::{Services, ServicesCommand};
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_marathon::show::{self, Deploying, Embed};
use shoal_marathon::{
    App, Outline, Problem, Tree, Unparsed, absolute, check_single, keep_extension, read_group,
    show_pods,
};
use shoal_master::View;
use shoal_spec::store::marathon_update;

use super::change::Change;
use super::options::noting_unchanged;
use super::size::{self, Size};
use super::{
    Call, Flag, Outcome, Unchanged, deployed, refused, sees, sees_app, told, with_location,
};

impl Call<'_> {
    /// Checks that a group exists, and that it is within or above the caller's prefix.
    fn find_group(&self, services: &Services, path: &str) -> Result<(), Box<Reply>> {
        let prefix = self.caller.prefix();
        let is_visible = prefix.is_none_or(|it| it.covers(path) || it.is_below(path));
        let found = own(services, path).filter(|_| is_visible);
        found.map(drop).ok_or_else(|| no_group(path))
    }

    pub(super) async fn group(&self, path: &str) -> Outcome {
        let (view, sight, embed) = (self.view().await?, self.sight(), self.embed());
        self.find_group(&view.state.services, path)?;
        let path = path.to_owned();
        self.written(move || {
            let services = &view.state.services;
            let (needs, version) = own(services, &path).unwrap_or_default();
            let needs = if sight.covers(&path) { needs } else { &[] };
            tree(services, &sight, &path, embed).show(&path, needs, version)
        })
        .await
    }

    pub(super) async fn apps_of_group(&self, path: &str) -> Outcome {
        let view = self.view().await?;
        self.find_group(&view.state.services, path)?;
        self.listed("apps", path, |_, _| true).await
    }

    pub(super) async fn group_versions(&self, path: &str) -> Outcome {
        let view = self.view().await?;
        let services = &view.state.services;
        own(services, path).ok_or_else(|| no_group(path))?;
        let versions = services.definitions.group_versions(path);
        let versions = versions.iter().rev().map(Timestamp::to_string);
        Ok(reply::json(StatusCode::OK, &Value::from_iter(versions)))
    }

    pub(super) async fn group_version(&self, path: &str, version: &str) -> Outcome {
        let view = self.view().await?;
        let (at, past) = past(&view.state.services, path, version)?;
        let sight = self.sight();
        let mut tree = Tree::default();
        for (id, (version, row)) in &past.services {
            if !sight.service(id, &row.spec) {
                continue;
            }
            if row.spec.is_pod() {
                let mut shown = show_pods::past_status(id, &row.spec, *version);
                // As in Marathon, the instances are the current ones.
                let services = &view.state.services;
                if let Some(now) = services.service(id).filter(|now| now.spec.is_pod()) {
                    let spec = shown["spec"].take();
                    shown = show_pods::status(services, (id, now), clock::calendar());
                    shown["spec"] = spec;
                }
                tree.add_pod(id, shown);
            } else {
                let shown = show::version(id, &row.spec, *version, row.scaled, row.configured);
                tree.add_app(id, shown);
            }
        }
        let own = ServiceId::new(path).ok();
        let others = past
            .groups
            .iter()
            .filter(|(id, _)| own.as_ref() != Some(id));
        for (id, needs) in others.filter(|_| !sight.is_limited() || sight.prefix().is_some()) {
            tree.add_group(id, needs, at);
        }
        let needs = own.and_then(|id| past.groups.get(&id));
        let group = tree.show(path, needs.map_or(&[][..], Vec::as_slice), at);
        Ok(reply::json(StatusCode::OK, &group))
    }

    /// Rolls a group back to a version. marathon-python uses this route.
    pub(super) async fn restore_group(&self, path: &str, version: &str) -> Outcome {
        let plan = |view: &View| restored(view, path, version);
        let (made, _) = self.change(self.others(Flag::No), plan).await?;
        Ok(deployed(StatusCode::OK, made))
    }

    pub(super) async fn write_group(&self, path: &str, is_new: bool) -> Outcome {
        let given = self.unparsed()?.object().ok_or_else(size::no_object)?;
        // A group that is posted to its parent has its own name in `id`.
        let path = match given.string("id") {
            Some(id) if is_new || path.is_empty() => absolute(path, &id),
            Some(_) | None => path.to_owned(),
        };
        let path = path.trim_end_matches('/');
        self.check_scope(path)?;
        let plan = |view: &View| {
            if is_new {
                refuse_known(&view.state.services, path)?;
            }
            match (given.get("scaleBy"), given.string("version")) {
                (Some(factor), _) => scaled(view, path, &given, factor),
                (None, Some(version)) => {
                    if !given.has_only(&["version", "id"]) {
                        let why = "The 'version' field may only be combined with the 'id' field.";
                        return Err(refused(&Problem::Text(why.to_owned())));
                    }
                    restored(view, path, &version)
                }
                (None, None) => grouped(view, path, &given),
            }
        };
        if self.flag("dryRun", Flag::No) == Flag::Yes {
            let view = self.view().await?;
            let change = plan(&view)?.keeping_equivalent(&view);
            self.may_change(&view, &change)?;
            return steps_of(&view, change);
        }
        let (made, before) = self.change(self.others(Flag::No), plan).await?;
        match is_new {
            true => Ok(with_location(deployed(StatusCode::CREATED, made), path)),
            false => Ok(noting_unchanged(
                deployed(StatusCode::OK, made),
                made,
                &before,
            )),
        }
    }

    pub(super) async fn remove_group(&self, path: &str) -> Outcome {
        let plan =
            |view: &View| removal_of(&view.state.services, path).ok_or_else(|| no_group(path));
        let (made, _) = self.change(self.others(Flag::No), plan).await?;
        Ok(deployed(StatusCode::OK, made))
    }
}

/// The change that removes a group with all that is in it. `None` if there is no such group.
pub(super) fn removal_of(services: &Services, path: &str) -> Option<Change> {
    own(services, path)?;
    let all = services.definitions.services_below(path);
    let own = ServiceId::new(path).ok();
    let groups = services.definitions.groups_below(path).map(|(id, _)| id);
    Some(Change {
        services: all.map(|(id, row)| removal(id, row.version)).collect(),
        groups: groups.chain(&own).map(gone).collect(),
    })
}

/// `dryRun`: computes the steps of a change by applying it to a copy of the ledger.
fn steps_of(view: &View, change: Change) -> Outcome {
    let mut services = view.state.services.clone();
    let command = ServicesCommand::Change {
        changes: change.services,
        groups: change.groups,
        others: Others::Cancel,
    };
    let now = super::moment(view);
    let fleet = view.state.fleet();
    let made = services.apply(now.with(&fleet), command, &mut Vec::new());
    let made = made.map_err(|refusal| Box::<Reply>::from(Unchanged::Ledger(refusal)))?;
    let mut all = services.deployments();
    let row = all.find(|(id, _)| made.is_some_and(|made| made.deployment == *id));
    let steps = row.map_or(json!([]), |(_, row)| show::steps(&row.steps));
    Ok(reply::json(StatusCode::OK, &json!({ "steps": steps })))
}

/// The change that writes a group with these apps and subgroups.
fn grouped(view: &View, path: &str, given: &Outline<'_>) -> Result<Change, Box<Reply>> {
    let update = read_group(path, given).map_err(|problem| refused(&problem))?;
    let services = &view.state.services;
    let (mut changes, mut wrong) = (BTreeMap::new(), None::<Problem>);
    let mut size = Size::default();
    for (number, one) in update.apps.iter().chain(&update.pods).enumerate() {
        let mut given = size::object(&format!("'{}'", one.id), one.given.as_bytes())?;
        let old = services.service(&one.id).map(|row| &*row.spec);
        keep_extension(&mut given, old);
        let read = match marathon_update(&one.id, old, &given) {
            Some(merged) => merged,
            None if number < update.apps.len() => App::read(one.id.clone(), &given, &one.at),
            None => App::read_pod(one.id.clone(), &given, &one.at),
        };
        let read = match read {
            Ok(read) => read,
            Err(problem) => {
                wrong = Some(match wrong {
                    Some(others) => others.and(problem),
                    None => problem,
                });
                continue;
            }
        };
        size.add(&read.spec)?;
        let change = ServiceChange {
            known: services.service(&read.id).map(|row| row.version),
            service: read.id.clone(),
            wanted: Wanted::Kept(Box::new(read.spec)),
        };
        changes.insert(read.id, change);
    }
    if let Some(problem) = wrong {
        return Err(refused(&problem));
    }
    let removed = services.definitions.services_below(path);
    let removed = removed.filter(|(id, row)| match row.spec.is_pod() {
        true => update.removes_pod(id),
        false => update.removes(id),
    });
    for (id, row) in removed {
        changes.insert(id.clone(), removal(id, row.version));
    }
    let removed = services.definitions.groups_below(path).map(|(id, _)| id);
    let removed = removed.filter(|id| update.removes_group(id.as_str()));
    let mut groups: Vec<GroupChange> = removed.map(gone).collect();
    for (group, needs) in &update.groups {
        let known = services
            .definitions
            .group(group)
            .map(|row| &row.dependencies);
        let needs = needs.as_ref().or(known).cloned().unwrap_or_default();
        groups.push(GroupChange {
            group: group.clone(),
            wanted: GroupWanted::There(needs),
        });
    }
    Ok(Change {
        services: changes.into_values().collect(),
        groups,
    })
}

/// The change that multiplies the instance count of each app in a group by a factor.
fn scaled(
    view: &View,
    path: &str,
    given: &Outline<'_>,
    factor: Unparsed<'_>,
) -> Result<Change, Box<Reply>> {
    let factor = factor.number().filter(|factor| (0.0..1e6).contains(factor));
    let alone = given.has_only(&["scaleBy", "id"]);
    let (Some(factor), true) = (factor, alone) else {
        let why = "'scaleBy' must be a number, 0 or more, and is not allowed in conjunction \
                   with other properties.";
        return Err(refused(&Problem::Text(why.to_owned())));
    };
    let services = &view.state.services;
    own(services, path).ok_or_else(|| no_group(path))?;
    let mut changes = Vec::new();
    // Source: Marathon, which does not scale pods.
    let apps = services.definitions.services_below(path);
    for (id, row) in apps.filter(|(_, row)| !row.spec.is_pod()) {
        let mut spec = (*row.spec).clone();
        spec.instances = (f64::from(spec.instances) * factor).ceil() as u32;
        check_single(&spec).map_err(|problem| refused(&problem))?;
        changes.push(ServiceChange {
            service: id.clone(),
            known: Some(row.version),
            wanted: Wanted::Spec(Box::new(spec)),
        });
    }
    Ok(Change {
        services: changes,
        groups: Vec::new(),
    })
}

/// The change that rolls a group back to a version.
fn restored(view: &View, path: &str, version: &str) -> Result<Change, Box<Reply>> {
    let services = &view.state.services;
    let (_, past) = past(services, path, version)?;
    let mut changes = Vec::new();
    for (id, (version, old)) in &past.services {
        let row = services.service(id);
        if row.is_some_and(|row| row.version == *version) {
            continue;
        }
        changes.push(ServiceChange {
            service: id.clone(),
            known: row.map(|row| row.version),
            wanted: Wanted::Kept(Box::new((*old.spec).clone())),
        });
    }
    let newer = services.definitions.services_below(path);
    for (id, row) in newer.filter(|(id, _)| !past.services.contains_key(id)) {
        changes.push(removal(id, row.version));
    }
    let newer = services.definitions.groups_below(path).map(|(id, _)| id);
    let newer = newer.filter(|id| !past.groups.contains_key(id));
    let mut groups: Vec<GroupChange> = newer.map(gone).collect();
    groups.extend(past.groups.into_iter().map(|(group, needs)| GroupChange {
        group,
        wanted: GroupWanted::There(needs),
    }));
    Ok(Change {
        services: changes,
        groups,
    })
}

/// The tree below a path, filtered by what the caller may see.
fn tree(services: &Services, sight: &Sight, path: &str, embed: Embed) -> Tree {
    let (mut tree, deploying) = (Tree::default(), Deploying::of(services));
    for (id, row) in services.definitions.services_below(path) {
        if row.spec.is_pod() && sees(sight, id, row) {
            let shown = show_pods::status(services, (id, row), clock::calendar());
            tree.add_pod(id, shown);
        } else if sees_app(sight, id, row) {
            let shown = show::app(services, &deploying, (id, row), embed);
            tree.add_app(id, shown);
        }
    }
    for (id, row) in services.definitions.groups_below(path) {
        // A caller that may see only some apps sees only the groups that contain them.
        let mut below = services.definitions.services_below(id.as_str());
        let is_own = sight.prefix().is_some_and(|it| it.covers(id.as_str()));
        if !sight.is_limited() || is_own || below.any(|(id, row)| sees(sight, id, row)) {
            let needs = sight.covers(id.as_str()).then_some(&row.dependencies[..]);
            tree.add_group(id, needs.unwrap_or_default(), row.version);
        }
    }
    tree
}

/// A group's own dependencies and the time of its last change. The root group always exists.
fn own<'a>(services: &'a Services, path: &str) -> Option<(&'a [Arc<str>], Timestamp)> {
    if path.trim_matches('/').is_empty() {
        return Some((&[], services.definitions.root_version().unwrap_or_default()));
    }
    let row = services.definitions.group(&ServiceId::new(path).ok()?)?;
    Some((&row.dependencies, row.version))
}

fn refuse_known(services: &Services, path: &str) -> Result<(), Box<Reply>> {
    let Ok(id) = ServiceId::new(path) else {
        // The error is reported later, when the definition is parsed.
        return Ok(());
    };
    let why = match (services.definitions.group(&id), services.service(&id)) {
        (Some(_), _) => format!("Group {path} is already created. Use PUT to change this group."),
        (None, Some(_)) => format!("An app with the path {path} already exists."),
        (None, None) => return Ok(()),
    };
    Err(Box::new(told(StatusCode::CONFLICT, &why)))
}

/// The contents of a group at the version that a client names.
fn past<'a>(
    services: &'a Services,
    path: &str,
    version: &str,
) -> Result<(Timestamp, GroupPast<'a>), Box<Reply>> {
    let at = version.parse::<Timestamp>().ok();
    let found = at.and_then(|at| {
        Some((
            at,
            services
                .definitions
                .group_at(path.trim_end_matches('/'), at)?,
        ))
    });
    let own = ServiceId::new(path).ok();
    let found = found.filter(|(_, past)| own.is_none_or(|id| past.groups.contains_key(&id)));
    found.ok_or_else(|| {
        let (path, version): (String, String) = (
            path.chars().take(200).collect(),
            version.chars().take(100).collect(),
        );
        let why = format!("Group '{path}' does not exist in version {version}");
        Box::new(told(StatusCode::NOT_FOUND, &why))
    })
}

fn removal(id: &ServiceId, version: Timestamp) -> ServiceChange {
    ServiceChange {
        service: id.clone(),
        known: Some(version),
        wanted: Wanted::Nothing,
    }
}

fn gone(group: &ServiceId) -> GroupChange {
    GroupChange {
        group: group.clone(),
        wanted: GroupWanted::Nothing,
    }
}

fn no_group(path: &str) -> Box<Reply> {
    let path: String = path.chars().take(200).collect();
    let document = json!({ "message": format!("Group '{path}' does not exist") });
    Box::new(reply::json(StatusCode::NOT_FOUND, &document))
}
