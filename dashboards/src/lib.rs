//! Grafana dashboards, Prometheus alert rules and their runbooks.
//!
//! Dashboards and rules are generated from the constants in the catalogue of metrics. This crate
//! records no metrics, and computes nothing when a page is viewed.
//!
//! # Modules
//!
//! - `boards`, `panel`, `grafana`: the dashboards; their panels; Grafana's JSON.
//! - `query`: builds PromQL.
//! - `alert`, `alerts`, `conditions`: the alert type; all alerts; those for `shoal status`
//!   conditions.
//! - `rules`, `runbooks`: Prometheus rules and their tests; runbook pages.
//! - `causes`, `alertmanager`: relations between alerts; `alertmanager.yml`.
//! - `scrape`: `prometheus.yml`.

pub mod alert;
pub mod alertmanager;
pub mod alerts;
pub mod boards;
pub mod causes;
pub mod conditions;
pub mod grafana;
pub mod panel;
pub mod query;
pub mod rules;
pub mod runbooks;
pub mod scrape;

/// The default URL of the runbooks.
pub const RUNBOOKS: &str = "http://127.0.0.1:5050/runbooks";

/// One file for an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Its path below the output directory.
    pub path: String,
    /// Its contents.
    pub text: String,
}

/// All files that an operator imports. Links to runbooks begin with `base`.
pub fn files(base: &str) -> Vec<File> {
    let groups = alerts::all();
    let mut files: Vec<File> = boards::all()
        .iter()
        .map(|board| File {
            path: format!("grafana/shoal-{}.json", board.name),
            text: grafana::render(board),
        })
        .collect();
    let mut file = |path: &str, text| {
        let path = path.to_owned();
        files.push(File { path, text });
    };
    file("prometheus/shoal.rules.yml", rules::rules(&groups, base));
    file(
        "prometheus/shoal.rules.test.yml",
        rules::tests(&groups, base),
    );
    file("runbooks.md", runbooks::markdown(&groups));
    files
}
