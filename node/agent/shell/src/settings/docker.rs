//! The Docker daemon that runs containers of type DOCKER.

use std::path::PathBuf;

/// How the agent reaches the daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Daemon {
    pub client: DockerClient,
    pub socket: DockerSocket,
    /// A Docker `config.json` with registry credentials.
    pub logins: Option<PathBuf>,
}

/// The `docker` command. It must not be a relative path, because the keeper has another working directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DockerClient(pub String);

/// The socket of a daemon on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DockerSocket(pub String);
