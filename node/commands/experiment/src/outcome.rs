//! The result of a run: the report that a master stores, what clients saw, and the predictions.

use serde::Serialize;
use shoal_v1::experiments::{ExperimentEvent, ExperimentReport};

use crate::clients::ClientsReport;
use crate::prediction::PredictionReport;
use crate::report::shortened;

/// The report that `shoal chaos run` prints.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    #[serde(flatten)]
    pub common: ExperimentReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<ClientsReport>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub predictions: Vec<PredictionReport>,
}

impl Report {
    /// What the clients saw, and whether the predictions held.
    pub fn conclusions(&self) -> Vec<String> {
        let clients = self.clients.iter().flat_map(ClientsReport::lines);
        clients
            .chain(self.predictions.iter().map(PredictionReport::line))
            .collect()
    }

    /// A master stores only the common fields, so the conclusions become the end of the timeline.
    pub fn stored(&self) -> ExperimentReport {
        let mut stored = self.common.clone();
        let events = self.conclusions().into_iter().map(|line| ExperimentEvent {
            at: self.common.summary.seconds,
            kind: "phase".to_owned(),
            message: shortened(&line),
        });
        stored.timeline.extend(events);
        stored
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{junit, text, timeline};

    #[test]
    fn each_form_of_a_report_says_that_no_client_was_measured() {
        let clients = ClientsReport {
            measured: Vec::new(),
            not_measured: vec!["no port".to_owned()],
        };
        let common = serde_json::json!({
            "title": "t", "verdict": "held", "seed": 1, "started": 0, "seconds": 1, "faults": 1,
            "probes": [clients.unmeasured_probe()], "timeline": [],
        });
        let report = Report {
            common: serde_json::from_value(common).unwrap(),
            clients: Some(clients),
            predictions: Vec::new(),
        };
        let (printed, stored) = (text(&report.common, &report.conclusions()), report.stored());
        assert!(printed.contains("clients  not measured  -"), "{printed}");
        for form in [printed, timeline(&stored), junit(&stored)] {
            assert!(form.contains("No client was measured: no port."), "{form}");
        }
        assert!(junit(&stored).contains("skipped=\"1\""));
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["clients"]["not_measured"][0], "no port");
        assert_eq!(json["verdict"], "held");
    }
}
