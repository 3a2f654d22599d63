//! The temporary job of `shoal run --rm`. The master authorizes it as it does any other job.

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::apply::{self, Apply};
use shoal_spec::export::{self, Specs};
use shoal_spec::model::{Command, EnvValue, Job, Service, Short};
use shoal_v1::rollouts::{HISTORY_PATH, History};
use shoal_v1::warning::Code;

use crate::flags::RunFlags;
use crate::names;
use crate::output::warn;
use crate::response::{parse, to_json};

/// Creates the job without starting it, and returns its name.
pub(crate) fn create(client: &Client, flags: &RunFlags) -> Result<String, Failure> {
    let (service, words) = flags.rm.split_first().expect("--rm has a value");
    let id = names::require(client, service)?.name;
    let mut job = derive(&id, deployed(client, &id)?);
    let command = [words, flags.command.as_slice()].concat();
    if !command.is_empty() {
        job.command = Some(Command::Exec(command));
        job.args.clear();
    }
    job.user = flags.user.clone().or(job.user);
    // The master authorizes `--user root`. Clear the service's `non_root`, or the agent would
    // refuse root even for an authorized caller.
    let user = flags.user.as_deref().and_then(|it| it.split(':').next());
    if let (Some(Short(image)), Some("root" | "0")) = (&mut job.image, user) {
        image.non_root = false;
    }
    for (name, value) in &flags.env {
        job.env.insert(name.clone(), EnvValue::Text(value.clone()));
    }
    // A token's prefix covers this name if it covers the service.
    let stem = id.trim_start_matches('/').replace('/', "_");
    let name = format!("{stem}_run-{:x}", shoal_host::clock::calendar().as_nanos());
    let mut request = Apply::default();
    request.job.insert(name.clone(), job);
    client.post(apply::PATH, &to_json(&request))?;
    Ok(name)
}

/// The definition of a service, with the recorded digest in the name of its image.
fn deployed(client: &Client, id: &str) -> Result<Service, Failure> {
    let refuse = |why: &str| {
        let hint = "`shoal exec` runs a command in a running task";
        Failure::new(
            Exit::RunFailed,
            format!("--rm cannot use {id}: {why}"),
            hint,
        )
    };
    let mut specs: Specs = parse(client.get(&format!("{}/{}", export::PATH, encode(id)))?)?;
    let service = specs.document.service.remove(id.trim_start_matches('/'));
    let mut service = service.ok_or_else(|| refuse("it is not a service"))?;
    if service.site.is_some() {
        return Err(refuse("it belongs to a site"));
    }
    if service.volumes.iter().any(|it| it.size.is_some()) {
        return Err(refuse("a volume with `size` belongs to one instance"));
    }
    for warning in &specs.warnings {
        warn(Code::NotConverted, warning);
    }
    let versions: History = parse(client.get(&format!("{HISTORY_PATH}/{}", encode(id)))?)?;
    let current = versions.history.into_iter().find(|it| it.current);
    if let (Some(Short(image)), Some(name)) = (&mut service.image, current.and_then(|it| it.image))
    {
        image.name = name;
    }
    Ok(service)
}

/// The main container of a service as a job that receives none of the service's traffic.
fn derive(id: &str, service: Service) -> Job {
    let group = id.rsplit_once('/').unwrap_or_default().0;
    let qualify = |name: &mut String| {
        if !name.contains('/') {
            *name = format!("{group}/{name}");
        }
    };
    let container = Job::from(service.container());
    let mut job = Job {
        constraints: service.constraints,
        network: service.network,
        private_network: service.private_network,
        init: service.init,
        role: service.role,
        post_start: Vec::new(),
        notify: Some(Vec::new()),
        description: Some(format!("shoal run --rm {id}")),
        ..container
    };
    job.constraints.retain(|it| it.is_comparison());
    job.volumes.retain(|it| !it.anonymous);
    for volume in &mut job.volumes {
        volume.name = None;
        if let Some(source) = &mut volume.source {
            qualify(source);
        }
    }
    for Short(network) in &mut job.private_network.0 {
        qualify(&mut network.name);
        network.aliases.clear();
        network.numbered_aliases.clear();
    }
    job
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shoal_workload::compile::{self, VALIDATED_AT};

    use super::*;

    #[test]
    fn a_one_off_joins_the_networks_of_its_service_without_aliases() {
        let service = json!({
            "image": "web",
            "constraints": ["unique hostname"],
            "private_network": { "name": "back", "aliases": ["www"] },
        });
        let job = derive("/shop/web", serde_json::from_value(service).unwrap());
        let Short(network) = &job.private_network.0[0];
        assert_eq!(network.name, "/shop/back");
        assert!(network.aliases.is_empty());
        compile::job("shop_web_run-1", &job, VALIDATED_AT).unwrap();
    }
}
