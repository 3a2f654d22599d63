//! The alerts as the rules that Prometheus loads, and as the tests that promtool runs on them.

use std::fmt::Write as _;

use crate::alert::{Alert, Labels, Series};
use crate::alerts::Group;
use crate::causes::{self, EFFECT_HOLD, LINGER};

/// The time at which a test evaluates the alerts.
const LOOK: &str = "40m";

/// Quotes a string for YAML. JSON strings are valid YAML.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a text can be written")
}

/// The URL of an alert's runbook.
pub fn runbook(base: &str, alert: &Alert) -> String {
    format!("{base}#{}", alert.name)
}

const HEAD: &str = "\
# Alert rules of Shoal for Prometheus 2.42 or later; written by `shoal dashboards`.
#
# An expression starts with the alert's condition. Its `unless` terms hold it back while another alert explains it, and
# its last `or` term keeps it firing while its node or cluster cannot be observed. A second rule of the same name fires
# with `effect=\"true\"` while it is explained.
groups:
";

/// The rules. `base` is where the nodes' page of runbooks is.
pub fn rules(groups: &[Group], base: &str) -> String {
    let mut text = String::from(HEAD);
    write_rules(&mut text, groups, base).expect("a string takes all");
    text
}

fn write_rules(text: &mut String, groups: &[Group], base: &str) -> std::fmt::Result {
    for group in groups {
        writeln!(text, "  - name: {}\n    rules:", group.name)?;
        for alert in &group.alerts {
            start(text, "alert", alert.name, &causes::own_expression(alert))?;
            writeln!(text, "        for: {}", alert.hold)?;
            writeln!(text, "        keep_firing_for: {LINGER}")?;
            describe(text, alert, ("cause", causes::cause(alert)), base)?;
            if let Some(expression) = causes::effect_expression(alert) {
                start(text, "alert", alert.name, &expression)?;
                writeln!(text, "        for: {EFFECT_HOLD}")?;
                describe(text, alert, ("effect", "true"), base)?;
            }
        }
    }
    writeln!(text, "  - name: shoal-outages\n    rules:")?;
    for (name, expression) in causes::records() {
        start(text, "record", name, &expression)?;
    }
    Ok(())
}

fn start(text: &mut String, kind: &str, name: &str, expression: &str) -> std::fmt::Result {
    writeln!(text, "      - {kind}: {name}\n        expr: |-")?;
    expression
        .lines()
        .try_for_each(|line| writeln!(text, "          {line}"))
}

fn describe(
    text: &mut String,
    alert: &Alert,
    (label, value): (&str, &str),
    base: &str,
) -> std::fmt::Result {
    writeln!(text, "        labels:")?;
    writeln!(text, "          severity: {}", alert.severity.as_str())?;
    writeln!(text, "          {label}: {}", quoted(value))?;
    writeln!(text, "        annotations:")?;
    for (name, value) in annotations(alert, base) {
        writeln!(text, "          {name}: {}", quoted(&value))?;
    }
    Ok(())
}

fn annotations(alert: &Alert, base: &str) -> [(&'static str, String); 3] {
    [
        ("summary", alert.summary.to_owned()),
        ("description", alert.meaning.to_owned()),
        ("runbook_url", runbook(base, alert)),
    ]
}

/// The tests: for each alert a cluster in which it fires, and one in which it does not.
pub fn tests(groups: &[Group], base: &str) -> String {
    let mut text =
        String::from("# Tests for `promtool test rules`; written by `shoal dashboards`.\n");
    text.push_str("rule_files: [shoal.rules.yml]\nevaluation_interval: 1m\ntests:\n");
    for alert in groups.iter().flat_map(|group| &group.alerts) {
        case(
            &mut text,
            alert,
            "fires",
            alert.fires.0,
            Some(alert.fires.1),
            base,
        )
        .expect("a string takes all");
        case(&mut text, alert, "is quiet", alert.quiet, None, base).expect("a string takes all");
    }
    text
}

fn case(
    text: &mut String,
    alert: &Alert,
    what: &str,
    series: Series,
    fires: Option<Labels>,
    base: &str,
) -> std::fmt::Result {
    writeln!(text, "  - name: {} {what}", alert.name)?;
    writeln!(text, "    interval: 15s\n    input_series:")?;
    for (series, values) in series {
        writeln!(text, "      - series: {}", quoted(series))?;
        writeln!(text, "        values: {}", quoted(values))?;
    }
    writeln!(text, "    alert_rule_test:")?;
    writeln!(
        text,
        "      - eval_time: {LOOK}\n        alertname: {}",
        alert.name
    )?;
    let Some(labels) = fires else {
        return writeln!(text, "        exp_alerts: []");
    };
    writeln!(text, "        exp_alerts:\n          - exp_labels:")?;
    writeln!(text, "              severity: {}", alert.severity.as_str())?;
    let expanded = |template: &str| {
        let expand = |text: String, (label, known): &(&str, &str)| {
            text.replace(&format!("{{{{ $labels.{label} }}}}"), known)
        };
        quoted(&labels.iter().fold(template.to_owned(), expand))
    };
    let others = labels.iter().filter(|(name, _)| *name != "cause");
    for (name, value) in others.chain([&("cause", causes::cause(alert))]) {
        writeln!(text, "              {name}: {}", expanded(value))?;
    }
    writeln!(text, "            exp_annotations:")?;
    for (name, value) in annotations(alert, base) {
        writeln!(text, "              {name}: {}", expanded(&value))?;
    }
    Ok(())
}
