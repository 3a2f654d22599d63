//! Translates ledger events to Marathon events. Source: Marathon.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use shoal_api::{ServiceId, ServiceSpec, TaskState, Timestamp};
use shoal_builtin::services::{
    ActionKind, DeploymentEvent, InstanceEvent, InstanceEventKind, Part, Turn,
};
use shoal_marathon::{show, stored, with_defaults};
use shoal_master::{Event, OfServices};

/// Whether deployment plans omit or include the original and the target group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plans {
    Light,
    Whole,
}

/// The Marathon events for one ledger event, in order.
pub(super) fn tell(event: &Event, plans: Plans) -> Vec<Value> {
    let at = event.wall.unwrap_or_default();
    match event.what.of_services() {
        Some(OfServices::Deployment(story)) => deployment(story, at, plans),
        Some(OfServices::Instance(news)) => instance(news, at),
        None => Vec::new(),
    }
}

fn event(kind: &str, at: Timestamp) -> Value {
    json!({ "eventType": kind, "timestamp": at.to_string() })
}

/// An event with additional fields.
fn with(kind: &str, at: Timestamp, more: Value) -> Value {
    let mut told = event(kind, at);
    if let (Some(told), Value::Object(more)) = (told.as_object_mut(), more) {
        told.extend(more);
    }
    told
}

fn instance(news: &InstanceEvent, at: Timestamp) -> Vec<Value> {
    let state = match news.what {
        InstanceEventKind::State(state) => state,
        InstanceEventKind::Migration(_) => return Vec::new(),
        InstanceEventKind::Health { .. }
        | InstanceEventKind::CheckFailed
        | InstanceEventKind::Condemned => return health(news, at),
    };
    let (app, name) = (news.service.as_str(), news.instance.name(&news.service));
    let version = news.version.to_string();
    let of_task = json!({
        "slaveId": news.agent.to_string(),
        "taskId": task_of(news, &name),
        "taskStatus": state.as_str(),
        "message": &*news.message,
        "appId": app,
        "host": &*news.host,
        "ipAddresses": show::addresses(&news.host, &news.networks),
        "ports": news.ports,
        "version": version,
    });
    let of_instance = json!({
        "instanceId": name,
        "condition": condition(state),
        "runSpecId": app,
        "agentId": news.agent.to_string(),
        "host": &*news.host,
        "runSpecVersion": version,
    });
    let told = with("status_update_event", at, of_task);
    let changed = with("instance_changed_event", at, of_instance);
    match &news.part {
        Part::Alone => vec![told, changed],
        Part::Container(_) => vec![told],
        Part::Pod => vec![changed],
    }
}

/// The id of an event's task. An event for all containers of a pod has none.
fn task_of(news: &InstanceEvent, instance: &str) -> Option<String> {
    match &news.part {
        Part::Alone => Some(format!("{instance}._app.1")),
        Part::Container(container) => Some(format!("{instance}.{container}.1")),
        Part::Pod => None,
    }
}

/// The events for a change in the health of an instance.
fn health(news: &InstanceEvent, at: Timestamp) -> Vec<Value> {
    let (app, name) = (news.service.as_str(), news.instance.name(&news.service));
    let (task, version) = (task_of(news, &name), news.version.to_string());
    match news.what {
        InstanceEventKind::State(_) | InstanceEventKind::Migration(_) => Vec::new(),
        InstanceEventKind::Health { healthy } => {
            let changed = json!({
                "appId": app,
                "taskId": task,
                "instanceId": name,
                "version": version,
                "alive": healthy,
            });
            let of_instance = json!({
                "instanceId": name,
                "runSpecId": app,
                "runSpecVersion": version,
                "healthy": healthy,
            });
            let of_instance = with("instance_health_changed_event", at, of_instance);
            match task {
                Some(_) => vec![
                    with("health_status_changed_event", at, changed),
                    of_instance,
                ],
                None => vec![of_instance],
            }
        }
        InstanceEventKind::CheckFailed => {
            // Only the message identifies the failed check, so the first check represents all of
            // them.
            let checks = news.definition.as_ref().map(|spec| health_checks(spec));
            let failed = json!({
                "appId": app,
                "taskId": name,
                "instanceId": name,
                "healthCheck": checks.and_then(|checks| checks.into_iter().next()),
                "message": &*news.message,
            });
            vec![with("failed_health_check_event", at, failed)]
        }
        InstanceEventKind::Condemned => {
            let killed = json!({
                "appId": app,
                "taskId": task,
                "instanceId": name,
                "version": version,
                "reason": &*news.message,
                "host": &*news.host,
                "slaveId": news.agent.to_string(),
            });
            vec![with("unhealthy_instance_kill_event", at, killed)]
        }
    }
}

/// The health checks of an app, with their defaults.
fn health_checks(spec: &ServiceSpec) -> Vec<Value> {
    match with_defaults(stored(spec)).remove("healthChecks") {
        Some(Value::Array(checks)) => checks,
        Some(_) | None => Vec::new(),
    }
}

