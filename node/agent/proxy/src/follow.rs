//! An agent's connections to masters: follows the routes of one master, and reports failures to all of them.

use std::convert::Infallible;
use std::time::Duration;

use shoal_api::HostPort;
use shoal_auth::purpose::Purpose;
use shoal_peer::{Connection, Identity};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::limits;
use crate::protocol::{Failure, Greeting, Routes};

/// The peer addresses of the live masters that serve routes, the preferred one first.
pub type Masters = watch::Receiver<Vec<HostPort>>;

/// Keeps `routes` equal to those of a master. It leaves them unchanged while no master answers.
pub async fn follow(me: Identity, masters: Masters, routes: watch::Sender<Routes>) {
    let greeting = Greeting {
        follows: true,
        ..Greeting::default()
    };
    follow_with(me, masters, greeting, routes).await;
}

/// As [`follow`], for the message that `greeting` asks for.
pub async fn follow_with<M: prost::Message + Default + PartialEq>(
    me: Identity,
    mut masters: Masters,
    greeting: Greeting,
    routes: watch::Sender<M>,
) {
    let mut pause = Pause::default();
    let mut failures = 0;
    while let Ok(all) = (masters.wait_for(|all| !all.is_empty()).await).map(|all| all.clone()) {
        let (master, began) = (&all[failures % all.len()], Instant::now());
        tokio::select! {
            Err(error) = receive(&me, master, &greeting, &routes) => {
                tracing::debug!(%master, error, "the routes of published ports are not being updated");
            }
            // Gossip notices a frozen master, whose kernel keeps the connection open.
            _ = masters.wait_for(|all| !all.contains(master)) => {}
        }
        failures += 1;
        pause.wait(began).await;
    }
}

async fn receive<M: prost::Message + Default + PartialEq>(
    me: &Identity,
    master: &HostPort,
    greeting: &Greeting,
    routes: &watch::Sender<M>,
) -> Result<Infallible, String> {
    let mut connection = greet(me, master, greeting).await?;
    let first = timeout(shoal_peer::limits::PEER_HANDSHAKE, connection.receive()).await;
    let mut next = first.map_err(|_| "the master sent no routes")?;
    loop {
        let new: M = next.map_err(|error| error.to_string())?;
        routes.send_if_modified(|held| std::mem::replace(held, new) != *held);
        next = connection.receive().await;
    }
}

/// Reports the failures to every master, so that any of them can show them. Without failures it dials none.
pub async fn report(
    me: Identity,
    mut masters: Masters,
    mut failures: watch::Receiver<Vec<Failure>>,
    mut faults: watch::Receiver<Vec<shoal_site::fault::Fault>>,
) {
    loop {
        let greeting = Greeting {
            follows: false,
            failures: failures.borrow_and_update().clone(),
            faults: faults.borrow_and_update().clone(),
            network: None,
            forwarding: None,
            floating: None,
        };
        let all = masters.borrow_and_update().clone();
        let mut reports = JoinSet::new();
        for master in all.into_iter().filter(|_| greeting != Greeting::default()) {
            reports.spawn(hold_report(me.clone(), master, greeting.clone()));
        }
        let changed = tokio::select! {
            changed = failures.changed() => changed,
            Ok(()) = faults.changed() => Ok(()),
            changed = masters.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Keeps a connection with this greeting open to one master.
pub async fn hold_report(me: Identity, master: HostPort, greeting: Greeting) {
    let mut pause = Pause::default();
    loop {
        let began = Instant::now();
        match greet(&me, &master, &greeting).await {
            Ok(mut connection) => drop(connection.reader.next().await),
            Err(error) => tracing::debug!(%master, error, "cannot report taken ports"),
        }
        pause.wait(began).await;
    }
}

async fn greet(
    me: &Identity,
    master: &HostPort,
    greeting: &Greeting,
) -> Result<Connection, String> {
    let dialled = shoal_peer::dial(me, master, Purpose::Routes).await;
    let mut connection = dialled.map_err(|error| error.to_string())?;
    let sent = connection.send(greeting).await;
    sent.map(|()| connection).map_err(|error| error.to_string())
}

/// Exponential backoff between dials.
#[derive(Default)]
pub struct Pause(Duration);

impl Pause {
    /// Waits after an attempt. An attempt that lasted longer than the longest pause resets the backoff.
    pub async fn wait(&mut self, began: Instant) {
        self.0 = match began.elapsed() > limits::ROUTES_REDIAL_MAX {
            true => limits::ROUTES_REDIAL_MIN,
            false => (self.0 * 2).clamp(limits::ROUTES_REDIAL_MIN, limits::ROUTES_REDIAL_MAX),
        };
        sleep(self.0).await;
    }
}
