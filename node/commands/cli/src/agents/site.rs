//! `shoal site`: lists sites and shows one, from a master or from an agent of that site.

use clap::Subcommand;
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::sites::{OWN_PATH, PATH, SiteService, SiteStatus, Sites};

use crate::output::page::{Page, span};
use crate::output::style::Style;
use crate::output::{OutputForm, print_json, print_text, printable};
use crate::response::{parse, to_json};

/// `shoal site`.
#[derive(Clone, Debug, Subcommand)]
pub enum SiteCommand {
    /// List sites with their state, agents and standbys.
    List,
    /// Show a site's agents, services and jobs, and what the loss of an agent would leave uncovered.
    ///
    /// While a site is cut off from the masters, pass any of its agents with --addr.
    Status {
        /// The site [default: the site of the agent at --addr, or the only site].
        name: Option<String>,
    },
    /// End the local rollback or suspension of a service, at a master or at an agent of its site.
    Clear {
        /// The service. At a master, one that runs in many sites is NAME/SITE.
        service: String,
    },
    /// Change a site's floating address, bandwidth limit, update window or local access.
    Set(crate::agents::site_settings::SetFlags),
}

/// Runs a command.
///
/// # Errors
/// The site is unknown, or a request fails.
pub fn run(client: &Client, form: OutputForm, command: &SiteCommand) -> Result<(), Failure> {
    match command {
        SiteCommand::Set(flags) => crate::agents::site_settings::set(client, form, flags.clone()),
        SiteCommand::Clear { service } => crate::local::clear(client, form, service),
        SiteCommand::List => print(form, &all(client)?, write_list),
        SiteCommand::Status { name } => print(form, &one(client, name.as_deref())?, write_status),
    }
}

pub(crate) fn print_status(form: OutputForm, site: &SiteStatus) -> Result<(), Failure> {
    print(form, site, write_status)
}

fn print<T: Serialize>(
    form: OutputForm,
    document: &T,
    write: fn(&mut Page, &T),
) -> Result<(), Failure> {
    if form == OutputForm::Json {
        return print_json(&to_json(document));
    }
    let mut page = Page::new(Style::stdout());
    write(&mut page, document);
    print_text(&page.finish())
}

fn get<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, Failure> {
    parse(client.get(path)?)
}

/// The site of the node that was asked, if `failure` shows that this node could not answer as a master.
fn own_site(client: &Client, failure: Failure) -> Result<SiteStatus, Failure> {
    let has_no_route = failure.code == ErrorCode::NoRoute;
    let is_no_master = failure.exit == Exit::NoMaster && failure.code != ErrorCode::Unreachable;
    if !has_no_route && !is_no_master {
        return Err(failure);
    }
    get(client, OWN_PATH).map_err(|own| match has_no_route {
        true if own.code == ErrorCode::NoRoute => {
            let error = "this node is too old for `shoal site`";
            Failure::too_old(error, "upgrade it")
        }
        true => own,
        false => failure,
    })
}

fn all(client: &Client) -> Result<Sites, Failure> {
    get(client, PATH).or_else(|failure| {
        let sites = vec![own_site(client, failure)?];
        Ok(Sites { sites, total: 1 })
    })
}

fn one(client: &Client, name: Option<&str>) -> Result<SiteStatus, Failure> {
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        let Sites { mut sites, .. } = all(client)?;
        if sites.len() == 1 {
            return Ok(sites.remove(0));
        }
        return get(client, OWN_PATH).map_err(|_| match sites.len() {
            0 => Failure::new(Exit::NotFound, "the cluster has no sites", NO_SITES),
            count => {
                let error = format!("the cluster has {count} sites");
                Failure::new(Exit::Usage, error, "name one; `shoal site list` lists them")
            }
        });
    };
    let site = get(client, &format!("{PATH}/{}", encode(name)));
    let site: SiteStatus = site.or_else(|failure| own_site(client, failure))?;
    if site.name != name {
        let error = format!("this agent knows only its own site, {}", site.name);
        let hint = format!("pass a master, or an agent of {name}, with --addr");
        return Err(Failure::new(Exit::NotFound, error, hint));
    }
    Ok(site)
}

