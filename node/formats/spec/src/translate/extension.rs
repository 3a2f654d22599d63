//! The keys that Marathon and Chronos lack, which are stored as an [`Extension`].

use std::collections::BTreeMap;

use shoal_api::extension::{Exposure, Extension, Step, TemplateText};
use shoal_builtin::limits::{SITE_GIVE_UP_AFTER, SITE_REPLACE_AFTER};

use super::output::{At, Output};
use crate::model::{Command, Constraint, Job, Port, Service, Template, Unreachable};

pub(super) fn of_service(out: &mut Output, service: &Service) {
    let mut extension = Extension {
        templates: templates(out, &service.templates),
        init: service.init.iter().map(step).collect(),
        pre_stop: service.pre_stop.as_ref().map(step),
        pre_stop_timeout_ms: service.pre_stop_timeout.map(|time| time.0),
        shutdown_delay_ms: service.shutdown_delay.map(|time| time.0),
        site: service.site.clone(),
        standby: service.standby,
        takeover_after_ms: service.takeover_after.map(|time| time.0),
        ..Extension::default()
    };
    if service.site.is_some() {
        check_site_times(out, &service.unreachable);
    }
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
        site: job.site.clone(),
        ..Extension::default()
    };
    if job.site.is_some() && job.delivery.is_some() {
        let why = "cannot be combined with `site`: one agent of the site runs each due time";
        out.refuse(&At::default(), "delivery", why);
    }
    store(out, &extension);
}

/// Refuses times that the parser would otherwise raise silently.
fn check_site_times(out: &mut Output, times: &Unreachable) {
    for (key, time, least) in [
        ("replace_after", times.replace_after, SITE_REPLACE_AFTER),
        ("give_up_after", times.give_up_after, SITE_GIVE_UP_AFTER),
    ] {
        if time.is_some_and(|time| time.seconds() < least.as_secs_f64()) {
            let why = format!(
                "must be at least {}m with `site`; for a faster replacement, set `standby` and `takeover_after`",
                least.as_secs() / 60
            );
            out.refuse(&At::default().join("", "unreachable"), key, why);
        }
    }
}

fn store(out: &mut Output, extension: &Extension) {
    let at = At::default().join(Extension::KEY, "");
    out.set(&at, "", "", extension);
    if extension.pre_stop.is_none() && extension.pre_stop_timeout_ms.is_some() {
        out.refuse(&at, "pre_stop_timeout", "has no effect without `pre_stop`");
    }
    // The parsers report these fields by their native names.
    let keys = "templates init pre_stop pre_stop_timeout shutdown_delay parameters site standby takeover_after";
    for key in keys.split(' ') {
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
            serverset: port.serverset,
        };
        if !port.publish_on.iter().all(Constraint::is_comparison) {
            out.refuse(&at, "publish_on", "takes only `==`, `!=`, `=~` and `!~`");
        }
        if exposure != Exposure::default() {
            extension.ports.insert(name.clone(), exposure);
        }
    }
}
