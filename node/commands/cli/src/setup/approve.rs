//! `shoal cluster approve`: lists the machines that ask to join, and approves or rejects one.

use std::io::IsTerminal as _;

use clap::Args;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_pki::fingerprint::Fingerprint;
use shoal_v1::enrollments::{Approval, EnrollmentDecision, EnrollmentList, PATH, WaitingMachine};
use shoal_v1::warning::Code;

use crate::list::confirm;
use crate::output::ask::ask;
use crate::output::page::span;
use crate::output::{ColumnOf, OutputForm, optional, printable, table, warn};
use crate::response::{read, to_json};
use crate::review::ReviewFlags;
use crate::setup::join_tokens::time;

/// `shoal cluster approve`.
#[derive(Args, Clone, Debug)]
pub struct ApproveFlags {
    /// The fingerprint that the machine shows on its console. Without one, list the machines that are waiting.
    fingerprint: Option<Fingerprint>,
    /// The name of its node.
    #[arg(long, requires = "fingerprint")]
    name: Option<String>,
    /// The remote site that it joins.
    #[arg(long, requires = "fingerprint")]
    site: Option<String>,
    /// Join no remote site. The machine must share a network with the masters.
    #[arg(long, requires = "fingerprint", conflicts_with_all = ["site", "replace"])]
    no_site: bool,
    /// An attribute of its agent. Can be repeated.
    #[arg(long = "attribute", value_name = "NAME=VALUE", value_parser = attribute, requires = "fingerprint")]
    attributes: Vec<(String, String)>,
    /// Evict this dead agent, and take its name, site and approved attributes.
    #[arg(long, value_name = "NODE", requires = "fingerprint")]
    replace: Option<String>,
    /// Refuse the machine, or withdraw its approval.
    #[arg(long, requires = "fingerprint", conflicts_with_all = ["name", "site", "no_site", "attributes", "replace", "dry_run"])]
    reject: bool,
    /// Do not ask for confirmation at a terminal.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    review: ReviewFlags,
}

fn attribute(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

const WAITING: [ColumnOf<WaitingMachine>; 6] = [
    ColumnOf::new("FINGERPRINT", |row| row.fingerprint.clone()),
    ColumnOf::new("SERIAL", |row| {
        optional(Some(&row.serial).filter(|it| !it.is_empty()))
    }),
    ColumnOf::new("HOST NAME", |row| row.host_name.clone()),
    ColumnOf::new("ADDRESSES", |row| {
        Vec::from_iter(row.addresses.iter().map(ToString::to_string)).join(",")
    }),
    ColumnOf::new("FROM", |row| optional(row.source)),
    ColumnOf::new("SEEN", |row| {
        format!("{} ago", span(row.age_seconds as f64))
    }),
];

const DECISIONS: [ColumnOf<EnrollmentDecision>; 5] = [
    ColumnOf::new("FINGERPRINT", |row| row.fingerprint.clone()),
    ColumnOf::new("DECISION", |row| {
        if row.approved { "approved" } else { "rejected" }.to_owned()
    }),
    ColumnOf::new("NAME", |row| optional(row.name.as_ref())),
    ColumnOf::new("SITE", |row| optional(row.site.as_ref())),
    ColumnOf::new("EXPIRES", |row| time(row.expires)),
];

/// Runs the command.
///
/// # Errors
/// The API refuses.
pub fn run(client: &Client, form: OutputForm, flags: &ApproveFlags) -> Result<(), Failure> {
    let client = &flags.review.accept.confirm(client);
    let Some(fingerprint) = &flags.fingerprint else {
        return list(client, form);
    };
    if flags.reject {
        let document = client.send("POST", &format!("{PATH}/{fingerprint}/reject"), None)?;
        return confirm(form, &document, &format!("rejected {fingerprint}\n"));
    }
    // A machine behind NAT that joins without a site never reaches the masters again.
    if flags.replace.is_none() && (flags.name.is_none() || flags.site.is_none() && !flags.no_site) {
        let hint = "pass --name with --site or --no-site, or pass --replace";
        return Err(Failure::new(
            Exit::Usage,
            "an approval needs a name and a site",
            hint,
        ));
    }
    let request = Approval {
        name: flags.name.clone(),
        site: flags.site.clone(),
        attributes: flags.attributes.iter().cloned().collect(),
        replace: flags.replace.clone(),
    };
    let path = format!("{PATH}/{fingerprint}/approve");
    if flags.review.ends(client, form, &path, &request)? {
        return Ok(());
    }
    if let Some(old) = flags
        .replace
        .as_deref()
        .filter(|_| !flags.yes && std::io::stdin().is_terminal())
    {
        ask(
            &format!(
                "Evict {} permanently and lose its volumes? Type yes: ",
                printable(old)
            ),
            "yes",
        )?;
    }
    let known: EnrollmentList = read(&client.get(PATH)?)?;
    let document = client.post(&path, &to_json(&request))?;
    let decision: EnrollmentDecision = read(&document)?;
    if known
        .waiting
        .iter()
        .all(|it| it.fingerprint != decision.fingerprint)
    {
        let until = time(decision.expires);
        warn(
            Code::NothingSelected,
            format!(
                "no listed machine has this fingerprint; the approval waits for it until {until}"
            ),
        );
    }
    let site = decision
        .site
        .map(|it| format!(" in site {it}"))
        .unwrap_or_default();
    let line = format!(
        "approved {fingerprint} as {}{site}; it joins with its next request\n",
        optional(decision.name)
    );
    confirm(form, &document, &line)
}

fn list(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.get(PATH)?;
    let list: EnrollmentList = read(&document)?;
    let mut text = match list.waiting.is_empty() {
        true => "No machine is waiting for approval.\n".to_owned(),
        false => table(&list.waiting, &WAITING),
    };
    if !list.decisions.is_empty() {
        text += &format!("\n{}", table(&list.decisions, &DECISIONS));
    }
    if list.overflow {
        warn(
            Code::Incomplete,
            "too many machines are waiting to list all; approve yours by its fingerprint, and revoke a leaked token",
        );
    }
    for master in &list.unreachable {
        warn(
            Code::Incomplete,
            format!("master {master} did not answer, so machines may be missing"),
        );
    }
    confirm(form, &document, &text)
}