const NO_SITES: &str = "set `site` in the configuration of an agent, or try `shoal dev --sites 2`";

fn write_list(page: &mut Page, Sites { sites, .. }: &Sites) {
    if sites.is_empty() {
        return page.push(&format!("No sites: {NO_SITES}.\n"));
    }
    let rows = sites.iter().map(|site| {
        let members = site.members.iter();
        let present = members.filter(|member| matches!(&*member.state, "connected" | "up"));
        let services = || site.services.iter();
        let idle: usize = services().map(|service| service.count("idle")).sum();
        let serving: usize = services().map(|service| service.count("serving")).sum();
        let wanted: u32 = services().map(|service| service.standby).sum();
        [
            site.name.clone(),
            site.state.clone(),
            match site.members.len() {
                0 => String::new(),
                all => format!("{}/{all}", present.count()),
            },
            site.services.len().to_string(),
            site.jobs.len().to_string(),
            match site.state == "dark" {
                true => String::new(),
                false => standbys(idle, serving, wanted),
            },
        ]
    });
    let headings = ["SITE", "STATE", "AGENTS", "SERVICES", "JOBS", "STANDBYS"];
    page.table(headings, rows);
}

fn standbys(idle: usize, serving: usize, wanted: u32) -> String {
    match (serving, wanted) {
        (0, 0) => String::new(),
        (0, _) => format!("{idle}/{wanted} idle"),
        _ => format!("{idle}/{wanted} idle, {serving} serving"),
    }
}

fn write_status(page: &mut Page, site: &SiteStatus) {
    page.field("Site", &site.name);
    let note = match (&site.seen_by, site.state.as_str()) {
        (Some(agent), "connected") => format!(", as agent {agent} sees it"),
        (Some(agent), _) => format!(", as agent {agent} sees it; no master is reachable"),
        (None, "dark") => "; its agents run on their own, and answer with --addr".into(),
        (None, _) => String::new(),
    };
    page.field("State", &format!("{}{note}", site.state));
    if let Some(floating) = &site.floating {
        page.field("Floating", &floating.to_string());
        for problem in &floating.problems {
            page.field("", &format!("cannot be held by {problem}"));
        }
    }
    crate::agents::site_settings::write(page, &site.settings);
    let members = site.members.iter().map(|member| {
        let silent = member.silent_seconds.map(span).unwrap_or_default();
        let (name, state) = (member.name.clone(), member.state.clone());
        [name, state, member.address.clone(), silent]
    });
    page.table(["AGENT", "STATE", "ADDRESS", "SILENT"], members);
    let headings = ["SERVICE", "HEALTHY", "STANDBYS", "TAKEOVER", "PUBLISHED"];
    let services = site.services.iter().map(|service| {
        let mut row = service_row(service);
        if site.state == "dark" {
            (row[1], row[2]) = (format!("?/{}", service.instances), String::new());
        }
        row
    });
    page.table(headings, services);
    let overrides = Vec::from_iter(site.services.iter().filter_map(|service| {
        let local = service.overridden.clone()?;
        Some([
            service.service.clone(),
            local.state,
            local.by,
            page.relative(local.at),
        ])
    }));
    page.table(
        ["SERVICE", "LOCAL OVERRIDE", "BY", "WHEN"],
        overrides.into_iter(),
    );
    let lost = site
        .services
        .iter()
        .flat_map(|it| it.lost_writes.iter().map(move |lost| (it, lost)));
    let lost = Vec::from_iter(lost.map(|(it, lost)| {
        [
            it.service.clone(),
            crate::storage::volumes::describe_loss(page, lost),
        ]
    }));
    page.table(["SERVICE", "LOST"], lost.into_iter());
    let tasks = site.services.iter().flat_map(|service| &service.tasks);
    let tasks = tasks.map(|task| {
        let (id, state, agent) = (task.id.clone(), task.state.clone(), task.agent.clone());
        [id, state, agent, task.addresses.join(" ")]
    });
    page.table(["TASK", "STATE", "AGENT", "ADDRESS"], tasks);
    let jobs = site.jobs.iter().map(|job| {
        let last = job.last_due.map(|due| page.relative(due));
        let agents = job.agents.join(", ");
        [job.job.clone(), agents, last.unwrap_or_default()]
    });
    let jobs: Vec<_> = jobs.collect();
    page.table(["JOB", "AGENTS", "LAST RUN"], jobs.into_iter());
    write_coverage(page, site);
}

