//! `shoal top --history`: the past usage of a machine or of a service.

use std::time::Duration;

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::sites::OWN_PATH;
use shoal_v1::usage_history::{
    AgentHistory, FilesystemHistory, HistoryGap, Series, ServiceHistory,
};
use shoal_v1::warning::Code;

use crate::local;
use crate::output::page::{Page, span};
use crate::output::style::Style;
use crate::output::{OutputForm, calendar, print_json, print_text, printable, warn};
use crate::response::parse;
use crate::tasks::flags::{SortBy, TopFlags};
use crate::tasks::top::size;

/// Prints the history of the last `period`.
pub(crate) fn run(
    client: &Client,
    form: OutputForm,
    flags: &TopFlags,
    period: Duration,
) -> Result<(), Failure> {
    let document = fetch(client, flags, period)?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    if flags.service.is_none() {
        return print_text(&of_agent(parse(document)?, flags.sort));
    }
    let history: ServiceHistory = parse(document)?;
    for it in &history.missing {
        let why = match it.reason {
            HistoryGap::Unreachable => "it is not reachable",
            HistoryGap::TooOld => "its release keeps no history",
            HistoryGap::Skipped => "the service has too many agents",
        };
        let agent = printable(&it.agent);
        warn(
            Code::Incomplete,
            format!("the usage on agent {agent} is missing: {why}"),
        );
    }
    print_text(&of_service(&history))
}

fn fetch(client: &Client, flags: &TopFlags, period: Duration) -> Result<Value, Failure> {
    let query = format!(
        "usage-history?since={}&points={}",
        period.as_secs(),
        flags.points
    );
    let service = flags.service.as_deref().map(encode);
    let agent = flags.agent.as_deref().map(encode);
    let at_master = || match (&service, &agent) {
        (Some(service), _) => client.get(&format!("/shoal/v1/services/{service}/{query}")),
        (None, Some(agent)) => client.get(&format!("/shoal/v1/agents/{agent}/{query}")),
        (None, None) => Err(Failure::new(
            Exit::Usage,
            "--history needs --agent NAME or --service NAME",
            "`shoal agents` and `shoal services` list the names",
        )),
    };
    let at_agent = || match (&service, &agent) {
        (Some(service), _) => client.get(&format!("{OWN_PATH}/services/{service}/{query}")),
        (None, Some(agent)) => client.get(&format!("{OWN_PATH}/{query}&agent={agent}")),
        (None, None) => client.get(&format!("{OWN_PATH}/{query}")),
    };
    local::either(client, at_master, at_agent).map_err(|failure| match failure.code {
        ErrorCode::NoRoute => {
            let why = "the node does not serve the usage history: its release is too old, or it is neither a master nor an agent of a site";
            let hint = "upgrade it, or select a master with --addr or --context";
            Failure::new(Exit::Failed, why, hint).with_code(failure.code)
        }
        _ => failure,
    })
}

fn at(series: &Series, step: usize) -> Option<f64> {
    series.get(step).copied().flatten()
}

/// The steps from the first one with a value.
fn steps(series: &Series) -> std::ops::Range<usize> {
    series
        .iter()
        .position(Option::is_some)
        .unwrap_or(series.len())..series.len()
}

fn time(times: &[i64], step: usize) -> String {
    calendar(times.get(step).map(|it| *it as f64)).replace(":00.000Z", "Z")
}

fn decimal(value: Option<f64>, digits: usize) -> String {
    value.map(|it| format!("{it:.digits$}")).unwrap_or_default()
}

fn percent(share: Option<f64>) -> String {
    share
        .map(|it| format!("{:.0}%", it * 100.0))
        .unwrap_or_default()
}

fn highest<'a>(all: impl IntoIterator<Item = &'a Series>, step: usize) -> Option<f64> {
    all.into_iter()
        .filter_map(|it| at(it, step))
        .reduce(f64::max)
}

