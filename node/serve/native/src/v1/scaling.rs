//! `GET /shoal/v1/scaling`: the measurements and decisions of the autoscaler.

use shoal_api::ServiceId;
use shoal_api::scaling::{Measure, Measured, Scaling};
use shoal_builtin::services::ServiceRow;
use shoal_master::View;
use shoal_serve_core::visibility::Seen;
use shoal_v1::scaling::{
    AutoscalingList, AutoscalingStatus, LastScaling, NextScaling, ScalingMetric,
};

use super::{Call, Outcome};

pub(super) async fn scaling(call: &Call<'_>) -> Outcome {
    let (view, sight) = (call.view().await?, call.sight());
    call.written(view, move |view| {
        let seen = Seen::new(&view.state, &sight);
        let all = view.state.services.definitions.autoscaled();
        let all = all.filter(|(id, _, _)| seen.service(id));
        let rows = all.filter_map(|(id, row, _)| describe(view, id, row));
        AutoscalingList {
            services: rows.collect(),
        }
    })
    .await
}

/// The autoscaling of a service, if it has any.
pub(super) fn describe(view: &View, id: &ServiceId, row: &ServiceRow) -> Option<AutoscalingStatus> {
    let scaling = row.spec.kind.scaling()?;
    let known = view.state.services.scale(row.number);
    let current = known.filter(|known| known.last.version == row.version);
    let leaning = current.and_then(|known| known.leaning);
    let leaning = leaning.map(|leaning| {
        let at = leaning.since + scaling.patience(row.spec.instances, leaning.to);
        let left = at.since(view.time);
        NextScaling {
            instances: leaning.to,
            seconds: left.as_secs_f64(),
        }
    });
    let changed = known.and_then(|known| known.changed);
    let changed = changed.map(|changed| LastScaling {
        from: changed.from,
        to: changed.to,
        time: changed.at.as_seconds(),
    });
    let measured = current.map_or(&[][..], |known| &known.last.measured);
    Some(AutoscalingStatus {
        service: id.to_string(),
        instances: row.spec.instances,
        min: scaling.least,
        max: scaling.most,
        measures: measures(scaling, measured),
        measured: current.map(|known| known.at.as_seconds()),
        next: leaning,
        changed,
    })
}

fn measures(scaling: &Scaling, measured: &[Measured]) -> Vec<ScalingMetric> {
    let all = scaling.measures.iter().enumerate();
    let all = all.map(|(at, measure)| {
        let (of, query, each) = match measure {
            Measure::Cpu(share) => ("cpu", None, f64::from(*share) / 10.0),
            Measure::Memory(share) => ("memory", None, f64::from(*share) / 10.0),
            Measure::Query { text, each } => {
                ("query", Some(text.to_string()), *each as f64 / 1000.0)
            }
        };
        let (needs, unknown) = match measured.get(at) {
            Some(Measured::Need { least, .. }) => (Some(*least as f64 / 1000.0), None),
            Some(Measured::Unknown(why)) => (None, Some(why.to_string())),
            None => (None, None),
        };
        ScalingMetric {
            of: of.to_owned(),
            query,
            per_instance: each,
            needs,
            unknown,
        }
    });
    all.collect()
}