fn service_row(service: &SiteService) -> [String; 5] {
    let (idle, serving) = (service.count("idle"), service.count("serving"));
    let ports: Vec<String> = service.published.iter().map(u16::to_string).collect();
    [
        service.service.clone(),
        format!(
            "{}/{}",
            service.count("healthy") + serving,
            service.instances
        ),
        standbys(idle, serving, service.standby),
        match service.standby {
            0 => String::new(),
            _ => format!("after {}", span(service.takeover_after_seconds)),
        },
        ports.join(" "),
    ]
}

fn write_coverage(page: &mut Page, site: &SiteStatus) {
    if (site.services.is_empty() && site.problems.is_empty()) || site.state == "dark" {
        return;
    }
    let mut lines = String::new();
    for service in &site.services {
        let running = service.count("healthy") + service.count("serving");
        if let missing @ 1.. = (service.instances as usize).saturating_sub(running) {
            let (id, wanted) = (printable(&service.service), service.instances);
            lines += &format!("{id} lacks {missing} of {wanted} healthy instances now.\n");
        }
    }
    for task in site.services.iter().flat_map(|service| &service.tasks) {
        let wait = task.lease_wait.iter();
        lines.extend(wait.map(|it| format!("{} is {}.\n", printable(&task.id), printable(it))));
    }
    for problem in &site.problems {
        lines += &format!("Not covered: {}.\n", printable(&problem.message));
    }
    for gap in &site.uncovered {
        let (agent, service) = (printable(&gap.agent), printable(&gap.service));
        let cause = match gap.lacks_agents {
            true => "too few agents would remain",
            false => "too few idle standbys on other agents",
        };
        let missing = gap.missing;
        lines += &format!(
            "Losing {agent} would leave {service} uncovered: {missing} missing, {cause}.\n"
        );
    }
    page.paragraph();
    match lines.is_empty() {
        true => page.push("Every service is covered against the loss of any one agent.\n"),
        false => page.push(&lines),
    }
}

#[cfg(test)]
mod tests {
    use shoal_v1::sites::{SiteTask, Uncovered};

    use super::*;

    #[test]
    fn a_serving_standby_counts_as_healthy_and_covers_nothing_more() {
        let task = |id: &str, state: &str| SiteTask {
            id: id.to_owned(),
            agent: "a2".to_owned(),
            state: state.to_owned(),
            ..SiteTask::default()
        };
        let site = SiteStatus {
            name: "shop".to_owned(),
            state: "disconnected".to_owned(),
            seen_by: Some("a2".to_owned()),
            services: vec![SiteService {
                service: "/till".to_owned(),
                instances: 1,
                standby: 1,
                takeover_after_seconds: 30.0,
                published: vec![8080],
                overridden: None,
                lost_writes: Vec::new(),
                tasks: vec![task("old", "unreachable"), task("new", "serving")],
            }],
            uncovered: vec![Uncovered {
                agent: "a2".to_owned(),
                service: "/till".to_owned(),
                missing: 1,
                lacks_agents: false,
            }],
            ..SiteStatus::default()
        };
        let mut page = Page::new(Style::PLAIN);
        write_status(&mut page, &site);
        let text = page.finish();
        for line in [
            "State      disconnected, as agent a2 sees it; no master is reachable\n",
            "/till    1/1      0/1 idle, 1 serving  after 30s  8080\n",
            "Losing a2 would leave /till uncovered: 1 missing, too few idle standbys on other agents.\n",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }
}
