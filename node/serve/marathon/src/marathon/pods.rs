//! The routes that list, write and remove pods, and show the status of their instances. Source:
//! Marathon.

use std::collections::BTreeSet;

use http::header::LOCATION;
use http::{HeaderValue, Method, StatusCode};
use serde_json::{Map, Value, json};
use shoal_api::service::Deployed;
use shoal_api::{InstanceId, ServiceId, ServiceRefusal, ServiceSpec, Timestamp};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Scale, ServiceChange, ServiceRow, Wanted};
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_marathon::{App, Detail, Problem, keep_extension, resolve, show_pods};
use shoal_master::View;
use shoal_serve_core::route::marathon::Pods;
use shoal_spec::store::marathon_update;

use super::change::Change;
use super::options::noting_unchanged;
use super::{
    Call, Flag, Outcome, Unchanged, deployed, refused, sees, told, with_deployment, with_location,
};

impl Call<'_> {
    pub(super) async fn pods(&self, which: Pods, method: &Method) -> Outcome {
        match which {
            Pods::All if method == Method::GET => self.all_pods().await,
            Pods::All => self.create_pod().await,
            Pods::Statuses => self.pod_statuses().await,
            Pods::One(id) if method == Method::GET => self.pod(&id).await,
            Pods::One(id) if method == Method::DELETE => self.remove_pod(&id).await,
            Pods::One(id) => self.update_pod(&id).await,
            Pods::Status(id) => self.pod_status(&id).await,
            Pods::Versions(id) => self.pod_versions(&id).await,
            Pods::Version(id, version) => self.pod_version(&id, &version).await,
            Pods::Instances(id) => self.kill_instances(&id).await,
            Pods::Instance(id, instance) => self.kill_instance(&id, &instance).await,
            Pods::Restart(id) => {
                let made = self.alter_pod(&id, |_| Ok(Wanted::Restart)).await?;
                Ok(deployed(StatusCode::OK, made))
            }
            Pods::Scale(id) => self.scale_pod(&id).await,
        }
    }

    async fn all_pods(&self) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        self.written(move || {
            let rows = view.state.services.services();
            let rows = rows.filter(|(id, row)| row.spec.is_pod() && sees(&sight, id, row));
            Value::from_iter(
                rows.map(|(id, row)| show_pods::definition(id, &row.spec, row.version)),
            )
        })
        .await
    }

    async fn pod_statuses(&self) -> Outcome {
        let (view, sight, now) = (self.view().await?, self.sight(), clock::calendar());
        self.written(move || {
            let services = &view.state.services;
            let rows = services.services();
            let rows = rows.filter(|(id, row)| row.spec.is_pod() && sees(&sight, id, row));
            Value::from_iter(rows.map(|row| show_pods::status(services, row, now)))
        })
        .await
    }

    /// The pod with this id, if the caller may see it.
    fn found<'a>(&self, view: &'a View, id: &ServiceId) -> Result<&'a ServiceRow, Box<Reply>> {
        let row = view.state.services.service(id);
        let row = row.filter(|row| row.spec.is_pod() && sees(&self.sight(), id, row));
        row.ok_or_else(|| no_pod(id.as_str()))
    }

    async fn pod(&self, path: &str) -> Outcome {
        let (id, view) = (pod_id(path)?, self.view().await?);
        let row = self.found(&view, &id)?;
        let pod = show_pods::definition(&id, &row.spec, row.version);
        Ok(reply::json(StatusCode::OK, &Value::Object(pod)))
    }

    async fn pod_status(&self, path: &str) -> Outcome {
        let (id, view) = (pod_id(path)?, self.view().await?);
        let row = self.found(&view, &id)?;
        let status = show_pods::status(&view.state.services, (&id, row), clock::calendar());
        Ok(reply::json(StatusCode::OK, &status))
    }

    async fn pod_versions(&self, path: &str) -> Outcome {
        let (id, view) = (pod_id(path)?, self.view().await?);
        self.found(&view, &id)?;
        let all = view.state.services.versions(&id);
        let mut all: Vec<String> = all.map(|(version, _)| version.to_string()).collect();
        all.reverse();
        Ok(reply::json(StatusCode::OK, &Value::from(all)))
    }

    async fn pod_version(&self, path: &str, version: &str) -> Outcome {
        let (id, view) = (pod_id(path)?, self.view().await?);
        self.found(&view, &id)?;
        let wanted = version.parse::<Timestamp>().ok();
        let mut all = view.state.services.versions(&id);
        let Some((at, row)) = all.find(|(own, _)| Some(*own) == wanted) else {
            let version: String = version.chars().take(100).collect();
            let why = format!("Pod '{id}' does not exist in version {version}");
            return Err(Box::new(told(StatusCode::NOT_FOUND, &why)));
        };
        let pod = show_pods::definition(&id, &row.spec, at);
        Ok(reply::json(StatusCode::OK, &Value::Object(pod)))
    }

    async fn create_pod(&self) -> Outcome {
        let pod = read_pod(self.object()?, None)?;
        self.may_define(&pod.id, &pod.spec).await?;
        let command = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service: pod.id.clone(),
                known: None,
                wanted: Wanted::Spec(Box::new(pod.spec)),
            }],
            groups: Vec::new(),
            others: self.others(Flag::No),
        };
        let made = match self.order(command).await {
            Ok(made) => made.ok_or_else(|| no_pod(pod.id.as_str()))?,
            Err(Unchanged::Ledger(ServiceRefusal::Changed(id))) => {
                self.check_kind(&id, ServiceSpec::is_pod).await?;
                let why = format!("A pod with id [{id}] already exists.");
                return Err(Box::new(told(StatusCode::CONFLICT, &why)));
            }
            Err(refusal) => {
                if let Unchanged::Ledger(ServiceRefusal::Resident(id)) = &refusal {
                    self.check_kind(id, ServiceSpec::is_pod).await?;
                }
                return Err(refusal.into());
            }
        };
        let reply = self.pod_written(StatusCode::CREATED, &pod.id, made).await?;
        Ok(with_location(reply, pod.id.as_str()))
    }

    async fn update_pod(&self, path: &str) -> Outcome {
        let given = self.object()?;
        let pod = read_pod(given.clone(), None)?;
        let id = pod_id(path)?;
        if pod.id != id {
            let why = format!("'{id}' does not match definition's id ('{}')", pod.id);
            return Err(Box::new(told(StatusCode::BAD_REQUEST, &why)));
        }
        let plan = |view: &View| {
            let pod = read_pod(given.clone(), predecessor(view, &id, &given))?;
            let known = view.state.services.service(&id);
            let change = ServiceChange {
                service: id.clone(),
                known: known.map(|row| row.version),
                wanted: Wanted::Kept(Box::new(pod.spec)),
            };
            Ok(Change {
                services: vec![change],
                ..Change::default()
            })
        };
        let (made, before) = self.change(self.others(Flag::No), plan).await?;
        let reply = self.pod_written(StatusCode::OK, &id, made).await?;
        Ok(noting_unchanged(reply, made, &before))
    }

    /// The response to writing a pod: its definition and its deployment.
    async fn pod_written(&self, status: StatusCode, id: &ServiceId, made: Deployed) -> Outcome {
        let view = self.view().await?;
        let row = view.state.services.service(id);
        let row = row.ok_or_else(|| no_pod(id.as_str()))?;
        let pod = show_pods::definition(id, &row.spec, row.version);
        let reply = reply::json(status, &Value::Object(pod));
        Ok(with_deployment(reply, made))
    }

    /// Performs an action on an existing pod.
    async fn alter_pod(
        &self,
        path: &str,
        wanted: impl Fn(&ServiceRow) -> Result<Wanted, Box<Reply>>,
    ) -> Result<Deployed, Box<Reply>> {
        let id = pod_id(path)?;
        let plan = |view: &View| {
            let known = view.state.services.service(&id);
            let known = known.filter(|row| row.spec.is_pod());
            let known = known.ok_or_else(|| no_pod(path))?;
            let change = ServiceChange {
                service: id.clone(),
                known: Some(known.version),
                wanted: wanted(known)?,
            };
            Ok(Change {
                services: vec![change],
                ..Change::default()
            })
        };
        let (made, _) = self.change(self.others(Flag::No), plan).await?;
        Ok(made)
    }

    async fn scale_pod(&self, path: &str) -> Outcome {
        let (id, given) = (pod_id(path)?, self.object()?);
        let count = given.get("instances").filter(|count| !count.is_null());
        let count = count.ok_or_else(|| {
            let (path, error) = ("/instances".to_owned(), "error.path.missing".to_owned());
            refused(&Problem::Types(vec![Detail { path, error }]))
        })?;
        let made = self.alter_pod(path, |row| scaled(&id, row, count)).await?;
        Ok(deployed(StatusCode::OK, made))
    }

    async fn remove_pod(&self, path: &str) -> Outcome {
        let made = self.alter_pod(path, |_| Ok(Wanted::Nothing)).await?;
        let mut reply = with_deployment(reply::empty(StatusCode::ACCEPTED), made);
        if let Ok(deployment) = HeaderValue::from_str(&made.deployment.to_string()) {
            reply.headers_mut().insert(LOCATION, deployment);
        }
        Ok(reply)
    }

    async fn kill_instance(&self, path: &str, instance: &str) -> Outcome {
        let killed = self.kill_of_pod(path, &[instance]).await?;
        let Some(killed) = killed.into_iter().next() else {
            let instance: String = instance.chars().take(300).collect();
            let why = format!("Task '{instance}' does not exist");
            return Err(Box::new(told(StatusCode::NOT_FOUND, &why)));
        };
        Ok(reply::json(StatusCode::OK, &killed))
    }

    async fn kill_instances(&self, path: &str) -> Outcome {
        let given = self.json()?;
        let words = given.as_array().map(|all| all.iter().map(Value::as_str));
        let words: Option<Vec<&str>> = words.and_then(Iterator::collect);
        let words = words.ok_or_else(|| {
            let why = "expected a list of instance ids".to_owned();
            refused(&Problem::Shape(why))
        })?;
        let killed = self.kill_of_pod(path, &words).await?;
        Ok(reply::json(StatusCode::OK, &Value::from(killed)))
    }

    /// Kills the named instances of a pod, which are then replaced. Returns their status before the
    /// kill.
    async fn kill_of_pod(&self, path: &str, names: &[&str]) -> Result<Vec<Value>, Box<Reply>> {
        let (id, view) = (pod_id(path)?, self.view().await?);
        let (row, services) = (self.found(&view, &id)?, &view.state.services);
        self.may(&id, &row.spec)?;
        let (mut instances, mut shown) = (Vec::new(), Vec::new());
        let named = names.iter().filter_map(|name| InstanceId::parse(name));
        for own in named.collect::<BTreeSet<InstanceId>>() {
            let one = services.instance(own);
            let one = one.filter(|_| own.service == row.number);
            let shown_as = |one| show_pods::instance(services, (&id, row), own, one);
            if let Some(status) = one.and_then(shown_as) {
                instances.push(own);
                shown.push(status);
            }
        }
        if !instances.is_empty() {
            let scale = match self.flag("wipe", Flag::No) {
                Flag::Yes => Scale::Wipe,
                Flag::No => Scale::Keep,
            };
            let made = self.order(ServicesCommand::Kill { instances, scale }).await;
            made.map_err(Box::<Reply>::from)?;
        }
        Ok(shown)
    }
}

