//! Learns the `VOLUME` directories of the images that Compose services run, for `shoal status`.
//!
//! Every master asks the agents for the images that they already have, so no registry is contacted.

use std::collections::{BTreeMap, BTreeSet};

use shoal_controllers::limits::IMAGE_RETRY;
use shoal_master::{Answer, Request};
use shoal_serve_core::state::Api;
use shoal_status::image_volumes::running;
use tokio::time::sleep;

use super::super::copy::Copier;
use super::inspect::{ask_all, can_inspect};

/// Keeps the volumes of the running images known to this master. It works only after the ledger has changed.
pub async fn watch(api: &Api, copier: &Copier) {
    let (mut applied, mut has_failed) = (api.board.watch_applied(), false);
    while has_failed || applied.changed().await.is_ok() {
        sleep(IMAGE_RETRY).await;
        let Answer::State(view) = copier.master.ask(Request::ReadStale).await else {
            continue;
        };
        let all = view
            .state
            .services
            .services()
            .flat_map(|(_, row)| running(&view.state, row));
        let mut all = BTreeMap::from_iter(
            all.map(|(agent, it)| ((agent, it.image.name.to_string()), (it, vec![agent]))),
        );
        {
            // An image that is pinned by digest cannot change, so keep its result across restarts.
            let services = view.state.services.services();
            let images = services.filter_map(|(_, row)| Some(&*row.spec.task.image.as_ref()?.name));
            let pinned = BTreeSet::from_iter(images.filter(|it| it.contains('@')));
            let known = &mut api.image_findings().running;
            known.retain(|key, _| all.contains_key(key) || pinned.contains(key.1.as_str()));
            all.retain(|key, _| !known.contains_key(key) && can_inspect(&view.state, key.0));
        }
        drop(view);
        let answers = ask_all(copier, all.values().cloned().collect()).await;
        has_failed = answers.iter().any(Result::is_err);
        let found = all
            .into_keys()
            .zip(answers)
            .filter_map(|(key, it)| Some((key, it.ok()?.volumes)));
        api.image_findings().running.extend(found);
    }
}
