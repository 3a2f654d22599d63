//! Keeps the copies of this process within the bandwidth limits of the sites whose uplinks they cross.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use shoal_client::copy::Uplink;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::reply::ReplyBody;
use tokio::sync::mpsc;

use crate::limits::{COPY_BURST, COPY_PACED_BYTES};

static PACE: Mutex<Pace> = Mutex::new(Pace(BTreeMap::new()));

/// When each busy uplink will have carried the bytes that were charged to it.
struct Pace(BTreeMap<String, Instant>);

impl Pace {
    fn charge(&mut self, now: Instant, uplinks: &[Uplink], bytes: usize) -> Duration {
        self.0.retain(|_, free| *free > now);
        let mut delay = Duration::ZERO;
        for uplink in uplinks {
            let free = self.0.entry(uplink.site.clone()).or_insert(now);
            *free += Duration::from_secs_f64(bytes as f64 / uplink.bandwidth.get() as f64);
            delay = delay.max(*free - now);
        }
        delay.saturating_sub(COPY_BURST)
    }
}

/// How long a stream pauses for these bytes.
pub(super) fn delay(uplinks: &[Uplink], bytes: usize) -> Duration {
    let mut pace = PACE.lock().unwrap_or_else(PoisonError::into_inner);
    pace.charge(Instant::now(), uplinks, bytes)
}

/// Forwards a stream from one agent to another. An uplink that it crosses twice is listed twice.
pub fn relay(mut from: Incoming, uplinks: Vec<Uplink>) -> ReplyBody {
    let (pieces, body) = mpsc::channel(1);
    let relayed = counter(&catalogue::VOLUME_COPY_BYTES, &["relayed"]);
    let most = if uplinks.is_empty() {
        usize::MAX
    } else {
        COPY_PACED_BYTES
    };
    tokio::spawn(async move {
        let forwarding = async {
            while let Some(Ok(frame)) = from.frame().await {
                let mut data = frame.into_data().unwrap_or_default();
                while !data.is_empty() {
                    let piece = data.split_to(data.len().min(most));
                    let pause = delay(&uplinks, piece.len());
                    if !pause.is_zero() {
                        tokio::time::sleep(pause).await;
                    }
                    relayed.increment(piece.len() as u64);
                    if pieces.send(piece).await.is_err() {
                        return;
                    }
                }
            }
        };
        tokio::select! {
            () = forwarding => {}
            () = pieces.closed() => {}
        }
    });
    ReplyBody::Stream(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_share_an_uplink_and_idle_time_earns_no_credit() {
        let (mut pace, start) = (Pace(BTreeMap::new()), Instant::now());
        let mut seconds = |at, sites: &[&str]| {
            let uplinks = Vec::from_iter(sites.iter().map(|site| Uplink {
                site: (*site).to_owned(),
                bandwidth: 100_u64.try_into().unwrap(),
            }));
            (pace.charge(start + Duration::from_secs(at), &uplinks, 100) + COPY_BURST).as_secs()
        };
        assert_eq!(seconds(0, &["a", "a"]), 2);
        assert_eq!(seconds(0, &["a", "b"]), 3);
        assert_eq!(seconds(0, &[]), 0);
        assert_eq!(seconds(60, &["a"]), 1);
    }
}
