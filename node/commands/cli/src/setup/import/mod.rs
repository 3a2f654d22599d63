//! `shoal import`: imports the workloads of another scheduler, and reports the result for each.

pub mod aurora;
pub mod chronos;
pub mod compose;
pub mod files;
pub mod marathon;

use clap::Subcommand;
use serde_json::{Value, json};
use shoal_client::client::{Client, UNREACHABLE};
use shoal_host::failure::{ErrorCode, Exit, Failure};

use crate::output::{Column, OutputForm, print_list, text_at};
use chronos::ChronosFlags;
use marathon::MarathonFlags;

/// `shoal import`.
#[derive(Clone, Debug, Subcommand)]
pub enum ImportCommand {
    /// Import jobs from a file or from a running Chronos.
    Chronos(ChronosFlags),
    /// Import apps and pods from a file or from a running Marathon.
    Marathon(MarathonFlags),
    /// Print a Compose file in the native format. It needs no cluster.
    Compose(compose::ProjectFlags),
    /// Print Aurora jobs in the native format. It needs no cluster.
    Aurora(aurora::AuroraFlags),
}

/// Runs the import.
///
/// The source cannot be read, or a workload was refused. The report names the refused ones.
pub fn run(client: &Client, form: OutputForm, command: &ImportCommand) -> Result<(), Failure> {
    match command {
        ImportCommand::Aurora(flags) => aurora::import(form, flags),
        ImportCommand::Compose(flags) => compose::import(form, flags),
        ImportCommand::Chronos(flags) => chronos::import(client, form, flags),
        ImportCommand::Marathon(flags) => marathon::import(client, form, flags),
    }
}

/// Reads a file, or fetches `http://HOST:PORT`. A URL without a path uses the first of `paths` that
/// exists. The server is not a Shoal node, so it receives no credentials.
///
/// The source cannot be read.
pub fn source(source: &str, paths: &[&str]) -> Result<Value, Failure> {
    let url = source.split_once("://");
    let Some((scheme @ ("http" | "https"), address)) = url else {
        let wrong = |why: String| Failure::new(Exit::Usage, format!("{source}: {why}"), "");
        let text = std::fs::read(source).and_then(|bytes| shoal_host::text::decode(&bytes));
        let text = text.map_err(|error| wrong(error.to_string()))?;
        return serde_json::from_str(&text).map_err(|error| wrong(error.to_string()));
    };
    let (address, path) = address.split_once('/').unwrap_or((address, ""));
    let stranger = Client::of_stranger(&format!("{scheme}://{address}"))?;
    if !path.trim_matches('/').is_empty() {
        let found = stranger.get(&format!("/{path}"));
        return found.map_err(|failure| unanswered(source, failure));
    }
    let mut found = stranger.get(paths[0]);
    for path in &paths[1..] {
        found = found.or_else(|_| stranger.get(path));
    }
    found.map_err(|failure| unanswered(source, failure))
}

/// Rewords a connection error, whose default message is about Shoal's masters.
fn unanswered(source: &str, failure: Failure) -> Failure {
    if failure.code != ErrorCode::Unreachable {
        return failure;
    }
    let why = failure.error.trim_start_matches(UNREACHABLE);
    let hint = "pass the URL of a running scheduler, http://HOST:PORT, or a file with its response";
    Failure::new(Exit::Failed, format!("{source} does not answer{why}"), hint)
}

/// Prints the result for each workload. `list` is the JSON key, and `name` the column that
/// identifies a row.
///
/// A workload was refused.
pub fn report(form: OutputForm, list: &str, name: Column, pieces: &[Value]) -> Result<(), Failure> {
    let columns = [
        name,
        Column {
            heading: "RESULT",
            cell: |row| text_at(row, "/result"),
        },
        Column {
            heading: "WHY",
            cell: |row| {
                let notes = row["notes"].as_array().into_iter().flatten();
                let notes: Vec<&str> = notes.filter_map(Value::as_str).collect();
                notes.join("; ")
            },
        },
    ];
    print_list(form, &json!({ list: pieces }), list, &columns)?;
    let refused = pieces.iter().filter(|row| row["result"] == "refused");
    match refused.count() {
        0 => Ok(()),
        some => {
            let why = format!("{some} of {} {list} were not imported", pieces.len());
            let hint = "the report gives the reason for each";
            Err(Failure::new(Exit::Failed, why, hint))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_does_not_answer_is_named() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        drop(listener);
        let failure = source(&url, &["/v1/scheduler/jobs"]).unwrap_err();
        assert_eq!(failure.exit, Exit::Failed);
        let expected = format!("{url} does not answer (");
        assert!(failure.error.starts_with(&expected), "{failure}");
    }
}
