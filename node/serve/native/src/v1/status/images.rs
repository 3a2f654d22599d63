//! The loaded images that no agent can supply, and the volumes of images that nothing keeps.

use std::collections::BTreeMap;

use shoal_api::image::BUNDLE_REPOSITORY;
use shoal_host::telemetry::metrics::catalogue::conditions;
use shoal_serve_core::state::Api;
use shoal_v1::status::{Problem, Severity};

use super::super::images::records::{ImageRecord, id_in};
use super::super::projects::at_risk;
use super::{Inspector, problem};

impl Inspector<'_> {
    /// The services that would lose the contents of a `VOLUME`.
    pub(super) fn data_at_risk(&self, api: &Api) -> impl Iterator<Item = Problem> {
        let state = &self.view.state;
        state.services.services().filter_map(move |(id, row)| {
            let (why, next) =
                at_risk::describe(api, state, id, row).filter(|_| self.seen.service(id))?;
            Some(
                problem(
                    Severity::Warning,
                    conditions::DATA_AT_RISK,
                    why,
                    next.to_owned(),
                )
                .about(id.as_str()),
            )
        })
    }

    /// The images whose holders are all disconnected, and those that a task uses although they are not loaded.
    pub(super) fn image_problems(&self) -> Vec<Problem> {
        let (state, records) = (&self.view.state, ImageRecord::all(&self.view.state.records));
        let used = state
            .offers
            .images()
            .filter(|_| self.sight.covers("/"))
            .filter_map(|name| Some((id_in(name)?, name.starts_with(BUNDLE_REPOSITORY))))
            .map(|(id, is_bundle)| (id.to_owned(), (id.to_owned(), is_bundle)));
        let visible = records
            .iter()
            .filter(|(_, it)| it.prefix.as_ref().is_none_or(|it| self.sight.covers(it)));
        let mut names = BTreeMap::from_iter(
            used.chain(visible.map(|(_, it)| (it.id.clone(), (it.name.clone(), it.is_bundle)))),
        );
        for (_, record) in records
            .iter()
            .filter(|(_, it)| it.agents().any(|it| state.has_session(it)))
        {
            names.remove(&record.id);
        }
        let describe = |(name, is_bundle): (String, bool)| {
            let (kind, fix) = match is_bundle {
                true => ("bundle", "shoal apply FILE"),
                false => ("loaded image", "shoal image load FILE"),
            };
            let message = format!(
                "no connected agent stores the {kind} {name}, so new tasks may wait for it"
            );
            problem(
                Severity::Warning,
                conditions::IMAGE_UNAVAILABLE,
                message,
                fix.to_owned(),
            )
            .about(&name)
        };
        names.into_values().map(describe).collect()
    }
}
