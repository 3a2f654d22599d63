//! Parses the image and the command of an app. Source: Marathon, and Mesos for how they combine.

use std::sync::Arc;

use serde_json::{Map, Value, json};
use shoal_api::image::{DaemonOptions, Rules};
use shoal_api::{Command, Image};

use crate::app::Reader;
use crate::fields::{Fields, Mistakes};

/// The unsupported image settings, each with its error message.
const REFUSED: [(&str, &str); 1] = [(
    "credential",
    "is not supported: use pullConfig, or docker_config on the agents",
)];

/// The settings that need a Docker daemon, and so are invalid for a container of type MESOS.
const FOR_DAEMONS: [&str; 2] = ["privileged", "parameters"];

/// Parses the options that need a Docker daemon. Agents without one reject them.
fn daemon(fields: Fields<'_, '_>, mistakes: &mut Mistakes) -> DaemonOptions {
    let mut parameters = Vec::new();
    for (object, path) in fields.objects("parameters", mistakes) {
        let one = Fields::new(object, &path);
        let mut text = |name: &str| -> Arc<str> {
            if one.get(name).is_none() {
                mistakes.of_type(&one.at(name), "error.path.missing");
            }
            Arc::from(one.text(name, mistakes).unwrap_or_default())
        };
        parameters.push((text("key"), text("value")));
    }
    DaemonOptions {
        is_privileged: fields.flag("privileged", mistakes).unwrap_or(false),
        parameters,
    }
}

