//! Pulls or inspects an image before any task needs it.

use shoal_api::Image;
use shoal_api::image::Rules;
use shoal_api::secret::Secret;
use shoal_api::task::Assignment;
use shoal_client::copy::Inspection;
use shoal_client::limits::IMAGE_INSPECTION;
use shoal_host::cancel::Cancel;
use shoal_images::Description;

use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::docker;
use crate::runtime::isolators::selection::IsolatorSet;

/// Pulls an image, and blocks meanwhile. `secret` names the credentials for its registry.
///
/// An agent can load a secret only for a task that uses it. Without such a task among `tasks` it pulls nothing, and
/// then has no instance that the update would stop.
///
/// # Errors
/// Why the image cannot be pulled.
pub(crate) fn pull(
    context: &AgentContext,
    tasks: &[&Assignment],
    mut image: Image,
    secret: Option<&str>,
    cancel: &Cancel,
) -> Result<(), String> {
    let isolation = &context.isolation;
    if let Some(name) = secret {
        let is_it = |secret: &&Secret| secret.is_pull_config() && *secret.name == *name;
        let mut users = tasks
            .iter()
            .filter_map(|task| Some((task, task.spec.secrets().find(is_it)?)));
        let Some((task, secret)) = users.next() else {
            return Ok(());
        };
        let owner = isolation
            .for_task(&task.spec)?
            .owner(isolation.run_as.identity(task)?)?;
        let mut values = context.load_secrets(task, &[secret], owner.as_ref(), cancel)?;
        image.login = values.pop().map(Into::into);
    }
    let isolators = IsolatorSet::of_agent(isolation);
    match context
        .docker
        .as_ref()
        .filter(|_| image.rules == Rules::Docker)
    {
        Some(daemon) => docker::provide(daemon, isolation, &image, &isolators, cancel),
        // An agent that cannot run images has no instance that the update would stop.
        None if isolation.images.is_none() => Ok(()),
        None => context.images.fetch(&image, isolators.users(), cancel),
    }
}

/// The digest and the configuration of the image that a task would get on this agent. It blocks.
pub(crate) fn inspect(context: &AgentContext, wanted: &Inspection) -> Result<Description, String> {
    let image = &wanted.image;
    let daemon = (context.docker.as_ref()).filter(|_| image.rules == Rules::Docker);
    let cached = match daemon {
        Some(daemon) => daemon
            .inspect_image(image)
            .and_then(|(digest, parameters)| Description::of_parameters(digest, parameters)),
        None if context.isolation.images.is_none() => {
            return Err("images are disabled on this agent (image_providers)".to_owned());
        }
        None => context.images.inspect_cached(image),
    };
    let trusts_cache = !image.fresh && (!wanted.resolves || daemon.is_some());
    if wanted.cached_only || cached.is_some() && trusts_cache {
        return cached.ok_or_else(|| "the agent does not have the image".to_owned());
    }
    let cancel = Cancel::default();
    let expiry = cancel.clone();
    tokio::spawn(async move {
        tokio::time::sleep(IMAGE_INSPECTION).await;
        expiry.cancel();
    });
    let image = Image {
        fresh: image.fresh || wanted.resolves,
        ..image.clone()
    };
    match context.images.inspect(&image, &cancel) {
        Err(_) if cancel.is_cancelled() => {
            Err(format!("no source answered within {IMAGE_INSPECTION:?}"))
        }
        found => found.map(|it| Description {
            matches_cache: cached.is_some_and(|own| {
                own.digest
                    .map_or(it.matches_cache, |id| Some(id) == it.digest)
            }),
            ..it
        }),
    }
}
