//! `shoal audit`: shows and verifies the audit logs of the masters, or of one node.

use clap::Args;
use shoal_api::Timestamp;
use shoal_auth::audit::limits::{ENTRIES_DEFAULT, ENTRIES_MOST};
use shoal_auth::audit::query::{PATH, Query, Report, Verified};
use shoal_auth::audit::{Entry, Outcome};
use shoal_client::client::Client;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::warning::Code;

use crate::flags::ago;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows, printable, say, warn};
use crate::response::read;

/// `shoal audit`.
#[derive(Args, Clone, Debug)]
pub struct AuditFlags {
    /// Only entries from this time on: 90s, 10m, 2h or 1d ago, or 2026-01-31T13:05:00Z.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub since: Option<f64>,
    /// Only entries up to this time.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub until: Option<f64>,
    /// Only the entries of this principal.
    #[arg(long, value_name = "NAME")]
    pub principal: Option<String>,
    /// Only refusals.
    #[arg(long)]
    pub refused: bool,
    /// Show at most this many of the newest entries, up to 10000.
    #[arg(long, short = 'n', value_name = "N", default_value_t = ENTRIES_DEFAULT, value_parser = limit)]
    pub limit: usize,
    /// Read the log of this master or agent instead of those of all masters.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Check the hash chains instead of listing entries. Fails if one is broken or a node is unreachable.
    #[arg(long, conflicts_with_all = ["since", "until", "principal", "refused", "limit"])]
    pub verify: bool,
}

/// Seconds since 1970.
fn time(text: &str) -> Result<f64, String> {
    let relative = ago(text).map(|ago| clock::calendar().as_seconds() - ago.as_secs_f64());
    let absolute = |_| text.parse().map(Timestamp::as_seconds);
    let invalid = |_| "expected a time such as 10m, 2h, 1d or 2026-01-31T13:05:00Z".to_owned();
    relative.or_else(absolute).map_err(invalid)
}

fn limit(text: &str) -> Result<usize, String> {
    let limit = text
        .parse()
        .ok()
        .filter(|limit| (1..=ENTRIES_MOST).contains(limit));
    limit.ok_or(format!("expected a number from 1 to {ENTRIES_MOST}"))
}

const ENTRIES: [ColumnOf<Entry>; 7] = [
    ColumnOf::new("TIME", |row| calendar(Some(row.time))),
    ColumnOf::new("NODE", |row| row.node.clone()),
    ColumnOf::new("PRINCIPAL", |row| optional(row.principal.as_ref())),
    ColumnOf::new("SOURCE", |row| optional(row.source)),
    ColumnOf::new("ACTION", |row| row.action.clone()),
    ColumnOf::new("OBJECT", |row| row.object.clone()),
    ColumnOf::new("RESULT", result),
];

const CHAINS: [ColumnOf<Verified>; 6] = [
    ColumnOf::new("NODE", |row| row.node.clone()),
    ColumnOf::new("LOG", |row| row.log.clone()),
    ColumnOf::new("FIRST", |row| row.first.to_string()),
    ColumnOf::new("LAST", |row| row.last.to_string()),
    ColumnOf::new("HASH", |row| row.hash.clone()),
    ColumnOf::new("RESULT", |row| {
        row.problem.as_deref().unwrap_or("intact").to_owned()
    }),
];

/// For example `refused (401) x250`.
fn result(row: &Entry) -> String {
    let status = row.status.filter(|_| row.result != Outcome::Ok);
    let mut text = row.result.as_str().to_owned();
    text.extend(status.map(|status| format!(" ({status})")));
    text.extend((row.count > 1).then(|| format!(" x{}", row.count)));
    text.extend((!row.detail.is_empty()).then(|| format!(": {}", row.detail)));
    text
}

/// Runs `shoal audit`.
///
/// # Errors
/// The API refuses, no selected node answered, or the verification failed.
pub fn run(client: &Client, form: OutputForm, flags: &AuditFlags) -> Result<(), Failure> {
    let query = Query {
        since: flags.since,
        until: flags.until,
        principal: flags.principal.clone(),
        refused: flags.refused,
        limit: if flags.verify { 0 } else { flags.limit },
        verify: flags.verify,
        ..Query::default()
    };
    let node = flags.node.clone().map(|node| ("node", node));
    let parameters = query.parameters().into_iter().chain(node);
    let parameters: Vec<String> = parameters
        .map(|(name, value)| format!("{name}={}", encode(&value)))
        .collect();
    let get = |path: &str| client.get(&format!("{path}?{}", parameters.join("&")));
    let at_agent = || match flags.node {
        Some(_) => Err(crate::local::needs_master("--node")),
        None => get("/shoal/v1/site/audit"),
    };
    let document = crate::local::either(client, || get(PATH), at_agent)?;
    let report: Report = read(&document)?;
    match flags.verify {
        true => print_rows(form, &document, &report.verified, &CHAINS)?,
        false => print_rows(form, &document, &report.entries, &ENTRIES)?,
    }
    for missing in &report.unreachable {
        let (node, error) = (printable(&missing.node), printable(&missing.error));
        warn(
            Code::Incomplete,
            format!("the entries of {node} are missing: {error}"),
        );
    }
    if form == OutputForm::Table && report.entries.len() == flags.limit {
        say(format_args!(
            "showing the newest {} entries; use --limit or --until for more",
            flags.limit
        ));
    }
    if let Some(broken) = report.verified.iter().find(|chain| chain.problem.is_some()) {
        let error = format!(
            "the hash chain of {} on {} is broken",
            broken.log, broken.node
        );
        return Err(Failure::new(
            Exit::Failed,
            error,
            "its files in DATA/audit were changed or damaged",
        ));
    }
    if report.nodes.is_empty() || (flags.verify && !report.unreachable.is_empty()) {
        return Err(Failure::new(
            Exit::Failed,
            "not all audit logs could be read",
            "try again when those nodes are reachable",
        ));
    }
    Ok(())
}