/// The events for the health checks that a deployment removes and adds.
fn changed_checks(story: &DeploymentEvent, at: Timestamp) -> Vec<Value> {
    let written: BTreeMap<&ServiceId, &ServiceSpec> = story
        .written
        .iter()
        .map(|(id, spec)| (id, &**spec))
        .collect();
    let mut all = Vec::new();
    for (id, before) in &story.before {
        let now = written.get(id);
        let were = before.as_ref().map_or(&[][..], |spec| &spec.health);
        let are = now.map_or(&[][..], |spec| &spec.health);
        if were == are {
            continue;
        }
        if !were.is_empty() {
            let mut told = event("remove_health_check_event", at);
            told["appId"] = json!(id.as_str());
            all.push(told);
        }
        for check in now.into_iter().flat_map(|spec| health_checks(spec)) {
            let mut told = event("add_health_check_event", at);
            told["appId"] = json!(id.as_str());
            told["version"] = json!(story.version.to_string());
            told["healthCheck"] = check;
            all.push(told);
        }
    }
    all
}

/// `TASK_GONE_BY_OPERATOR` as `GoneByOperator`.
fn condition(state: TaskState) -> String {
    let words = state.as_str().trim_start_matches("TASK_").split('_');
    let words = words.map(|word| {
        let (first, rest) = word.split_at(word.len().min(1));
        format!("{first}{}", rest.to_ascii_lowercase())
    });
    words.collect()
}

fn deployment(story: &DeploymentEvent, at: Timestamp, plans: Plans) -> Vec<Value> {
    let id = story.deployment.to_string();
    let mut plan = json!({
        "id": id,
        "version": story.version.to_string(),
        "steps": show::steps(&story.steps),
    });
    let kind = match story.turn {
        Turn::Began => "deployment_info",
        Turn::StepDone => "deployment_step_success",
        Turn::Succeeded => "deployment_success",
        Turn::Failed => "deployment_failed",
    };
    let mut told = event(kind, at);
    if matches!(story.turn, Turn::Succeeded | Turn::Failed) {
        told["id"] = json!(id);
        told["plan"] = plan;
        return vec![told];
    }
    if plans == Plans::Whole {
        // marathon-python reads both fields, and crashes if they are missing.
        plan["original"] = json!({});
        plan["target"] = json!({});
    }
    let steps = show::steps(&story.steps);
    let current = steps.get(story.current as usize).cloned();
    told["plan"] = plan;
    told["currentStep"] = current.unwrap_or_else(|| json!({ "actions": [] }));
    if story.turn == Turn::StepDone {
        let mut all = vec![told];
        all.extend(ended(story, at));
        return all;
    }
    let mut all = posted(story, at);
    let mut changed = event("group_change_success", at);
    changed["groupId"] = json!(group_of(story));
    changed["version"] = json!(story.version.to_string());
    all.extend([changed, told]);
    all.extend(changed_checks(story, at));
    all
}

/// The requests that wrote, or removed, what a deployment changes. The ledger does not record a client's address.
fn posted(story: &DeploymentEvent, at: Timestamp) -> Vec<Value> {
    let of_pod = |kind: &str, id: &ServiceId| {
        let mut posted = event(kind, at);
        posted["clientIp"] = json!("");
        posted["uri"] = json!(format!("/v2/pods{id}"));
        posted
    };
    let were = story.before.iter();
    let were = were.filter_map(|(id, spec)| Some((id, spec.as_deref()?)));
    let were: BTreeMap<&ServiceId, &ServiceSpec> = were.collect();
    let written = story.written.iter().map(|(id, spec)| {
        if spec.is_pod() {
            return match were.contains_key(id) {
                true => of_pod("pod_updated_event", id),
                false => of_pod("pod_created_event", id),
            };
        }
        let mut posted = event("api_post_event", at);
        posted["clientIp"] = json!("");
        posted["uri"] = json!(format!("/v2/apps{id}"));
        posted["appDefinition"] = show::definition(id, spec, story.version).into();
        posted
    });
    let mut all: Vec<Value> = written.collect();
    let is_gone = |id: &ServiceId| !story.written.iter().any(|(own, _)| own == id);
    let gone = were
        .iter()
        .filter(|(id, spec)| spec.is_pod() && is_gone(id));
    all.extend(gone.map(|(id, _)| of_pod("pod_deleted_event", id)));
    all
}

/// The events for the apps that the completed step has removed.
fn ended(story: &DeploymentEvent, at: Timestamp) -> Vec<Value> {
    let step = story.steps.get(story.current as usize);
    let step = step.into_iter().flatten();
    let ended = step.filter(|action| action.kind == ActionKind::Stop && !action.pod);
    let ended = ended.map(|action| {
        let mut told = event("app_terminated_event", at);
        told["appId"] = json!(action.service.as_str());
        told
    });
    ended.collect()
}

