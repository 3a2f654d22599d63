//! Gives a task the writable layer of its predecessor, or a new one that outlives the task.

use shoal_agent::Spawn;
use shoal_api::InstanceId;
use shoal_api::layer::KeptLayer;
use shoal_api::task::Assignment;
use shoal_host::cancel::Cancel;
use shoal_images::{Images, Label, Role, Root};

/// The instance of a service that a task belongs to. Another framework can imitate the id, but not the framework.
pub(crate) fn instance(task: &Assignment) -> Option<InstanceId> {
    InstanceId::parse(task.key.task.as_str())
        .filter(|_| task.key.framework.as_str() == "shoal-services")
}

/// The name of a sidecar. Empty for the main container.
pub(crate) fn sidecar(task: &Assignment) -> &str {
    task.pod_container()
        .filter(|_| task.is_sidecar())
        .unwrap_or_default()
}

/// The end of [`owner`].
pub(crate) fn owner_suffix(service: u64, sidecar: &str) -> String {
    format!(" {service} {sidecar}")
}

/// The [`Label::owner`] of a task. It has the service's name too, because a number can repeat after a restore.
pub(crate) fn owner(task: &Assignment) -> String {
    match instance(task).zip(shoal_api::ServiceId::of_task(task.key.task.as_str())) {
        Some((id, name)) => format!("{name}{}", owner_suffix(id.service, sidecar(task))),
        None => task.container().to_string(),
    }
}

/// The owner and the instance number of a Compose container whose writable layer is not kept, but
/// may be needed for a carry-over. An update can crash the container before it asks the agent to
/// hold that data, for example by restarting the container's database.
pub(crate) fn possible_source(task: &Assignment) -> Option<(String, u64)> {
    let settings = task.spec.settings();
    let id =
        instance(task).filter(|_| settings.image_environment && settings.kept_layer.is_none())?;
    Some((owner(task), id.number))
}

fn label(task: &Assignment, layer: &KeptLayer) -> Label {
    let is_source = layer
        .carry
        .as_ref()
        .is_some_and(|it| (it.index, it.config) == (layer.index, layer.config));
    Label {
        owner: owner(task),
        index: layer.index,
        config: layer.config,
        instance: instance(task).map_or(0, |it| it.number),
        role: if is_source { Role::Source } else { Role::None },
    }
}

/// Provides the root file system of a task. `create` makes a new one. `first` is the host's id of the container's root.
///
/// A continued layer keeps its image, even if the tag has moved, unless the task always pulls.
///
/// # Errors
/// Why the task cannot start.
pub(crate) fn provide(
    images: &Images,
    spawn: &Spawn,
    first: Option<u32>,
    cancel: &Cancel,
    create: impl Fn() -> Result<Root, String>,
) -> Result<Root, String> {
    let (task, container) = (&*spawn.assignment, spawn.container);
    let (layer, own) = (task.spec.settings().kept_layer, images.kept(container));
    let failed = |error| format!("cannot keep the container's writable layer: {error}");
    // A carry-over may have labelled this root as its source, even if the task was launched without
    // a kept layer.
    let held = own
        .as_ref()
        .map(|it| it.label.clone())
        .filter(|it| it.role == Role::Source);
    let held = held.filter(|it| layer.is_none_or(|layer| layer.config == it.config));
    let Some(label) = held.or_else(|| Some(label(task, layer?))) else {
        return create();
    };
    let own = own.filter(|it| it.label.config == label.config);
    let is_source = label.role == Role::Source;
    let pulls = own.is_none() && !is_source && task.spec.image().is_some_and(|it| it.fresh);
    let pulled = pulls.then(&create).transpose()?;
    let earlier = own.or_else(|| {
        let wanted = Label {
            instance: layer?.predecessor?,
            ..label.clone()
        };
        images.find_kept(|it| it.continues(&wanted))
    });
    let fits = |root: &Root| root.is_for(first) && pulled.as_ref().is_none_or(|it| it == root);
    if let Some(kept) = earlier.filter(|it| fits(&it.root) && it.is_complete()) {
        if images.await_unused(&kept, container, cancel) && !cancel.is_cancelled() {
            images
                .resume(&kept, container, &label, first)
                .map_err(failed)?;
            return Ok(kept.root);
        }
        if is_source || cancel.is_cancelled() {
            return Err(
                "cancelled while waiting for the previous container's writable layer".to_owned(),
            );
        }
        tracing::warn!(task = %spawn.task, "the previous container still runs; starting with a new writable layer");
    }
    let root = pulled.map_or_else(create, Ok)?;
    images.keep_new(container, &label).map_err(failed)?;
    Ok(root)
}
