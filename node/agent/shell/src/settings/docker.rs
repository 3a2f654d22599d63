//! The Docker daemon that runs containers of type DOCKER.

use std::path::PathBuf;

/// What an agent is told of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Daemon {
    /// By which it is spoken to.
    pub client: DockerClient,
    /// Where it listens.
    pub socket: DockerSocket,
    /// The configuration of Docker with the agent's logins.
    pub logins: Option<PathBuf>,
}

/// The command `docker`, which has no folder of its own: the keeper starts it elsewhere than the agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DockerClient(pub String);

/// The socket of a daemon on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DockerSocket(pub String);