/// The deepest group that contains everything that a deployment changes.
fn group_of(story: &DeploymentEvent) -> String {
    let mut touched = story.steps.iter().flatten().map(|action| &action.service);
    let first = touched.next().and_then(ServiceId::parent);
    let mut group = first.map_or(String::new(), |group| group.to_string());
    for id in touched {
        while !id.is_below(&group) {
            let end = group.rfind('/').unwrap_or_default();
            group.truncate(end);
        }
    }
    match group.is_empty() {
        true => "/".to_owned(),
        false => group,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::service::DeploymentId;
    use shoal_api::{AgentId, InstanceId, Origin};
    use shoal_builtin::services::Action;
    use shoal_marathon::App;
    use shoal_master::EventKind;

    use super::*;

    fn id(path: &str) -> ServiceId {
        ServiceId::new(path).unwrap()
    }

    #[test]
    fn an_instance_is_told_with_its_place() {
        let news = |what| {
            let event = Event {
                wall: Some(Timestamp::from_nanos(0)),
                what: EventKind::Instance(Box::new(InstanceEvent {
                    service: id("/shop/web-1"),
                    instance: InstanceId {
                        service: 1,
                        number: 2,
                    },
                    part: Part::Alone,
                    version: Timestamp::from_nanos(1_000_000),
                    agent: AgentId {
                        origin: Origin(1),
                        number: 0,
                    },
                    host: Arc::from("10.0.0.1"),
                    ports: vec![31_000],
                    networks: Vec::new(),
                    what,
                    message: Arc::from("x"),
                    definition: None,
                })),
            };
            tell(&event, Plans::Whole)
        };
        let told = news(InstanceEventKind::State(TaskState::GoneByOperator));
        assert_eq!(told[0]["appId"], "/shop/web-1");
        assert_eq!(told[0]["version"], "1970-01-01T00:00:00.001Z");
        assert_eq!(told[0]["ports"], json!([31_000]));
        assert_eq!(told[0]["ipAddresses"][0]["ipAddress"], "10.0.0.1");
        assert_eq!(told[1]["condition"], "GoneByOperator");
        let told = news(InstanceEventKind::Health { healthy: false });
        assert_eq!(told[0]["eventType"], "health_status_changed_event");
        assert_eq!(told[0]["alive"], false);
        let told = news(InstanceEventKind::CheckFailed);
        assert_eq!(told[0]["eventType"], "failed_health_check_event");
        let told = news(InstanceEventKind::Condemned);
        assert_eq!(told[0]["eventType"], "unhealthy_instance_kill_event");
        assert_eq!(told[0]["reason"], "x");
    }

    #[test]
    fn health_checks_come_and_go_with_a_deployment() {
        let app = |checks: Value| {
            let app = json!({ "id": "/a", "cmd": "x", "healthChecks": checks });
            Arc::new(App::read_named(app.as_object().unwrap()).unwrap().spec)
        };
        let (none, one) = (app(json!([])), app(json!([{ "protocol": "TCP" }])));
        let told = |before: Option<&Arc<ServiceSpec>>, written: Option<&Arc<ServiceSpec>>| {
            let story = DeploymentEvent {
                deployment: DeploymentId(1),
                version: Timestamp::default(),
                steps: Arc::default(),
                written: written
                    .into_iter()
                    .map(|spec| (id("/a"), Arc::clone(spec)))
                    .collect(),
                before: vec![(id("/a"), before.cloned())],
                current: 0,
                turn: Turn::Began,
            };
            let told = changed_checks(&story, Timestamp::default());
            let kinds = told
                .iter()
                .map(|event| event["eventType"].as_str().unwrap().to_owned());
            kinds.collect::<Vec<String>>()
        };
        assert_eq!(told(None, Some(&one)), ["add_health_check_event"]);
        assert_eq!(told(Some(&one), None), ["remove_health_check_event"]);
        assert_eq!(told(Some(&one), Some(&one)).len(), 0);
        assert_eq!(told(None, Some(&none)).len(), 0);
    }

    #[test]
    fn a_change_names_the_group_that_it_is_in() {
        let group = |paths: &[&str]| {
            let action = |path: &&str| Action {
                kind: ActionKind::Scale,
                service: id(path),
                number: 0,
                pod: false,
            };
            group_of(&DeploymentEvent {
                deployment: DeploymentId(1),
                version: Timestamp::default(),
                steps: Arc::new(vec![paths.iter().map(action).collect()]),
                written: Vec::new(),
                before: Vec::new(),
                current: 0,
                turn: Turn::Began,
            })
        };
        assert_eq!(group(&[]), "/");
        assert_eq!(group(&["/a"]), "/");
        assert_eq!(group(&["/a/b/c"]), "/a/b");
        assert_eq!(group(&["/a/b/c", "/a/bb/d"]), "/a");
        assert_eq!(group(&["/a/b/c", "/c/d"]), "/");
    }
}
