//! `shoal status`: the cluster's problems, or one service or job.

mod detail;
mod overview;

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use shoal_client::client::Client;
use shoal_client::lanes::{self, LaneRow, Lanes};
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::published::{self, Published, PublishedPort};
use shoal_v1::status::{Detail, Overview, PATH, Problem};
use shoal_v1::traffic::{self, ServiceTraffic};

use crate::group::{self, Group};
use crate::limits::STATUS_ROWS;
use crate::names::{self, Kind};
pub use crate::output::page::Page;
use crate::output::style::Style;
use crate::output::{OutputForm, print_json, print_text};
use crate::response::{found, parse};
use crate::site_rollouts;
pub use detail::job;

/// `shoal status`.
#[derive(Args, Clone, Debug)]
pub struct StatusFlags {
    /// A service, a job or a project [default: the whole cluster].
    pub name: Option<String>,
}

/// The JSON output: the master's document, the published ports of its services, and the lanes.
#[derive(Serialize)]
struct Output<'a, T> {
    #[serde(flatten)]
    status: &'a T,
    published: &'a [PublishedPort],
    #[serde(skip_serializing_if = "<[LaneRow]>::is_empty")]
    lanes: &'a [LaneRow],
}

#[derive(Serialize)]
struct WithTraffic {
    #[serde(flatten)]
    detail: Detail,
    #[serde(skip_serializing_if = "Option::is_none")]
    traffic: Option<ServiceTraffic>,
}

/// `shoal status`. Problems do not change the exit code.
///
/// # Errors
/// The name is unknown, the master is too old, or a request fails.
pub fn status(client: &Client, form: OutputForm, flags: &StatusFlags) -> Result<(), Failure> {
    let at_agent = || {
        crate::agents::site::print_status(
            form,
            &crate::local::status(client, flags.name.as_deref())?,
        )
    };
    crate::local::either(client, || at_master(client, form, flags), at_agent)
}

fn at_master(client: &Client, form: OutputForm, flags: &StatusFlags) -> Result<(), Failure> {
    let mut page = Page::new(Style::stdout());
    let Some(name) = &flags.name else {
        let overview: Overview = parse(client.get(PATH).map_err(too_old)?)?;
        let published = published(client, None, &overview.problems)?;
        let has_leader = has_leader(&overview.problems);
        let lanes = has_leader.then(|| lanes(client)).flatten();
        let lanes = lanes.unwrap_or_default();
        overview::write(&mut page, &overview, &published, &lanes);
        print(form, &overview, &published, &lanes.lanes, page)?;
        return match form {
            OutputForm::Table if has_leader => {
                print_text(&site_rollouts::summary(&site_rollouts::list(client)?))
            }
            OutputForm::Table | OutputForm::Json => Ok(()),
        };
    };
    if let Some(rollout) = site_rollouts::find(client, name)? {
        return site_rollouts::status(form, &rollout);
    }
    let detail: Detail = match find(client, name) {
        Ok(found) => parse(found)?,
        Err(failure) => return of_group(client, form, &Group::instead(client, name, failure)?),
    };
    let id = detail
        .service
        .as_ref()
        .map_or("", |service| &service.summary.service);
    let published = published(client, Some(id), &detail.problems)?;
    let is_measured = !id.is_empty() && has_leader(&detail.problems);
    let traffic = is_measured.then(|| traffic(client, id)).flatten();
    detail::write(&mut page, &detail, &published, traffic.as_ref());
    print(
        form,
        &WithTraffic { detail, traffic },
        &published,
        &[],
        page,
    )
}

fn of_group(client: &Client, form: OutputForm, group: &Group) -> Result<(), Failure> {
    let mut page = Page::new(Style::stdout());
    let mut published = published(client, None, &group.status.problems)?;
    published
        .ports
        .retain(|port| group::contains(&group.path, &port.service));
    overview::write(&mut page, &group.status, &published, &Lanes::default());
    if form == OutputForm::Table {
        let mut rows = Vec::new();
        for one in group.status.services.iter().take(STATUS_ROWS) {
            let path = format!("{PATH}/{}", encode(&one.service));
            let detail = found(client.get(&path).and_then(parse::<Detail>))?;
            let urls = detail.and_then(|it| it.service).unwrap_or_default().urls;
            rows.extend(urls.into_iter().map(|url| [one.service.clone(), url]));
        }
        page.table(["SERVICE", "URL"], rows.into_iter());
    }
    page.push(&site_rollouts::summary(&group.rollouts));
    print(form, &group.status, &published, &[], page)
}

fn print(
    form: OutputForm,
    status: &impl Serialize,
    published: &Published,
    lanes: &[LaneRow],
    page: Page,
) -> Result<(), Failure> {
    let published = &published.ports;
    match form {
        OutputForm::Json => print_json(
            &serde_json::to_value(Output {
                status,
                published,
                lanes,
            })
            .expect("it is plain data"),
        ),
        OutputForm::Table => print_text(&page.finish()),
    }
}

/// The status of a name. The resolver handles `NAME:INDEX`, and suggests a name for an unknown one.
fn find(client: &Client, name: &str) -> Result<Value, Failure> {
    let get = |name: &str| client.get(&format!("{PATH}/{}", encode(name)));
    match get(name) {
        Err(failure) if failure.exit == Exit::NotFound => {
            let resolved = names::resolve(client, name)?.ok_or_else(|| too_old(failure))?;
            match resolved.kind {
                Kind::Service | Kind::Job => get(&resolved.name),
                Kind::Task => {
                    let error = format!("{} is a task, not a service or a job", resolved.name);
                    let hint = format!("`shoal explain {}` shows its history", resolved.name);
                    Err(Failure::new(Exit::NotFound, error, hint))
                }
            }
        }
        found => found,
    }
}

fn too_old(failure: Failure) -> Failure {
    if failure.exit != Exit::NotFound {
        return failure;
    }
    let hint =
        "upgrade the masters; until then use `shoal services`, `shoal jobs` and `shoal agents`";
    Failure::too_old("this master is too old for `shoal status`", hint)
}

fn has_leader(problems: &[Problem]) -> bool {
    problems.iter().all(|problem| problem.kind != "leader")
}

/// `None` if the master is too old for lanes, or refuses to list them for this caller.
fn lanes(client: &Client) -> Option<Lanes> {
    client.get(lanes::PATH).and_then(parse).ok()
}

/// `None` if no ingress routes to the service, or the master is too old or too busy.
fn traffic(client: &Client, service: &str) -> Option<ServiceTraffic> {
    let path = format!("{}/{}", traffic::PATH, encode(service));
    let found = client.get(&path).and_then(parse::<ServiceTraffic>);
    found.ok().filter(|it| it.agents > 0)
}

/// The published ports of all services or of one.
fn published(
    client: &Client,
    only: Option<&str>,
    problems: &[Problem],
) -> Result<Published, Failure> {
    let has_leader = has_leader(problems);
    let query = if has_leader { "" } else { "?stale=ok" };
    let mut published: Published = match client.get(&format!("{}{query}", published::PATH)) {
        Err(failure) if failure.exit == Exit::NotFound || !has_leader => Published::default(),
        response => parse(response?)?,
    };
    published
        .ports
        .retain(|port| only.is_none_or(|id| id == port.service));
    Ok(published)
}
