//! Sends each agent the settings of its ingress, with only the certificates that it presents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::{AgentInfo, NodeId};
use shoal_feed::{FeedRequest, Publisher, Table, Version};
use shoal_master::{Request, State};
use shoal_peer::Connection;
use shoal_peer::feed::{Sender, is_legacy};
use shoal_peer::limits::PEER_HANDSHAKE;
use shoal_proxy::setup::Setup;
use shoal_routes::limits::{ROUTES_ARRIVALS, ROUTES_LEADERLESS};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use crate::inventory::{Cache, Host, Inventory};
use crate::limits::{self, TABLE_BYTES};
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
            .filter(|it| it.service.is_some() && self.serves(it))
            .collect();
        // As with routes, those of the site take precedence.
        hosts.sort_by_key(|host| host.site.is_none());
        let mut setup = inventory.settings.setup.clone();
        let sites = self.site.clone().map(Some).into_iter();
        let sites = sites.chain((!self.is_confined).then_some(None));
        setup.config.password_files = sites
            .flat_map(|it| inventory.passwords.of_site(it))
            .collect();
        let (config, mut positions) = (&mut setup.config, BTreeMap::new());
        for host in hosts {
            config.challenges.extend(host.challenge());
            let Some((certificate, _)) = &host.served else {
                continue;
            };
            // The names of one wildcard or one secret share a copy of its certificate.
            let at = *positions
                .entry((&host.site, &certificate.chain_pem))
                .or_insert(config.certificates.len());
            match config.certificates.get_mut(at) {
                Some(shared) => shared.hosts.push(host.name.clone()),
                None => config.certificates.push(certificate.clone()),
            }
        }
        setup
    }
}

/// The approximate size of the largest table that an agent needs, whichever master it follows.
pub fn largest_table(state: &State, inventory: &Inventory) -> usize {
    let selects = inventory.settings.filter(state);
    let agents = state.offers.agents().filter(|(_, row)| selects(&row.info));
    largest_of(
        agents.map(|(_, row)| Audience::of(&row.info)).collect(),
        inventory,
    )
}

/// Measures the certificates outside all sites only once, because there can be thousands of sites.
pub(crate) fn largest_of(audiences: BTreeSet<Audience>, inventory: &Inventory) -> usize {
    let bytes = |site, is_confined| {
        prost::Message::encoded_len(&Audience { site, is_confined }.setup(inventory))
    };
    let shared = bytes(None, false) - bytes(None, true);
    let total = |it: Audience| bytes(it.site, true) + if it.is_confined { 0 } else { shared };
    audiences.into_iter().map(total).max().unwrap_or(0)
}

/// One connected agent. Dropping it closes the connection.
struct Follower {
    node: NodeId,
    gets_keys: bool,
    publisher: watch::Sender<Option<Arc<Publisher>>>,
}

/// The table of each audience that has a follower.
#[derive(Default)]
struct Setups {
    /// What the tables were derived from.
    inventory: Option<Arc<Inventory>>,
    /// The agents that they were derived for. `None` while a follower is new.
    agents: Option<shoal_ledger::StateHash>,
    /// By audience, and whether it gets keys. `None` stands for the agents that run no ingress.
    publishers: BTreeMap<(Option<Audience>, bool), Arc<Publisher>>,
}

/// Serves the connections of agents until the node stops.
pub async fn run(mut master: Master, mut connections: mpsc::Receiver<Connection>) {
    let (mut records, mut definitions) = (
        master.board.watch_records(),
        master.board.watch_definitions(),
    );
    let (mut followers, mut cache) = (Vec::<Follower>::new(), Cache::default());
    let mut setups = Setups::default();
    loop {
        followers.retain(|it| !it.publisher.is_closed());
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
            setups.agents = None;
            let (publisher, receiver) = watch::channel(None);
            followers.push(Follower {
                node: connection.peer.node,
                gets_keys: connection.peer.is_verified || master.trusts_unverified,
                publisher,
            });
            tokio::spawn(send(connection, receiver));
        }
        let inventory = cache.get(&state, master.key.as_ref()).await;
        setups.offer(&state, inventory, &followers);
        sleep(limits::PAUSE).await;
    }
}

impl Setups {
    /// Passes each follower its table, if that has changed.
    fn offer(&mut self, state: &State, inventory: Option<Arc<Inventory>>, followers: &[Follower]) {
        let is_current =
            self.inventory.as_ref().map(Arc::as_ptr) == inventory.as_ref().map(Arc::as_ptr);
        let agents = state.offers.agents_hash();
        if self.agents.replace(agents) == Some(agents) && is_current {
            return;
        }
        let selects = inventory.as_ref().map(|it| it.settings.filter(state));
        let mut previous = std::mem::take(&mut self.publishers);
        for follower in followers {
            // An agent that has not registered yet keeps what it has.
            let agent = state.offers.agent_of(follower.node);
            let Some(agent) = agent.and_then(|id| state.offers.agent(id)) else {
                continue;
            };
            let is_selected = selects.as_ref().is_some_and(|selects| selects(&agent.info));
            let key = (
                is_selected.then(|| Audience::of(&agent.info)),
                follower.gets_keys,
            );
            let publisher =
                self.publishers
                    .entry(key)
                    .or_insert_with_key(|key| match previous.remove(key) {
                        Some(known) if is_current => known,
                        known => {
                            let both = key.0.as_ref().zip(inventory.as_deref());
                            let mut setup = both
                                .map_or_else(Setup::default, |(audience, all)| audience.setup(all));
                            if !follower.gets_keys {
                                setup.config.certificates.clear();
                                setup.config.password_files.clear();
                            }
                            let mut publisher = known.as_deref().cloned().unwrap_or_default();
                            publisher.publish(Table::of(&setup));
                            Arc::new(publisher)
                        }
                    });
            follower.publisher.send_if_modified(|sent| {
                let old = sent.replace(Arc::clone(publisher));
                old.is_none_or(|it| it.table().version() != publisher.table().version())
            });
        }
        self.inventory = inventory;
    }
}

async fn send(
    mut connection: Connection,
    mut publishers: watch::Receiver<Option<Arc<Publisher>>>,
) -> Option<()> {
    let versions = match is_legacy(&connection) {
        true => vec![Version::default()],
        false => {
            let request = timeout(PEER_HANDSHAKE, connection.receive::<FeedRequest>());
            request.await.ok()?.ok()?.versions
        }
    };
    let mut sender = Sender::new(connection, &versions);
    loop {
        tokio::select! {
            changed = publishers.changed() => changed.ok()?,
            _ = sender.connection.reader.next() => return None,
        }
        let publisher = publishers.borrow_and_update().clone()?;
        if publisher.table().bytes().len() > TABLE_BYTES {
            tracing::error!("the certificates of the ingress are too large to send");
        } else {
            sender.update(0, &publisher).await.ok()?;
        }
    }
}
