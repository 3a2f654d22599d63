//! The consequences of earlier changes that still hold.

use shoal_consequences::standing;
use shoal_host::telemetry::metrics::catalogue::conditions::{NEIGHBOUR_CUT_OFF, ROUTE_BYPASSED};
use shoal_serve_core::review::with_context;
use shoal_serve_core::state::Api;
use shoal_v1::status::{Problem, Severity};
use shoal_v1::warning::Class;

use super::{Inspector, problem};

impl Inspector<'_> {
    /// Those of all visible services, or of the one with this id.
    pub(super) fn standing(&self, api: &Api, only: Option<&str>) -> Vec<Problem> {
        let all = self.view.state.services.services();
        let all = all.filter(|(id, row)| {
            only.is_none_or(|it| it == id.as_str()) && self.sight.service(id, &row.spec)
        });
        with_context(api, self.view, self.sight, |context| {
            let findings =
                all.flat_map(|(id, _)| standing(context, id).into_iter().map(move |it| (id, it)));
            let problems = findings.map(|(id, it)| {
                let condition = match it.class == Class::Exposure {
                    true => ROUTE_BYPASSED,
                    false => NEIGHBOUR_CUT_OFF,
                };
                problem(
                    Severity::Warning,
                    condition,
                    it.line(),
                    format!("shoal get {id}"),
                )
                .about(id)
            });
            problems.collect()
        })
    }
}
