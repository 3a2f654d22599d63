//! Stores the reports of experiments in the ledger.

use http::StatusCode;
use prost::Message;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::reply;
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_v1::experiments::{ExperimentReport, ReportList};

use crate::ledger::{commit, current};
use crate::limits;
use crate::replies::{Served, contended, problem};

/// The record's name is the report's id, with leading zeros.
#[derive(Clone, PartialEq, Eq, Message)]
struct ReportRecord {
    /// An [`ExperimentReport`] as JSON.
    #[prost(string, tag = "1")]
    json: String,
}

impl Record for ReportRecord {
    const KIND: u32 = 15;
}

fn name(id: u64) -> String {
    format!("{id:020}")
}

pub(crate) fn list(records: &Records) -> Served {
    let all = records.list::<ReportRecord>();
    let mut reports: Vec<_> = all
        .filter_map(|(_, record)| serde_json::from_str(&record.json).ok())
        .collect();
    reports.reverse();
    Ok(reply::json(StatusCode::OK, &ReportList { reports }))
}

pub(crate) fn get(records: &Records, id: &str) -> Served {
    match id
        .parse()
        .ok()
        .and_then(|id| records.get::<ReportRecord>(&name(id)))
    {
        Some(record) => Ok(reply::whole(
            StatusCode::OK,
            "application/json",
            record.json,
        )),
        None => Err(problem(
            StatusCode::NOT_FOUND,
            format!("no report has the id '{id:.40}'"),
            "`shoal chaos reports` lists them",
        )),
    }
}

pub(crate) async fn store(master: &Mailbox, mut report: ExperimentReport) -> Served {
    for _ in 0..limits::CHAOS_COMMIT_ATTEMPTS {
        let view = current(master).await?;
        let records = &view.state.records;
        let names: Vec<&str> = records
            .list::<ReportRecord>()
            .map(|(name, _)| name)
            .collect();
        let id = names
            .last()
            .and_then(|name| name.parse::<u64>().ok())
            .unwrap_or(0)
            + 1;
        report.summary.id = Some(id);
        let json = serde_json::to_string(&report).expect("a report is JSON");
        if json.len() > limits::REPORT_BYTES {
            let error = format!(
                "the report has {} bytes, and the limit is {}",
                json.len(),
                limits::REPORT_BYTES
            );
            return Err(problem(StatusCode::PAYLOAD_TOO_LARGE, error, ""));
        }
        let mut transaction = Transaction::new(records);
        transaction.put(&name(id), &ReportRecord { json });
        for old in names.iter().rev().skip(limits::REPORTS - 1) {
            transaction.delete::<ReportRecord>(old);
        }
        if commit(master, transaction).await? {
            counter(
                &catalogue::CHAOS_EXPERIMENTS,
                &[report.summary.verdict.as_str()],
            )
            .increment(1);
            return Ok(reply::json(StatusCode::CREATED, &report.summary));
        }
    }
    Err(contended())
}
