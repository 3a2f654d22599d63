//! Resolves the `mode` and `owner` of a task's secret files, templates and tmpfs mounts.

use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_keeper::protocol::Identity;

use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::docker;
use crate::runtime::containerizer::oci::container_user;
use crate::runtime::isolators::mounts::FileAccess;
use crate::runtime::isolators::user;

impl FileAccess {
    /// Looks up the owners. It may block.
    pub(crate) fn of(task: &Assignment, context: &AgentContext) -> Result<FileAccess, String> {
        let all = task.spec.settings().access.into_iter().map(|access| {
            let other = access
                .owner
                .as_ref()
                .filter(|it| Some(*it) != task.spec.user.as_ref());
            let owner = other.map_or(Ok(None), |name| find(name, task, context));
            let owner =
                owner.map_err(|why| format!("cannot set the owner of '{}': {why}", access.path))?;
            Ok((Arc::clone(&access.path), (access.mode, owner)))
        });
        all.collect::<Result<_, String>>().map(FileAccess)
    }
}

/// Resolves an owner. For a task with an image, the name is looked up in the image, because its
/// entrypoint switches to a user of the image.
fn find(name: &str, task: &Assignment, context: &AgentContext) -> Result<Option<Identity>, String> {
    let found = if docker::of(context, task).is_some() {
        let numeric = shoal_agent::image::find_user(name, "", "");
        container_user::ids(numeric.or(Err("with a Docker daemon, `owner` must be numeric"))?)
    } else if task.spec.image().is_some() {
        let root = context.images.root(task.container());
        let root = root.ok_or("the files of the task's image are missing")?;
        container_user::ids(context.images.user(&root, name)?)
    } else {
        user::find(name).map_err(|error| error.to_string())?
    };
    context.isolation.for_task(&task.spec)?.owner(Some(found))
}
