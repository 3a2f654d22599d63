//! Submits native definitions through the typed route of `shoal apply`.

use serde_json::json;
use shoal_api::extension::Extension;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::apply::{Applied, Apply, Outcome, PATH};
use shoal_spec::model::{Percent, Share};
use shoal_spec::read::Spec;
use shoal_v1::published::{self, Published, PublishedPort};

use super::{ApplyFlags, Lines, await_deployment, report};
use crate::definitions::Definition;
use crate::limits::LISTED_ADDRESSES;
use crate::list::confirm;
use crate::output::{OutputForm, print_text, printable, say};
use crate::response::{parse, to_json};

/// Splits definitions into requests. Native services that depend on each other share one.
pub(super) fn batches(definitions: &[Definition]) -> Vec<Vec<&Definition>> {
    shoal_spec::apply::batches(definitions, |one| match &one.native {
        Some(Spec::Service(service)) => Some((&one.name, service)),
        Some(Spec::Job(_) | Spec::Lane(_)) | None => None,
    })
}

/// Submits one batch, waits for its deployment if `--wait` is given, and reports each definition.
pub(super) fn submit(
    client: &Client,
    form: OutputForm,
    flags: &ApplyFlags,
    batch: &[&Definition],
) -> Result<(), Failure> {
    let response = client.post(PATH, &to_json(&request(flags, batch)));
    let applied: Applied = parse(response.map_err(|failure| refused(batch, failure))?)?;
    for (name, outcome) in &applied.jobs {
        let unchanged = *outcome == Outcome::Unchanged;
        let state = if unchanged { "unchanged" } else { "saved" };
        let line = format!("job {name} is {state}\n");
        confirm(form, &json!({ "job": name, "unchanged": unchanged }), &line)?;
    }
    let wait = flags.change.wait.then_some(flags.change.timeout);
    crate::lanes::report(client, form, &applied, wait)?;
    let Some(deployment) = &applied.deployment else {
        return Ok(());
    };
    let made = |unchanged: bool| json!({ "deploymentId": deployment, "version": applied.version, "unchanged": unchanged });
    let unchanged = applied
        .services
        .values()
        .all(|it| *it == Outcome::Unchanged);
    let subject = (batch.len() == 1).then(|| batch[0].name.as_str());
    await_deployment(client, flags.change, &made(unchanged), subject)?;
    for one in batch {
        let mut made = made(applied.services.get(&one.name) == Some(&Outcome::Unchanged));
        made["service"] = json!(one.name);
        let lines = Lines::of_apply(&one.name, &made, flags);
        report(form, flags.change, &made, lines)?;
        let has_ports = one.document[Extension::KEY]["ports"].is_object();
        if flags.change.wait && has_ports && form == OutputForm::Table {
            show_addresses(client, &one.name)?;
        }
    }
    Ok(())
}

fn request(flags: &ApplyFlags, batch: &[&Definition]) -> Apply {
    let mut request = Apply {
        force: flags.change.force,
        indexes: flags.indexes.clone(),
        ..Apply::default()
    };
    for one in batch {
        match one.native.clone() {
            Some(Spec::Service(mut service)) => {
                if let Some(steps) = &flags.stops {
                    service.update.canaries = steps.split(',').filter_map(share).collect();
                }
                request.service.insert(one.name.clone(), *service);
            }
            Some(Spec::Job(job)) => _ = request.job.insert(one.name.clone(), *job),
            Some(Spec::Lane(lane)) => _ = request.lane.insert(one.name.clone(), *lane),
            None => unreachable!("a batch with a native definition has no other"),
        }
    }
    request
}

/// One step of `--canaries`.
fn share(step: &str) -> Option<Share> {
    match step.trim().strip_suffix('%') {
        Some(percent) => Some(Share::Percent(Percent(percent.trim().parse().ok()?))),
        None => step.trim().parse().ok().map(Share::Count),
    }
}

/// Names the definitions that a failed request was about.
fn refused(batch: &[&Definition], failure: Failure) -> Failure {
    if failure.exit == Exit::NoMaster {
        return failure;
    }
    if failure.exit == Exit::NotFound {
        let error = format!("{}: the master is too old for this format", batch[0].origin);
        let hint = "upgrade the cluster, or use a Marathon or Chronos definition";
        return Failure::new(Exit::Failed, error, hint);
    }
    let names: Vec<&str> = batch.iter().map(|one| one.name.as_str()).collect();
    let error = format!("cannot apply {}: {}", names.join(", "), failure.error);
    Failure { error, ..failure }
}

/// Prints where the published ports of a service accept connections. The deployment has succeeded, so a failed
/// request is only a warning.
fn show_addresses(client: &Client, service: &str) -> Result<(), Failure> {
    let published = client.get(published::PATH).and_then(parse::<Published>);
    let published = published.unwrap_or_else(|failure| {
        say(format!(
            "warning: cannot list the published ports: {}",
            failure.error
        ));
        Published::default()
    });
    for port in published.of(service) {
        print_text(&format!("  {}\n", printable(&addresses(port))))?;
        if let Some(first) = port.taken.first() {
            let (number, count) = (port.port, port.taken.len());
            let others = (count > 1).then(|| format!(" and {} more", count - 1));
            let (agent, others) = (&first.agent, others.unwrap_or_default());
            let why = &first.error;
            say(format!(
                "warning: port {number} is not published on agent {agent}{others}: {why}"
            ));
        }
    }
    Ok(())
}

fn addresses(port: &PublishedPort) -> String {
    let listed = &port.addresses[..port.addresses.len().min(LISTED_ADDRESSES)];
    let (name, all) = (&port.name, listed.join(", "));
    match (port.agents as usize).saturating_sub(listed.len()) {
        _ if listed.is_empty() => format!("{name}: no agent publishes port {}", port.port),
        0 => format!("{name}: published at {all}"),
        more => format!("{name}: published at {all} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::definitions::{VariableFlags, Warnings, load};

    #[test]
    fn only_services_that_depend_on_each_other_share_a_request() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "[service]\n\
                    web = { command = 'x', depends_on = ['data', 'cache'] }\n\
                    database = { command = 'x' }\n\
                    'data/db' = { command = 'x' }\n\
                    cache = { command = 'x' }\n\
                    [job]\n\
                    cache = { command = 'x' }";
        std::fs::write(&file, text).unwrap();
        let paths = [file.path().to_owned()];
        let definitions = load(&paths, &VariableFlags::default(), Warnings::Refuse).unwrap();
        let names =
            |batch: &Vec<&Definition>| json!(Vec::from_iter(batch.iter().map(|it| &it.name)));
        let expected = json!([["/database"], ["/web", "/data/db", "/cache"], ["cache"]]);
        assert_eq!(
            Value::from_iter(batches(&definitions).iter().map(names)),
            expected
        );
    }

    #[test]
    fn a_long_list_of_addresses_is_cut() {
        let port = PublishedPort {
            name: "http".to_owned(),
            addresses: (1..=5).map(|host| format!("a{host}:80")).collect(),
            agents: 9,
            ..PublishedPort::default()
        };
        let expected = "http: published at a1:80, a2:80, a3:80 and 6 more";
        assert_eq!(addresses(&port), expected);
    }
}
