//! `shoal mesos-gateway`.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use shoal_auth::credentials::{Credentials, Realm};
use shoal_client::target::Target;
use shoal_host::failure::{Exit, Failure};
use shoal_serve_mesos::libprocess::gateway::{self, Callers, Masters};
use tokio::signal::unix::{SignalKind, signal};

/// The flags of `shoal mesos-gateway`.
#[derive(Clone, Debug, Args)]
pub struct GatewayFlags {
    /// A Mesos credentials file with the principals and secrets that schedulers must use. A v0 driver needs it.
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// The address to listen on.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:5055")]
    listen: SocketAddr,
    /// The user id that the framework runs as, if it is not that of the gateway.
    #[arg(long)]
    uid: Option<u32>,
    /// Allow a --listen address other than loopback, for v0 drivers. Its traffic is unencrypted, and the user id is not checked.
    #[arg(long)]
    insecure: bool,
}

impl GatewayFlags {
    pub(super) fn run(&self, target: &Target) -> Result<(), Failure> {
        super::log_of_environment("info")?;
        let callers = self.callers()?;
        // The default context of a master's machine has the admin token.
        if target.context.is_none() && target.addresses.is_none() {
            let hint = "pass --context FILE; `shoal token create NAME --role deployer --context-file FILE` writes one";
            return Err(Failure::new(
                Exit::Usage,
                "the gateway does not use the default context",
                hint,
            ));
        }
        if target
            .token_file
            .as_ref()
            .is_some_and(|it| it.as_os_str() == "-")
        {
            let why = "the gateway reads its token repeatedly, so --token-file must name a file";
            return Err(Failure::new(Exit::Usage, why, ""));
        }
        let masters = Masters::new(target)?;
        let failed = |error: std::io::Error| {
            Failure::new(
                Exit::Failed,
                format!("cannot start the gateway: {error}"),
                "",
            )
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(failed)?;
        let result = runtime.block_on(async {
            let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
            let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
            let socket = crate::listeners::bind("--listen", self.listen)?;
            let address = socket.local_addr().map_err(failed)?;
            tracing::info!(%address, uid = callers.uid, "the gateway is listening");
            let _no_systemd = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
            let (stopper, stop) = shoal_host::stop::pair();
            tokio::spawn(async move {
                tokio::select! {
                    _ = interrupt.recv() => stopper.stop(),
                    _ = terminate.recv() => stopper.stop(),
                }
            });
            gateway::serve(socket, callers, masters, stop).await;
            Ok(())
        });
        runtime.shutdown_background();
        result
    }

    fn callers(&self) -> Result<Callers, Failure> {
        if !self.listen.ip().is_loopback() && !self.insecure {
            let why = format!("--listen {} is not a loopback address", self.listen);
            let hint = "run the gateway on the framework's machine, or pass --insecure on a trusted network";
            return Err(Failure::new(Exit::Usage, why, hint));
        }
        Ok(Callers {
            credentials: self.credentials.as_deref().map(credentials).transpose()?,
            uid: self
                .uid
                .unwrap_or_else(|| rustix::process::geteuid().as_raw()),
        })
    }
}

fn credentials(file: &Path) -> Result<Credentials, Failure> {
    let metadata = file.metadata();
    if metadata.is_ok_and(|it| it.permissions().mode() & 0o006 != 0) {
        let why = format!("all users have access to {}", file.display());
        return Err(Failure::new(Exit::Usage, why, "run chmod 600 on it"));
    }
    Credentials::read(file, &[Realm::Frameworks])
        .map_err(|why| Failure::new(Exit::Usage, format!("--credentials: {why}"), ""))
}
