//! Parses the autoscaling settings of a definition.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::scaling::{Measure, Scaling};

use crate::app::Reader;
use crate::limits::{INSTANCES, QUERY_BYTES};
use crate::single::LABEL;

/// The prefix of the autoscaling labels.
const PREFIX: &str = "SHOAL_SCALE_";
const MIN: &str = "SHOAL_SCALE_MIN";
const MAX: &str = "SHOAL_SCALE_MAX";
const CPU: &str = "SHOAL_SCALE_CPU_PERCENT";
const MEMORY: &str = "SHOAL_SCALE_MEMORY_PERCENT";
const QUERY: &str = "SHOAL_SCALE_QUERY";
const EACH: &str = "SHOAL_SCALE_PER_INSTANCE";
const WINDOW: &str = "SHOAL_SCALE_WINDOW_SECONDS";
const TOLERANCE: &str = "SHOAL_SCALE_TOLERANCE_PERCENT";
const PACE: &str = "SHOAL_SCALE_PACE_PERCENT";

/// The keys of `scale`, each with its label.
pub(crate) const SCALE: [(&str, &str); 9] = [
    ("min", MIN),
    ("max", MAX),
    ("cpuPercent", CPU),
    ("memoryPercent", MEMORY),
    ("query", QUERY),
    ("perInstance", EACH),
    ("windowSeconds", WINDOW),
    ("tolerancePercent", TOLERANCE),
    ("pacePercent", PACE),
];

/// Whether a label is an autoscaling label.
pub(crate) fn is_of_scaling(label: &str) -> bool {
    label.starts_with(PREFIX)
}

/// Parses labels into an autoscaling rule.
struct Labels<'a, 'r, 'f> {
    all: &'a [(Arc<str>, Arc<str>)],
    reader: &'r mut Reader<'f>,
}

impl Labels<'_, '_, '_> {
    fn refuse(&mut self, label: &str, why: &str) {
        let at = format!("{}/{label}", self.reader.fields.at("labels"));
        self.reader.mistakes.of_rule(&at, why);
    }

    fn text(&self, label: &str) -> Option<&str> {
        let mut all = self.all.iter();
        let found = all.find(|(name, _)| **name == *label);
        found.map(|(_, value)| value.trim())
    }

    /// An optional number from `least` to `most`.
    fn number(&mut self, label: &str, least: f64, most: f64) -> Option<f64> {
        let text = self.text(label)?;
        let read = text.parse().ok();
        let read = read.filter(|number| (least..=most).contains(number));
        if read.is_none() {
            self.refuse(label, &format!("must be a number from {least} to {most}"));
        }
        read
    }

    /// An optional integer.
    fn count(&mut self, label: &str) -> Option<u32> {
        let number = self.number(label, 1.0, INSTANCES as f64)?;
        if number.fract() != 0.0 {
            self.refuse(label, "must be a whole number of instances");
        }
        Some(number as u32)
    }

    fn measures(&mut self) -> Vec<Measure> {
        let mut measures = Vec::new();
        // The target can exceed 100%, because an instance may use more than it requested.
        let percent = |share: f64| (share * 10.0).round() as u32;
        let cpu = self.number(CPU, 1.0, 1000.0);
        measures.extend(cpu.map(|share| Measure::Cpu(percent(share))));
        let memory = self.number(MEMORY, 1.0, 1000.0);
        measures.extend(memory.map(|share| Measure::Memory(percent(share))));
        let each = self.number(EACH, 0.001, 1e12);
        let text = self.text(QUERY).map(Arc::<str>::from);
        match (text, each) {
            (Some(text), _) if text.is_empty() || text.len() > QUERY_BYTES => {
                let why = format!("must be a PromQL expression of at most {QUERY_BYTES} bytes");
                self.refuse(QUERY, &why);
            }
            (Some(text), Some(each)) => {
                let each = (each * 1000.0).round() as u64;
                measures.push(Measure::Query { text, each });
            }
            (Some(_), None) if self.text(EACH).is_none() => {
                let why = "needs SHOAL_SCALE_PER_INSTANCE (`perInstance`): the query's target value per instance";
                self.refuse(QUERY, why);
            }
            (None, Some(_)) => self.refuse(EACH, "needs SHOAL_SCALE_QUERY (`query`)"),
            (Some(_), None) | (None, None) => {}
        }
        measures
    }
}

