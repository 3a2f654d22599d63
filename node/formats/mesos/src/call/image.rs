//! Translates the image of Mesos' `ContainerInfo`, and the command that runs in it.
//!
//! The agent decides whether a daemon runs a DOCKER container or the agent runs it like a MESOS
//! one. It also rejects the settings that need a daemon.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::image::{DaemonOptions, Rules};
use shoal_api::{Command, Image};

use super::command;
use crate::proto::v1;
use crate::proto::v1::container_info::Type;
use crate::proto::v1::image::Type as Kind;

/// The image that a container names, if it names one.
///
/// # Errors
/// The image settings are inconsistent.
pub fn image(info: &v1::ContainerInfo) -> Result<Option<Image>, String> {
    if let Some(docker) = info.docker.as_ref().filter(|_| is_docker(info)) {
        return Ok(Some(Image {
            fresh: docker.force_pull_image(),
            daemon: daemon(docker),
            ..Image::named(named(docker.image())?)
        }));
    }
    let image = info.mesos.as_ref().and_then(|mesos| mesos.image.as_ref());
    let Some(image) = image.filter(|image| image.r#type() == Kind::Docker) else {
        return Ok(None);
    };
    let docker = image.docker.as_ref();
    let docker = docker.ok_or("'docker' is not set for an image of type DOCKER")?;
    let login = docker
        .config
        .as_ref()
        .and_then(|login| login.value.as_ref());
    Ok(Some(Image {
        name: Arc::from(named(docker.name())?),
        fresh: !image.cached(),
        rules: Rules::Mesos,
        login: login.map(|value| Bytes::copy_from_slice(value.data())),
        daemon: DaemonOptions::default(),
    }))
}

fn daemon(docker: &v1::container_info::DockerInfo) -> DaemonOptions {
    let parameters = docker.parameters.iter();
    DaemonOptions {
        is_privileged: docker.privileged(),
        parameters: parameters
            .map(|one| (Arc::from(one.key()), Arc::from(one.value())))
            .collect(),
    }
}

fn named(name: &str) -> Result<&str, String> {
    match name.is_empty() {
        true => Err("the image has no name".to_owned()),
        false => Ok(name),
    }
}

fn is_docker(info: &v1::ContainerInfo) -> bool {
    info.r#type() == Type::Docker
}

/// The command of a task, with or without a container. Source: Mesos, `docker/runtime`, and its
/// Docker invocation for type DOCKER.
///
/// # Errors
/// There is nothing to run.
pub fn command(
    info: &v1::CommandInfo,
    container: Option<&v1::ContainerInfo>,
) -> Result<Command, String> {
    let image = container.map(image).transpose()?.flatten();
    let is_own = match image.map(|image| image.rules) {
        _ if info.shell() => true,
        // Under Docker, the program is the first argument of the image's entrypoint.
        Some(Rules::Docker) => false,
        Some(Rules::Mesos) => !info.value().is_empty(),
        None => true,
    };
    if is_own {
        return command::command(info);
    }
    let program = Some(info.value()).filter(|program| !program.is_empty());
    let arguments = info.arguments.iter().map(String::as_str);
    Ok(Command::Image {
        arguments: program
            .into_iter()
            .chain(arguments)
            .map(Arc::from)
            .collect(),
    })
}

/// The unsupported image features that the container requests.
pub fn unsupported(info: &v1::ContainerInfo) -> Vec<&'static str> {
    let image = info.mesos.as_ref().and_then(|mesos| mesos.image.as_ref());
    let login = image.and_then(|image| image.docker.as_ref()?.config.as_ref());
    let asked = [
        (
            image.is_some_and(|image| image.r#type() == Kind::Appc),
            "an appc image",
        ),
        (
            login.is_some_and(|login| login.value.is_none()),
            "registry credentials by reference",
        ),
    ];
    let asked = asked.into_iter().filter(|(asked, _)| *asked);
    asked.map(|(_, what)| what).collect()
}

/// Removes the registry credentials, for listings.
pub fn hide_login(info: &mut v1::ContainerInfo) {
    let image = info.mesos.as_mut().and_then(|mesos| mesos.image.as_mut());
    let login = image.and_then(|image| image.docker.as_mut()?.config.as_mut()?.value.as_mut());
    if let Some(login) = login {
        login.data = Some(Vec::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::v1::container_info::{DockerInfo, MesosInfo};

    fn mesos(name: &str) -> v1::ContainerInfo {
        let docker = v1::image::Docker {
            name: Some(name.to_owned()),
            ..v1::image::Docker::default()
        };
        let image = v1::Image {
            r#type: Some(Kind::Docker.into()),
            docker: Some(docker),
            ..v1::Image::default()
        };
        v1::ContainerInfo {
            r#type: Some(Type::Mesos.into()),
            mesos: Some(MesosInfo { image: Some(image) }),
            ..v1::ContainerInfo::default()
        }
    }

    fn docker(info: DockerInfo) -> v1::ContainerInfo {
        v1::ContainerInfo {
            r#type: Some(Type::Docker.into()),
            docker: Some(info),
            ..v1::ContainerInfo::default()
        }
    }

    fn words(value: &str, arguments: &[&str], container: &v1::ContainerInfo) -> String {
        let info = v1::CommandInfo {
            shell: Some(false),
            value: (!value.is_empty()).then(|| value.to_owned()),
            arguments: arguments.iter().map(ToString::to_string).collect(),
            ..v1::CommandInfo::default()
        };
        match command(&info, Some(container)) {
            Ok(Command::Image { arguments }) => format!("image {}", arguments.join(" ")),
            Ok(Command::Exec { program, .. }) => format!("exec {program}"),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn who_names_no_program_gets_that_of_the_image() {
        let (mesos, docker) = (
            mesos("a"),
            docker(DockerInfo {
                image: Some("a".to_owned()),
                ..DockerInfo::default()
            }),
        );
        assert_eq!(words("", &["x", "y"], &mesos), "image x y");
        assert_eq!(words("/bin/x", &["x", "y"], &mesos), "exec /bin/x");
        assert_eq!(words("x", &["y"], &docker), "image x y");
        assert_eq!(words("", &[], &docker), "image ");
        assert!(words("", &[], &v1::ContainerInfo::default()).starts_with("Err"));
    }

    #[test]
    fn what_needs_a_daemon_is_for_the_agent_to_refuse() {
        let parameter = v1::Parameter {
            key: Some("shm-size".to_owned()),
            value: Some("1g".to_owned()),
        };
        let info = docker(DockerInfo {
            image: Some("a:1".to_owned()),
            force_pull_image: Some(true),
            privileged: Some(true),
            parameters: vec![parameter],
            ..DockerInfo::default()
        });
        let found = image(&info).unwrap().unwrap();
        assert_eq!(
            (&*found.name, found.fresh, found.rules),
            ("a:1", true, Rules::Docker)
        );
        let parameter = (Arc::from("shm-size"), Arc::from("1g"));
        let asked = DaemonOptions {
            is_privileged: true,
            parameters: vec![parameter],
        };
        assert_eq!(found.daemon, asked);
        assert!(unsupported(&info).is_empty());
        assert!(image(&mesos("")).is_err());
    }
}
