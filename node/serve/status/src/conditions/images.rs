//! The loaded images that no agent can supply, and the volumes of images that nothing keeps.

use std::collections::BTreeMap;

use crate::conditions;
use shoal_api::image::BUNDLE_REPOSITORY;
use shoal_v1::status::{Object, ObjectKind, Problem, Severity};

use super::{Inspector, problem};
use crate::image_volumes::at_risk;
use shoal_controllers::images::record::{ImageRecord, id_in};

/// The services that would lose the contents of a `VOLUME`.
pub(super) fn data_at_risk(inspector: &Inspector<'_>) -> impl Iterator<Item = Problem> {
    let state = &inspector.view.state;
    inspector.services().filter_map(move |(id, row)| {
        let (why, next) = at_risk(&inspector.observed.image_volumes, state, id, row)?;
        Some(
            problem(Severity::Warning, conditions::DATA_AT_RISK, why, next)
                .about(Object::service(id)),
        )
    })
}

/// The images whose holders are all disconnected, and those that a task uses although they are not loaded.
pub(super) fn unavailable(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (state, records) = (
        &inspector.view.state,
        ImageRecord::all(&inspector.view.state.records),
    );
    let used = state
        .offers
        .images()
        .filter(|_| inspector.sight.covers("/"))
        .filter_map(|name| Some((id_in(name)?, name.starts_with(BUNDLE_REPOSITORY))))
        .map(|(id, is_bundle)| (id.to_owned(), (id.to_owned(), is_bundle)));
    let visible = records.iter().filter(|(_, it)| {
        it.prefix
            .as_ref()
            .is_none_or(|it| inspector.sight.covers(it))
    });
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
        let message =
            format!("no connected agent stores the {kind} {name}, so new tasks may wait for it");
        problem(
            Severity::Warning,
            conditions::IMAGE_UNAVAILABLE,
            message,
            fix.to_owned(),
        )
        .about(Object::new(ObjectKind::Image, &name))
    };
    names.into_values().map(describe).collect()
}