impl Reader<'_> {
    /// Parses the autoscaling labels, if there are any.
    pub(crate) fn scaling(&mut self, labels: &[(Arc<str>, Arc<str>)]) -> Option<Scaling> {
        let own = labels.iter().filter(|(label, _)| is_of_scaling(label));
        let own: Vec<Arc<str>> = own.map(|(label, _)| Arc::clone(label)).collect();
        if own.is_empty() {
            return None;
        }
        let mut labels = Labels {
            all: labels,
            reader: self,
        };
        for label in &own {
            if !SCALE.iter().any(|(_, known)| **known == **label) {
                let why = "is not a known label; the prefix SHOAL_ is reserved";
                labels.refuse(label, why);
            }
        }
        let least = labels.count(MIN).unwrap_or(1);
        if labels.text(MAX).is_none() {
            let why = "is missing: autoscaling needs a maximum (`max` of `scale`)";
            labels.refuse(MAX, why);
        }
        let most = labels.count(MAX);
        if most.is_some_and(|most| most < least) {
            labels.refuse(MAX, "is less than the minimum, SHOAL_SCALE_MIN");
        }
        if most.is_some_and(|most| most > 1) && labels.text(LABEL) == Some("true") {
            labels.refuse(MAX, "is more than a single instance app may have");
        }
        let measures = labels.measures();
        let names = [CPU, MEMORY, QUERY, EACH];
        if names.iter().all(|name| labels.text(name).is_none()) {
            let why = "autoscaling needs a target: set SHOAL_SCALE_CPU_PERCENT (`cpuPercent`), \
                SHOAL_SCALE_MEMORY_PERCENT (`memoryPercent`) or SHOAL_SCALE_QUERY (`query`)";
            labels.refuse(MAX, why);
        }
        let window = labels.number(WINDOW, 0.0, 86_400.0).unwrap_or(60.0);
        let tolerance = labels.number(TOLERANCE, 0.0, 100.0).unwrap_or(10.0);
        let pace = labels.number(PACE, 1.0, 10_000.0).unwrap_or(100.0);
        Some(Scaling {
            least,
            most: most.unwrap_or(least).max(least),
            measures,
            window: Duration::from_secs_f64(window),
            tolerance: (tolerance * 10.0).round() as u16,
            pace: (pace * 10.0).round() as u32,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use shoal_api::ServiceSpec;

    use super::*;
    use crate::{App, Problem};

    fn read(more: Value) -> Result<ServiceSpec, Problem> {
        let mut app = json!({ "id": "/a", "cmd": "x" });
        let fields = app.as_object_mut().unwrap();
        fields.extend(more.as_object().unwrap().clone());
        App::read_named(fields).map(|app| app.spec)
    }

    #[test]
    fn labels_and_keys_say_the_same() {
        let by_keys = read(json!({ "scale": {
            "min": 2, "max": 20, "cpuPercent": 60, "query": "sum(rate(x[1m]))", "perInstance": 0.5,
            "windowSeconds": 30, "pacePercent": 50,
        }}));
        let by_labels = read(json!({ "labels": {
            "SHOAL_SCALE_MIN": "2", "SHOAL_SCALE_MAX": "20", "SHOAL_SCALE_CPU_PERCENT": "60",
            "SHOAL_SCALE_QUERY": "sum(rate(x[1m]))", "SHOAL_SCALE_PER_INSTANCE": "0.5",
            "SHOAL_SCALE_WINDOW_SECONDS": "30", "SHOAL_SCALE_PACE_PERCENT": "50",
        }}));
        let spec = by_labels.unwrap();
        assert_eq!(by_keys.unwrap(), spec);
        let text = Arc::from("sum(rate(x[1m]))");
        let expected = Scaling {
            least: 2,
            most: 20,
            measures: vec![Measure::Cpu(600), Measure::Query { text, each: 500 }],
            window: Duration::from_secs(30),
            tolerance: 100,
            pace: 500,
        };
        assert_eq!(**spec.kind.scaling().unwrap(), expected);
        // These labels replace no instance.
        assert_eq!(read(json!({})).unwrap().config, spec.config);
    }

    #[test]
    fn what_makes_no_sense_is_told() {
        for (scale, place) in [
            (json!({ "cpuPercent": 60 }), "/labels/SHOAL_SCALE_MAX"),
            (json!({ "max": 9 }), "cpuPercent"),
            (json!({ "max": 9, "min": 10, "cpuPercent": 60 }), "minimum"),
            (json!({ "max": 0, "cpuPercent": 60 }), "SHOAL_SCALE_MAX"),
            (json!({ "max": 1.5, "cpuPercent": 60 }), "whole number"),
            (json!({ "max": 9, "cpuPercent": 0 }), "CPU_PERCENT"),
            (json!({ "max": 9, "query": "x" }), "perInstance"),
            (json!({ "max": 9, "perInstance": 4 }), "SHOAL_SCALE_QUERY"),
            (json!({ "max": 9, "cpu": 60 }), "/scale"),
        ] {
            let refused = read(json!({ "scale": scale }));
            let told = refused.unwrap_err().to_json().to_string();
            assert!(told.contains(place), "{scale}: {told}");
        }
        let scale = json!({ "max": 9, "cpuPercent": 60 });
        let single =
            json!({ "labels": { "MARATHON_SINGLE_INSTANCE_APP": "true" }, "scale": scale });
        let told = read(single).unwrap_err().to_json().to_string();
        assert!(told.contains("single instance app"), "{told}");
        let both = json!({ "kind": "everywhere", "scale": scale });
        let told = read(both).unwrap_err().to_json().to_string();
        assert!(told.contains("/labels/SHOAL_KIND"), "{told}");
    }
}
