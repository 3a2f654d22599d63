//! Services that scale themselves: what each needs, and what it does about that.

use serde_json::{Value, json};
use shoal_api::ServiceId;
use shoal_api::scaling::{Measure, Measured, Scaling};
use shoal_builtin::services::ServiceRow;
use shoal_master::View;
use shoal_serve_core::visibility::Seen;

use super::{Call, Outcome};

impl Call<'_> {
    pub(super) async fn scaling(&self) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        self.written(view, move |view| {
            let seen = Seen::new(&view.state, &sight);
            let all = view.state.services.scaled();
            let all = all.filter(|(id, _, _)| seen.service(id));
            let rows = all.map(|(id, row, _)| describe(view, id, row));
            json!({ "services": rows.collect::<Vec<Value>>() })
        })
        .await
    }
}

/// How a service scales itself; null if it does not.
pub(super) fn describe(view: &View, id: &ServiceId, row: &ServiceRow) -> Value {
    let Some(scaling) = row.spec.kind.scaling() else {
        return Value::Null;
    };
    let known = view.state.services.scale(row.number);
    let current = known.filter(|known| known.last.version == row.version);
    let leaning = current.and_then(|known| known.leaning);
    let leaning = leaning.map(|leaning| {
        let at = leaning.since + scaling.patience(row.spec.instances, leaning.to);
        let left = at.since(view.time);
        json!({ "instances": leaning.to, "seconds": left.as_secs_f64() })
    });
    let changed = known.and_then(|known| known.changed);
    let changed = changed.map(|changed| {
        json!({ "from": changed.from, "to": changed.to, "time": changed.at.as_seconds() })
    });
    let measured = current.map_or(&[][..], |known| &known.last.measured);
    json!({
        "service": id.as_str(),
        "instances": row.spec.instances,
        "min": scaling.least,
        "max": scaling.most,
        "measures": measures(scaling, measured),
        "measured": current.map(|known| known.at.as_seconds()),
        "next": leaning,
        "changed": changed,
    })
}

fn measures(scaling: &Scaling, measured: &[Measured]) -> Vec<Value> {
    let all = scaling.measures.iter().enumerate();
    let all = all.map(|(at, measure)| {
        let (of, query, each) = match measure {
            Measure::Cpu(share) => ("cpu", None, f64::from(*share) / 10.0),
            Measure::Memory(share) => ("memory", None, f64::from(*share) / 10.0),
            Measure::Query { text, each } => ("query", Some(&**text), *each as f64 / 1000.0),
        };
        let (needs, why) = match measured.get(at) {
            Some(Measured::Need { least, .. }) => (Some(*least as f64 / 1000.0), None),
            Some(Measured::Unknown(why)) => (None, Some(&**why)),
            None => (None, None),
        };
        json!({ "of": of, "query": query, "per_instance": each, "needs": needs, "unknown": why })
    });
    all.collect()
}
