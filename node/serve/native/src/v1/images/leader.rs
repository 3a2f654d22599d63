//! The leader's loop for loaded images: it delivers them to the agents that need them, and replaces lost copies.
//!
//! Deliveries are idempotent and their progress is on the agents, so a new leader simply repeats them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use shoal_api::{AgentId, FormatLevel};
use shoal_client::copy::Order;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::{Answer, Request, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::{read, update};
use shoal_serve_core::state::Api;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::super::copy::Copier;
use super::super::volume_data::baseline;
use super::super::volume_data::records::now;
use super::bundles;
use super::records::{ImageRecord, Need, id_in, ids_of};
use crate::limits::{IMAGE_COPIES, IMAGE_DELIVERIES, IMAGE_RETRY, IMAGE_SWEEP, IMAGE_TICK};

/// The first level with loaded images.
pub(super) const LEVEL: FormatLevel = FormatLevel(3);

/// The loaded images of all live tasks.
pub fn needs(state: &State) -> impl Iterator<Item = Need> {
    let tasks = state
        .offers
        .tasks()
        .filter(|it| it.row.holds())
        .map(|it| &it.row.assignment);
    tasks.flat_map(|it| ids_of(&it.spec).map(|id| (it.agent, id)))
}

/// The loaded images that rollouts wait for.
fn prefetches(api: &Api) -> impl Iterator<Item = Need> {
    api.image_requests
        .all()
        .into_iter()
        .filter_map(|(agent, image)| Some((agent, id_in(&image)?.to_owned())))
}

/// The connected agents that can store images: first those outside sites, then those with the largest disks.
pub(super) fn candidates(state: &State) -> Vec<AgentId> {
    let all = state
        .offers
        .agents()
        .filter(|(_, it)| it.is_connected() && FormatLevel::of_agent(&it.info.version) >= LEVEL);
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|(_, it)| {
        (
            it.info.site().is_some(),
            !it.has_room(),
            Reverse(it.info.resources.scalar("disk").0),
        )
    });
    all.into_iter().map(|(id, _)| id).collect()
}

/// Runs on every master until it stops, and delivers images while that master leads.
pub async fn run(api: Arc<Api>, master: Mailbox, mut stop: Stop) {
    for result in ["ok", "failed"] {
        counter(&catalogue::IMAGE_DELIVERIES, &[result]).increment(0);
        counter(&catalogue::IMAGE_INSPECTIONS, &[result]).increment(0);
    }
    let copier = Copier {
        tunnels: api.tunnels.clone(),
        master,
    };
    tokio::select! {
        () = deliver(&api, &copier) => {}
        () = sweep(&api, &copier) => {}
        () = crate::v1::projects::at_risk::watch(&api, &copier) => {}
        () = stop.wanted() => {}
    }
}

async fn state_if_leading(api: &Api, master: &Mailbox) -> Option<Arc<State>> {
    api.board.leadership().filter(|it| it.leading)?;
    let Answer::State(view) = master.ask(Request::ReadStale).await else {
        return None;
    };
    Some(view.state)
}

fn has_images(state: &State) -> bool {
    state.records.list::<ImageRecord>().next().is_some()
}

