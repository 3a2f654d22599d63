//! `shoal doctor`: diagnoses problems on this node and suggests fixes.

use std::process::ExitCode;

use serde_json::{Value, json};
use shoal_cli::output::{Column, OutputForm, escaped, print_json, print_list, print_text, text_at};
use shoal_client::target::Target;
use shoal_config::settings::flags::NodeFlags;
use shoal_host::failure::{Exit, Failure};
use shoal_host::progress::during;

use crate::doctor::{self, Finding, Status};

/// Runs the checks. The exit code is 1 if any check fails.
///
/// # Errors
/// The global flags are invalid, or standard output is closed.
pub fn run(target: &Target, form: OutputForm, flags: &NodeFlags) -> Result<ExitCode, Failure> {
    let findings = during("doctor: checking", || doctor::examine(flags, target))?;
    let count = |status| findings.iter().filter(|f| f.status == status).count();
    let wrong = count(Status::Wrong);
    let rows: Vec<Value> = findings.iter().map(row).collect();
    let document = json!({ "well": wrong == 0, "findings": rows });
    match form {
        OutputForm::Json => print_json(&document)?,
        OutputForm::Table => {
            let columns = [
                Column {
                    heading: "STATUS",
                    cell: |row| text_at(row, "/status"),
                },
                Column {
                    heading: "CHECK",
                    cell: |row| text_at(row, "/check"),
                },
                Column {
                    heading: "FOUND",
                    cell: |row| text_at(row, "/found"),
                },
            ];
            print_list(form, &document, "findings", &columns)?;
            print_text(&escaped(&advice(&findings)))?;
        }
    }
    Ok(match wrong {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::from(Exit::Failed.code()),
    })
}

/// The remedies, which are printed after the table.
fn advice(findings: &[Finding]) -> String {
    let mut text = String::new();
    for status in [Status::Wrong, Status::Note] {
        let of = findings.iter().filter(|finding| finding.status == status);
        for finding in of.filter(|finding| !finding.remedy.is_empty()) {
            let word = status.as_str();
            text.push_str(&format!("\n{word}: {}: {}\n", finding.check, finding.found));
            text.push_str(&format!("  do: {}\n", finding.remedy));
        }
    }
    let wrong = findings
        .iter()
        .filter(|f| f.status == Status::Wrong)
        .count();
    text.push_str(&match wrong {
        0 => "\nno problems found\n".to_owned(),
        1 => "\n1 problem found\n".to_owned(),
        many => format!("\n{many} problems found\n"),
    });
    text
}

fn row(finding: &Finding) -> Value {
    json!({
        "check": finding.check,
        "status": finding.status.as_str(),
        "found": finding.found,
        "remedy": finding.remedy,
    })
}
