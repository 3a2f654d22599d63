//! The ZooKeeper port. It has a thread of its own, so that its clients cannot delay Raft, gossip or the HTTP API.

mod credentials;
mod holders;
mod hub;
mod registration;
pub mod serversets;
mod socket;
mod traffic;
mod words;

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use shoal_host::limits::ACCEPT_PAUSE;
use shoal_host::socket_owner;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use tokio::net::TcpListener;
use tokio::task::{LocalSet, spawn_local};
use tokio_rustls::TlsAcceptor;

use hub::Hub;
pub use hub::Settings;

/// The bound ports and their settings.
pub struct Port {
    /// Non-blocking listeners, each with an acceptor if clients must use TLS.
    pub listeners: Vec<(std::net::TcpListener, Option<TlsAcceptor>)>,
    /// What applies to all of them.
    pub settings: Settings,
}

impl std::fmt::Debug for Port {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Port").field(&self.settings).finish()
    }
}

/// Serves the port, if there is one, and registers this master below `/mesos` until `stop`.
///
/// # Errors
/// The kernel has no thread or descriptor left.
pub fn start(port: Option<Port>, api: &Arc<Api>, master: &Mailbox, stop: &Stop) -> io::Result<()> {
    gauge(&catalogue::ZOOKEEPER_CONNECTIONS, &[]).set(0);
    gauge(&catalogue::ZOOKEEPER_WATCHES, &[]).set(0);
    gauge(&catalogue::ZOOKEEPER_THROTTLED, &[]).set(0);
    counter(&catalogue::ZOOKEEPER_REQUESTS, &[]).increment(0);
    let Some(Port {
        listeners,
        settings,
    }) = port
    else {
        return Ok(());
    };
    let (api, master, mut stop) = (Arc::clone(api), master.clone(), stop.clone());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let listeners = {
        let _entered = runtime.enter();
        let register = |(socket, tls)| Ok((TcpListener::from_std(socket)?, tls));
        listeners
            .into_iter()
            .map(register)
            .collect::<io::Result<Vec<_>>>()?
    };
    let thread = std::thread::Builder::new().name("shoal-zookeeper".to_owned());
    thread.spawn(move || {
        let hub = Rc::new(Hub::new(api, master, settings));
        LocalSet::new().block_on(&runtime, async {
            for (listener, tls) in listeners {
                spawn_local(accept(Rc::clone(&hub), listener, tls));
            }
            tokio::select! {
                () = hub.run() => {}
                () = registration::keep(&hub.api, &hub.master) => {}
                () = stop.wanted() => {}
            }
        });
    })?;
    Ok(())
}

async fn accept(hub: Rc<Hub>, listener: TcpListener, tls: Option<TlsAcceptor>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) if !socket_owner::admits(hub.api.policy.local_user, &stream) => {}
            Ok((stream, from)) => drop(spawn_local(socket::serve(
                Rc::clone(&hub),
                stream,
                from,
                tls.clone(),
            ))),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a ZooKeeper connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
