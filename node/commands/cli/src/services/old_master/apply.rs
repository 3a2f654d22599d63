//! The steps of `shoal apply` before it saves the definitions.

use shoal_client::client::Client;
use shoal_client::secrets::NewValue;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::read::{Kind, MultiSite};
use shoal_v1::placement::PlanRequest;

use crate::definitions::Definition;
use crate::output::OutputForm;
use crate::response::to_json;
use crate::services::local_edits::Edited;
use crate::services::project::Preparation;
use crate::services::project_plan::Planned;
use crate::services::{AlterFlags, ChangeFlags, actions, fit, native};
use crate::site_rollouts;

/// Fails if the master would refuse a project after the removal of its orphans. Its definitions without `sites` are
/// checked only if another request precedes them.
pub(in crate::services) fn check_apply(
    client: &Client,
    (definitions, many): (&[Definition], &[MultiSite]),
    planned: &Planned,
    is_preceded: bool,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    for one in many {
        site_rollouts::submit(client, one, flags.force, Some(&planned.removed))?;
    }
    if is_preceded || !planned.removed.is_empty() {
        let mut request = PlanRequest {
            removed: planned.removed.clone(),
            ..PlanRequest::default()
        };
        request
            .apply
            .insert(native::request(definitions.iter()))
            .force = flags.force;
        fit::ask(client, &request)?;
    }
    Ok(())
}

/// Stores the secrets, writes the edited files, and removes the orphans. It returns when their tasks have stopped.
pub(in crate::services) fn prepare_apply(
    client: &Client,
    form: OutputForm,
    (preparation, files): (&Preparation<'_>, &[Edited<'_>]),
    planned: &Planned,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    // Below format level 6, a removal moves sized volumes to the trash.
    let mut orphans = planned.removed.iter();
    if let Some(id) = orphans.find(|it| !super::removal::notes(client, it).is_empty()) {
        return Err(Failure::new(
            Exit::Failed,
            format!("{id} has sized volumes, which this cluster would remove with it"),
            format!("run `shoal upgrade finalize`, or `shoal stop --wait {id}` first"),
        ));
    }
    for (name, value) in &preparation.secrets {
        let stored = client.post(
            &format!("{}/set", name.route()),
            &to_json(&NewValue {
                value: (*value).clone(),
            }),
        );
        stored.map_err(|it| Failure {
            error: format!("cannot store the secret {name}: {}", it.error),
            ..it
        })?;
    }
    files.iter().try_for_each(|it| it.write(client))?;
    let change = ChangeFlags {
        wait: true,
        ..flags
    };
    for service in planned.removed.iter().cloned() {
        match site_rollouts::find_exact(client, Kind::Service, &service)? {
            Some(many) => site_rollouts::remove(client, form, &many.wanted, Some(change.timeout))?,
            None => actions::stop(
                client,
                form,
                &AlterFlags {
                    change,
                    review: Default::default(),
                    service,
                },
            )?,
        }
    }
    match planned.removed.is_empty() {
        true => Ok(()),
        false => planned.check_again(client),
    }
}
