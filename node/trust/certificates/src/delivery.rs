//! Sends each agent the settings of its ingress, with only the certificates that it presents.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use shoal_api::{AgentInfo, NodeId};
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_master::{Request, State};
use shoal_peer::Connection;
use shoal_proxy::limits::{ROUTES_ARRIVALS, ROUTES_LEADERLESS};
use shoal_proxy::setup::Setup;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use crate::inventory::{Cache, Host, Inventory};
use crate::limits;
use crate::master::Master;

/// The services that an agent routes to. With TLS, masters have checked it against the agent's certificate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Audience {
    pub site: Option<Arc<str>>,
    pub is_confined: bool,
}

impl Audience {
    pub fn of(agent: &AgentInfo) -> Audience {
        Audience {
            site: agent.site(),
            is_confined: agent.is_confined(),
        }
    }

    pub fn serves(&self, host: &Host) -> bool {
        match host.site {
            Some(_) => host.site == self.site,
            None => !self.is_confined,
        }
    }

    pub fn setup(&self, inventory: &Inventory) -> Setup {
        let mut hosts: Vec<_> = inventory
            .hosts
            .iter()
            .filter(|it| self.serves(it))
            .collect();
        // As with routes, those of the site take precedence.
        hosts.sort_by_key(|host| host.site.is_none());
        let mut setup = inventory.settings.setup.clone();
        for host in hosts {
            setup
                .config
                .certificates
                .extend(host.served.iter().map(|(it, _)| it.clone()));
            setup.config.challenges.extend(host.challenge());
        }
        setup
    }
}

/// One connected agent. Dropping it closes the connection.
type Follower = (NodeId, watch::Sender<Option<Arc<Setup>>>);

/// What was last sent to each audience. `None` stands for the agents that run no ingress.
type Setups = BTreeMap<Option<Audience>, Arc<Setup>>;

/// Serves the connections of agents until the node stops.
pub async fn run(mut master: Master, mut connections: mpsc::Receiver<Connection>) {
    let (mut records, mut definitions) = (
        master.board.watch_records(),
        master.board.watch_definitions(),
    );
    let (mut followers, mut cache) = (Vec::<Follower>::new(), Cache::default());
    let mut setups = Setups::new();
    loop {
        followers.retain(|(_, sender)| !sender.is_closed());
        let (mut arrivals, is_followed) = (Vec::new(), !followers.is_empty());
        tokio::select! {
            count = connections.recv_many(&mut arrivals, ROUTES_ARRIVALS) => if count == 0 { return },
            _ = records.changed(), if is_followed => {}
            _ = definitions.changed(), if is_followed => {}
            () = sleep(limits::TICK), if is_followed => {}
            () = master.stop.wanted() => return,
        }
        // A new follower may hold a newer setup from another master, so it needs a linearizable read.
        let request = if arrivals.is_empty() {
            Request::ReadStale
        } else {
            Request::Read
        };
        let read = async {
            master
                .board
                .watch_has_leader()
                .wait_for(|known| *known)
                .await
                .ok()?;
            master
                .read(request)
                .await
                .filter(|_| !master.board.is_disk_full())
        };
        let Ok(Some(state)) = timeout(ROUTES_LEADERLESS, read).await else {
            followers.clear();
            continue;
        };
        for connection in arrivals {
            let (sender, receiver) = watch::channel(None);
            followers.push((connection.peer.node, sender));
            let gets_keys = connection.peer.is_verified || master.trusts_unverified;
            tokio::spawn(send(connection, receiver, gets_keys));
        }
        let inventory = cache.get(&state, master.key.as_ref()).await;
        offer(&state, inventory.as_deref(), &followers, &mut setups);
        sleep(limits::PAUSE).await;
    }
}

/// Passes each follower its setup, if that has changed.
fn offer(
    state: &State,
    inventory: Option<&Inventory>,
    followers: &[Follower],
    setups: &mut Setups,
) {
    let selects = inventory.map(|it| it.settings.filter(state));
    let mut previous = std::mem::take(setups);
    for (node, sender) in followers {
        // An agent that has not registered yet keeps what it has.
        let Some(agent) = state
            .offers
            .agent_of(*node)
            .and_then(|id| state.offers.agent(id))
        else {
            continue;
        };
        let is_selected = selects.as_ref().is_some_and(|selects| selects(&agent.info));
        let setup = setups
            .entry(is_selected.then(|| Audience::of(&agent.info)))
            .or_insert_with_key(|audience| {
                let both = audience.as_ref().zip(inventory);
                let new = both.map_or_else(Setup::default, |(audience, inventory)| {
                    audience.setup(inventory)
                });
                previous
                    .remove(audience)
                    .filter(|old| **old == new)
                    .unwrap_or_else(|| Arc::new(new))
            });
        sender.send_if_modified(|sent| {
            sent.replace(Arc::clone(setup))
                .is_none_or(|old| !Arc::ptr_eq(&old, setup))
        });
    }
}

async fn send(
    mut connection: Connection,
    mut setups: watch::Receiver<Option<Arc<Setup>>>,
    gets_keys: bool,
) {
    let open = gauge(&catalogue::PEER_CONNECTIONS, &[connection.purpose.label()]);
    open.increment(1.0);
    loop {
        tokio::select! {
            changed = setups.changed() => if changed.is_err() { break },
            _ = connection.reader.next() => break,
        }
        let Some(mut setup) = setups.borrow_and_update().clone() else {
            continue;
        };
        if !gets_keys {
            Arc::make_mut(&mut setup).config.certificates.clear();
        }
        if setup.encoded_len() > limits::SETUP_BYTES {
            tracing::error!("the certificates of the ingress are too large to send");
        } else if connection.send(&*setup).await.is_err() {
            break;
        }
    }
    open.decrement(1.0);
}
