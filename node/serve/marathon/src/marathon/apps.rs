//! The routes that list, write, restart and remove apps. Source: Marathon.

use std::collections::BTreeSet;

use http::StatusCode;
use serde_json::{Map, Value, json};
use shoal_api::service::Deployed;
use shoal_api::{ServiceId, ServiceRefusal, Timestamp};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Others, ServiceChange, ServiceRow, VersionRow, Wanted};
use shoal_host::clock;
use shoal_http::query::{queries, query};
use shoal_http::reply::{self, Reply};
use shoal_marathon::show::{self, Deploying, Embed};
use shoal_marathon::{
    App, Detail, Problem, Selector, Unparsed, keep_extension, merge, resolve, stored,
};
use shoal_master::View;
use shoal_spec::store::marathon_update;

use super::change::Change;
use super::options::noting_unchanged;
use super::size::{self, Size};
use super::{
    Call, Flag, Outcome, Unchanged, deployed, id_of, no_app, refused, sees_app, told,
    with_deployment, with_location,
};

impl Call<'_> {
    pub(super) fn embed(&self) -> Embed {
        let names = queries(self.query, "embed");
        Embed::parse(names.iter().map(String::as_str), clock::calendar())
    }

    pub(super) async fn apps(&self) -> Outcome {
        let selector = match query(self.query, "label") {
            Some(text) => Some(Selector::parse(&text).map_err(|why| refused(&Problem::Text(why)))?),
            None => None,
        };
        let part = |name| query(self.query, name).map(|text| text.to_lowercase());
        let (cmd, id) = (part("cmd"), part("id"));
        // A filter on a hidden command would reveal it, letter by letter.
        let reads_commands = !self.sight().hides_values();
        let is_wanted = move |own: &ServiceId, row: &ServiceRow| {
            let has = |text: &str, part: &Option<String>| {
                part.as_ref()
                    .is_none_or(|part| text.to_lowercase().contains(part))
            };
            if !has(own.as_str(), &id) || (cmd.is_none() && selector.is_none()) {
                return has(own.as_str(), &id);
            }
            let kept = stored(&row.spec);
            let labels = kept.get("labels").and_then(Value::as_object);
            let command = kept.get("cmd").and_then(Value::as_str);
            let mut selector = selector.iter();
            has(command.filter(|_| reads_commands).unwrap_or_default(), &cmd)
                && selector.all(|selector| selector.matches(labels))
        };
        self.listed("apps", "", is_wanted).await
    }

    pub(super) async fn apps_below(&self, group: &str) -> Outcome {
        self.listed("*", group, |_, _| true).await
    }

    /// The apps below a group that the caller may see.
    pub(super) async fn listed(
        &self,
        key: &'static str,
        group: &str,
        is_wanted: impl Fn(&ServiceId, &ServiceRow) -> bool + Send + 'static,
    ) -> Outcome {
        let (view, sight, embed) = (self.view().await?, self.sight(), self.embed());
        let group = group.to_owned();
        let write = move || {
            let services = &view.state.services;
            let deploying = Deploying::of(services);
            let rows = services.definitions.services_below(&group);
            let rows = rows.filter(|(id, row)| sees_app(&sight, id, row) && is_wanted(id, row));
            // One JSON tree of all apps would take many times the memory of their serialized form.
            let rows = rows.map(|row| show::app(services, &deploying, row, embed).to_string());
            format!("{{\"{key}\":[{}]}}", rows.collect::<Vec<_>>().join(","))
        };
        shoal_serve_core::listing::written(self.api, "application/json", write).await
    }

    /// The app with this id, if the caller may see it.
    pub(super) fn seen_app<'a>(
        &self,
        view: &'a View,
        id: &ServiceId,
    ) -> Result<&'a ServiceRow, Box<Reply>> {
        let row = view.state.services.service(id);
        let row = row.filter(|row| sees_app(&self.sight(), id, row));
        row.ok_or_else(|| no_app(id.as_str()))
    }

    pub(super) async fn app(&self, path: &str) -> Outcome {
        let id = id_of(path)?;
        let view = self.view().await?;
        let services = &view.state.services;
        let row = self.seen_app(&view, &id)?;
        let embed = Embed {
            stats: self.embed().stats,
            ..Embed::ALL
        };
        let app = show::app(services, &Deploying::of(services), (&id, row), embed);
        Ok(reply::json(StatusCode::OK, &json!({ "app": app })))
    }

    pub(super) async fn versions(&self, path: &str) -> Outcome {
        let id = id_of(path)?;
        let view = self.view().await?;
        let services = &view.state.services;
        self.seen_app(&view, &id)?;
        let all = services
            .versions(&id)
            .map(|(version, _)| version.to_string());
        let mut all: Vec<String> = all.collect();
        all.reverse();
        Ok(reply::json(StatusCode::OK, &json!({ "versions": all })))
    }

    pub(super) async fn version(&self, path: &str, version: &str) -> Outcome {
        let id = id_of(path)?;
        let view = self.view().await?;
        self.seen_app(&view, &id)?;
        let (at, row) = find_version(&view, &id, version)?;
        let app = show::version(&id, &row.spec, at, row.scaled, row.configured);
        Ok(reply::json(StatusCode::OK, &app))
    }

    pub(super) async fn create(&self) -> Outcome {
        let mut given = self.object()?;
        keep_extension(&mut given, None);
        let app = App::read_named(&given).map_err(|problem| refused(&problem))?;
        self.may_define(&app.id, &app.spec).await?;
        let command = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service: app.id.clone(),
                known: None,
                wanted: Wanted::Spec(Box::new(app.spec)),
            }],
            groups: Vec::new(),
            others: self.others(Flag::No),
        };
        let made = match self.order(command).await {
            Ok(made) => made.ok_or_else(|| no_app(app.id.as_str()))?,
            Err(Unchanged::Ledger(ServiceRefusal::Changed(id))) => {
                self.check_kind(&id, |spec| !spec.is_pod()).await?;
                let why = format!("An app with id [{id}] already exists.");
                return Err(Box::new(told(StatusCode::CONFLICT, &why)));
            }
            Err(refusal) => {
                if let Unchanged::Ledger(ServiceRefusal::Resident(id)) = &refusal {
                    self.check_kind(id, |spec| !spec.is_pod()).await?;
                }
                return Err(refusal.into());
            }
        };
        let view = self.view().await?;
        let services = &view.state.services;
        let row = services
            .service(&app.id)
            .ok_or_else(|| no_app(app.id.as_str()))?;
        let deploying = Deploying::of(services);
        let embed = Embed {
            tasks: true,
            ..Embed::default()
        };
        let shown = show::app(services, &deploying, (&app.id, row), embed);
        let reply = with_deployment(reply::json(StatusCode::CREATED, &shown), made);
        Ok(with_location(reply, app.id.as_str()))
    }

    pub(super) async fn update(&self, path: &str, only_known: bool) -> Outcome {
        let id = written_id(path, "/id", only_known)?;
        let given = self.unparsed()?;
        let apps = [(id.clone(), given)];
        let (made, before) = self.write(&apps, only_known).await?;
        match before.state.services.service(&id).is_none() {
            true => Ok(with_location(
                deployed(StatusCode::CREATED, made),
                id.as_str(),
            )),
            false => Ok(noting_unchanged(
                deployed(StatusCode::OK, made),
                made,
                &before,
            )),
        }
    }

    pub(super) async fn update_all(&self, only_known: bool) -> Outcome {
        let list = self.unparsed()?.array();
        let Some(list) = list.map_err(|problem| refused(&problem))? else {
            let problem = Problem::Shape("expected a list of apps".to_owned());
            return Err(refused(&problem));
        };
        let (mut apps, mut named) = (Vec::new(), BTreeSet::new());
        for (at, value) in list.into_iter().enumerate() {
            let missing = |error: &str| {
                let path = format!("({at})/id");
                let error = error.to_owned();
                refused(&Problem::Types(vec![Detail { path, error }]))
            };
            let Some(outline) = value.object() else {
                return Err(missing("error.expected.jsobject"));
            };
            let id = outline.string("id");
            let id = id.ok_or_else(|| missing("error.path.missing"))?;
            let id = written_id(&id, &format!("({at})/id"), only_known)?;
            if !named.insert(id.clone()) {
                return Err(missing("the list contains the same app twice"));
            }
            apps.push((id, value));
        }
        let (made, before) = self.write(&apps, only_known).await?;
        Ok(noting_unchanged(
            deployed(StatusCode::OK, made),
            made,
            &before,
        ))
    }

    /// Merges the submitted apps into the existing ones, in one deployment. Also returns the ledger
    /// before the change.
    async fn write(
        &self,
        apps: &[(ServiceId, Unparsed<'_>)],
        only_known: bool,
    ) -> Result<(Deployed, View), Box<Reply>> {
        let plan = |view: &View| {
            let (mut services, mut size) = (Vec::new(), Size::default());
            for (id, given) in apps {
                let given = size::object(&format!("app '{id}'"), given.as_bytes())?;
                let change = self.plan(view, id, &given, only_known)?;
                change.wanted.spec().map_or(Ok(()), |spec| size.add(spec))?;
                services.push(change);
            }
            Ok(Change {
                services,
                ..Change::default()
            })
        };
        self.change_these(self.others(Flag::No), plan).await
    }

    /// Merges a submitted app into the existing one.
    pub(super) fn plan(
        &self,
        view: &View,
        id: &ServiceId,
        given: &Map<String, Value>,
        only_known: bool,
    ) -> Result<ServiceChange, Box<Reply>> {
        self.check_scope(id.as_str())?;
        let row = view.state.services.service(id);
        let row = row.filter(|row| !row.spec.is_pod());
        if row.is_none() && only_known {
            return Err(no_app(id.as_str()));
        }
        let back = given.get("version").and_then(Value::as_str);
        if let (Some(version), Some(row)) = (back, row) {
            if given.keys().any(|key| key != "version" && key != "id") {
                let why = "The 'version' field may only be combined with the 'id' field.";
                return Err(refused(&Problem::Text(why.to_owned())));
            }
            let (_, old) = find_version(view, id, version)?;
            return Ok(ServiceChange {
                service: id.clone(),
                known: Some(row.version),
                wanted: Wanted::Kept(Box::new((*old.spec).clone())),
            });
        }
        let part = row.filter(|_| self.flag("partialUpdate", Flag::Yes) == Flag::Yes);
        let mut whole = match part {
            Some(row) => merge(&row.spec, given),
            None => given.clone(),
        };
        keep_extension(&mut whole, row.map(|row| &*row.spec));
        let merged = marathon_update(id, row.map(|row| &*row.spec), &whole);
        let app = merged.unwrap_or_else(|| App::read(id.clone(), &whole, ""));
        let app = app.map_err(|problem| refused(&problem))?;
        let spec = Box::new(app.spec);
        // A whole file states a count each time that it is applied. Only a partial update with
        // `instances` is a request to scale.
        let scales = part.is_some() && given.get("instances").is_some_and(|count| !count.is_null());
        Ok(ServiceChange {
            service: id.clone(),
            known: row.map(|row| row.version),
            wanted: match scales {
                true => Wanted::Spec(spec),
                false => Wanted::Kept(spec),
            },
        })
    }

    pub(super) async fn remove(&self, path: &str) -> Outcome {
        let made = self
            .alter(path, Wanted::Nothing, self.others(Flag::Yes))
            .await?;
        Ok(deployed(StatusCode::OK, made))
    }

    pub(super) async fn restart(&self, path: &str) -> Outcome {
        let made = self
            .alter(path, Wanted::Restart, self.others(Flag::No))
            .await?;
        Ok(deployed(StatusCode::OK, made))
    }

    /// Performs an action on an app that is not expressed in its definition.
    async fn alter(
        &self,
        path: &str,
        wanted: Wanted,
        others: Others,
    ) -> Result<Deployed, Box<Reply>> {
        let id = id_of(path)?;
        let plan = |view: &View| {
            let row = view.state.services.service(&id);
            let row = row.filter(|row| !row.spec.is_pod());
            let row = row.ok_or_else(|| no_app(path))?;
            let change = ServiceChange {
                service: id.clone(),
                known: Some(row.version),
                wanted: wanted.clone(),
            };
            Ok(Change {
                services: vec![change],
                ..Change::default()
            })
        };
        let (made, _) = self.change_these(others, plan).await?;
        Ok(made)
    }
}

/// Parses the id of an app that is being written. `at` is its JSON path in the request. An id that
/// may be new must pass the full validation.
fn written_id(id: &str, at: &str, only_known: bool) -> Result<ServiceId, Box<Reply>> {
    if only_known {
        return id_of(id);
    }
    resolve("", id).map_err(|error| {
        let path = at.to_owned();
        refused(&Problem::Rules(vec![Detail { path, error }]))
    })
}

fn find_version<'a>(
    view: &'a View,
    id: &ServiceId,
    version: &str,
) -> Result<(Timestamp, &'a VersionRow), Box<Reply>> {
    let wanted = version.parse::<Timestamp>().ok();
    let mut all = view.state.services.versions(id);
    let found = all.find(|(own, _)| Some(*own) == wanted);
    found.ok_or_else(|| {
        let version: String = version.chars().take(100).collect();
        let why = format!("App '{id}' does not exist in version {version}");
        Box::new(told(StatusCode::NOT_FOUND, &why))
    })
}
