//! Starts a node that is set up: as a systemd service, in this process, or not at all.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use serde::Serialize;
use shoal_host::failure::{Exit, Failure};
use shoal_pki::TrustStore;

use crate::flags::SetupFlags;
use crate::plan::{Plan, Stage};
use crate::{preflight, systemd};

/// How the node comes to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Launch {
    /// It already runs.
    Running,
    /// It runs, perhaps still without TLS, and the operator restarts it.
    RestartRequired,
    /// systemd starts it.
    Service,
    /// This process becomes the node.
    Foreground,
    /// The operator starts it.
    Manual,
}

impl Launch {
    /// Decides. A node that migrates keeps the service manager that it has.
    pub fn choose(flags: &SetupFlags, plan: &Plan, trust: &TrustStore) -> Launch {
        let is_migrating = match plan.stage {
            Stage::New | Stage::Damaged => false,
            Stage::Insecure => true,
            Stage::Enrolled(_) => !plan.original.tls || trust.current().bundle.authority.permissive,
        };
        match (preflight::is_running(&plan.node.data), is_migrating) {
            (true, true) => Launch::RestartRequired,
            (true, false) => Launch::Running,
            (false, _) if flags.foreground => Launch::Foreground,
            (false, false) if plan.layout.is_standard() && systemd::is_usable() => Launch::Service,
            (false, _) => Launch::Manual,
        }
    }

    /// For [`Launch::Service`], starts the service and waits until the node is healthy.
    ///
    /// # Errors
    /// The service does not become healthy.
    pub fn start(self, plan: &Plan, trust: &TrustStore) -> Result<(), Failure> {
        match self {
            Launch::Service => systemd::start(&plan.node, trust),
            Launch::Running | Launch::RestartRequired | Launch::Foreground | Launch::Manual => {
                Ok(())
            }
        }
    }

    /// For [`Launch::Foreground`], replaces this process with `shoal node`. That removes a join token from the
    /// command line and from memory.
    ///
    /// # Errors
    /// The program cannot be executed.
    pub fn exec(self, plan: &Plan) -> Result<(), Failure> {
        if self != Launch::Foreground {
            return Ok(());
        }
        let error = std::env::current_exe().map(|program| {
            let mut node = Command::new(program);
            node.args(["node", "--config"]).arg(&plan.layout.config);
            node.exec()
        });
        let (Ok(error) | Err(error)) = error;
        let error = format!("cannot execute `shoal node`: {error}");
        Err(Failure::new(Exit::Failed, error, ""))
    }
}
