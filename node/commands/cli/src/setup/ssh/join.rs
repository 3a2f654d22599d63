//! Adds other machines to the cluster of the current context, with a join token that lives only as long as the command.

use serde::Serialize;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::join_tokens::{
    CREATE_PATH, CreateJoinToken, CreatedJoinToken, LIST_PATH, revoke_path,
};

use super::flags::{NodeSettings, SiteFlag, SshFlags};
use super::host::{Host, SetUpNode};
use super::release::Release;
use crate::limits::SSH_PARALLEL;
use crate::list::confirm;
use crate::output::{OutputForm, escaped};
use crate::response::{parse, to_json};

/// What `-o json` prints.
#[derive(Default, Serialize)]
struct Joined {
    nodes: Vec<SetUpNode>,
    /// The destinations that have not joined.
    failed: Vec<String>,
    #[serde(skip)]
    failures: Vec<Failure>,
}

/// `shoal cluster join --ssh`. A machine that fails does not stop the others.
///
/// # Errors
/// A machine has not joined, and the same command continues there.
pub fn join(
    client: &Client,
    form: OutputForm,
    (flags, site): (&SshFlags, &SiteFlag),
    settings: &NodeSettings,
) -> Result<(), Failure> {
    let mut destinations = flags.ssh.clone();
    let mut seen = std::collections::BTreeSet::new();
    destinations.retain(|it| seen.insert(it.clone()));
    if destinations.len() > 1 {
        settings.check_shared()?;
    }
    let release = flags.release.as_deref().map(Release::open).transpose()?;
    // Without the cluster or the permission, no machine is changed.
    client.get(LIST_PATH)?;
    let mut joined = Joined::default();
    // One at a time, because each login can ask a question on the terminal.
    let hosts = destinations
        .iter()
        .filter_map(|it| joined.keep(it, Host::connect(it)));
    let hosts = Vec::from_iter(hosts);
    let installed = in_parallel(&hosts, &|host| {
        release.as_ref().map_or(Ok(()), |it| it.install(host))
    });
    let hosts = hosts.into_iter().zip(installed);
    let hosts = Vec::from_iter(
        hosts.filter_map(|(host, it)| joined.keep(&host.destination, it).map(|()| host)),
    );
    if !hosts.is_empty() {
        let created = create_token(client, site, settings, hosts.len())?;
        let nodes = in_parallel(&hosts, &|host| {
            host.set_up("join", settings, Some(&created.token))
        });
        let _expires = client.send("POST", &revoke_path(&created.info.id), None);
        for (host, node) in hosts.iter().zip(nodes) {
            let node = joined.keep(&host.destination, node);
            joined.nodes.extend(node);
        }
    }
    confirm(form, &to_json(&joined), &escaped(&joined.text()))?;
    joined.outcome()
}

fn create_token(
    client: &Client,
    site: &SiteFlag,
    settings: &NodeSettings,
    uses: usize,
) -> Result<CreatedJoinToken, Failure> {
    let roles = Some(settings.values("roles")).filter(|it| !it.is_empty());
    let request = CreateJoinToken {
        roles: roles.unwrap_or_else(|| vec!["agent".to_owned()]),
        site: site.site.clone(),
        ttl_seconds: Some(shoal_auth::limits::MASTER_TOKEN_LIFETIME.as_secs()),
        uses: uses.try_into().ok(),
        enroll: false,
    };
    parse(client.post(CREATE_PATH, &to_json(&request))?)
}

fn in_parallel<T: Send>(hosts: &[Host], step: &(dyn Fn(&Host) -> T + Sync)) -> Vec<T> {
    let batches = hosts.chunks(SSH_PARALLEL).flat_map(|batch| {
        std::thread::scope(|scope| {
            let threads = Vec::from_iter(batch.iter().map(|host| scope.spawn(move || step(host))));
            Vec::from_iter(
                threads
                    .into_iter()
                    .map(|it| it.join().expect("a step does not panic")),
            )
        })
    });
    batches.collect()
}

impl Joined {
    /// Records a failure.
    fn keep<T>(&mut self, destination: &str, result: Result<T, Failure>) -> Option<T> {
        let failed = |failure| {
            self.failed.push(destination.to_owned());
            self.failures.push(failure);
        };
        result.map_err(failed).ok()
    }

    fn text(&self) -> String {
        let lines = self.nodes.iter().map(|node| {
            let roles = Some(node.roles.join(",")).filter(|it| !it.is_empty());
            let name = format!("{} ({})", node.name, roles.as_deref().unwrap_or("member"));
            match node.changed {
                true => format!("Node {name} has joined the cluster.\n"),
                false => format!("Node {name} is already set up.\n"),
            }
        });
        lines.collect()
    }

    fn outcome(&self) -> Result<(), Failure> {
        let Some(last) = self.failures.last() else {
            return Ok(());
        };
        let errors = Vec::from_iter(self.failures.iter().map(|it| it.error.as_str()));
        let why = format!(
            "{} did not join:\n{}",
            self.failed.join(", "),
            errors.join("\n")
        );
        Err(Failure::new(Exit::Failed, why, last.hint.clone()))
    }
}
