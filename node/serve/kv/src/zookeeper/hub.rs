//! Drives the protocol's state machine, which all connections of the thread share.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use shoal_host::clock;
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_kv::{Applied, Change, Scope};
use shoal_master::Conn;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_zookeeper::{Input, Output, Server};
use tokio::sync::Notify;
use tokio::task::spawn_local;

use super::traffic::Traffic;
use crate::limits;

/// The settings of the ZooKeeper ports.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The address of the port without TLS.
    pub plain: Option<SocketAddr>,
    /// The address of the port with TLS.
    pub secure: Option<SocketAddr>,
    /// What a client may do without a token.
    pub anonymous: Vec<Scope>,
    /// Bytes of the longest request.
    pub frame_bytes: usize,
    /// The longest session timeout.
    pub max_session_timeout: Duration,
    /// Writes per second.
    pub write_rate: u32,
}

pub(super) struct Hub {
    pub api: Arc<Api>,
    pub master: Mailbox,
    pub settings: Settings,
    pub server: RefCell<Server>,
    pub traffic: RefCell<Traffic>,
    sockets: RefCell<BTreeMap<Conn, (IpAddr, Rc<Notify>)>>,
    /// The server may have a deadline again.
    connected: Notify,
}

/// An admitted connection. Dropping it closes it in the server.
pub(super) struct Slot {
    pub hub: Rc<Hub>,
    pub conn: Conn,
    /// The server has something for it.
    pub changed: Rc<Notify>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.hub.sockets.borrow_mut().remove(&self.conn);
        self.hub.traffic.borrow_mut().close(self.conn);
        self.hub
            .server
            .borrow_mut()
            .step(clock::now(), Input::Closed(self.conn));
        self.hub.show();
    }
}

impl Hub {
    pub fn new(api: Arc<Api>, master: Mailbox, settings: Settings) -> Hub {
        Hub {
            api,
            master,
            server: RefCell::new(Server::new(
                settings.write_rate,
                settings.max_session_timeout,
            )),
            settings,
            traffic: RefCell::default(),
            sockets: RefCell::default(),
            connected: Notify::new(),
        }
    }

    pub fn connections(&self) -> usize {
        self.sockets.borrow().len()
    }

    /// `None` if there are too many connections.
    pub fn admit(self: &Rc<Self>, from: IpAddr) -> Option<Slot> {
        let mut sockets = self.sockets.borrow_mut();
        let of_address = sockets
            .values()
            .filter(|(address, _)| *address == from)
            .count();
        if sockets.len() >= limits::ZOOKEEPER_CONNECTIONS
            || of_address >= limits::ZOOKEEPER_CONNECTIONS_PER_ADDRESS
        {
            return None;
        }
        let (conn, changed) = (self.master.conn(), Rc::new(Notify::new()));
        sockets.insert(conn, (from, Rc::clone(&changed)));
        Some(Slot {
            hub: Rc::clone(self),
            conn,
            changed,
        })
    }

    /// Steps the server, and does what it asks.
    pub fn step(self: &Rc<Self>, inputs: impl IntoIterator<Item = Input>) {
        let (mut server, now) = (self.server.borrow_mut(), clock::now());
        let was_idle = server.next_deadline().is_none();
        inputs.into_iter().for_each(|input| server.step(now, input));
        if was_idle && server.next_deadline().is_some() {
            self.connected.notify_one();
        }
        while let Some(output) = server.poll_output() {
            match output {
                Output::Changed(conn) => {
                    if let Some((_, changed)) = self.sockets.borrow().get(&conn) {
                        changed.notify_one();
                    }
                }
                Output::Ask(ask, request) => {
                    let hub = Rc::clone(self);
                    spawn_local(async move {
                        let outcome = hub.master.kv(request).await;
                        let outcome = outcome
                            .inspect_err(|why| tracing::debug!(%why, "a ZooKeeper request failed"));
                        hub.step([Input::Answer(ask, outcome.ok())]);
                    });
                }
            }
        }
    }

    /// Feeds the server the changes of the store, and its deadlines.
    pub async fn run(self: &Rc<Self>) {
        let (mut feed, mut has_lagged) = (self.api.board.watch_kv(), false);
        loop {
            let deadline = self.server.borrow().next_deadline();
            let pause = deadline.map(|at| at.since(clock::now()));
            if pause.is_some_and(|pause| pause.is_zero()) {
                self.step([Input::Wake]);
                self.show();
                continue;
            }
            tokio::select! {
                applied = feed.recv() => match applied {
                    Ok(applied) if std::mem::take(&mut has_lagged) => {
                        let (kv, changes) = (applied.kv.clone(), vec![Change::Unknown]);
                        self.step([Input::Applied(Arc::new(Applied { kv, changes }))]);
                    }
                    Ok(applied) => self.step([Input::Applied(applied)]),
                    Err(_) => has_lagged = true,
                },
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                () = self.connected.notified() => {}
            }
        }
    }

    fn show(&self) {
        gauge(&catalogue::ZOOKEEPER_THROTTLED, &[])
            .set(self.server.borrow().throttled_count() as f64);
        gauge(&catalogue::ZOOKEEPER_CONNECTIONS, &[]).set(self.connections() as f64);
        gauge(&catalogue::ZOOKEEPER_WATCHES, &[]).set(self.server.borrow().watch_count() as f64);
    }
}
