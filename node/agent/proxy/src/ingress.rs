//! The ingress of one agent: follows its setup, stores it, and passes it to the data plane with the routes.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use prost::Message;
use shoal_api::HostPort;
use shoal_auth::purpose::Purpose;
use shoal_feed::Table;
use shoal_ingress::access_files::Files;
use shoal_ingress::config::{Config, Status};
use shoal_peer::Identity;
use shoal_peer::feed::{Follower, LegacyStream, deliver};
use shoal_peer::masters::Masters;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::limits::INGRESS_SAVE_RETRY;
use crate::protocol::{Failure, Routes};
use crate::setup::Setup;

/// The last setup, in the agent's directory. It holds private keys.
const FILE: &str = "ingress";
/// Replaces the service id in the failures of the ingress.
pub const SERVICE: &str = "ingress";

/// What the ingress needs from its node.
#[derive(Debug)]
pub struct Channels {
    /// The peer addresses of the masters, also for an agent whose gossip does not include them.
    pub masters: watch::Receiver<Vec<HostPort>>,
    /// The configuration and the status in the data plane.
    pub dataplane: (
        watch::Sender<Option<Config>>,
        watch::Receiver<Option<Status>>,
    ),
}

impl Channels {
    pub(crate) async fn run(
        &self,
        me: &Identity,
        directory: &Path,
        addresses: &[IpAddr],
        mut floating: watch::Receiver<Option<Ipv4Addr>>,
        mut site: watch::Receiver<Routes>,
        mut cluster: watch::Receiver<Routes>,
    ) {
        let file = directory.join(FILE);
        let (received, mut setup) = watch::channel(load(&file));
        let (want, mut wanted) = watch::channel(false);
        let configure = async {
            loop {
                let routes = crate::http::merge(
                    &site.borrow_and_update().http,
                    &cluster.borrow_and_update().http,
                );
                let extra = *floating.borrow_and_update();
                let addresses = crate::floating::listen_on(addresses, extra);
                let config = setup.borrow_and_update().config(&addresses, &routes);
                let config = config.map(|it| Config {
                    floating: extra.map(u32::from),
                    sticky_key: sticky_key(me),
                    access_logs: Files::of(directory).absolute(),
                    ..it
                });
                // An agent that is confined to a site gets no routes from masters, and so no
                // `ingress_enabled`. It asks for the setup whenever its site has HTTP routes.
                want.send_replace(
                    config.is_some()
                        || cluster.borrow().ingress_enabled
                        || !site.borrow().http.is_empty(),
                );
                self.dataplane
                    .0
                    .send_if_modified(|sent| sent.replace(config.unwrap_or_default()) != *sent);
                tokio::select! {
                    _ = setup.changed() => {}
                    Ok(()) = site.changed() => {}
                    Ok(()) = floating.changed() => {}
                    Ok(()) = cluster.changed() => {}
                }
            }
        };
        let follow_while_wanted = async {
            while wanted.wait_for(|is_wanted| *is_wanted).await.is_ok() {
                tokio::select! {
                    () = follow(me, self.masters.clone(), &received) => return,
                    _ = wanted.wait_for(|is_wanted| !is_wanted) => {}
                }
            }
        };
        tokio::join!(
            configure,
            follow_while_wanted,
            save(file, received.subscribe())
        );
    }
}

/// All agents of a cluster have its id, and the ingress never reveals it.
fn sticky_key(me: &Identity) -> Vec<u8> {
    (me.cluster.get()).map_or_else(Vec::new, |id| id.0.to_be_bytes().to_vec())
}

/// The problems of the ingress, as they are reported to masters.
pub(crate) fn failures(status: Option<&Status>) -> impl Iterator<Item = Failure> {
    status
        .into_iter()
        .flat_map(|it| &it.problems)
        .map(|problem| Failure {
            service: SERVICE.to_owned(),
            port: problem.port,
            error: problem.error.clone(),
            cause: problem.cause,
            is_unused: false,
        })
}

async fn follow(
    me: &Identity,
    addresses: watch::Receiver<Vec<HostPort>>,
    setup: &watch::Sender<Setup>,
) {
    let masters = Masters {
        me: me.clone(),
        addresses,
        purpose: Purpose::Ingress,
    };
    let stored = vec![Table::of(&*setup.borrow())];
    // There is no time limit, because a master sends nothing until the agent has registered.
    let mut follower = Follower::new(masters, stored, None, |_| {
        vec![LegacyStream {
            greeting: None,
            table: Some(0),
        }]
    });
    loop {
        deliver(&follower.changed().await.1, setup);
    }
}

fn load(file: &Path) -> Setup {
    let setup =
        std::fs::read(file).and_then(|bytes| Setup::decode(&bytes[..]).map_err(io::Error::other));
    setup.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(file = %file.display(), %error, "cannot read the saved certificates; waiting for a master");
        }
        Setup::default()
    })
}

/// The next change may be months away, so a failed write is repeated.
async fn save(file: PathBuf, mut setup: watch::Receiver<Setup>) {
    let mut is_failing = false;
    while is_failing || setup.changed().await.is_ok() {
        let (path, bytes) = (file.clone(), setup.borrow_and_update().encode_to_vec());
        let written =
            tokio::task::spawn_blocking(move || shoal_disk::atomic_write_private(&path, &bytes));
        let result = written.await.unwrap_or_else(|error| Err(error.into()));
        if let (Err(error), false) = (&result, is_failing) {
            tracing::warn!(file = %file.display(), %error, "cannot save the certificates of the ingress; retrying");
        }
        is_failing = result.is_err();
        if is_failing {
            sleep(INGRESS_SAVE_RETRY).await;
        }
    }
}
