//! The consequences of earlier changes that still hold.

use std::sync::Mutex;

use shoal_consequences::{Context, standing, stray_companion};
use shoal_v1::status::{Object, Problem, Severity};
use shoal_v1::warning::{Class, Code};

use super::{Inspector, NEIGHBOUR_CUT_OFF, ROUTE_BYPASSED, problem};

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (observed, own_index) = (&inspector.observed, Mutex::default());
    let index = observed.links.unwrap_or(&own_index);
    let context = Context::new(
        (inspector.view, observed.now),
        inspector.sight,
        &(),
        observed.key,
        index,
    );
    let findings = (inspector.services())
        .flat_map(|(id, _)| standing(&context, id).into_iter().map(move |it| (id, it)));
    let problems = findings.map(|(id, it)| {
        let condition = match it.class == Class::Exposure {
            true => ROUTE_BYPASSED,
            false => NEIGHBOUR_CUT_OFF,
        };
        let stray = (it.code == Code::LoopbackSplit).then(|| stray_companion(&context, id));
        let next = match stray.flatten() {
            Some(stray) => format!("shoal restart {stray}"),
            None => format!("shoal get {id}"),
        };
        let own = problem(Severity::Warning, condition, it.line(), next).about(Object::service(id));
        // Any of the split services may be the client that fails.
        let split = it
            .objects
            .iter()
            .filter(|own| it.code == Code::LoopbackSplit && own.name != id.as_str());
        split.fold(own, |own, it| own.naming(Object::service(&it.name)))
    });
    problems.collect()
}