fn of_agent(mut history: AgentHistory, by: SortBy) -> String {
    let (host, disks, name) = (
        &history.host,
        &history.filesystems,
        printable(&history.agent),
    );
    if steps(&host.cpus).is_empty() {
        return format!("agent {name} has recorded no usage in this period\n");
    }
    let mut page = Page::new(Style::PLAIN);
    page.push(&format!(
        "agent {name}: {} CPUs, {} of memory; each row covers {}\n",
        host.total_cpus,
        size(Some(host.total_memory_bytes as f64)),
        span(history.step_seconds.into())
    ));
    let pressures = [&host.cpu_pressure, &host.memory_pressure, &host.io_pressure];
    let headings = [
        "TIME", "CPUS", "LOAD", "MEM", "PRESSURE", "DISK", "READ/S", "WRITE/S", "IN/S", "OUT/S",
        "TEMP",
    ];
    let rows = steps(&host.cpus).map(|step| {
        [
            time(&history.times, step),
            decimal(at(&host.cpus, step), 2),
            decimal(at(&host.load, step), 2),
            size(at(&host.memory_bytes, step)),
            percent(highest(pressures, step)),
            percent(highest(disks.iter().map(|it| &it.used), step)),
            size(at(&host.read_bytes_per_second, step)),
            size(at(&host.written_bytes_per_second, step)),
            size(at(&host.received_bytes_per_second, step)),
            size(at(&host.transmitted_bytes_per_second, step)),
            decimal(at(&host.celsius, step), 0),
        ]
    });
    page.table(headings, rows);
    add_filesystems(&mut page, disks);
    if by == SortBy::Cpu {
        (history.services).sort_by(|one, other| other.cpus.total_cmp(&one.cpus));
    }
    let rows = history.services.iter().map(|it| {
        let memory = size(Some(it.memory_bytes as f64));
        [it.service.clone(), decimal(Some(it.cpus), 2), memory]
    });
    page.table(["SERVICE", "MEAN CPUS", "PEAK MEM"], rows);
    page.finish()
}

fn add_filesystems(page: &mut Page, disks: &[FilesystemHistory]) {
    let values = |series: &Series| Vec::from_iter(series.iter().flatten().copied());
    let peak = |series: &Series| percent(values(series).into_iter().reduce(f64::max));
    let rows = disks.iter().map(|it| {
        let used = values(&it.used);
        [
            it.mountpoint.clone(),
            size(Some(it.size_bytes as f64)),
            percent(used.first().copied()),
            percent(used.last().copied()),
            peak(&it.used),
            peak(&it.inodes_used),
        ]
    });
    page.table(
        [
            "FILE SYSTEM",
            "SIZE",
            "FIRST",
            "LAST",
            "PEAK",
            "PEAK INODES",
        ],
        rows,
    );
}

fn of_service(history: &ServiceHistory) -> String {
    let name = printable(&history.service);
    if history.agents.is_empty() {
        return format!("no agent has reported usage of service {name} in this period\n");
    }
    let mut page = Page::new(Style::PLAIN);
    page.push(&format!(
        "service {name} on {}; each row covers {}\n",
        printable(&history.agents.join(", ")),
        span(history.step_seconds.into())
    ));
    let rows = steps(&history.cpus).map(|step| {
        [
            time(&history.times, step),
            decimal(at(&history.cpus, step), 2),
            size(at(&history.memory_bytes, step)),
            decimal(at(&history.tasks, step), 0),
        ]
    });
    page.table(["TIME", "CPUS", "MEM", "TASKS"], rows);
    page.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_begin_with_the_first_sample_and_show_later_gaps() {
        let history = ServiceHistory {
            service: "/web".to_owned(),
            step_seconds: 3600,
            times: vec![0, 3600, 7200, 10_800],
            cpus: vec![None, Some(0.5), None, Some(0.0)],
            memory_bytes: vec![None, Some(2048.0), None, Some(0.0)],
            tasks: vec![None, Some(2.0), None, Some(0.0)],
            agents: vec!["a1".to_owned(), "a2".to_owned()],
            missing: Vec::new(),
        };
        let expected = "\
service /web on a1, a2; each row covers 1h

TIME               CPUS  MEM     TASKS
1970-01-01T01:00Z  0.50  2.0 KB  2
1970-01-01T02:00Z  -     -       -
1970-01-01T03:00Z  0.00  0 B     0
";
        assert_eq!(of_service(&history), expected);
    }
}
