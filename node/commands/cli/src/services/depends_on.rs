//! Reports the names in `depends_on` that a deployment would ignore.

use std::collections::BTreeSet;

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::apply::dependency_path;
use shoal_spec::export::{self, Specs};
use shoal_v1::warning::Code;
use shoal_workload::Workload;

use super::FileFlags;
use crate::definitions::{Definition, Kind};
use crate::jobs;
use crate::output::warn;
use crate::response::{found, parse};

/// Prints a warning for each such name. With `--strict`, the first is an error.
pub(super) fn check(
    client: &Client,
    definitions: &[Definition],
    flags: &FileFlags,
) -> Result<(), Failure> {
    let mut checked = BTreeSet::new();
    for one in definitions {
        let names = one.service().into_iter().flat_map(|it| &it.depends_on);
        for name in names.filter(|name| checked.insert(*name)) {
            let why = match objection(client, definitions, &dependency_path(name)) {
                Ok(Some(why)) => format!(
                    "{}: `depends_on` of {}: `{name}` {why}",
                    one.origin, one.name
                ),
                Err(failure) if failure.exit == Exit::NoMaster => return Err(failure),
                // A token may keep a dependency that it cannot read.
                Ok(None) | Err(_) => continue,
            };
            if flags.strict {
                let hint =
                    "name a service, a group or a job without a schedule, and apply its file too";
                return Err(Failure::new(Exit::Usage, why, hint));
            }
            warn(Code::KeyIgnored, format!("{why}, so it is ignored"));
        }
    }
    Ok(())
}

/// Whether a service has this path, or is below it.
fn has_services(client: &Client, path: &str) -> Result<bool, Failure> {
    let first = found(client.get(&format!("{}/{}?limit=1", export::PATH, encode(path))))?;
    let first = first.map(parse::<Specs>).transpose()?;
    Ok(first.is_some_and(|it| !it.document.service.is_empty()))
}

fn objection(
    client: &Client,
    definitions: &[Definition],
    path: &str,
) -> Result<Option<&'static str>, Failure> {
    let contains = |group: &str, id: &str| {
        format!("{id}/").starts_with(&format!("{}/", group.trim_end_matches('/')))
    };
    let is_defined = definitions.iter().any(|one| match one.kind {
        Kind::App | Kind::Pod => contains(path, &one.name),
        Kind::Group => contains(path, &one.name) || contains(&one.name, path),
        Kind::Job | Kind::Lane => false,
    });
    if is_defined || has_services(client, path)? {
        return Ok(None);
    }
    let (mut next, mut seen) = (vec![path[1..].replace('/', "_")], BTreeSet::new());
    while let Some(name) = next.pop() {
        let own = definitions
            .iter()
            .find(|one| one.kind == Kind::Job && one.name == name);
        let (schedule, parents) = if let Some(Workload::Job(job)) =
            own.and_then(|it| it.native.as_ref())
        {
            (job.schedule.clone(), job.depends_on.clone())
        } else if let Some(own) = own {
            (
                own.document["schedule"].as_str().map(str::to_owned),
                Vec::new(),
            )
        } else if let Some(job) = jobs::known(client, &name)? {
            (job.schedule.map(|it| it.expression), job.parents)
        } else {
            // A missing parent has an error of its own.
            let is_unknown = seen.is_empty() && !crate::foreign::files::has_group(client, path)?;
            return Ok(is_unknown.then_some("is not a service, a group or a job"));
        };
        if schedule.is_some_and(|it| !it.starts_with("R0/")) {
            return Ok(Some("is a job that runs on a schedule"));
        }
        next.extend(parents.into_iter().filter(|it| seen.insert(it.clone())));
    }
    let is_old = client.get(shoal_v1::upgrade::STATUS_PATH)?["level"].as_u64() < Some(3);
    Ok(is_old.then_some("is a job, which needs format level 3 (`shoal upgrade finalize`)"))
}
