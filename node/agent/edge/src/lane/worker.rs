//! The agent's side of lanes: the streams that placers open, the gossip tag and the metrics.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use shoal_client::lanes::Usage;
use shoal_gossip_shell::gossip::Gossip;
use shoal_host::telemetry::metrics::catalogue::{LANE_QUEUED, LANE_SLOTS};
use shoal_lanes::message::{Reply, Request};
use shoal_lanes::worker::LaneView;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::sync::{mpsc, watch};

pub use crate::lane::frames::PROTOCOL;
use crate::lane::{frames, limits};

/// Moves messages between an authorized connection and the worker, until either side closes.
///
/// # Errors
/// The connection broke, or carried something else.
pub async fn serve(
    socket: impl AsyncRead + AsyncWrite,
    (requests, replies): (mpsc::Sender<Request>, mpsc::Receiver<Reply>),
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(socket);
    let mut reader = BufReader::new(reader);
    let receive = async {
        loop {
            let bytes = frames::read(&mut reader).await?;
            if let Some(request) = Request::from_bytes(&bytes).map_err(io::Error::other)?
                && requests.send(request).await.is_err()
            {
                return Ok(());
            }
        }
    };
    tokio::select! {
        received = receive => received,
        sent = frames::write_all(writer, replies, Reply::into_bytes) => sent,
    }
}

/// The slot usage of a lane's pin (its reservation on this agent). `None` while the pin is being
/// killed.
pub fn usage(view: &LaneView) -> Option<Usage> {
    let pin = view.pin.spec.lane_pin().filter(|_| !view.is_retired)?;
    Some(Usage {
        name: view.lane.to_string(),
        version: pin.version,
        slots: view.slots,
        busy: view.busy,
        queued: u32::try_from(view.queued).unwrap_or(u32::MAX),
    })
}

/// Keeps the agent's gossip tag and metrics equal to its lanes, until the agent or the gossip stops.
pub async fn announce(mut view: watch::Receiver<Vec<LaneView>>, gossip: Gossip) {
    let mut shown = BTreeMap::<String, Usage>::new();
    loop {
        let lanes: BTreeMap<String, Usage> = (view.borrow_and_update().iter())
            .filter_map(usage)
            .map(|lane| (lane.name.clone(), lane))
            .collect();
        if !lanes.keys().eq(shown.keys()) {
            let names = lanes.keys().map(|name| Arc::from(name.as_str())).collect();
            if gossip.set_lanes(names).await.is_err() {
                return;
            }
        }
        for gone in shown.keys().filter(|name| !lanes.contains_key(*name)) {
            export(gone, [0; 3]);
        }
        for (name, lane) in &lanes {
            let free = lane.slots.saturating_sub(lane.busy);
            export(name, [free, lane.busy, lane.queued]);
        }
        shown = lanes;
        tokio::time::sleep(limits::ANNOUNCE).await;
        if view.changed().await.is_err() {
            let _ended = gossip.set_lanes(Vec::new()).await;
            return;
        }
    }
}

fn export(lane: &str, [free, busy, queued]: [u32; 3]) {
    for (state, slots) in [("free", free), ("busy", busy)] {
        metrics::gauge!(LANE_SLOTS.name, "lane" => lane.to_owned(), "state" => state).set(slots);
    }
    metrics::gauge!(LANE_QUEUED.name, "lane" => lane.to_owned()).set(queued);
}
