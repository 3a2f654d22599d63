//! Runs the controller of prefetches, and sends its downloads to the agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_controllers::prefetches::{Effect, Prefetches};
use shoal_master_shell::controllers::Driver;
use shoal_serve_core::state::Api;

use super::pull;

/// Runs until it is dropped.
pub async fn run(driver: Driver, api: Arc<Api>) {
    let mut downloads = BTreeMap::new();
    let driving = driver.run(Prefetches::default, |effect, tasks| match effect {
        Effect::Download {
            number,
            agent,
            instances,
            prefetch,
        } => {
            let (api, master) = (Arc::clone(&api), tasks.master.clone());
            let task = tasks.spawn(async move {
                let instances = (prefetch.version, instances);
                (
                    number,
                    pull::ask(&api, &master, agent, &prefetch.downloads, instances).await,
                )
            });
            downloads.insert(number, task);
        }
        Effect::Drop(number) => downloads
            .remove(&number)
            .iter()
            .for_each(|task| task.abort()),
    });
    driving.await;
}
