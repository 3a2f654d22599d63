//! Submits native definitions through the typed route of `shoal apply`.

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::apply::{Applied, Apply, Outcome, PATH};
use shoal_spec::model::{Percent, Share};
use shoal_v1::published::{self, Published, PublishedPort};
use shoal_v1::warning::Code;

use super::ApplyFlags;
use crate::definitions::{Definition, Kind};
use crate::limits::LISTED_ADDRESSES;
use crate::output::{print_text, printable, report_received, warn};
use crate::response::{parse, to_json};

/// Groups the native services that depend on each other.
pub(super) fn batches(definitions: &[Definition]) -> Vec<Vec<&Definition>> {
    shoal_spec::apply::batches(
        definitions,
        |one| Some((&one.name, one.service()?)),
        |_| false,
    )
}

/// Splits a request into parts with at most one deployment each.
pub(super) fn separate<'a>(flags: &ApplyFlags, all: &[&'a Definition]) -> Vec<Vec<&'a Definition>> {
    let parts = shoal_spec::apply::batches(
        all,
        |one| {
            Some((
                &one.name,
                one.service().filter(|_| flags.indexes.is_none())?,
            ))
        },
        |_| false,
    );
    Vec::from_iter(
        parts
            .into_iter()
            .map(|part| part.into_iter().copied().collect()),
    )
}

/// Submits definitions in one request, and returns the JSON output of each. `None` if the master is too old to give
/// them separate deployments.
pub(super) fn submit(
    client: &Client,
    flags: &ApplyFlags,
    batch: &[&Definition],
) -> Result<Option<Vec<Value>>, Failure> {
    let request = request_with(flags, batch);
    let applied: Applied = match client.post(PATH, &to_json(&request)) {
        Err(failure)
            if request.separate_deployments && lacks_field(&failure, "separate_deployments") =>
        {
            return Ok(None);
        }
        response => parse(response.map_err(|failure| refused(batch, failure))?)?,
    };
    report_received(&applied.warnings, &applied.findings);
    let output = |Definition { kind, name, .. }: &Definition| {
        let (key, outcomes) = match kind {
            Kind::Job => ("job", &applied.jobs),
            Kind::Lane => ("lane", &applied.lanes),
            Kind::App | Kind::Pod | Kind::Group => ("service", &applied.services),
        };
        let mut output = json!({});
        if key == "service" {
            output = match applied.deployments.get(name) {
                Some(own) => json!({ "deploymentId": own.deployment, "version": own.version }),
                None => json!({ "deploymentId": applied.deployment, "version": applied.version }),
            };
        }
        output[key] = json!(name);
        output["unchanged"] = json!(outcomes.get(name) == Some(&Outcome::Unchanged));
        output
    };
    Ok(Some(batch.iter().copied().map(output).collect()))
}

/// The request for native definitions, with the options of the command.
pub(super) fn request_with(flags: &ApplyFlags, batch: &[&Definition]) -> Apply {
    let mut request = request(batch.iter().copied());
    (request.force, request.indexes) = (flags.change.force, flags.indexes.clone());
    request.separate_deployments &= separate(flags, batch).len() > 1;
    if let Some(steps) = &flags.stops {
        for service in request.service.values_mut() {
            service.update.canaries = steps.split(',').filter_map(share).collect();
        }
    }
    request
}

/// The request for those definitions that are native.
pub(super) fn request<'a>(definitions: impl Iterator<Item = &'a Definition>) -> Apply {
    let mut request = Apply::default();
    for (name, native) in definitions.filter_map(|one| Some((&one.name, one.native.clone()?))) {
        request.add(name.clone(), native);
    }
    request
}

/// Whether an older master refused a request because it does not know a field.
pub(super) fn lacks_field(failure: &Failure, field: &str) -> bool {
    failure.exit == Exit::Usage && crate::foreign::old_master::lacks_field(failure, field)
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
    if failure.exit == Exit::NotFound {
        let error = format!("{}: the master is too old for this format", batch[0].origin);
        let hint = "upgrade the cluster, or use a Marathon or Chronos definition";
        return Failure::too_old(error, hint);
    }
    cannot_apply(
        &Vec::from_iter(batch.iter().map(|it| it.name.as_str())),
        failure,
    )
}

/// The failure to apply the definitions with these names.
pub(super) fn cannot_apply(names: &[&str], failure: Failure) -> Failure {
    let names = match names {
        _ if failure.exit == Exit::NoMaster => return failure,
        [first, _, _, _, ..] => format!("{first} and {} more", names.len() - 1),
        few => few.join(", "),
    };
    let error = format!("cannot apply {names}: {}", failure.error);
    Failure { error, ..failure }
}

/// Prints where the published ports of a service accept connections. The deployment has succeeded, so a failed
/// request is only a warning.
pub(super) fn show_addresses(client: &Client, service: &str) -> Result<(), Failure> {
    let published = client.get(published::PATH).and_then(parse::<Published>);
    let published = published.unwrap_or_else(|failure| {
        warn(
            Code::Incomplete,
            format!("cannot list the published ports: {}", failure.error),
        );
        Published::default()
    });
    for port in published.of(service) {
        print_text(&format!("  {}\n", printable(&addresses(port))))?;
        if let Some(first) = port.taken.first() {
            let (number, count) = (port.port, port.taken.len());
            let others = (count > 1).then(|| format!(" and {} more", count - 1));
            let (agent, others) = (&first.agent, others.unwrap_or_default());
            let why = &first.error;
            warn(
                Code::PortNotPublished,
                format!("port {number} is not published on agent {agent}{others}: {why}"),
            );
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
    use super::*;
    use crate::definitions::{VariableFlags, Warnings, load};

    #[test]
    fn only_services_that_depend_on_each_other_share_a_deployment() {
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
