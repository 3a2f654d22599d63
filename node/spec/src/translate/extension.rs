//! The keys that Marathon and Chronos lack, which are stored as an [`Extension`].

use std::collections::BTreeMap;

use shoal_api::extension::{Exposure, Extension, Step, TemplateText};

use super::output::{At, Output};
use crate::model::{Command, Constraint, Job, Port, Service, Template};

pub(super) fn of_service(out: &mut Output, service: &Service) {
    let mut extension = Extension {
        templates: templates(out, &service.templates),
        init: service.init.iter().map(step).collect(),
        pre_stop: service.pre_stop.as_ref().map(step),
        pre_stop_timeout_ms: service.pre_stop_timeout.map(|time| time.0),
        shutdown_delay_ms: service.shutdown_delay.map(|time| time.0),
        ..Extension::default()
    };
    exposures(out, &At::default(), &service.ports, &mut extension);
    for (name, sidecar) in &service.sidecars {
        let at = At::default().join("", "sidecars").item(name);
        exposures(out, &at, &sidecar.ports, &mut extension);
    }
    // Even an empty extension marks the service as native, so that a changed secret restarts it.
    if out.has_secrets() {
        let at = At::default().join(Extension::KEY, "");
        out.insert(&at, "", "", serde_json::json!({}));
    }
    store(out, &extension);
}

pub(super) fn of_job(out: &mut Output, job: &Job) {
    let parameters = job.parameters.iter();
    let parameters = parameters.map(|(name, default)| (name.clone(), default.0.clone()));
    let extension = Extension {
        templates: templates(out, &job.templates),
        init: job.init.iter().map(step).collect(),
        pre_stop: job.pre_stop.as_ref().map(step),
        pre_stop_timeout_ms: job.pre_stop_timeout.map(|time| time.0),
        parameters: parameters.collect(),
        ..Extension::default()
    };
    store(out, &extension);
}

fn store(out: &mut Output, extension: &Extension) {
    let at = At::default().join(Extension::KEY, "");
    out.set(&at, "", "", extension);
    if extension.pre_stop.is_none() && extension.pre_stop_timeout_ms.is_some() {
        out.refuse(&at, "pre_stop_timeout", "has no effect without `pre_stop`");
    }
    // The parsers report these fields by their native names.
    for key in "templates init pre_stop pre_stop_timeout shutdown_delay parameters".split(' ') {
        out.name(&at, key, key);
    }
}

fn step(command: &Command) -> Step {
    match command {
        Command::Shell(line) => Step::Shell(line.clone()),
        Command::Exec(words) => Step::Exec(words.clone()),
    }
}

fn templates(out: &mut Output, all: &BTreeMap<String, Template>) -> BTreeMap<String, TemplateText> {
    let texts = all.iter().map(|(path, template)| {
        let at = At::default().join("", "templates").item(path);
        match (&template.content, &template.source) {
            (Some(_), None) => {}
            (None, Some(_)) => {
                let why = "only the command line reads files; send the text as `content`";
                out.refuse(&at, "source", why);
            }
            _ => out.refuse(&at, "", "set either `content` or `source`"),
        }
        let text = TemplateText {
            content: template.content.clone().unwrap_or_default(),
            mode: template.mode.map(|mode| mode.0),
        };
        (path.clone(), text)
    });
    texts.collect()
}

fn exposures(out: &mut Output, at: &At, ports: &BTreeMap<String, Port>, extension: &mut Extension) {
    for (name, port) in ports {
        let pointer = format!("/{}/ports/{name}", Extension::KEY);
        let at = at.join("", "ports").item(name).moved(pointer);
        for key in ["", "publish", "publish_on", "hostnames"] {
            out.name(&at, key, key);
        }
        let exposure = Exposure {
            publish: port.publish,
            publish_on: port.publish_on.iter().map(Constraint::words).collect(),
            hostnames: port.hostnames.clone(),
            tls: port.tls,
        };
        if !port.publish_on.iter().all(Constraint::is_comparison) {
            out.refuse(&at, "publish_on", "takes only `==`, `!=`, `=~` and `!~`");
        }
        if exposure != Exposure::default() {
            extension.ports.insert(name.clone(), exposure);
        }
    }
}
