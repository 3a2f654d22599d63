//! Secrets by reference: Mesos' `Secret` of type `REFERENCE` in a variable, a volume or an image's login.

use std::borrow::Cow;
use std::sync::Arc;

use shoal_api::secret::{Secret, SecretPlace};

use crate::proto::v1;

/// Separates a task's references from the rest of it. A reference with a `key` stays, and is refused at launch.
///
/// # Errors
/// A name, variable or path is invalid.
pub fn split(task: &v1::TaskInfo) -> Result<(Cow<'_, v1::TaskInfo>, Vec<Secret>), String> {
    let may_have_any =
        task.container.is_some() || task.command.iter().any(super::command::has_secrets);
    if task.executor.is_some() || !may_have_any {
        return Ok((Cow::Borrowed(task), Vec::new()));
    }
    let (mut rest, mut found) = (task.clone(), Vec::new());
    let mut take = |secret: Option<&v1::Secret>, place: SecretPlace| {
        let name = secret.and_then(reference);
        let is_reference = name.is_some();
        found.extend(name.map(|name| Secret { name, place }));
        is_reference
    };
    if let Some(environment) = rest.command.as_mut().and_then(|c| c.environment.as_mut()) {
        environment.variables.retain(|variable| {
            let place = SecretPlace::Variable(Arc::from(variable.name()));
            !take(variable.secret.as_ref(), place)
        });
    }
    if let Some(container) = &mut rest.container {
        container.volumes.retain(|volume| {
            let place = SecretPlace::File(Arc::from(volume.container_path()));
            !take(
                volume.source.as_ref().and_then(|s| s.secret.as_ref()),
                place,
            )
        });
        let image = container.mesos.as_mut().and_then(|m| m.image.as_mut());
        if let Some(docker) = image.and_then(|image| image.docker.as_mut())
            && take(docker.config.as_ref(), SecretPlace::PullConfig)
        {
            docker.config = None;
        }
    }
    found.iter().try_for_each(Secret::check)?;
    Ok((Cow::Owned(rest), found))
}

fn reference(secret: &v1::Secret) -> Option<Arc<str>> {
    let reference = secret.reference.as_ref()?;
    let is_whole = secret.value.is_none() && reference.key().is_empty();
    is_whole.then(|| Arc::from(reference.name().trim_start_matches('/')))
}
