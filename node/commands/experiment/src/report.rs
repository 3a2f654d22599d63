//! Formats the report of an experiment as text and as JUnit XML.

use shoal_cli::output::style::{Style, Tone};
use shoal_cli::output::{ColumnOf, calendar, optional, printable, table};
use shoal_v1::experiments::{
    ExperimentEvent, ExperimentReport, ExperimentSummary, ProbeReport, Verdict,
};

use crate::limits;

fn is_measured(probe: &ProbeReport) -> bool {
    probe.samples > 0 || probe.availability.is_some() || probe.violation.is_some()
}

/// Seconds, to the millisecond.
pub(crate) fn rounded(seconds: f64) -> f64 {
    (seconds * 1000.0).round() / 1000.0
}

pub(crate) fn shortened(text: &str) -> String {
    format!("{text:.0$}", limits::MESSAGE_CHARACTERS)
}

/// Rounds down, so that only a probe that never failed shows 100%.
pub(crate) fn percent(share: f64) -> String {
    format!("{}%", (share * 10_000.0 + 1e-6).floor() / 100.0)
}

fn recovery(seconds: Option<f64>) -> String {
    seconds.map_or("not recovered".to_owned(), |seconds| {
        format!("{seconds:.1} s")
    })
}

pub(crate) fn event(event: &ExperimentEvent) -> String {
    format!(
        "{:7.1} s  {:10}  {}",
        event.at,
        printable(&event.kind),
        printable(&event.message)
    )
}

pub(crate) fn timeline(report: &ExperimentReport) -> String {
    report.timeline.iter().map(|it| event(it) + "\n").collect()
}

/// The probes, the conclusions and the verdict.
pub(crate) fn text(report: &ExperimentReport, conclusions: &[String]) -> String {
    const COLUMNS: [ColumnOf<ProbeReport>; 5] = [
        ColumnOf::new("PROBE", |row| {
            format!(
                "{}{:.60}",
                if row.aborts { "abort: " } else { "" },
                row.name
            )
        }),
        ColumnOf::new("RESULT", |row| {
            if row.violation.is_some() {
                "violated"
            } else if is_measured(row) {
                "held"
            } else {
                "not measured"
            }
            .to_owned()
        }),
        ColumnOf::new("AVAILABILITY", |row| {
            optional(row.availability.map(percent))
        }),
        ColumnOf::new("UNOBSERVED", |row| {
            optional(is_measured(row).then(|| format!("{:.1} s", row.unobserved_seconds)))
        }),
        ColumnOf::new("TIME TO RECOVER", |row| {
            optional(is_measured(row).then(|| recovery(row.recovery_seconds)))
        }),
    ];
    let summary = &report.summary;
    let mut results = table(&report.probes, &COLUMNS) + "\n";
    results.extend(conclusions.iter().map(|it| format!("{}\n", printable(it))));
    results += if conclusions.is_empty() { "" } else { "\n" };
    let (tone, probes) = match summary.verdict {
        Verdict::Held => (Tone::Good, results),
        Verdict::Violated | Verdict::Aborted => (Tone::Bad, results),
        Verdict::NotInjected | Verdict::NotSteady | Verdict::Interrupted => {
            (Tone::Warning, String::new())
        }
    };
    let verdict = Style::stdout().paint(tone, summary.verdict.as_str().replace('_', " "));
    let reason = summary
        .reason
        .as_deref()
        .map(|why| format!("  {}\n", printable(why)));
    let stored = summary.id.map(|id| format!("report {id}, "));
    format!(
        "{probes}{}: {verdict} ({}seed {})\n{}",
        printable(&summary.title),
        stored.unwrap_or_default(),
        summary.seed,
        reason.unwrap_or_default()
    )
}

pub(crate) fn list(reports: &[ExperimentSummary]) -> String {
    const COLUMNS: [ColumnOf<ExperimentSummary>; 6] = [
        ColumnOf::new("ID", |row| optional(row.id)),
        ColumnOf::new("STARTED", |row| calendar(Some(row.started))),
        ColumnOf::new("VERDICT", |row| row.verdict.to_string()),
        ColumnOf::new("AVAILABILITY", |row| {
            optional(row.availability.map(percent))
        }),
        ColumnOf::new("TIME TO RECOVER", |row| {
            optional(row.availability.map(|_| recovery(row.recovery_seconds)))
        }),
        ColumnOf::new("TITLE", |row| row.title.clone()),
    ];
    let note = "\nAVAILABILITY may be only Shoal's own view. `shoal chaos reports ID` shows what was measured.\n";
    let has_figure = reports.iter().any(|it| it.availability.is_some());
    table(reports, &COLUMNS) + if has_figure { note } else { "" }
}

/// One test case for the steps, and one for each probe. A violation is a failure, and a missing verdict is an error.
pub(crate) fn junit(report: &ExperimentReport) -> String {
    let (summary, title) = (&report.summary, xml(&report.summary.title));
    let steps = match summary.verdict {
        Verdict::Held | Verdict::Violated => None,
        Verdict::Aborted => Some("failure"),
        Verdict::NotInjected | Verdict::NotSteady | Verdict::Interrupted => Some("error"),
    };
    let probes = report.probes.iter().map(|probe| match &probe.violation {
        Some(why) => (probe.name.as_str(), Some(("failure", why.as_str()))),
        None if steps != Some("error") && !is_measured(probe) => (
            probe.name.as_str(),
            Some(("skipped", "it was not measured")),
        ),
        None => (
            probe.name.as_str(),
            (steps == Some("error")).then_some(("skipped", "the experiment has no verdict")),
        ),
    });
    let cases: Vec<_> = [("steps", steps.zip(summary.reason.as_deref()))]
        .into_iter()
        .chain(probes)
        .collect();
    let count = |kind| {
        cases
            .iter()
            .filter(|(_, result)| result.is_some_and(|it| it.0 == kind))
            .count()
    };
    let mut text = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n<testsuite name=\"{title}\" tests=\"{}\" \
         failures=\"{}\" errors=\"{}\" skipped=\"{}\" time=\"{}\">\n",
        cases.len(),
        count("failure"),
        count("error"),
        count("skipped"),
        summary.seconds
    );
    for (name, result) in &cases {
        let result = result.map(|(kind, why)| format!("<{kind} message=\"{}\"/>", xml(why)));
        text += &format!(
            "<testcase classname=\"{title}\" name=\"{}\">{}</testcase>\n",
            xml(name),
            result.unwrap_or_default()
        );
    }
    text + &format!(
        "<system-out>{}</system-out>\n</testsuite>\n</testsuites>\n",
        xml(&timeline(report))
    )
}

/// XML cannot contain most control characters, not even escaped.
fn xml(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '<' | '>' | '&' | '"' => format!("&#{};", u32::from(c)),
        '\u{fffe}' | '\u{ffff}' => "?".to_owned(),
        _ if c.is_control() && c != '\n' => "?".to_owned(),
        _ => c.to_string(),
    });
    escaped.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_in_xml_and_percentages_round_down() {
        assert_eq!(xml("a<\"&\u{1b}"), "a&#60;&#34;&#38;?");
        assert_eq!(
            [1.0, 0.999_999, 0.29].map(percent),
            ["100%", "99.99%", "29%"]
        );
    }
}