impl Reader<'_> {
    /// The image that the app's container names.
    pub(crate) fn image(&mut self) -> Option<Image> {
        let container = self.fields.object("container", self.mistakes)?;
        let path = self.fields.at("container");
        let outer = Fields::new(container, &path);
        let kind = outer.text("type", self.mistakes).unwrap_or("DOCKER");
        let given = outer.object("docker", self.mistakes)?;
        let path = outer.at("docker");
        let fields = Fields::new(given, &path);
        let rules = match kind {
            "DOCKER" => Rules::Docker,
            "MESOS" => Rules::Mesos,
            _ => {
                self.mistakes
                    .of_type(&outer.at("type"), "error.unknown.enum.literal");
                return None;
            }
        };
        let others = "requires the container type DOCKER and an agent with a Docker daemon";
        let others = FOR_DAEMONS.map(|name| (name, others)).into_iter();
        let others = others.filter(|_| rules == Rules::Mesos);
        for (name, why) in REFUSED.into_iter().chain(others) {
            let is_nothing = |value: &Value| match value {
                Value::Array(list) => list.is_empty(),
                Value::Object(object) => object.is_empty(),
                value => *value == json!(false),
            };
            if fields.get(name).is_some_and(|value| !is_nothing(value)) {
                self.mistakes.of_rule(&fields.at(name), why);
            }
        }
        let Some(name) = fields.text("image", self.mistakes) else {
            self.mistakes
                .of_type(&fields.at("image"), "error.path.missing");
            return None;
        };
        let fresh = fields.flag("forcePullImage", self.mistakes);
        let fresh = fresh.unwrap_or(false);
        let daemon = daemon(fields, self.mistakes);
        let parameters = daemon.parameters.iter();
        let parameters = parameters.map(|(key, value)| json!({ "key": &**key, "value": &**value }));
        let shown = json!({
            "image": name,
            "forcePullImage": fresh,
            "privileged": daemon.is_privileged,
            "parameters": parameters.collect::<Vec<Value>>(),
        });
        self.show_container(&[("type", json!(kind)), ("docker", shown)]);
        Some(Image {
            fresh,
            rules,
            daemon,
            ..Image::named(name)
        })
    }

    /// Adds these fields to the stored `container`.
    pub(crate) fn show_container(&mut self, all: &[(&str, Value)]) {
        let container = self.out.entry("container");
        let container = container.or_insert_with(|| Value::Object(Map::new()));
        for (name, value) in all {
            container[*name] = value.clone();
        }
    }

    /// Parses the command. Without one, the image's entrypoint gets the arguments.
    pub(crate) fn command(&mut self, image: Option<&Image>) -> Command {
        let cmd = self.fields.text("cmd", self.mistakes);
        let args = self.fields.texts("args", self.mistakes);
        let cmd = cmd.filter(|cmd| !cmd.is_empty());
        let words = args.iter().map(|word| Arc::from(*word)).collect();
        if !args.is_empty() {
            self.put("args", json!(args));
        }
        match (cmd, args.first(), image) {
            (Some(cmd), None, _) => {
                self.put("cmd", json!(cmd));
                Command::Shell(Arc::from(cmd))
            }
            (None, _, Some(_)) => Command::Image { arguments: words },
            (None, Some(program), None) => Command::Exec {
                program: Arc::from(*program),
                arguments: words,
            },
            (Some(_), Some(_), _) | (None, None, None) => {
                let why = "AppDefinition must either contain one of 'cmd' or 'args', and/or a 'container'.";
                self.mistakes.of_rule(&self.fields.at(""), why);
                Command::Shell(Arc::from(""))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::App;

    fn read(more: Value) -> Result<App, String> {
        let mut app = json!({ "id": "/a" });
        for (key, value) in more.as_object().unwrap() {
            app[key] = value.clone();
        }
        let app = App::read_named(app.as_object().unwrap());
        app.map_err(|problem| problem.to_json().to_string())
    }

    #[test]
    fn an_image_needs_no_command_and_takes_arguments() {
        let docker = json!({ "docker": { "image": "a:1", "forcePullImage": true } });
        let app = read(json!({ "container": docker })).unwrap();
        let image = app.spec.task.image.clone().unwrap();
        assert_eq!(
            (&*image.name, image.fresh, image.rules),
            ("a:1", true, Rules::Docker)
        );
        let nothing = Vec::new();
        assert_eq!(app.spec.task.command, Command::Image { arguments: nothing });
        let kept: Value = serde_json::from_slice(&app.spec.definition).unwrap();
        assert_eq!(kept["container"]["docker"]["image"], "a:1");
        let mesos = json!({ "type": "MESOS", "docker": { "image": "a" } });
        let app = read(json!({ "container": mesos, "args": ["x", "y"] })).unwrap();
        assert_eq!(app.spec.task.image.unwrap().rules, Rules::Mesos);
        let arguments = vec![Arc::from("x"), Arc::from("y")];
        assert_eq!(app.spec.task.command, Command::Image { arguments });
        let app = read(json!({ "container": docker, "cmd": "x" })).unwrap();
        assert_eq!(app.spec.task.command, Command::Shell(Arc::from("x")));
    }

    #[test]
    fn what_only_a_daemon_does_is_for_docker_containers() {
        let parameters = json!([{ "key": "a", "value": "b" }]);
        let docker = json!({ "image": "a", "privileged": true, "parameters": parameters });
        let app = read(json!({ "container": { "docker": docker } })).unwrap();
        let asked = app.spec.task.image.unwrap().daemon;
        assert!(asked.is_privileged);
        let parameter: (Arc<str>, Arc<str>) = (Arc::from("a"), Arc::from("b"));
        assert_eq!(asked.parameters, [parameter]);
        let kept: Value = serde_json::from_slice(&app.spec.definition).unwrap();
        assert_eq!(kept["container"]["docker"]["parameters"], parameters);
        for (kind, name, value) in [
            ("MESOS", "privileged", json!(true)),
            ("MESOS", "parameters", parameters),
            ("DOCKER", "parameters", json!([{ "key": "a" }])),
            ("DOCKER", "pullConfig", json!({ "secret": "a" })),
        ] {
            let container = json!({ "type": kind, "docker": { "image": "a", name: value } });
            let why = read(json!({ "container": container })).unwrap_err();
            assert!(why.contains(&format!("/container/docker/{name}")), "{why}");
        }
        let why = read(json!({ "container": { "docker": {} } })).unwrap_err();
        assert!(why.contains("/container/docker/image"), "{why}");
    }
}
