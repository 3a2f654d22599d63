//! The image of a job: its `container`. Source: Chronos.

use std::sync::Arc;

use serde_json::{Map, Value};
use shoal_api::image::{DaemonOptions, Rules};
use shoal_api::{Command, Image};

use crate::job::{flag, list, text};

/// The image of a job. A container without an image has no effect.
///
/// # Errors
/// The container has an invalid or unsupported setting.
pub fn image(given: &Map<String, Value>) -> Result<Option<Image>, String> {
    let container = given.get("container").and_then(Value::as_object);
    let Some(container) = container.filter(|container| !text(container, "image").is_empty()) else {
        return Ok(None);
    };
    let rules = match text(container, "type").to_uppercase().as_str() {
        "" | "DOCKER" => Rules::Docker,
        "MESOS" => Rules::Mesos,
        other => {
            return Err(format!("container type '{other}' must be DOCKER or MESOS"));
        }
    };
    if rules == Rules::Mesos && !list(container, "parameters").is_empty() {
        return Err("container.parameters needs the container type DOCKER".to_owned());
    }
    Ok(Some(Image {
        fresh: flag(container, "forcePullImage", false),
        rules,
        daemon: DaemonOptions {
            is_privileged: false,
            parameters: parameters(container),
        },
        ..Image::named(&text(container, "image"))
    }))
}

/// The parameters for the agent's Docker daemon, if it has one.
fn parameters(container: &Map<String, Value>) -> Vec<(Arc<str>, Arc<str>)> {
    let all = list(container, "parameters").iter();
    let all = all.filter_map(Value::as_object);
    all.map(|one| (Arc::from(text(one, "key")), Arc::from(text(one, "value"))))
        .collect()
}

/// Combines a job's command with its image. A job without a command runs the image's own.
pub fn command(own: Command, image: Option<&Image>) -> Command {
    let Some(image) = image else {
        return own;
    };
    match own {
        Command::Shell(line) if line.trim().is_empty() => Command::Image {
            arguments: Vec::new(),
        },
        // Under Docker, the command is the first argument of the image's entrypoint.
        Command::Exec { program, arguments }
            if image.rules == Rules::Docker || program.is_empty() =>
        {
            let arguments = arguments.into_iter().filter(|word| !word.is_empty());
            Command::Image {
                arguments: arguments.collect(),
            }
        }
        own => own,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(container: Value) -> Result<Option<Image>, String> {
        let job = json!({ "name": "a", "container": container });
        image(job.as_object().unwrap())
    }

    #[test]
    fn jobs_have_images() {
        assert_eq!(read(json!({ "type": "MESOS", "image": "" })), Ok(None));
        let found = read(json!({ "image": "a:1", "forcePullImage": "true" }));
        let found = found.unwrap().unwrap();
        assert_eq!(
            (&*found.name, found.fresh, found.rules),
            ("a:1", true, Rules::Docker)
        );
        let asked = json!({ "image": "a", "parameters": [{ "key": "a", "value": "b" }] });
        let found = read(asked).unwrap().unwrap().daemon;
        let parameter: (Arc<str>, Arc<str>) = (Arc::from("a"), Arc::from("b"));
        assert_eq!(found.parameters, [parameter]);
        for bad in [
            json!({ "image": "a", "type": "RKT" }),
            json!({ "image": "a", "type": "MESOS", "parameters": [{ "key": "a" }] }),
        ] {
            assert!(read(bad.clone()).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_job_without_a_command_runs_that_of_its_image() {
        let image = Image::named("a");
        let nothing = command(Command::Shell(Arc::from("")), Some(&image));
        assert_eq!(
            nothing,
            Command::Image {
                arguments: Vec::new()
            }
        );
        let some = Command::Shell(Arc::from("x"));
        assert_eq!(command(some.clone(), Some(&image)), some);
        let exec = Command::Exec {
            program: Arc::from("x"),
            arguments: vec![Arc::from("x"), Arc::from("y")],
        };
        let arguments = vec![Arc::from("x"), Arc::from("y")];
        assert_eq!(
            command(exec.clone(), Some(&image)),
            Command::Image { arguments }
        );
        assert_eq!(command(exec.clone(), None), exec);
    }
}
