//! The native-only keys, from the stored [`Extension`].

use std::collections::BTreeMap;

use shoal_api::extension::{Exposure, Extension, Step};

use crate::model::{Command, Constraint, Duration, Mode, Port, Service, Template};

/// A service with only the keys that Marathon's format lacks.
pub fn native_only(extension: &Extension) -> Service {
    let ports = extension.ports.keys();
    let ports = ports.map(|name| (name.clone(), port(extension, Some(name))));
    let mut service = Service {
        ports: ports.collect(),
        ..Service::default()
    };
    set_lifecycle(extension, &mut service);
    service
}

/// Sets the templates, the hooks and the site of a service.
pub(super) fn set_lifecycle(extension: &Extension, service: &mut Service) {
    service.templates = templates(extension);
    service.init = extension.init.iter().map(command).collect();
    service.pre_stop = extension.pre_stop.as_ref().map(command);
    service.pre_stop_timeout = extension.pre_stop_timeout_ms.map(Duration);
    service.shutdown_delay = extension.shutdown_delay_ms.map(Duration);
    service.site.clone_from(&extension.site);
    service.standby = extension.standby;
    service.takeover_after = extension.takeover_after_ms.map(Duration);
}

pub(super) fn command(step: &Step) -> Command {
    match step {
        Step::Shell(line) => Command::Shell(line.clone()),
        Step::Exec(words) => Command::Exec(words.clone()),
    }
}

pub(super) fn templates(extension: &Extension) -> BTreeMap<String, Template> {
    let templates = extension.templates.iter().map(|(path, text)| {
        let template = Template {
            content: Some(text.content.clone()),
            mode: text.mode.map(Mode),
            ..Template::default()
        };
        (path.clone(), template)
    });
    templates.collect()
}

/// A port with only the keys that say how clients reach it.
pub(super) fn port(extension: &Extension, name: Option<&str>) -> Port {
    let exposure = name.and_then(|name| extension.ports.get(name));
    let Exposure {
        publish,
        publish_on,
        hostnames,
        tls,
        serverset,
    } = exposure.cloned().unwrap_or_default();
    let publish_on = publish_on.iter();
    Port {
        publish,
        publish_on: Vec::from_iter(publish_on.filter_map(|words| Constraint::from_words(words))),
        hostnames,
        tls,
        serverset,
        ..Port::default()
    }
}
