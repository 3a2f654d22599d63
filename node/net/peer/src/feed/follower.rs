//! Drives an agent's feed client, with one task for each link.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use prost::Message;
use shoal_api::HostPort;
use shoal_feed::client::{Client, Input, LinkId, Output};
use shoal_feed::{FeedRequest, Table};
use shoal_host::clock;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::legacy::{self, LegacyStream};
use crate::limits::FEED_EVENTS;
use crate::masters::{Masters, rng};

/// An agent's connections for one purpose. Dropping it closes them.
#[derive(Debug)]
pub struct Follower {
    client: Client,
    context: Context,
    links: BTreeMap<LinkId, (watch::Sender<FeedRequest>, JoinSet<()>)>,
    events: mpsc::Receiver<Input>,
}

/// What the task of each link needs.
#[derive(Clone, Debug)]
pub(super) struct Context {
    pub masters: Masters,
    pub first_response: Option<Duration>,
    pub legacy: fn(&FeedRequest) -> Vec<LegacyStream>,
    pub events: mpsc::Sender<Input>,
}

impl Follower {
    /// Starts from the stored `tables`. It leaves a master that sends nothing within `first_response`.
    /// `legacy` translates a request for a master without the feed.
    pub fn new(
        mut masters: Masters,
        tables: Vec<Table>,
        first_response: Option<Duration>,
        legacy: fn(&FeedRequest) -> Vec<LegacyStream>,
    ) -> Follower {
        let (sender, events) = mpsc::channel(FEED_EVENTS);
        let mut client = Client::new(tables, rng());
        client.step(
            clock::now(),
            Input::Masters(masters.addresses.borrow_and_update().clone()),
        );
        let context = Context {
            masters,
            first_response,
            legacy,
            events: sender,
        };
        Follower {
            client,
            context,
            links: BTreeMap::new(),
            events,
        }
    }

    /// Replaces the report that all masters hold.
    pub fn report(&mut self, report: &impl Message) {
        self.client
            .step(clock::now(), Input::Report(report.encode_to_vec().into()));
    }

    /// Replaces all connections.
    pub fn reconnect(&mut self) {
        self.client.step(clock::now(), Input::Reconnect);
    }

    /// Runs until a table changes, and returns it with its position. Safe to cancel.
    pub async fn changed(&mut self) -> (u32, Table) {
        loop {
            match self.client.poll_output() {
                Some(Output::Changed(position, table)) => return (position, table),
                Some(Output::Dial(link, address, request)) => {
                    let ((sender, requests), mut task) = (watch::channel(request), JoinSet::new());
                    task.spawn(self.context.clone().run(link, address, requests));
                    self.links.insert(link, (sender, task));
                }
                Some(Output::Send(link, request)) => _ = self.links[&link].0.send_replace(request),
                Some(Output::Close(link)) => _ = self.links.remove(&link),
                None => {
                    let wait = self.client.next_deadline().map(|at| at.since(clock::now()));
                    let addresses = &mut self.context.masters.addresses;
                    let input = tokio::select! {
                        Some(input) = self.events.recv() => input,
                        Ok(()) = addresses.changed() => Input::Masters(addresses.borrow_and_update().clone()),
                        () = sleep(wait.unwrap_or_default()), if wait.is_some() => Input::Wake,
                    };
                    self.client.step(clock::now(), input);
                }
            }
        }
    }
}

impl Context {
    async fn run(self, link: LinkId, master: HostPort, requests: watch::Receiver<FeedRequest>) {
        let Err(error) = self.carry(link, &master, requests).await;
        tracing::debug!(%master, purpose = %self.masters.purpose, %error, "a feed connection ended");
        let _stopping = self.events.send(Input::Closed(link)).await;
    }

    async fn carry(
        &self,
        link: LinkId,
        master: &HostPort,
        mut requests: watch::Receiver<FeedRequest>,
    ) -> io::Result<Infallible> {
        let mut connection = self.masters.dial(master).await?;
        if legacy::is_legacy(&connection) {
            return legacy::carry(self, link, master, connection, requests).await;
        }
        let mut limit = self
            .first_response
            .filter(|_| !requests.borrow().versions.is_empty());
        let mut overdue = std::pin::pin!(sleep(limit.unwrap_or_default()));
        requests.mark_changed();
        loop {
            tokio::select! {
                Ok(()) = requests.changed() => {
                    let request = requests.borrow_and_update().clone();
                    connection.send(&request).await?;
                }
                response = connection.receive() => {
                    let input = Input::Received(link, response.map_err(io::Error::other)?);
                    self.events.send(input).await.map_err(io::Error::other)?;
                    limit = None;
                }
                () = &mut overdue, if limit.is_some() => return Err(io::ErrorKind::TimedOut.into()),
            }
        }
    }
}

/// Decodes a table into the channel of its readers.
pub fn deliver<M: Message + Default>(table: &Table, readers: &watch::Sender<M>) {
    match M::decode(table.bytes().clone()) {
        Ok(message) => _ = readers.send_replace(message),
        Err(error) => {
            tracing::error!(%error, "cannot decode a table from a master; keeping the previous one")
        }
    }
}
