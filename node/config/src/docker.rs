//! The settings of the Docker daemon through which an agent runs containers, with the flag names of
//! Mesos.

use shoal_agent_shell::settings::docker::{DockerClient, DockerSocket};

use crate::key::{Setting, Shape};

impl Setting for DockerClient {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "an absolute path, or a program name in `PATH`";
    const PLACEHOLDER: &'static str = "PROGRAM";

    fn read(texts: &[String]) -> Result<Self, String> {
        match texts {
            [text] if is_path(text) || is_name(text) => Ok(DockerClient(text.clone())),
            _ => Err("expected an absolute path or a program name".to_owned()),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.clone()]
    }
}

impl Setting for DockerSocket {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "an absolute path";
    const PLACEHOLDER: &'static str = "FILE";

    fn read(texts: &[String]) -> Result<Self, String> {
        match texts {
            [text] if is_path(text) => Ok(DockerSocket(text.clone())),
            _ => Err("expected an absolute path".to_owned()),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.clone()]
    }
}

fn is_path(text: &str) -> bool {
    text.starts_with('/') && !text.contains('\0')
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && !text.starts_with('-') && !text.contains(['/', '\0'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_has_a_name_or_an_absolute_path() {
        let client = |text: &str| DockerClient::read(&[text.to_owned()]).is_ok();
        assert!(client("docker") && client("/usr/bin/docker"));
        assert!(!client("") && !client("bin/docker") && !client("-H"));
        let socket = |text: &str| DockerSocket::read(&[text.to_owned()]).is_ok();
        assert!(socket("/run/docker.sock") && !socket("docker.sock"));
        assert!(DockerSocket::read(&[]).is_err());
    }
}
