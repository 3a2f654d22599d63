//! The proxy of one agent: keeps its listeners equal to the routes, and the routes on its disk.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use prost::Message;
use shoal_api::{AgentInfo, HostPort};
use shoal_host::stop::Stop;
use shoal_peer::Identity;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::listeners::Listeners;
use crate::protocol::{Failure, Routes};
use crate::{follow, limits};

/// The last routes, in the agent's directory.
const FILE: &str = "routes";

/// What the proxy needs from its node.
#[derive(Debug)]
pub struct Settings {
    /// The node's identity.
    pub identity: Identity,
    /// What `publish_on` is matched against.
    pub info: AgentInfo,
    /// The addresses on which it listens.
    pub addresses: Vec<IpAddr>,
    /// The agent's directory.
    pub directory: PathBuf,
    /// The routes of the services of its site. They come from its neighbours and are not saved.
    pub site_routes: watch::Receiver<Routes>,
}

/// Runs the proxy until `stop` is set. `masters` lists the masters that serve routes, the preferred one first.
pub async fn run(settings: Settings, masters: watch::Receiver<Vec<HostPort>>, mut stop: Stop) {
    let file = settings.directory.join(FILE);
    let (received, routes) = watch::channel(load(&file));
    let (failed, failures) = watch::channel(Vec::new());
    let listeners = Listeners::new(settings.info, settings.addresses);
    tokio::select! {
        () = listen(listeners, settings.site_routes, routes.clone(), failed) => {}
        () = save(file, routes) => {}
        () = follow::follow(settings.identity.clone(), masters.clone(), received) => {}
        () = follow::report(settings.identity, masters, failures) => {}
        () = stop.wanted() => {}
    }
}

async fn listen(
    mut listeners: Listeners,
    mut site_routes: watch::Receiver<Routes>,
    mut routes: watch::Receiver<Routes>,
    failed: watch::Sender<Vec<Failure>>,
) {
    loop {
        let all = merge(
            &site_routes.borrow_and_update(),
            &routes.borrow_and_update(),
        );
        let failures = listeners.update(&all);
        for Failure {
            service,
            port,
            error,
        } in &failures
        {
            let known = failed.borrow();
            if !known
                .iter()
                .any(|it| it.port == *port && it.error == *error)
            {
                tracing::warn!(service, port, error, "cannot publish a port; retrying");
            }
        }
        let retries = !failures.is_empty();
        failed.send_if_modified(|known| std::mem::replace(known, failures) != *known);
        tokio::select! {
            changed = routes.changed() => if changed.is_err() { return },
            Ok(()) = site_routes.changed() => {}
            () = sleep(limits::PROXY_REBIND), if retries => {}
        }
    }
}

/// The site's routes come first. A service that has moved to the site may still be in the saved routes of masters.
fn merge(site: &Routes, cluster: &Routes) -> Routes {
    let is_in_site = |service: &str| site.routes.iter().any(|route| route.service == service);
    let others = (cluster.routes.iter()).filter(|route| !is_in_site(&route.service));
    Routes {
        routes: site.routes.iter().chain(others).cloned().collect(),
    }
}

fn load(file: &Path) -> Routes {
    let bytes = std::fs::read(file);
    let routes = bytes.and_then(|bytes| Routes::decode(&bytes[..]).map_err(io::Error::other));
    routes.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(file = %file.display(), %error, "cannot read the saved routes; waiting for a master");
        }
        Routes::default()
    })
}

/// Saves each change. A slow disk skips versions and never delays the listeners.
async fn save(file: PathBuf, mut routes: watch::Receiver<Routes>) {
    let mut is_failing = false;
    while routes.changed().await.is_ok() {
        let (path, bytes) = (file.clone(), routes.borrow_and_update().encode_to_vec());
        let written = tokio::task::spawn_blocking(move || shoal_disk::atomic_write(&path, &bytes));
        let result = written.await.unwrap_or_else(|error| Err(error.into()));
        if let (Err(error), false) = (&result, is_failing) {
            tracing::warn!(file = %file.display(), %error, "cannot save the routes of published ports");
        }
        is_failing = result.is_err();
    }
}
