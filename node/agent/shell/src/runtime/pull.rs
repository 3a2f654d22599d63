//! Pulls an image before any task needs it, for a rollout.

use shoal_api::Image;
use shoal_api::image::Rules;
use shoal_api::secret::Secret;
use shoal_api::task::Assignment;
use shoal_host::cancel::Cancel;

use super::isolators::Means;
use super::prepare::Surroundings;

/// Pulls an image, and blocks meanwhile. `secret` names the credentials for its registry.
///
/// An agent can load a secret only for a task that uses it. Without such a task among `tasks` it pulls nothing, and
/// then has no instance that the update would stop.
///
/// # Errors
/// Why the image cannot be pulled.
pub(super) fn pull(
    around: &Surroundings,
    tasks: &[&Assignment],
    mut image: Image,
    secret: Option<&str>,
    cancel: &Cancel,
) -> Result<(), String> {
    let isolation = &around.isolation;
    if let Some(name) = secret {
        let is_it = |secret: &&Secret| secret.is_pull_config() && *secret.name == *name;
        let mut users = tasks
            .iter()
            .filter_map(|task| Some((task, task.spec.secrets().find(is_it)?)));
        let Some((task, secret)) = users.next() else {
            return Ok(());
        };
        let owner = isolation
            .means(&task.spec)?
            .owner(isolation.run_as.identity(task)?)?;
        let mut values = around.load_secrets(task, &[secret], owner.as_ref(), cancel)?;
        image.login = values.pop().map(Into::into);
    }
    let means = Means::of_agent(isolation);
    match around
        .docker
        .as_ref()
        .filter(|_| image.rules == Rules::Docker)
    {
        Some(daemon) => super::docker::provide(daemon, isolation, &image, &means, cancel),
        // An agent that cannot run images has no instance that the update would stop.
        None if isolation.images.is_none() => Ok(()),
        None => around.images.fetch(&image, means.users(), cancel),
    }
}
