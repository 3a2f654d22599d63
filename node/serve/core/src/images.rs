//! The prefetches of images that are in progress. The leader delivers the loaded ones among them.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use shoal_api::AgentId;

/// An agent and an image name.
type Need = (AgentId, String);

/// The images that this master has asked agents to prefetch.
#[derive(Debug, Default)]
pub struct Requests(Mutex<Vec<Weak<Need>>>);

impl Requests {
    /// Adds a request, which lasts until the result is dropped.
    pub fn add(&self, agent: AgentId, image: &str) -> Arc<Need> {
        let need = Arc::new((agent, image.to_owned()));
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(&need));
        need
    }

    /// The current requests.
    pub fn all(&self) -> Vec<Need> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter()
            .filter_map(Weak::upgrade)
            .map(Arc::unwrap_or_clone)
            .collect()
    }
}
