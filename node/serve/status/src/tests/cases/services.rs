//! The health, the deployments and the definitions of services.

use std::sync::Arc;

use shoal_api::TaskState;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::Steer;
use shoal_controllers::images::record::ImageRecord;
use shoal_controllers::projects::record::{Change, Operation, Stage};
use shoal_spec::operations::State;
use shoal_v1::status::Severity::{Error, Warning};

use super::Case;
use crate::image_volumes::running;
use crate::tests::harness::{file, id, ingress};
use crate::tests::service;

const WEB: &[&str] = &["service /web"];

pub(super) fn service_down(case: &mut Case) {
    case.apply(&service("web", ""));
    case.is_quiet();
    case.crash("web");
    case.fires(Error, WEB);
    case.first_reports.clear();
    case.run(60);
    case.is_quiet();
}

pub(super) fn service_degraded(case: &mut Case) {
    case.add("b");
    case.apply(&service("web", "instances = 2\ncpus = 3"));
    case.is_quiet();
    case.kill("b");
    case.fires(Warning, WEB);
    case.revive("b");
    case.is_quiet();
}

pub(super) fn service_unplaceable(case: &mut Case) {
    let web = |agent: &str| {
        let keys = format!("constraints = ['hostname == {agent}']\nupdate.check_start = false");
        service("web", &keys)
    };
    case.apply(&web("a"));
    case.is_quiet();
    case.apply(&web("b"));
    case.fires(Warning, WEB);
    case.add("b");
    case.is_quiet();
}

pub(super) fn host_directory_left(case: &mut Case) {
    let web = |agent: &str| {
        let volumes = "volumes = [{ path = 'data', host = '/srv/web' }]";
        service(
            "web",
            &format!("{volumes}\ninstances = 2\nconstraints = ['hostname == {agent}']"),
        )
    };
    case.add("b");
    case.apply(&web("a"));
    case.is_quiet();
    case.apply(&web("b"));
    case.fires(Warning, WEB);
}

pub(super) fn rollout_unmeasured(case: &mut Case) {
    let keys =
        "ports.http.hostnames = ['a.test']\nupdate = { max_error_rate = '5%', watch = '2m' }";
    case.put("", &ingress("a"));
    case.apply(&service("web", keys));
    case.run(130);
    case.apply(&(service("web", keys) + "env.A = '1'"));
    case.is_quiet();
    case.put("", &ingress("b"));
    case.fires(Warning, WEB);
}

pub(super) fn rollout_waiting(case: &mut Case) {
    let web = service("web", "instances = 2\nupdate.canaries = [1]");
    case.apply(&web);
    case.is_quiet();
    case.apply(&(web + "env.A = '1'"));
    case.fires(Warning, WEB);
    let all = case.state().services.deployments.all();
    let (deployment, how) = (all.map(|it| it.0).max().unwrap(), Steer::Resume);
    case.command(ServicesCommand::Steer { deployment, how });
    case.is_quiet();
}

pub(super) fn rollout_failed(case: &mut Case) {
    case.apply(&service("web", ""));
    case.apply(&service("web", "env.A = '1'"));
    case.is_quiet();
    case.first_reports.insert("web", (TaskState::Failed, ""));
    case.apply(&service("web", "env.A = '2'"));
    case.fires(Warning, WEB);
    case.first_reports.clear();
    case.apply(&service("web", "env.A = '3'"));
    case.is_quiet();
}

pub(super) fn definition_unreadable(case: &mut Case) {
    case.apply(&service("web", ""));
    case.is_quiet();
    let mut change = file(&service("web", ""));
    for spec in change.services.values_mut().flatten() {
        Arc::make_mut(spec).definition = r#"{"workload":{"service":{"future":1}}}"#.into();
    }
    case.commit(change);
    case.fires(Error, WEB);
}

pub(super) fn image_unavailable(case: &mut Case) {
    let image = ImageRecord {
        name: "web:1".to_owned(),
        prefix: Some("/shop".to_owned()),
        holders: vec![case.agent("a").to_string()],
        ..ImageRecord::default()
    };
    case.put("web:1", &image);
    case.is_quiet();
    case.kill("a");
    case.fires(Warning, &["image web:1"]);
    case.revive("a");
    case.is_quiet();
}

pub(super) fn project_incomplete(case: &mut Case) {
    case.apply(&service("shop/web", ""));
    let (mut change, mut stage) = (Change::default(), Stage::default());
    change.name = "/shop/web".to_owned();
    stage.changes.push(change);
    let mut operation = Operation {
        project: "/shop".to_owned(),
        last_version: case.calendar.unwrap().as_nanos(),
        stages: vec![stage],
        ..Operation::default()
    };
    case.put("1", &operation);
    case.is_quiet();
    operation.set_state(State::Failed);
    case.put("1", &operation);
    case.fires(Warning, &["service /shop/web"]);
    case.apply(&service("shop/web", "env.A = '1'"));
    case.is_quiet();
}

pub(super) fn data_at_risk(case: &mut Case) {
    let declare = |case: &mut Case, path: &'static str| {
        let row = case.state().services.service(&id("/web")).unwrap();
        let (agent, found) = running(case.state(), row).remove(0);
        let key = (agent, found.image.name.to_string());
        case.observe(move |it| it.image_volumes = [(key.clone(), vec![path.to_owned()])].into());
    };
    let image = "image = { name = 'x', docker_rules = true }";
    case.apply(&service(
        "web",
        &format!("{image}\nvolumes = [{{ path = '/kept', source = 'data' }}]"),
    ));
    declare(case, "/kept");
    case.is_quiet();
    declare(case, "/other");
    case.fires(Warning, WEB);
}
