//! The native-only keys, from the stored [`Extension`].

use std::collections::BTreeMap;

use shoal_api::extension::{Exposure, Extension, Step};

use crate::model::{Command, Constraint, Mode, Port, Template};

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
            source: None,
            mode: text.mode.map(Mode),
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
    } = exposure.cloned().unwrap_or_default();
    let publish_on = publish_on.iter();
    Port {
        publish,
        publish_on: Vec::from_iter(publish_on.filter_map(|words| Constraint::from_words(words))),
        hostnames,
        tls,
        ..Port::default()
    }
}