/// The definition of a pod with another number of instances.
pub(super) fn scaled(
    id: &ServiceId,
    row: &ServiceRow,
    count: &Value,
) -> Result<Wanted, Box<Reply>> {
    let mut pod = show_pods::definition(id, &row.spec, row.version);
    pod.insert("scaling".to_owned(), json!({ "instances": count }));
    let pod = read_pod(pod, Some(&row.spec))?;
    Ok(Wanted::Spec(Box::new(pod.spec)))
}

/// Reads a client's pod, which gets the native-only fields of `old`.
fn read_pod(mut given: Map<String, Value>, old: Option<&ServiceSpec>) -> Result<App, Box<Reply>> {
    keep_extension(&mut given, old);
    let id = given.get("id").and_then(Value::as_str);
    let merged =
        id.and_then(|id| marathon_update(&shoal_marathon::resolve("", id).ok()?, old, &given));
    merged
        .unwrap_or_else(|| App::read_named_pod(&given))
        .map_err(|problem| refused(&problem))
}

/// The definition whose native-only fields an update keeps. A client rolls a pod back by sending a past version
/// exactly as it was shown; any other update keeps the fields of the current one.
fn predecessor<'a>(
    view: &'a View,
    id: &ServiceId,
    given: &Map<String, Value>,
) -> Option<&'a ServiceSpec> {
    let services = &view.state.services;
    let version = given.get("version").and_then(Value::as_str);
    let version = version.and_then(|version| version.parse::<Timestamp>().ok());
    let past = services.versions(id).find(|(at, row)| {
        Some(*at) == version && show_pods::definition(id, &row.spec, *at) == *given
    });
    let current = services.service(id).map(|row| &*row.spec);
    past.map(|(_, row)| &*row.spec).or(current)
}

fn pod_id(path: &str) -> Result<ServiceId, Box<Reply>> {
    resolve("", path).map_err(|_| no_pod(path))
}

fn no_pod(path: &str) -> Box<Reply> {
    let path: String = path.chars().take(200).collect();
    let document = json!({ "message": format!("Pod '{path}' does not exist") });
    Box::new(reply::json(StatusCode::NOT_FOUND, &document))
}
