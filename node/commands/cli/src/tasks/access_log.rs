//! `shoal logs --access`: the requests that the ingress has received for a service.

use std::io::{self, Write};
use std::thread::sleep;
use std::time::Instant;

use shoal_api::Timestamp;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::access_log::{AccessLog, AccessLogEntry};

use crate::flags::LogsFlags;
use crate::limits;
use crate::names::{self, Kind};
use crate::output::{printable, say};
use crate::response::{read, to_json};

pub(crate) fn run(client: &Client, flags: &LogsFlags) -> Result<(), Failure> {
    let resolved = names::require(client, &flags.target.name)?;
    if resolved.kind != Kind::Service || resolved.index.is_some() {
        return Err(Failure::new(
            Exit::Usage,
            "--access needs the name of a service",
            "",
        ));
    }
    let mut tail = flags
        .tail
        .or(flags.since.is_none().then_some(limits::ACCESS_LOG_TAIL));
    let service = encode(resolved.name.trim_start_matches('/'));
    let mut path = format!("/shoal/v1/services/{service}/access-log?");
    path.extend(tail.map(|lines| format!("tail={lines}&")));
    path.extend(flags.since.map(|age| format!("since={}&", age.as_secs())));
    path.extend(
        flags
            .agent
            .iter()
            .map(|it| format!("agent={}&", encode(it))),
    );
    let (mut log, mut answered) = (AccessLog::default(), None::<Instant>);
    loop {
        let may_retry = answered.is_some_and(|at| at.elapsed() < limits::CLIENT_PATIENCE);
        match catch_up(client, &path, &mut log) {
            Ok(()) => answered = Some(Instant::now()),
            Err(failure) if may_retry && failure.exit != Exit::NotFound => {}
            Err(failure) => return Err(failure),
        }
        let mut entries = std::mem::take(&mut log.entries);
        entries.sort_by(|a, b| a.time.total_cmp(&b.time));
        let surplus = (entries.len() as u64).saturating_sub(tail.take().unwrap_or(u64::MAX));
        match print(&entries[surplus as usize..], flags) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            Err(error) => {
                let error = format!("cannot write the output: {error}");
                return Err(Failure::new(Exit::Failed, error, ""));
            }
            Ok(()) if flags.follow => sleep(limits::ACCESS_LOG_POLL),
            Ok(()) if log.missing.is_empty() => return Ok(()),
            Ok(()) => {
                return Err(Failure::new(
                    Exit::Failed,
                    "some logs could not be read",
                    "",
                ));
            }
        }
    }
}

/// Adds the entries after the cursor of `log` to it.
fn catch_up(client: &Client, path: &str, log: &mut AccessLog) -> Result<(), Failure> {
    for _ in 0..limits::ACCESS_LOG_PAGES {
        let page: AccessLog = read(&client.get(&format!("{path}cursor={}", encode(&log.cursor)))?)?;
        for agent in page.missing.iter().filter(|it| !log.missing.contains(it)) {
            say(format_args!(
                "shoal: cannot read the access log on {}: the agent is unreachable or too old",
                printable(agent)
            ));
        }
        if page.skipped_bytes > 0 {
            say(format_args!(
                "shoal: {} bytes are missing here: agents keep only the newest",
                page.skipped_bytes
            ));
        }
        log.entries.extend(page.entries);
        (log.cursor, log.missing) = (page.cursor, page.missing);
        if !page.more {
            break;
        }
    }
    Ok(())
}

fn print(entries: &[AccessLogEntry], flags: &LogsFlags) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout());
    for entry in entries {
        match flags.json_lines {
            true => writeln!(out, "{}", to_json(entry))?,
            false => writeln!(out, "{}", printable(&line(entry)))?,
        }
    }
    out.flush()
}

fn line(entry: &AccessLogEntry) -> String {
    let AccessLogEntry {
        agent,
        client,
        method,
        host,
        path,
        status,
        bytes,
        duration_ms,
        ..
    } = entry;
    let time = Timestamp::from_seconds(entry.time);
    let end = entry
        .error
        .as_deref()
        .or(entry.instance.as_deref())
        .unwrap_or("-");
    format!(
        "{time} {agent} {client} {method} {host}{path} {status} {bytes}B {duration_ms:.1}ms {end}"
    )
}
