//! What this master has asked agents about images: the prefetches in progress, and the results of inspections.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Instant;

use shoal_api::AgentId;
use shoal_client::copy::InspectedImage;
use tokio::sync::watch;

/// An agent and an image name.
type Need = (AgentId, String);

/// The images that this master has asked agents to prefetch.
#[derive(Clone, Debug, Default)]
pub struct Requests(watch::Sender<Vec<Weak<Need>>>);

impl Requests {
    /// Adds a request, which lasts until the result is dropped.
    pub fn add(&self, agent: AgentId, image: &str) -> Arc<Need> {
        let need = Arc::new((agent, image.to_owned()));
        self.0.send_modify(|all| {
            all.retain(|it| it.strong_count() > 0);
            all.push(Arc::downgrade(&need));
        });
        need
    }

    /// Changes when a request is added.
    pub fn watch(&self) -> watch::Receiver<Vec<Weak<Need>>> {
        self.0.subscribe()
    }

    /// The current requests.
    pub fn all(&self) -> Vec<Need> {
        let all = self.0.borrow();
        all.iter()
            .filter_map(Weak::upgrade)
            .map(Arc::unwrap_or_clone)
            .collect()
    }
}

/// What agents have found in images.
#[derive(Debug, Default)]
pub struct Findings {
    /// The volumes of the images that running services use, for `shoal status`.
    pub running: BTreeMap<Need, Vec<String>>,
    /// Recent answers for the editor, which plans repeatedly, by the digest of their question.
    pub recent: BTreeMap<Vec<u8>, (Instant, InspectedImage)>,
}