async fn deliver(api: &Api, copier: &Copier) {
    let (mut applied, mut deliveries) = (api.board.watch_applied(), None);
    while deliveries.is_some() || applied.changed().await.is_ok() {
        sleep(IMAGE_TICK).await;
        match state_if_leading(api, &copier.master)
            .await
            .filter(|it| has_images(it))
        {
            Some(state) => {
                deliveries
                    .get_or_insert_with(Deliveries::default)
                    .advance(api, copier, &state)
                    .await
            }
            None => deliveries = None,
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Delivery {
    Running,
    Done,
    Failed(Instant),
}

#[derive(Default)]
struct Deliveries {
    all: BTreeMap<Need, Delivery>,
    tasks: JoinSet<(Need, Delivery)>,
}

impl Deliveries {
    async fn advance(&mut self, api: &Api, copier: &Copier, state: &State) {
        self.all
            .extend(std::iter::from_fn(|| self.tasks.try_join_next()).flatten());
        let (records, agents) = (ImageRecord::all(&state.records), candidates(state));
        let mut wanted = BTreeSet::from_iter(needs(state).chain(prefetches(api)));
        for (key, record) in &records {
            let copies = record
                .agents()
                .filter(|it| state.offers.agent(*it).is_some())
                .count();
            let next = agents
                .iter()
                .find(|it| record.agents().all(|own| own != **it));
            if let Some(need) = next
                .filter(|_| copies < IMAGE_COPIES)
                .map(|it| (*it, record.id.clone()))
            {
                if self.all.get(&need) == Some(&Delivery::Done) {
                    add_holder(&copier.master, state, key, need.0).await;
                }
                wanted.insert(need);
            }
        }
        self.all
            .retain(|need, it| *it == Delivery::Running || wanted.contains(need));
        let due = wanted
            .into_iter()
            .filter(|it| state.has_session(it.0))
            .filter_map(|need| match self.all.get(&need) {
                None => Some((None, need)),
                Some(Delivery::Failed(at)) => {
                    (at.elapsed() > IMAGE_RETRY).then_some((Some(*at), need))
                }
                Some(Delivery::Running | Delivery::Done) => None,
            });
        // First attempts come before retries, so that a broken agent delays no other.
        let due = BTreeSet::from_iter(due);
        for (_, need) in due.into_iter().take(IMAGE_DELIVERIES - self.tasks.len()) {
            let holders = records
                .iter()
                .filter(|it| it.1.id == need.1)
                .flat_map(|it| it.1.agents());
            let users = self
                .all
                .iter()
                .filter(|(it, own)| it.1 == need.1 && **own == Delivery::Done);
            let sources = holders
                .chain(users.map(|(it, _)| it.0))
                .filter(|it| state.has_session(*it));
            let sources = sources.take(IMAGE_COPIES + 1).collect();
            self.all.insert(need.clone(), Delivery::Running);
            self.tasks.spawn(perform(copier.clone(), need, sources));
        }
    }
}

async fn perform(copier: Copier, need: Need, sources: Vec<AgentId>) -> (Need, Delivery) {
    let (result, delivery) = match copier.deliver_image(&need.1, &sources, need.0).await {
        Ok(()) => ("ok", Delivery::Done),
        Err(error) => {
            tracing::warn!(agent = %need.0, image = need.1, %error, "cannot deliver a loaded image; retrying");
            ("failed", Delivery::Failed(Instant::now()))
        }
    };
    counter(&catalogue::IMAGE_DELIVERIES, &[result]).increment(1);
    (need, delivery)
}

/// Replaces the lost holders of an image. If the write fails, the next round repeats it.
async fn add_holder(master: &Mailbox, state: &State, key: &str, agent: AgentId) {
    let _repeated = update(master, |records, writes| {
        let mut record = records.get::<ImageRecord>(key).ok_or(())?;
        let others = record
            .agents()
            .filter(|it| *it != agent && state.offers.agent(*it).is_some());
        record.holders = others.chain([agent]).map(|it| it.to_string()).collect();
        writes.put(key, &record);
        Ok::<(), ()>(())
    })
    .await;
}

/// Removes the records of unused bundles and baselines. If the write fails, the next round repeats it.
async fn collect(master: &Mailbox) {
    let Ok(state) = read(master).await else {
        return;
    };
    let users = super::users(&state);
    let _repeated = update(master, |records, writes| {
        for key in bundles::unused(&ImageRecord::all(records), &users, now()) {
            writes.delete::<ImageRecord>(key);
        }
        baseline::collect(&state, now(), records, writes);
        Ok::<(), ()>(())
    })
    .await;
}

/// Periodically sends each agent the images that it must keep, until no agent has a blob left.
async fn sweep(api: &Api, copier: &Copier) {
    // An earlier leader may have left blobs behind.
    let mut has_blobs = true;
    loop {
        sleep(IMAGE_SWEEP).await;
        let state = state_if_leading(api, &copier.master).await;
        if state.is_some() {
            collect(&copier.master).await;
        }
        let Some(state) = state.filter(|it| has_blobs || has_images(it)) else {
            continue;
        };
        has_blobs = false;
        for agent in candidates(&state) {
            // Only a current ledger may decide what an agent deletes.
            let Ok(state) = read(&copier.master).await else {
                break;
            };
            let records = state.records.list::<ImageRecord>().map(|(_, it)| it);
            let held = records.filter(|it| {
                it.agents().any(|it| it == agent) || !it.agents().any(|it| state.has_session(it))
            });
            let used = state
                .offers
                .held_on(agent)
                .flat_map(|it| ids_of(&it.row.assignment.spec));
            let requested = prefetches(api).filter(|it| it.0 == agent).map(|it| it.1);
            let ids = BTreeSet::from_iter(held.map(|it| it.id).chain(used).chain(requested));
            let body = Full::new(Bytes::from(
                serde_json::to_vec(&ids).expect("ids are strings"),
            ));
            has_blobs |= copier.send::<usize>(agent, Order::RetainImages, body).await != Ok(0);
        }
    }
}
