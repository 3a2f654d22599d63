//! Runs the controller of loaded images, and performs its deliveries and sweeps.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use shoal_api::AgentId;
use shoal_client::copy::Order;
use shoal_controllers::images::{Effect, Images, Pulls, Report};
use shoal_controllers::limits::{IMAGE_CLEANUP, IMAGE_SWEEP};
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::images::Requests;
use shoal_serve_core::state::Api;
use tokio::time::timeout;

use super::super::copy::Copier;

/// Inspects the images of running services until this master stops.
pub async fn run(api: Arc<Api>, master: Mailbox, mut stop: Stop) {
    let copier = Copier {
        tunnels: api.tunnels.clone(),
        master,
    };
    tokio::select! {
        () = crate::v1::projects::at_risk::watch(&api, &copier) => {}
        () = stop.wanted() => {}
    }
}

/// Runs the controller until it is dropped.
pub async fn run_images(driver: Driver, api: Arc<Api>) {
    for result in ["ok", "failed"] {
        counter(&catalogue::IMAGE_DELIVERIES, &[result]).increment(0);
        counter(&catalogue::IMAGE_INSPECTIONS, &[result]).increment(0);
    }
    let new = || Images::new(Requested(api.image_requests.clone()), IMAGE_SWEEP);
    let driving = driver.run_with(api.image_requests.watch(), new, |effect, tasks| {
        let copier = Copier {
            tunnels: api.tunnels.clone(),
            master: tasks.master.clone(),
        };
        tasks.spawn(perform(copier, effect));
    });
    driving.await;
}

#[derive(Debug)]
struct Requested(Requests);

impl Pulls for Requested {
    fn running(&self) -> Vec<(AgentId, String)> {
        self.0.all()
    }
}

async fn perform(copier: Copier, effect: Effect) -> Report {
    match effect {
        Effect::Deliver(need, sources) => {
            let (result, report) = match copier.deliver_image(&need.1, &sources, need.0).await {
                Ok(()) => ("ok", Report::Delivered(need)),
                Err(error) => {
                    tracing::warn!(agent = %need.0, image = need.1, %error, "cannot deliver a loaded image; retrying");
                    ("failed", Report::Failed(need))
                }
            };
            counter(&catalogue::IMAGE_DELIVERIES, &[result]).increment(1);
            report
        }
        Effect::Retain(agent, ids) => {
            let body = Bytes::from(serde_json::to_vec(&ids).expect("ids are strings"));
            let sending = copier.send::<usize>(agent, Order::RetainImages, Full::new(body));
            Report::Swept(
                agent,
                timeout(IMAGE_CLEANUP, sending)
                    .await
                    .ok()
                    .and_then(Result::ok),
            )
        }
    }
}
