//! The loaded images that no agent can supply.

use std::collections::BTreeMap;

use shoal_host::telemetry::metrics::catalogue::conditions;
use shoal_v1::status::{Problem, Severity};

use super::super::images::records::{ImageRecord, id_in};
use super::{Inspector, problem};

impl Inspector<'_> {
    /// The images whose holders are all disconnected, and those that a task uses although they are not loaded.
    pub(super) fn image_problems(&self) -> Vec<Problem> {
        let (state, records) = (&self.view.state, ImageRecord::all(&self.view.state.records));
        let used = state
            .offers
            .images()
            .filter_map(id_in)
            .filter(|_| self.sight.covers("/"))
            .map(|id| (id.to_owned(), id.to_owned()));
        let visible = records
            .iter()
            .filter(|(_, it)| it.prefix.as_ref().is_none_or(|it| self.sight.covers(it)));
        let mut names = BTreeMap::from_iter(
            used.chain(visible.map(|(_, it)| (it.id.clone(), it.name.clone()))),
        );
        for (_, record) in records
            .iter()
            .filter(|(_, it)| it.agents().any(|it| state.has_session(it)))
        {
            names.remove(&record.id);
        }
        let describe = |name: String| {
            let message = format!(
                "no connected agent stores the loaded image {name}, so new tasks may wait for it"
            );
            problem(
                Severity::Warning,
                conditions::IMAGE_UNAVAILABLE,
                message,
                "shoal image load FILE".to_owned(),
            )
            .about(&name)
        };
        names.into_values().map(describe).collect()
    }
}
