//! Stops the dependents in a project with sites before the rest. Masters order only the removal of other projects.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_spec::limits::SITE_STOP_ORDER;
use shoal_v1::services::{PATH, ServiceEntry, ServiceList};
use shoal_v1::warning::Code;

use crate::group::{self, Group};
use crate::output::{OutputForm, warn};
use crate::response::{found, parse};
use crate::services::{ChangeFlags, actions, await_deployment};
use crate::site_rollouts;

/// What [`stop_dependents`] has removed.
#[derive(Default)]
pub(super) struct Stopped {
    /// The deployment of each ordinary service. It may still run.
    pub services: BTreeMap<String, Value>,
    /// The definitions with `sites`.
    pub rollouts: Vec<String>,
}

/// Removes one dependent at a time. A dark site must not keep the rest running, so the order has a time limit.
pub(super) fn stop_dependents(
    client: &Client,
    form: OutputForm,
    group: &Group,
    flags: ChangeFlags,
) -> Result<Stopped, Failure> {
    let list = found(client.get(PATH))?
        .map(parse::<ServiceList>)
        .transpose()?;
    let mut open = list.map(|it| it.services).unwrap_or_default();
    open.retain(|it| group::contains(&group.path, &it.summary.service));
    let (mut stopped, began) = (Stopped::default(), Instant::now());
    let has_sites = open.iter().any(|it| it.site.is_some());
    while has_sites && let Some(id) = next_dependent(&open) {
        let timeout = SITE_STOP_ORDER
            .min(flags.timeout)
            .saturating_sub(began.elapsed());
        let rollout = group.rollouts.iter().find(|it| {
            it.sites
                .iter()
                .any(|site| site.member.as_ref() == Some(&id))
        });
        let waited = if let Some(rollout) = rollout {
            open.retain(|it| {
                rollout
                    .sites
                    .iter()
                    .all(|site| site.member.as_ref() != Some(&it.summary.service))
            });
            site_rollouts::remove(client, form, &rollout.wanted, Some(timeout))
                .map(|()| stopped.rollouts.push(rollout.wanted.name.clone()))
        } else {
            open.retain(|it| it.summary.service != id);
            // In a project without rollouts, `stop` has already printed the warnings of all
            // services.
            if !group.rollouts.is_empty() {
                super::removal::announce(client, vec![id.clone()]);
            }
            let made = actions::remove(client, &id, flags.force)?;
            let made = stopped.services.entry(id.clone()).or_insert(made);
            await_deployment(
                client,
                ChangeFlags {
                    wait: true,
                    timeout,
                    ..flags
                },
                made,
                Some(&id),
            )
        };
        if let Err(failure) = waited {
            warn(
                Code::StopOrder,
                format!(
                    "the dependencies of {id} may stop before it: {}",
                    failure.error
                ),
            );
            break;
        }
    }
    Ok(stopped)
}

/// A service that has a dependency among `open`, and no dependent.
fn next_dependent(open: &[ServiceEntry]) -> Option<String> {
    let needs = |one: &ServiceEntry, other: &ServiceEntry| {
        let (id, mut paths) = (
            &other.summary.service,
            one.details.iter().flat_map(|it| &it.depends_on),
        );
        one.summary.service != *id && paths.any(|path| path == id || group::contains(path, id))
    };
    let next = open
        .iter()
        .find(|one| open.iter().any(|it| needs(one, it)) && !open.iter().any(|it| needs(it, one)));
    next.map(|it| it.summary.service.clone())
}
